//! Trace contexts in HTTP headers, with the kinds of cases that the W3C tests.

use bytes::BytesMut;
use quorate_transport::{Frame, TraceContext};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const SPAN: &str = "00f067aa0ba902b7";

/// `T` and `S` in `parent` stand for a valid trace id and span id.
pub(crate) fn read(parent: &str, states: &[&str]) -> Option<TraceContext> {
    let parent = parent.replace('T', TRACE).replace('S', SPAN);
    let states = states.iter().map(|state| ("TraceState", *state));
    TraceContext::from_headers(
        [("TraceParent", &*parent), ("other", "x")].into_iter().chain(states),
    )
}

#[test]
fn a_valid_parent_is_written_as_version_00() {
    for parent in ["00-T-S-01", " 00-T-S-01\t", "cc-T-S-01", "cc-T-S-01-later"] {
        let headers = read(parent, &[]).expect(parent).to_headers();
        let parent = format!("00-{TRACE}-{SPAN}-01");
        assert_eq!(headers, [("traceparent", parent), ("tracestate", String::new())]);
    }
}

#[test]
fn an_invalid_parent_gives_no_context() {
    let with_trace = |trace: &str| format!("00-{trace}-S-01");
    let ids = [&"0".repeat(32), &TRACE.to_uppercase(), &TRACE[1..], "T0"].map(with_trace);
    let others = [
        "00-T-S-01-later",
        "00-T-S-01-",
        "cc-T-S-01.later",
        "ff-T-S-01",
        "0-T-S-01",
        "000-T-S-01",
        "00-T-0000000000000000-01",
        "00-T-00f067aa0ba902b.-01",
        "00-T-S-1",
        "00-T-S-001",
        "00-T-S-+1",
        "00-T-S-\u{e9}",
        "",
    ];
    for parent in ids.iter().map(String::as_str).chain(others) {
        assert_eq!(read(parent, &["foo=1"]), None, "{parent}");
    }
    let parent = format!("00-{TRACE}-{SPAN}-01");
    assert_eq!(TraceContext::from_headers([("traceparent", &*parent); 2].into_iter()), None);
    assert_eq!(TraceContext::from_headers([("tracestate", "foo=1")].into_iter()), None);
}

#[test]
fn an_invalid_state_is_dropped_and_the_parent_stays() {
    let state =
        |states: &[&str]| read("00-T-S-01", states).expect("it is valid").state().to_owned();
    for states in [&["foo=1,bar=2"][..], &["foo=1 , \tbar=2"], &["foo=1", "", "bar=2"]] {
        assert_eq!(state(states), "foo=1,bar=2");
    }
    assert_eq!(state(&["1a@b_-*/= x"]), "1a@b_-*/= x");
    let long = [format!("{}=1", "k".repeat(257)), format!("k={}", "v".repeat(257))];
    let keys = ["foo =1", "FOO=1", "foo.bar=1", "@foo=1", "_foo=1", "=1", "\u{e9}=1"];
    let others = ["foo", "foo=", "foo=1=2", "foo=\u{e9}", &long[0], &long[1]];
    for invalid in keys.into_iter().chain(others) {
        assert_eq!(state(&["good=1", invalid]), "", "{invalid}");
    }
    let members: Vec<String> = (0..40).map(|number| format!("k{number}=1")).collect();
    assert_eq!(state(&[&members.join(",")]), members[..32].join(","));
}

#[test]
fn the_keys_of_level_2_keep_the_state_of_all_vendors() {
    let state =
        |states: &[&str]| read("00-T-S-01", states).expect("it is valid").state().to_owned();
    let longest = format!("{}@{}=1", "t".repeat(100), "s".repeat(155));
    for member in ["1st=1", "foo@=1", "foo@@bar=1", "foo@bar@baz=1", "foo@1=1", &longest] {
        assert_eq!(state(&["good=1", member]), format!("good=1,{member}"));
    }
    assert_eq!(state(&["foo=new,bar=2", "foo=old,baz=3"]), "foo=new,bar=2,baz=3");
    assert_eq!(state(&[&"foo=1,".repeat(40), "bar=2"]), "foo=1,bar=2");
}

#[test]
fn reserved_flags_are_read_and_sent_as_zeros() {
    for (received, kept) in [("ff", 3), ("09", 1), ("02", 2), ("fc", 0)] {
        let mut trace = read(&format!("00-T-S-{received}"), &[]).expect("it is valid");
        assert_eq!(trace.flags, kept);
        let encode = |trace: &TraceContext| {
            let trace = trace.clone();
            let mut bytes = BytesMut::new();
            Frame::TracedRequest { id: 1, budget_ms: 0, trace, body: "".into() }.encode(&mut bytes);
            bytes
        };
        let frame = encode(&trace);
        trace.flags |= 0xf0;
        assert_eq!(trace.to_headers()[0].1, format!("00-{TRACE}-{SPAN}-0{kept}"));
        assert_eq!(encode(&trace), frame);
    }
}

#[test]
fn new_traces_and_spans_are_valid_and_differ() {
    let trace = TraceContext::begin();
    assert_ne!(trace.trace_id, TraceContext::begin().trace_id);
    let child = trace.child();
    assert_eq!(child.trace_id, trace.trace_id);
    assert_ne!(child.span_id, trace.span_id);
    let headers = child.to_headers();
    let headers = headers.iter().map(|(name, value)| (*name, value.as_str()));
    assert_eq!(TraceContext::from_headers(headers), Some(child));
}
