//! The program `quorate-wal`, run as a process.

use std::ffi::OsStr;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use bytes::Bytes;
use futures::executor::block_on;
use quorate_core::{Storage as _, WriteId};
use quorate_wal::{Config, Directory, Index, RecordStore, Wal};

fn tool(arguments: &[impl AsRef<OsStr>]) -> Output {
    Command::new(PROGRAM).args(arguments).output().expect("the program starts")
}

fn shell(script: &str) -> Vec<String> {
    let mut child = Command::new(PROGRAM)
        .arg("shell")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the program starts");
    let mut input = child.stdin.take().expect("the input is piped");
    input.write_all(script.as_bytes()).expect("the program reads its input");
    drop(input);
    let output = child.wait_with_output().expect("the program ends");
    assert!(output.status.success(), "{output:?}");
    text(&output).lines().map(str::to_owned).collect()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Creates a log of three records that were synced separately, and closes it if `is_closed`.
fn log(path: &Path, is_closed: bool) {
    let (wal, _) = Wal::open(path, Config::default()).expect("the folder is new");
    for record in ["one", "two", "three"] {
        wal.append(record).and_then(quorate_wal::Ack::wait).expect("the disk works");
    }
    if is_closed {
        wal.close().expect("the disk works");
    } else {
        wal.abandon();
    }
}

/// Returns the path of the segment `sequence`.
fn segment(path: &Path, sequence: u64) -> PathBuf {
    path.join(format!("{sequence:020}.wal"))
}

/// Overwrites the bytes at `offset` of the file `path`.
fn damage(path: &Path, offset: usize, bytes: &[u8]) {
    let mut content = fs::read(path).expect("the segment is there");
    content[offset..offset + bytes.len()].copy_from_slice(bytes);
    fs::write(path, content).expect("it can be written");
}

const PROGRAM: &str = env!("CARGO_BIN_EXE_quorate-wal");

/// The offset of the second record's payload.
const SECOND: usize = 64 + 32 + 24;

#[test]
fn a_missing_end_before_the_mark_is_listed_as_lost() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    let directory = Directory::new(path).unwrap();
    let (store, _) = RecordStore::<Bytes>::open_marked(directory, Config::default()).unwrap();
    let writer = store.wal().spawn_io_thread().unwrap();
    let [with_one_record, ..] = [1, 2, 3].map(|write| {
        store.append(WriteId(write), "tea".into()).unwrap();
        block_on(store.sync()).unwrap();
        fs::read(segment(folder.path(), 1)).unwrap()
    });
    block_on(store.save_mark()).unwrap();
    drop(writer);
    store.wal().clone().abandon();
    drop(store);
    assert_eq!(tool(&["verify", path]).status.code(), Some(0));

    fs::write(segment(folder.path(), 1), with_one_record).unwrap();
    let out = format!("{path}/copy");
    for output in [tool(&["verify", path]), tool(&["repair", path, "--out", &out])] {
        assert_eq!(output.status.code(), Some(2));
        assert!(text(&output).contains("lost records 2..4"), "{output:?}");
    }
}

#[test]
fn verify_says_whether_a_log_is_whole_torn_or_corrupt() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let path = folder.path().to_str().expect("the path is UTF-8");
    log(folder.path(), false);
    let whole = tool(&["verify", path]);
    assert_eq!((whole.status.code(), &*text(&whole)), (Some(0), "whole, records 1..4\n"));

    // No frame certifies the last record, so its damage looks like a torn write.
    damage(&segment(folder.path(), 1), 64 + 2 * 32 + 24, b"THREE");
    let torn = tool(&["verify", path]);
    assert_eq!(torn.status.code(), Some(1), "{torn:?}");
    assert!(text(&torn).contains("torn, records 1..3 are left"), "{torn:?}");

    // The last record certifies the one before it.
    damage(&segment(folder.path(), 1), SECOND, b"t");
    damage(&segment(folder.path(), 1), 64 + 2 * 32 + 24, b"three");
    damage(&segment(folder.path(), 1), SECOND, b"T");
    let corrupt = tool(&["verify", path]);
    assert_eq!(corrupt.status.code(), Some(2), "{corrupt:?}");
    let named = "00000000000000000001.wal at offset 96, record 2: the checksum of the payload";
    assert!(text(&corrupt).contains(named), "{corrupt:?}");
}

