//! The fields of JSON lines: their names, their types, and times with a fraction.

use std::time::Duration;

use quorate_check::converge::{self, Convergence};
use quorate_check::history::{ReadError, kv, lines, load, transactions};
use quorate_check::log::Logs;
use quorate_check::models::{Counter, Kv, Lock, Queue, Register, Set};
use quorate_check::session::Sessions;
use quorate_check::transactions::ListAppend;
use quorate_check::{Each, Linearizable, watch};

type Read = fn(&str) -> Result<(), ReadError>;

const REGISTER: Read = |text| lines::read(&Each(Register), text.as_bytes()).map(drop);
const QUEUE: Read = |text| lines::read(&Queue, text.as_bytes()).map(drop);
const LOCK: Read = |text| lines::read(&Lock, text.as_bytes()).map(drop);
const SET: Read = |text| lines::read(&Set, text.as_bytes()).map(drop);
const COUNTER: Read = |text| lines::read(&Counter, text.as_bytes()).map(drop);
const SESSION: Read = |text| lines::read(&Sessions, text.as_bytes()).map(drop);
const LOG: Read = |text| lines::read(&Logs::default(), text.as_bytes()).map(drop);
const LISTS: Read = |text| transactions::read(&ListAppend, text.as_bytes()).map(drop);
const LOAD: Read = |text| load::read(&Each(Kv), text.as_bytes()).map(drop);
const EDN: Read = |text| kv::read(&Each(Kv), text.as_bytes()).map(drop);
const WATCH: Read = |text| watch::read(text.as_bytes()).map(drop);
const CONVERGE: Read = |text| converge::read(text.as_bytes()).map(drop);

/// Returns the two lines of an operation. Each of `call` and `answer` is empty, or has fields that
/// begin with a comma.
fn operation(f: &str, call: &str, answer: &str) -> String {
    format!(
        "{{\"process\":0,\"type\":\"invoke\",\"f\":\"{f}\"{call}}}\n\
         {{\"process\":0,\"type\":\"ok\"{answer}}}\n"
    )
}

fn load_line(op: &str, fields: &str) -> String {
    format!(
        r#"{{"client":1,"op":"{op}","key":"k","start_ns":1,"end_ns":2,"outcome":"ok"{fields}}}"#
    )
}

/// Asserts that `text` is valid with the name `field` in place of `NAME`, and that each of `names`
/// is refused in this line.
fn assert_refused(read: Read, text: &str, field: &str, line: u64, names: &[&str]) {
    read(&text.replace("NAME", field)).unwrap_or_else(|error| panic!("{text}: {error}"));
    for name in names {
        let text = text.replace("NAME", name);
        let Err(error) = read(&text) else { panic!("a misnamed field was accepted: {text}") };
        let expected = format!("line {line}: expected the field `{field}`, found `{name}`; rename");
        assert!(error.to_string().starts_with(&expected), "{text}: {error}");
    }
}

