//! Runs the program `sim_check`, and compares its output and its exit code.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// Runs `sim_check` with files of these contents. Returns its exit code, and its verdicts followed
/// by its errors.
fn sim_check(arguments: &[&str], files: &[(&str, &str)]) -> (i32, String) {
    let Printed { code, stdout, stderr } = run(arguments, files);
    let errors = stderr.split_inclusive('\n').filter(|line| !line.contains(": checked "));
    (code, stdout + &errors.collect::<String>())
}

/// The result of a run, without the path of the folder.
struct Printed {
    code: i32,
    stdout: String,
    stderr: String,
}

fn run(arguments: &[&str], files: &[(&str, &str)]) -> Printed {
    let folder = tempfile::tempdir().expect("there is room");
    let mut command = Command::new(program());
    command.args(arguments);
    for (name, content) in files {
        let file = folder.path().join(name);
        fs::write(&file, content).expect("there is room");
        command.arg(file);
    }
    let output = command.output().expect("the program starts");
    let folder = format!("{}/", folder.path().display());
    let text = |bytes| String::from_utf8(bytes).expect("the output is text").replace(&folder, "");
    let code = output.status.code().expect("an exit code");
    Printed { code, stdout: text(output.stdout), stderr: text(output.stderr) }
}

fn program() -> PathBuf {
    quorate_harness::example("sim_check")
}

/// Returns the lines of a history with sequential calls. Each call has a process, the fields of its
/// `invoke`, and those of its `ok`.
fn calls(calls: &[(u64, &str, &str)]) -> String {
    let line = |(process, call, end): &(u64, &str, &str)| {
        format!(
            "{{\"process\":{process},\"type\":\"invoke\",{call}}}\n\
             {{\"process\":{process},\"type\":\"ok\",{end}}}\n"
        )
    };
    calls.iter().map(line).collect()
}

/// Returns the same calls with another type in place of each `ok`.
fn ending(calls: &str, end: &str) -> String {
    calls.replace("\"ok\"", &format!("\"{end}\""))
}