#[test]
fn inspect_lists_segments_and_frames() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let path = folder.path().to_str().expect("the path is UTF-8");
    log(folder.path(), true);
    let shown = tool(&["inspect", path, "--frames"]);
    assert_eq!(shown.status.code(), Some(0), "{shown:?}");
    let shown = text(&shown);
    assert!(
        shown.contains("3 records, 0 suffixes and 0 prefixes cut, 0 states, 1 marks"),
        "{shown}"
    );
    assert!(shown.contains("begins at record 1, ends before 4, low-water mark 1"), "{shown}");
    assert!(shown.contains("96 data 2, 3 bytes, certifies 96, ends a batch"), "{shown}");
    let json = text(&tool(&["inspect", path, "--frames", "--json"]));
    assert_eq!(json.lines().count(), 1 + 4 + 1, "a segment, four frames, a verdict: {json}");
    assert!(json.lines().all(|line| line.starts_with('{') && line.ends_with('}')), "{json}");
    damage(&segment(folder.path(), 1), SECOND, b"T");
    let shown = tool(&["inspect", path]);
    assert_eq!(shown.status.code(), Some(2), "{shown:?}");
    assert!(text(&shown).contains("damaged: 00000000000000000001.wal at offset 96"), "{shown:?}");
}

#[test]
fn repair_copies_undamaged_records_and_keeps_the_log() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let from = folder.path().join("log");
    let to = folder.path().join("copy");
    log(&from, true);
    damage(&segment(&from, 1), SECOND, b"T");
    let before = fs::read(from.join("00000000000000000001.wal")).expect("the file exists");
    let [path, out] = [&from, &to].map(|it| it.to_str().expect("the path is UTF-8"));
    let repaired = tool(&["repair", path, "--out", out]);
    assert_eq!(repaired.status.code(), Some(2), "{repaired:?}");
    let said = text(&repaired);
    assert!(said.contains("copied records 1..2") && said.contains("lost records 2..4"), "{said}");
    let after = fs::read(from.join("00000000000000000001.wal")).expect("the file exists");
    assert_eq!(before, after);
    assert_eq!(tool(&["verify", out]).status.code(), Some(0));
    let again = tool(&["repair", path, "--out", out]);
    assert_eq!(again.status.code(), Some(3), "{again:?}");
}

#[test]
fn repair_can_copy_records_after_the_damage() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let from = folder.path().join("log");
    let to = folder.path().join("copy");
    log(&from, true);
    damage(&segment(&from, 1), SECOND, b"T");
    let [path, out] = [&from, &to].map(|it| it.to_str().expect("the path is UTF-8"));
    let repaired = tool(&["repair", path, "--out", out, "--salvage"]);
    assert_eq!(repaired.status.code(), Some(2), "{repaired:?}");
    assert!(text(&repaired).ends_with("copied records 1..4\nlost records 2..3\n"), "{repaired:?}");
    assert_eq!(tool(&["verify", out]).status.code(), Some(0));
    let answers = shell(&format!("open {out}\nread 1\nread 2\nread 3\n"));
    assert_eq!((&*answers[1], &*answers[3]), ("ok 6f6e65", "ok 7468726565"));
    assert!(answers[2].starts_with("err compacted "), "{answers:?}");
}