#[test]
fn a_value_under_any_other_name_is_refused() {
    let put = r#"{"type":"change","revision":5,"key":"a","NAME":"1"}"#;
    let event = r#"{"type":"watch","watch":1,"from":5,"key":"a"}
        {"type":"event","watch":1,"revision":5,"key":"a","NAME":"1"}"#;
    let append = r#","value":[["append","x",1]]"#;
    let renamed_append = append.replace("value", "NAME");
    let cases = [
        (REGISTER, operation("read", "", r#","NAME":7"#), 2),
        (REGISTER, operation("read", "", r#","index":1,"latency":3,"NAME":7"#), 2),
        (REGISTER, operation("write", r#","NAME":7"#, r#","NAME":7"#), 1),
        (REGISTER, operation("cas", r#","NAME":[1,2]"#, ""), 1),
        (REGISTER, operation("cas", r#","value":[1,2]"#, r#","NAME":false"#), 2),
        (
            REGISTER,
            operation("write", r#","value":1"#, "") + &operation("read", "", ",\"NAME\":7"),
            4,
        ),
        (QUEUE, operation("dequeue", "", r#","NAME":7"#), 2),
        (LOCK, operation("acquire", r#","value":1"#, r#","NAME":7"#), 2),
        (SET, operation("add", r#","NAME":7"#, ""), 1),
        (COUNTER, operation("add", r#","NAME":7"#, ""), 1),
        (COUNTER, operation("read", "", r#","NAME":7"#), 2),
        (SESSION, operation("read", "", r#","NAME":7"#), 2),
        (LOG, operation("send", r#","NAME":7"#, r#","value":0"#), 1),
        (LISTS, operation("txn", &renamed_append, append), 1),
        (LISTS, operation("txn", append, &renamed_append), 2),
        (LOAD, load_line("get", r#","NAME":"a""#), 1),
        (LOAD, load_line("put", r#","NAME":"a""#), 1),
        (WATCH, put.to_owned(), 1),
        (WATCH, event.to_owned(), 2),
    ];
    let names =
        ["val", "Value", "vlaue", "values", "value ", ":value", "result", "wert", "final_value"];
    for (read, text, line) in cases {
        assert_refused(read, &text, "value", line, &names);
    }
}

#[test]
fn a_similar_name_is_refused_although_other_lines_are_right() {
    let text = operation("read", "", r#","value":7"#) + &operation("read", "", r#","NAME":7"#);
    let names = ["val", "VALUE", "vaule", "valu", "vakue", "vallue", "result"];
    assert_refused(REGISTER, &text, "value", 4, &names);
}

#[test]
fn a_result_next_to_a_value_that_is_always_null_is_refused() {
    for answer in [r#","value":null,"result":7"#, r#","result":{"found":7}"#] {
        let error = REGISTER(&operation("read", "", answer)).expect_err("the result is misnamed");
        assert!(matches!(error, ReadError::MisnamedField { line: 2, .. }), "{error}");
    }
}

#[test]
fn other_fields_are_refused_under_a_similar_name() {
    let keyed = operation("read", r#","NAME":"a""#, "");
    let sent = operation("send", r#","NAME":"a","value":1"#, r#","value":0"#);
    let timed = operation("txn", r#","value":[],"NAME":1"#, r#","value":[],"NAME":2"#);
    let timed_read = operation("read", r#","NAME":1"#, r#","NAME":2"#);
    let watch = |fields| format!(r#"{{"type":"watch","watch":1,"from":5,{fields}}}"#);
    let event = |fields| {
        let event = format!(r#"{{"type":"event","watch":1,"revision":5,"key":"a",{fields}}}"#);
        format!("{}\n{event}", watch(r#""key":"a""#))
    };
    let edn = r#"{:process 1, :type :invoke, :f :put, :key "k", :NAME "v"}"#;
    let cases: [(Read, &str, &str, u64, &[&str]); 17] = [
        (REGISTER, &keyed, "key", 1, &["keys", "Key", "k", "kye", "register"]),
        (SESSION, &keyed, "key", 1, &["keys"]),
        (LOG, &sent, "key", 1, &["topic"]),
        (REGISTER, &timed_read, "time", 1, &["timestamp", "Time", "ts", "time_ms", "tiem"]),
        (LISTS, &timed, "time", 1, &["timestamp"]),
        (REGISTER, r#"{"NAME":0,"type":"invoke","f":"read"}"#, "process", 1, &["proc"]),
        (REGISTER, r#"{"process":0,"type":"invoke","NAME":"read"}"#, "f", 1, &["F", "fn"]),
        (LOAD, &load_line("get", "").replace("end_ns", "NAME"), "end_ns", 1, &["end", "endNs"]),
        (EDN, edn, "value", 1, &["val", "values"]),
        (WATCH, &watch(r#""NAME":"a""#), "prefix", 1, &["Prefix"]),
        (WATCH, &watch(r#""key":"a","NAME":"put""#), "only", 1, &["Only", "filter"]),
        (WATCH, &watch(r#""key":"a","NAME":true"#), "previous", 1, &["prev", "prev_kv"]),
        (WATCH, &event(r#""NAME":"1""#), "previous", 2, &["prev_value"]),
        (WATCH, &event(r#""NAME":true"#), "create", 2, &["created", "is_create"]),
        (CONVERGE, r#"{"heal":1,"NAME":[1,2]}"#, "nodes", 1, &["node", "Nodes", "peers"]),
        (CONVERGE, r#"{"NAME":1,"nodes":[1,2]}"#, "heal", 1, &["healed"]),
        (CONVERGE, r#"{"node":1,"time":1,"NAME":1}"#, "value", 1, &["val"]),
    ];
    for (read, text, field, line, names) in cases {
        assert_refused(read, text, field, line, names);
    }
}

#[test]
fn extra_fields_and_omitted_nulls_are_accepted() {
    let jepsen = r#","index":4,"node":"n1","error":["timeout"],"latency":0.5,"requestId":9"#;
    let read = |answer| operation("read", "", answer);
    let cases = [
        (REGISTER, read("")),
        (REGISTER, operation("read", jepsen, jepsen)),
        // The result of a write and the argument of a read have no meaning.
        (REGISTER, operation("write", r#","value":1"#, r#","result":"done""#)),
        (REGISTER, operation("read", r#","args":[]"#, "")),
        (REGISTER, operation("cas", r#","value":[1,2]"#, r#","result":true,"hops":2"#)),
        // Other lines show that the field is not the value.
        (REGISTER, read(r#","why":"absent""#) + &read(r#","value":null"#)),
        (REGISTER, read(r#","zone":"a""#) + &operation("write", r#","value":1,"zone":"a""#, "")),
        (REGISTER, read(r#","result":"absent""#) + &read(r#","value":1,"result":"found""#)),
        (REGISTER, read(r#","value":null,"result":"absent""#) + &read(r#","value":1"#)),
        (REGISTER, operation("read", r#","time":1,"timestamp":"noon""#, r#","time":2"#)),
        (REGISTER, operation("read", r#","timeout":5"#, r#","value":1,"valid":true"#)),
        (LOG, operation("poll", r#","keys":["a"]"#, r#","value":[]"#)),
        (LOAD, load_line("get", jepsen)),
        (LOAD, load_line("delete", r#","result":"done""#)),
        (WATCH, r#"{"type":"change","revision":5,"key":"a","node":"n1","lease":7}"#.to_owned()),
        (CONVERGE, r#"{"heal":1,"why":"partition ended"}"#.to_owned()),
    ];
    for (read, text) in cases {
        read(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
    }
}

#[test]
fn an_error_about_a_value_names_its_field() {
    let cases = [
        (REGISTER, r#"{"process":"a","type":"ok"}"#.to_owned(), "field `process`: invalid type"),
        (REGISTER, operation("read", r#","key":{}"#, ""), "field `key`: invalid type: map"),
        (REGISTER, operation("cas", r#","value":[1,2.5]"#, ""), "field `value[1]`: invalid type"),
        (REGISTER, operation("read", "", r#","value":1,"value":2"#), "duplicate field `value`"),
        (COUNTER, operation("read", "", r#","value":"a""#), "found \"a\" as `value`"),
        (LOAD, load_line("get", "").replace("\"ok\"", "\"done\""), "field `outcome`: unknown"),
        (WATCH, r#"{"type":"change","revision":1.5}"#.to_owned(), "field `revision`: invalid"),
        (CONVERGE, r#"{"heal":1,"nodes":[1,"b"]}"#.to_owned(), "field `nodes[1]`: invalid"),
        (CONVERGE, r#"{"node":1,"time":1}"#.to_owned(), "missing field `value`"),
    ];
    for (read, text, expected) in cases {
        let error = read(&text).expect_err(&text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
    for time in ["-1", "-0.5", "\"12:00\"", "true", "[1.5]", "18446744073709551616", "1e99999"] {
        let text = operation("read", &format!(",\"time\":{time}"), "");
        let error = REGISTER(&text).expect_err(time).to_string();
        assert!(error.contains("field `time`: expected a number from 0 to 2^64"), "{error}");
    }
}

/// Returns the lines of a write of 1 and of a read of null, with these four times.
fn write_then_read(times: [&str; 4]) -> String {
    let [called, written, asked, read] = times.map(|time| format!(",\"time\":{time}"));
    operation("write", &format!(",\"value\":1{called}"), &written)
        + &operation("read", &asked, &read).replace("\"process\":0", "\"process\":1")
}

#[test]
fn times_with_a_fraction_keep_their_order() {
    const S: u64 = 1_000_000_000;
    const EPOCH: u64 = 1_700_000_000 * S;
    let cases = [
        (["1", "2", "3", "18446744073709551615"], [1, 2, 3, u64::MAX]),
        (["1", "2", "2.5", "3"], [S, 2 * S, 5 * S / 2, 3 * S]),
        (["1e-12", "1.5e-05", "0.25", "1E+1"], [0, 15_000, S / 4, 10 * S]),
        (
            ["1700000000", "1700000000.123456001", "1700000000.123456002", "1700000001"],
            [EPOCH, EPOCH + 123_456_001, EPOCH + 123_456_002, EPOCH + S],
        ),
        (
            ["1700000000000", "1700000000000.25", "1700000000000.5", "1700000000001"],
            [EPOCH, EPOCH + 250_000, EPOCH + 500_000, EPOCH + 1_000_000],
        ),
        (["1", "2", "3.0", "1.7e18"], [1, 2, 3, EPOCH]),
    ];
    for (times, nanos) in cases {
        let history = lines::read(&Register, write_then_read(times).as_bytes()).expect("valid");
        let found: Vec<u64> = history.events().iter().map(|event| event.at.as_nanos()).collect();
        assert_eq!(found, nanos, "the times are wrong");
        assert!(Linearizable::whole(Register).check(&history).is_violation(), "{times:?}");
    }
    let error = REGISTER(&write_then_read(["1", "2.5", "2.25", "3"])).expect_err("time goes back");
    assert_eq!(error.to_string(), "line 3: expected times in their order, found 2.25 after 2.5");
}

#[test]
fn all_readers_accept_times_with_a_fraction() {
    LISTS(&operation("txn", r#","value":[],"time":0.5"#, r#","value":[],"time":1"#))
        .expect("valid");
    LOAD(&load_line("get", "").replace(":2,", ":1.5,")).expect("valid");
    let text = "{\"heal\":10,\"nodes\":[1]}\n{\"node\":1,\"time\":12.5,\"value\":7}";
    let copies = converge::read(text.as_bytes()).expect("valid");
    let after = Duration::from_millis(2_500);
    assert_eq!(copies.check(Duration::from_secs(2)), Convergence::Late { after });
}
