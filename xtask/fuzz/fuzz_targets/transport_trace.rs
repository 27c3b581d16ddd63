//! Reads any texts as trace headers. A context that was read must survive headers and a frame.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_transport::{Decoder, Frame, TraceContext};

fuzz_target!(|input: (u8, &str, Vec<&str>)| {
    let (kept, rest, states) = input;
    // Random texts are never valid, so the parent begins with a part of a valid one.
    let parent = format!("{}{rest}", &VALID[..VALID.len().min(kept.into())]);
    let states = states.into_iter().map(|state| ("tracestate", state));
    let headers = [("traceparent", &*parent)].into_iter().chain(states);
    let Some(trace) = TraceContext::from_headers(headers) else { return };

    let written = trace.to_headers();
    let headers = written.iter().map(|(name, value)| (*name, &**value));
    assert_eq!(TraceContext::from_headers(headers).as_ref(), Some(&trace));

    let frame = Frame::TracedRequest { id: 1, budget_ms: 0, trace, body: "tea".into() };
    let mut decoder = Decoder::new(17 << 10);
    frame.encode(decoder.buffer());
    assert_eq!(decoder.next_frame(), Ok(Some(frame)));
});

const VALID: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