#[test]
fn the_program_prints_its_version_and_the_commands_of_its_shell() {
    let version = tool(&["--version"]);
    assert_eq!(version.status.code(), Some(0), "{version:?}");
    assert_eq!(text(&version), concat!("quorate-wal ", env!("CARGO_PKG_VERSION"), "\n"));
    let answers = shell("help\n");
    assert_eq!(answers.last().map(String::as_str), Some("ok"));
    for command in ["open DIR", "append HEX", "read INDEX", "truncate-prefix TO", "close | drop"] {
        assert!(answers.iter().any(|line| line.starts_with(command)), "{command}: {answers:?}");
    }
}

#[test]
fn repair_has_the_exit_code_of_verify_and_lists_lost_records() {
    type Damages = fn(&Path);
    let cases: [(&str, Damages, i32, &str); 6] = [
        ("sound, and truncated", |_| {}, 0, "copied records 2..5\n"),
        (
            "its last record is damaged",
            |path| damage(&segment(path, 2), 64 + 24, b"?"),
            2,
            "copied records 2..4\nlost records 4..5\n",
        ),
        (
            "its oldest segment is missing",
            |path| fs::remove_file(segment(path, 1)).expect("the file exists"),
            2,
            "copied records 4..5\nlost records 2..4\n",
        ),
        (
            "the header of its oldest segment is damaged",
            |path| damage(&segment(path, 1), 20, b"?"),
            2,
            "copied records 4..5\nlost records 2..4\n",
        ),
        (
            "its tail is torn",
            // One byte of this random checksum may be a `?` already.
            |path| damage(&segment(path, 2), 64 + 32, b"????"),
            1,
            "copied records 2..5\n",
        ),
        (
            "a footer is damaged",
            |path| {
                let end = fs::metadata(segment(path, 1)).expect("the file exists").len();
                damage(
                    &segment(path, 1),
                    usize::try_from(end).expect("the number is small") - 4,
                    b"????",
                );
            },
            2,
            "copied records 2..5\n",
        ),
    ];
    for (what, damages, code, said) in cases {
        let folder = tempfile::tempdir().expect("there is a temporary folder");
        let from = folder.path().join("log");
        let to = folder.path().join("copy");
        let (wal, _) = Wal::open(&from, Config::default()).expect("the folder is new");
        for record in ["one", "two", "three", "four", "five"] {
            drop(wal.append(record).expect("the value is within its limits"));
        }
        wal.truncate_prefix(Index(2)).expect("the disk works");
        drop(wal.truncate_suffix(Index(4)).expect("the index is within the log"));
        wal.roll().expect("the disk works");
        drop(wal.append("FOUR").expect("the value is within its limits"));
        wal.close().expect("the disk works");
        damages(&from);
        let verified = tool(&[OsStr::new("verify"), from.as_ref()]);
        let words = [OsStr::new("repair"), from.as_ref(), "--out".as_ref(), to.as_ref()];
        let repaired = tool(&words);
        assert_eq!(repaired.status.code(), Some(code), "{what}: {repaired:?}");
        assert_eq!(verified.status.code(), Some(code), "{what}: {verified:?}");
        assert!(text(&repaired).ends_with(said), "{what}: {repaired:?}");
        assert_eq!(tool(&[OsStr::new("verify"), to.as_ref()]).status.code(), Some(0), "{what}");
    }
}

