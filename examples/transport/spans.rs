//! Distributed Tracing: a shop puts an order into a queue, and a worker ships it later. The job
//! carries the trace context, so the spans of both form one trace.
//!
//! ```text
//! cargo example transport_spans
//! ```
//!
//! `examples/systems/shop` records its spans with OpenTelemetry, and exports them.

use std::error::Error;
use std::sync::mpsc::channel;

use quorate_transport::TraceContext;

/// A message of a queue, with headers as in HTTP.
struct Job {
    order: u32,
    headers: [(&'static str, String); 2],
}

fn main() -> Result<(), Box<dyn Error>> {
    let (queue, jobs) = channel();

    // book: distributed-tracing
    // The shop begins the trace, and stores its context in the job.
    let accept = TraceContext::begin();
    report("accept the order", &accept, None);
    queue.send(Job { order: 17, headers: accept.to_headers() })?;

    // The worker may run much later, in another process.
    let job = jobs.recv()?;
    let headers = job.headers.iter().map(|(name, value)| (*name, value.as_str()));
    let parent = TraceContext::from_headers(headers);
    // A missing or invalid context must not fail the job.
    let ship = parent.as_ref().map_or_else(TraceContext::begin, TraceContext::child);
    report(&format!("ship order {}", job.order), &ship, parent.as_ref());
    assert_eq!(ship.trace_id, accept.trace_id);
    // book: end
    assert_ne!(ship.span_id, accept.span_id);
    assert_eq!(parent.map(|parent| parent.span_id), Some(accept.span_id));
    Ok(())
}

/// Prints the ids from which a collector builds the tree of spans.
fn report(name: &str, span: &TraceContext, parent: Option<&TraceContext>) {
    let id_of = |span: &TraceContext| format!("{:016x}", u64::from_be_bytes(span.span_id));
    let trace = u128::from_be_bytes(span.trace_id);
    let parent = parent.map_or_else(|| "none".to_owned(), id_of);
    println!("{name:<16}  trace={trace:032x} span={} parent={parent}", id_of(span));
}
