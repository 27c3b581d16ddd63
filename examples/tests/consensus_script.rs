//! Runs the program `consensus_script` with scripts as input.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

fn program() -> Command {
    Command::new(quorate_harness::example("consensus_script"))
}

fn consensus_script(script: &[u8]) -> Output {
    let mut command = program();
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program starts");
    let mut input = child.stdin.take().expect("the input is a pipe");
    input.write_all(script).expect("the program reads its input");
    drop(input);
    child.wait_with_output().expect("the program ends")
}

#[test]
fn a_byte_order_mark_is_accepted_and_utf_16_is_an_error() {
    let script = "cluster n1 n2 n3\ncampaign n1\nstabilize\nstate\n";
    let expected = consensus_script(script.as_bytes());
    assert!(expected.status.success());
    let edited = format!("\u{feff}{}", script.replace('\n', "\r\n"));
    assert_eq!(consensus_script(edited.as_bytes()), expected);
    let utf_16: Vec<u8> = edited.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let output = consensus_script(&utf_16);
    let error = String::from_utf8(output.stderr).expect("the error is text");
    assert!(!output.status.success());
    assert_eq!(error, "consensus_script: stream did not contain valid UTF-8\n");
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).expect("the output is text")
}

#[test]
fn a_command_that_fails_is_reported_and_the_script_goes_on() {
    let output = consensus_script(b"# A typo.\ncluster n1\nstabilise\npropose n1 a\nstate\n");
    assert_eq!(output.status.code(), Some(1));
    let expected = "consensus_script: line 3: there is no command stabilise\n\
        consensus_script: line 4: not the leader\n";
    assert_eq!(text(&output.stderr), expected);
    assert!(text(&output.stdout).contains("> state\nn1 "), "{output:?}");
}

#[test]
fn a_comment_does_not_hide_lines_that_end_in_a_carriage_return() {
    let output = consensus_script(b"# A story.\rcluster n1\r");
    assert_eq!(output.status.code(), Some(1));
    let expected = "consensus_script: line 1: expected LF or CRLF as line end, found CR\n";
    assert_eq!(text(&output.stderr), expected);
}

#[test]
fn the_help_lists_commands_that_exist() {
    let output = program().arg("--help").output().expect("the program starts");
    assert!(output.status.success());
    let (_, table) = text(&output.stdout).split_once("Commands:\n").expect("there is a table");
    let rows = table.lines().take_while(|row| !row.is_empty());
    let verbs: Vec<&str> = rows.flat_map(|row| row[12..].split_whitespace()).collect();
    assert_eq!(verbs.len(), 38);
    let output = consensus_script(verbs.join("\n").replace(',', "").as_bytes());
    assert_eq!(output.status.code(), Some(1), "most commands need arguments");
    assert!(!text(&output.stderr).contains("no command"), "{output:?}");
    let output = program().arg("--verbose").output().expect("the program starts");
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn each_file_is_a_script_of_its_own() {
    let directory = tempfile::tempdir().expect("there is room");
    fs::write(directory.path().join("a"), "cluster n1\n").expect("there is room");
    fs::write(directory.path().join("b"), "log n1\n").expect("there is room");
    let run = |files: &[&str]| {
        program().current_dir(&directory).args(files).output().expect("the program starts")
    };
    let output = run(&["a"]);
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(0), "> cluster n1\n\n"));
    let output = run(&["a", "b"]);
    assert_eq!(text(&output.stderr), "consensus_script: b: line 1: there is no n1\n");
    let output = run(&["missing", "a"]);
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(1), "> cluster n1\n\n"));
    assert!(text(&output.stderr).starts_with("consensus_script: missing: "), "{output:?}");
}

#[test]
fn the_scripts_of_the_raft_tests_print_themselves() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../consensus/tests/scripts");
    let entries = fs::read_dir(directory).expect("the directory exists");
    let mut files: Vec<_> = entries.map(|entry| entry.expect("it can be read").path()).collect();
    files.retain(|path| path.is_file());
    assert!(files.len() > 80);
    let output = program().args(&files).output().expect("the program starts");
    assert_eq!((output.status.code(), text(&output.stderr)), (Some(0), ""));
    let scripts = files.iter().map(|path| fs::read_to_string(path).expect("it can be read"));
    assert!(text(&output.stdout) == scripts.collect::<String>(), "the outputs differ");
}

#[test]
fn a_transcript_fails_where_it_differs() {
    for (rest, error) in [
        ("> state", ""),
        ("> propose n1 a\nerror: not the leader", ""),
        ("> propose n1 a", "line 2: not the leader"),
        ("> propose n1 a\nat 1", "line 3: expected the output `at 1`, found `error: not the"),
        ("campaign n1", "line 2: `campaign n1` is not in the output; a command must begin"),
        (
            "> campaign n1\n> process n1\nn1 persist #1 snapshot 0@0 offset=0 bytes=0 end",
            "line 3: the transcript lacks the output `n1 persist #2",
        ),
    ] {
        let output = consensus_script(format!("> cluster n1 n2\n{rest}").as_bytes());
        assert_eq!(output.status.success(), error.is_empty(), "{output:?}");
        assert!(text(&output.stderr).contains(error), "{output:?}");
    }
}