#[test]
fn repair_refuses_a_folder_with_a_log() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let from = folder.path().join("log");
    let other = folder.path().join("other");
    [&from, &other].into_iter().for_each(|path| {
        log(path, false);
        // The tail is torn. Opening the log would remove it.
        damage(&segment(path, 1), 64 + 2 * 32 + 24, b"THREE");
    });
    let contents = || {
        let paths =
            [&from, &other].into_iter().flat_map(|it| fs::read_dir(it).expect("the folder exists"));
        let mut paths: Vec<_> = paths.map(|it| it.expect("it can be listed").path()).collect();
        paths.sort();
        let read = |path: PathBuf| (fs::read(&path).expect("it is listed"), path);
        paths.into_iter().map(read).collect::<Vec<_>>()
    };
    let before = contents();
    for out in [&from, &from.join("../log"), &other] {
        let words = [OsStr::new("repair"), from.as_ref(), "--out".as_ref(), out.as_ref()];
        let repaired = tool(&words);
        assert_eq!(repaired.status.code(), Some(3), "{repaired:?}");
        assert_eq!(contents(), before, "{}", out.display());
    }
    let empty = folder.path().join("empty");
    let out = folder.path().join("out");
    fs::create_dir(&empty).expect("there is room");
    let words = [OsStr::new("repair"), empty.as_ref(), "--out".as_ref(), out.as_ref()];
    let repaired = tool(&words);
    assert_eq!(repaired.status.code(), Some(3), "there is no log: {repaired:?}");
    assert!(!out.exists(), "nothing was copied");
}

#[test]
fn repair_takes_the_longest_records_and_batches() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let from = folder.path().join("log");
    let to = folder.path().join("copy");
    let mut config = Config::default();
    config.record_bytes_max = 32 << 20;
    let (wal, _) = Wal::open(&from, config).expect("the folder is new");
    drop(wal.append(vec![1; 3 << 20]).expect("the value is within its limits"));
    wal.sync().expect("the disk works");
    drop(
        wal.append_batch([20, 20, 20].map(|it| vec![it; 20 << 20]))
            .expect("the value is within its limits"),
    );
    wal.close().expect("the disk works");
    let words = [OsStr::new("repair"), from.as_ref(), "--out".as_ref(), to.as_ref()];
    let repaired = tool(&words);
    assert_eq!(repaired.status.code(), Some(0), "{repaired:?}");
    assert!(text(&repaired).ends_with("copied records 1..5\n"), "{repaired:?}");
}

#[test]
fn the_exit_code_is_the_same_if_the_output_is_closed() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    log(folder.path(), true);
    damage(&segment(folder.path(), 1), SECOND, b"T");
    let path = folder.path().to_str().expect("the path is UTF-8");
    let copies = ["copy", "salvaged"].map(|name| format!("{path}/{name}"));
    let cases: [(&[&str], i32); 9] = [
        (&["verify", path], 2),
        (&["inspect", path], 2),
        (&["inspect", path, "--frames"], 2),
        (&["inspect", path, "--frames", "--json"], 2),
        (&["repair", path, "--out", &copies[0]], 2),
        (&["repair", path, "--out", &copies[1], "--salvage"], 2),
        (&["shell"], 0),
        (&["--help"], 0),
        (&["--version"], 0),
    ];
    for (words, code) in cases {
        let (reader, writer) = std::io::pipe().expect("there are pipes");
        drop(reader);
        let (input, mut commands) = std::io::pipe().expect("there are pipes");
        commands.write_all(b"help\nrange\n").expect("it fits into the pipe");
        drop(commands);
        let mut child = Command::new(PROGRAM);
        let child = child.args(words).stdin(input).stdout(writer).stderr(Stdio::piped());
        let output = child.output().expect("the program starts");
        assert_eq!(output.status.code(), Some(code), "{words:?}: {output:?}");
        assert!(output.stderr.is_empty(), "{words:?}: {output:?}");
    }
}

/// Other file systems may refuse names that are not UTF-8.
#[cfg(target_os = "linux")]
#[test]
fn a_path_may_be_invalid_unicode() {
    use std::os::unix::ffi::OsStrExt as _;
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let path = folder.path().join(OsStr::from_bytes(b"\xff"));
    log(&path, true);
    for command in ["verify", "inspect"] {
        let output = tool(&[command.as_ref(), path.as_os_str()]);
        assert_eq!(output.status.code(), Some(0), "{command}: {output:?}");
    }
}