#[test]
fn transactions_are_checked_against_the_given_isolation_level() {
    let stale = calls(&[
        (0, r#""value":[["append","x",1]]"#, r#""value":[["append","x",1]]"#),
        (1, r#""value":[["r","x",null]]"#, r#""value":[["r","x",[]]]"#),
    ]);
    let good = stale.replace("[]]", "[1]]");
    let files = [("a.jsonl", &*good), ("b.jsonl", &*stale)];
    let text = "a.jsonl valid\nb.jsonl invalid G-single-realtime\n";
    assert_eq!(sim_check(&["list-append"], &files), (1, text.into()));
    let weaker = ["list-append", "--model", "serializable"];
    assert_eq!(sim_check(&weaker, &files), (0, "a.jsonl valid\nb.jsonl valid\n".into()));
    let (_, text) = sim_check(&["list-append", "--explain"], &files[1..]);
    assert!(
        text.contains("T1 read x = [], without the 1 that T0 appended; T0 ended before"),
        "{text}"
    );
    let twice = format!("{good}{}", good.replace(":0,", ":2,").replace(":1,", ":3,"));
    let (code, text) = sim_check(&["list-append"], &[("c.jsonl", &twice)]);
    let expected = "c.jsonl: expected each value to be written once to a key, found 1 of \"x\" in";
    assert!(code == 2 && text.starts_with(expected), "{text}");
    let (code, text) = sim_check(&["list-append"], &[("d.jsonl", "{}\n")]);
    assert!(code == 2 && text.starts_with("d.jsonl: line 1: expected a JSON object"), "{text}");
}

#[test]
fn registers_are_checked_in_real_time_order_if_the_isolation_level_requires_it() {
    let write = |value| format!("\"value\":[[\"w\",\"x\",{value}]]");
    let one = write(1);
    let two = write(2);
    let read = (3, r#""value":[["r","x",null]]"#, r#""value":[["r","x",1]]"#);
    let text = calls(&[(1, &*one, &*one), (2, &*two, &*two), read]);
    let files = [("a", &*text)];
    // The default is strict serializability, which implies that each register is linearizable.
    let invalid = (1, "a invalid G-single-realtime\n".into());
    assert_eq!(sim_check(&["rw-register"], &files), invalid);
    assert_eq!(sim_check(&["rw-register", "--linearizable-keys"], &files), invalid);
    let weaker = ["rw-register", "--model", "serializable"];
    assert_eq!(sim_check(&weaker, &files), (0, "a valid\n".into()));
}

/// A pipe cannot be read twice.
#[cfg(unix)]
#[test]
fn other_formats_are_tried_only_for_files() {
    let lines = calls(&[(0, r#""f":"read""#, r#""value":null"#)]);
    let script = format!("printf '%s' '{lines}' | \"$@\"");
    let arguments = ["linear", "--model", "register", "--format", "jepsen", "/dev/stdin"];
    let mut command = Command::new("sh");
    command.args(["-c", &script, "sh"]).arg(program()).args(arguments);
    let output = command.output().expect("there is a shell");
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "/dev/stdin: no operations found\n");
}

#[test]
fn a_file_without_operations_is_an_error() {
    let other =
        "INFO  jepsen.util - 2\t:invoke\t:write\t4\nINFO  jepsen.util - 2\t:ok\t:write\t4\n";
    for checker in
        ["list-append", "rw-register", "session", "log", "watch", "set", "counter", "converge"]
    {
        let (code, text) = sim_check(&[checker], &[("a.jsonl", "")]);
        let expected = "a.jsonl: no operations found, expected JSON lines\n";
        assert_eq!((code, &*text), (2, expected), "{checker}");
        assert_eq!(sim_check(&[checker], &[("a.log", other)]).0, 2, "{checker}");
    }
    let linear = ["linear", "--model", "register"];
    for (format, content) in
        [("jepsen", ""), ("jepsen", "{}\n"), ("lines", "\n"), ("load", ""), ("kv", "")]
    {
        let arguments = [&linear[..], &["--format", format]].concat();
        let (code, text) = sim_check(&arguments, &[("a", content)]);
        let expected = "a: no operations found in any of the formats jepsen, kv, lines and load\n";
        assert_eq!((code, &*text), (2, expected), "{format}");
    }
    // The error names the right format.
    let (code, text) = sim_check(&linear, &[("a", other)]);
    let expected = ", but the file can be read with --format jepsen\n";
    assert!(code == 2 && text.ends_with(expected), "{text}");
    let lines = calls(&[(0, r#""f":"read""#, r#""value":null"#)]);
    let jepsen = [&linear[..], &["--format", "jepsen"]].concat();
    let expected = "a: no operations found, but the file can be read with --format lines\n";
    assert_eq!(sim_check(&jepsen, &[("a", &lines)]), (2, expected.into()));
}

#[test]
fn each_checker_prints_a_line_for_each_file() {
    let session = calls(&[
        (0, r#""f":"write","key":"x""#, r#""value":3"#),
        (0, r#""f":"read","key":"x""#, r#""value":2"#),
    ]);
    let log = calls(&[
        (0, r#""f":"send","key":"a","value":7"#, r#""value":0"#),
        (0, r#""f":"send","key":"a","value":8"#, r#""value":1"#),
        (1, r#""f":"poll""#, r#""value":[["a",[[1,8]]]]"#),
    ]);
    let watch = r#"{"type":"change","revision":5,"key":"a","value":"1"}
{"type":"watch","watch":1,"from":5,"key":"a"}
{"type":"bookmark","watch":1,"revision":5}
"#;
    let add = |value, found| {
        calls(&[
            (0, &format!("\"f\":\"add\",\"value\":{value}"), "\"value\":null"),
            (0, "\"f\":\"read\"", &format!("\"value\":{found}")),
        ])
    };
    let converge = "{\"heal\":0,\"nodes\":[1,2]}\n{\"node\":1,\"time\":5,\"value\":7}\n";
    for (checker, content, line) in [
        ("session", &*session, "a invalid read-your-writes\n"),
        ("log", &*log, "a invalid lost\n"),
        ("watch", watch, "a invalid early-bookmark\n"),
        ("set", &*add("1", "[]"), "a invalid lost\n"),
        ("counter", &*add("5", "4"), "a invalid wrong-final, acceptable [5, 5]\n"),
        ("converge", converge, "a invalid diverged: nothing on 2; 7 on 1\n"),
    ] {
        assert_eq!(sim_check(&[checker], &[("a", content)]), (1, line.into()), "{checker}");
        let (code, _) = sim_check(&[checker], &[("a", "not JSON\n")]);
        assert_eq!(code, 2, "{checker}");
    }
    assert_eq!(sim_check(&["set"], &[("a", &add("1", "[1]"))]), (0, "a valid\n".into()));
    assert_eq!(sim_check(&["counter"], &[("a", &add("5", "5"))]), (0, "a valid\n".into()));
}

const REGISTER: &[&str] = &["linear", "--model", "register"];

#[test]
fn a_misnamed_field_is_an_error_that_names_it() {
    let text =
        calls(&[(0, r#""f":"write","val":1"#, r#""val":1"#), (0, r#""f":"read""#, r#""val":2"#)]);
    let expected = "a: line 1: expected the field `value`, found `val`; rename it, or remove it if \
        it means something else\n";
    assert_eq!(sim_check(REGISTER, &[("a", &text)]), (2, expected.into()));
    let right = text.replace("val", "value");
    assert_eq!(sim_check(REGISTER, &[("a", &right)]), (1, "a not linearizable\n".into()));
}

#[test]
fn times_may_have_a_fraction() {
    let text = calls(&[
        (0, r#""f":"write","value":1,"time":1700000000"#, r#""time":1700000000.123456"#),
        (1, r#""f":"read","time":1700000000.123457"#, r#""value":null,"time":1700000001"#),
    ]);
    assert_eq!(sim_check(REGISTER, &[("a", &text)]), (1, "a not linearizable\n".into()));
    let concurrent = text.replace("123457", "123456");
    assert_eq!(sim_check(REGISTER, &[("a", &concurrent)]), (0, "a linearizable\n".into()));
}

#[test]
fn each_verdict_says_how_much_was_checked() {
    let read = |value| calls(&[(0, r#""f":"read""#, &format!("\"value\":{value}"))]);
    let failed = ending(&read("0"), "fail");
    let mixed = read("null") + &failed + &failed + &ending(&read("0"), "info");
    let empty = calls(&[(0, r#""f":"poll","value":[]"#, r#""value":[]"#)]);
    let early = read("0") + &calls(&[(0, r#""f":"add","value":1"#, r#""value":null"#)]);
    let watch = r#"{"type":"watch","watch":1,"from":5,"key":"a"}
{"type":"bookmark","watch":1,"revision":5}"#;
    let converge = r#"{"heal":2}
{"node":1,"time":1,"value":6}
{"node":1,"time":2,"value":7}
{"node":2,"time":3,"value":7}"#;
    let one = "1 operation: 1 ok, 0 failed, 0 unknown";
    let no_final = "2 operations: 2 ok, 0 failed, 0 unknown; no final read, so lost additions \
        cannot be found";
    let cases: [(&[&str], &str, &str, &str); 11] = [
        (REGISTER, &mixed, "linearizable", "4 operations: 1 ok, 2 failed, 1 unknown"),
        (REGISTER, &read("7"), "not linearizable", one),
        (&["list-append"], &empty, "valid", one),
        (&["rw-register"], &empty, "valid", one),
        (&["session"], &read("0"), "valid", one),
        (&["log"], &empty, "valid", one),
        (&["set"], &read("[7]"), "invalid invented", &format!("{one}; 1 final read")),
        (&["counter"], &read("0"), "valid", &format!("{one}; 1 final read")),
        (&["counter"], &early, "valid", no_final),
        (&["watch"], watch, "valid", "1 event or bookmark of 1 watch against 0 changes"),
        (&["converge"], converge, "valid", "2 observations of 2 nodes after the heal"),
    ];
    for (arguments, content, verdict, amount) in cases {
        let printed = run(arguments, &[("a", content)]);
        assert_eq!(printed.stdout, format!("a {verdict}\n"), "{}", printed.stderr);
        assert_eq!(printed.stderr, format!("a: checked {amount}\n"));
    }
}

#[test]
fn a_check_of_nothing_does_not_pass() {
    let ended = |f: &str, end| {
        ending(&calls(&[(0, &format!(r#""f":"{f}","value":[]"#), r#""value":[]"#)]), end)
    };
    let added = calls(&[(0, r#""f":"add","value":1"#, r#""value":null"#)]);
    let watch = r#"{"type":"change","revision":5,"key":"a","value":"1"}
{"type":"watch","watch":1,"from":5,"key":"a"}"#;
    let converge = "{\"heal\":9}\n{\"node\":1,\"time\":5,\"value\":7}";
    let cases: [(&[&str], &str, &str); 10] = [
        (REGISTER, &ended("read", "fail"), "no operation succeeded (1 operation: 0 ok, 1 failed"),
        (REGISTER, &ended("write", "info"), "no operation succeeded"),
        (&["list-append"], &ended("txn", "info"), "no operation succeeded"),
        (&["rw-register"], &ended("txn", "fail"), "no operation succeeded"),
        (&["session"], &ended("read", "fail"), "no operation succeeded"),
        (&["log"], &ended("poll", "info"), "no operation succeeded"),
        (&["set"], &added, "no read succeeded"),
        (&["counter"], &added, "no read succeeded"),
        (&["watch"], watch, "no watch received"),
        (&["converge"], converge, "no copy was observed"),
    ];
    for (arguments, content, reason) in cases {
        let Printed { code, stdout, stderr } = run(arguments, &[("a", content)]);
        assert_eq!((code, &*stdout), (2, ""), "{arguments:?}");
        assert!(stderr.starts_with(&format!("a: nothing to check: {reason}")), "{stderr}");
    }
}

#[test]
fn control_characters_are_not_printed() {
    let hostile = r"a\u001b[31m\n\u0000\u009b\u202e";
    let lists = calls(&[
        (0, r#""value":[["append","K",1]]"#, r#""value":[["append","K",1]]"#),
        (1, r#""value":[["r","K",null]]"#, r#""value":[["r","K",[]]]"#),
    ]);
    let registers = calls(&[
        (0, r#""f":"write","key":"K","value":"K1""#, r#""value":null"#),
        (1, r#""f":"read","key":"K""#, r#""value":"K2""#),
    ]);
    let unknown = calls(&[(0, r#""f":"K","key":"K","value":"K""#, r#""value":null"#)]);
    let no_type = r#"{"process":0,"type":"K"}"#.to_owned();
    let logs = calls(&[
        (0, r#""f":"send","key":"K","value":1"#, r#""value":0"#),
        (1, r#""f":"poll","value":null"#, r#""value":[["K",[[0,"K"]]]]"#),
    ]);
    let commands: [&[&str]; 5] = [
        &["list-append", "--explain"],
        &["linear", "--model", "register", "--explain"],
        &["log", "--explain"],
        &["session", "--explain"],
        &["set", "--explain"],
    ];
    for command in commands {
        for text in [&lists, &registers, &unknown, &no_type, &logs] {
            let text = text.replace('K', hostile);
            let (code, printed) = sim_check(command, &[("a.jsonl", &text)]);
            let is_control = |it: char| it != '\n' && it.is_control() || it == '\u{202e}';
            assert!(!printed.contains(is_control), "{command:?}: {printed:?}");
            assert!(code == 0 || printed.contains("a.jsonl"), "{printed}");
        }
    }
    let (_, printed) =
        sim_check(&["list-append", "--explain"], &[("a.jsonl", &lists.replace('K', hostile))]);
    assert!(printed.contains(r"T1 read a\u{1b}[31m\n\0\u{9b}\u{202e} = []"), "{printed}");
}
