//! Runs the program `maelstrom_node`. It must answer malformed requests, and continue.

use std::process::{Command, Stdio};

use quorate_harness::Process;

/// Sends messages with these bodies to a node, and returns its first line that has `awaited`. The
/// node must then answer an echo, and end without an error.
#[track_caller]
fn first_line_with(awaited: &str, bodies: &[&str]) -> String {
    let mut command = Command::new(quorate_harness::example("maelstrom_node"));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut node = Process::spawn(&mut command).expect("the node starts");
    let line = exchange(&mut node, bodies, awaited);
    exchange(&mut node, &[ECHO], "alive");
    drop(node.take_input());
    let status = node.wait_within(60).expect("the node ends with its input");
    assert!(status.success(), "{bodies:?}: {status}");
    line
}

/// Sends messages, and waits for a line that has `awaited`. Requests come from the client `c1`, and
/// `forward` from the node `n2`.
#[track_caller]
fn exchange(node: &mut Process, bodies: &[&str], awaited: &str) -> String {
    for body in bodies {
        let src = if body.contains("forward") { "n2" } else { "c1" };
        let line = format!("{{\"src\":\"{src}\",\"dest\":\"n1\",\"body\":{{{body}}}}}");
        node.send(&line).expect("the node runs");
    }
    loop {
        match node.read_line() {
            Ok(line) if line.contains(awaited) => return line,
            Ok(_) => {}
            Err(error) => panic!("no line has {awaited} after {bodies:?}: {error}"),
        }
    }
}

const INIT: &str = r#""type":"init","msg_id":1,"node_id":"n1","node_ids":["n1"]"#;
const ECHO: &str = r#""type":"echo","msg_id":99,"echo":"alive""#;
const REPLY: &str = r#""in_reply_to":7"#;

#[track_caller]
fn expect_error(code: u64, before: &[&str], request: &str) {
    let request = format!(r#"{request},"msg_id":7"#);
    let error = first_line_with(REPLY, &[before, &[&*request]].concat());
    assert!(error.contains(&format!("\"code\":{code}")), "{request}: {error}");
}

#[test]
fn a_malformed_request_is_rejected_before_it_is_proposed() {
    for request in [
        r#""type":"txn","txn":[["r",1]]"#,
        r#""type":"txn","txn":[5]"#,
        r#""type":"txn","txn":[["r",1,null],["x",1,null]]"#,
        r#""type":"txn","txn":{}"#,
        r#""type":"txn""#,
        r#""type":"write","key":1"#,
        r#""type":"cas","key":1,"from":2"#,
        r#""type":"send","key":"1""#,
        r#""type":"poll","offsets":[1]"#,
        r#""type":"commit_offsets""#,
        r#""type":"list_committed_offsets","keys":3"#,
    ] {
        expect_error(12, &[INIT], request);
    }
}

#[test]
fn a_request_before_init_gets_a_temporary_error() {
    expect_error(11, &[], r#""type":"txn","txn":[["r",1,null]]"#);
    expect_error(11, &[], r#""type":"write","key":1,"value":2"#);
    expect_error(11, &[], r#""type":"read","key":1"#);
    expect_error(12, &[], r#""type":"init","node_id":"n1","node_ids":["n1","n1"]"#);
    expect_error(12, &[], r#""type":"init","node_id":"n1","node_ids":[]"#);
}

#[test]
fn the_highest_number_of_a_neighbor_does_not_overflow() {
    let init = r#""type":"init","msg_id":1,"node_id":"n1","node_ids":["n1","n2"]"#;
    let forward = r#""type":"forward","number":18446744073709551615,"message":5"#;
    // The node asks for the missing values.
    first_line_with(r#""type":"have""#, &[init, forward]);
}

#[test]
fn a_valid_transaction_is_applied() {
    let txn = r#""type":"txn","msg_id":7,"txn":[["append",1,2],["r",1,null]]"#;
    let reply = first_line_with(REPLY, &[INIT, txn]);
    assert!(reply.contains(r#"["r",1,[2]]"#), "{reply}");
}