#[test]
fn wrong_arguments_and_missing_logs_are_reported() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let path = folder.path().to_str().expect("the path is UTF-8");
    let missing = folder.path().join("missing");
    for arguments in [
        &[][..] as &[&str],
        &["verify"],
        &["look", path],
        &["inspect", path, "--colors"],
        &["repair", path],
        &["verify", path],
        &["verify", missing.to_str().expect("the path is UTF-8")],
    ] {
        let output = tool(arguments);
        assert_eq!(output.status.code(), Some(3), "{arguments:?}: {output:?}");
    }
    assert!(!missing.exists(), "looking at it must not make it");
}

#[test]
fn the_shell_answers_each_line() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let path = folder.path().join("log");
    let answers = shell(&format!(
        "append 00\nopen {0} segment-bytes=4096\nappend 0aff\nbatch 01 02\nrange\nsync\nread 1\n\
         read 9\nrewrite 3 @3:07\nread 3\nstate 68656c6c6f\nstate\ntruncate-prefix 2\nread 1\n\
         truncate-suffix 9\nopen {0}\nappend xyz\ndrop\nopen {0}\nrange\nstate\nclose\nsync\n\
         open {0} recovery=guess\n",
        path.display()
    ));
    let expected = [
        "err closed no log is open",
        "ok 1 1 1 cut=0",
        "ok 1",
        "ok 2 3",
        "ok 1 4 1",
        "ok 4",
        "ok 0aff",
        "none",
        "ok 3 3",
        "ok 070707",
        "ok",
        "ok 68656c6c6f",
        "ok 2",
        "err compacted the record was removed, the log begins at 2",
        "err invalid 9 is outside of 2..=4",
        "err invalid a log is open: close or drop it first",
        "err invalid expected hexadecimal digits in pairs, or @COUNT:BYTE",
        "ok",
        "ok 2 4 4 cut=0",
        "ok 2 4 4",
        "ok 68656c6c6f",
        "ok",
        "err closed no log is open",
        "err invalid unknown option recovery=guess",
    ];
    assert_eq!(answers, expected);
}

/// On other systems, opening a folder fails like opening a read-only file.
#[cfg(unix)]
#[test]
fn the_shell_prints_the_causes_of_an_error() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    fs::create_dir(folder.path().join("LOCK")).expect("there is room");
    let path = folder.path().display();
    let answers = shell(&format!("open {path}\nopen {path} segment-bytes=1\n"));
    assert!(answers[0].contains("cannot take the lock: "), "{answers:?}");
    let cause = "the configuration is invalid: segment_bytes is 1, expected 1024 to 2147483648";
    assert!(answers[1].starts_with("err invalid ") && answers[1].ends_with(cause), "{answers:?}");
}

#[test]
fn the_shell_refuses_an_empty_batch() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let answers = shell(&format!("open {}\nbatch\nrewrite 1\nrange\n", folder.path().display()));
    let is_invalid = |at: usize| answers[at].starts_with("err invalid ");
    assert!(is_invalid(1) && is_invalid(2), "{answers:?}");
    assert_eq!(answers[3], "ok 1 1 1");
}

#[test]
fn a_locked_log_is_reported() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let (_wal, _) = Wal::open(folder.path(), Config::default()).expect("the folder is new");
    let answers = shell(&format!("open {}\n", folder.path().display()));
    assert!(answers[0].starts_with("err locked "), "{answers:?}");
    // `verify` takes no lock.
    let path = folder.path().to_str().expect("the path is UTF-8");
    assert_eq!(tool(&["verify", path]).status.code(), Some(0));
}

#[test]
fn the_shell_refuses_signs_in_numbers() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let path = folder.path().display();
    let answers = shell(&format!("open {path}\nappend +f\nappend @2:+f\nread +1\nappend 0f\n"));
    let is_invalid = |at: usize| answers[at].starts_with("err invalid ");
    assert!(is_invalid(1) && is_invalid(2) && is_invalid(3), "{answers:?}");
    assert_eq!(answers[4], "ok 1");
}
