//! Logs in JSON, and traces by OpenTelemetry.
//!
//! The balancer decides whether a request is traced. The decision travels with the request: in the
//! header `traceparent`, in the context of an RPC, and in a field of the job in the queue. A
//! request that is not traced has no spans, and so costs nothing.

mod zipkin;

use std::io;

use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use opentelemetry::Context;
use opentelemetry::trace::{
    SpanContext, SpanId, TraceContextExt as _, TraceFlags, TraceId, TraceState, TracerProvider as _,
};
use opentelemetry_sdk::trace::SdkTracerProvider;
use quorate_systems::Failure;
use quorate_transport::TraceContext;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::set_global_default;
use tracing::{Span, Subscriber, field, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;

/// The part that a span plays in a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Server,
    Client,
    Producer,
    Consumer,
}

/// Writes logs to the standard error. Without a collector, traces only give the logs their ids.
pub(crate) fn start(process: &str, collector: Option<&str>) -> Result<(), Failure> {
    let mut provider = SdkTracerProvider::builder();
    if let Some(collector) = collector {
        // The SDK's queue is bounded, so a collector that is down only loses spans.
        provider = provider.with_batch_exporter(zipkin::Exporter::new(process, collector)?);
    }
    let traces = tracing_opentelemetry::layer()
        .with_tracer(provider.build().tracer("shop"))
        .with_location(false)
        .with_threads(false)
        .with_target(false)
        .with_tracked_inactivity(false);
    Ok(set_global_default(logs().with(traces))?)
}

/// Like [`start`], for a process that passes traces on unchanged.
pub(crate) fn start_logs() -> Result<(), Failure> {
    Ok(set_global_default(logs())?)
}

/// Begins a new trace.
pub(crate) fn root_span(name: &str) -> Span {
    new_span(Context::new(), name, Kind::Server)
}

/// Continues the trace of `parent`. Returns a span that does nothing if there is none to record.
pub(crate) fn span(parent: Option<&TraceContext>, name: &str, kind: Kind) -> Span {
    let Some(parent) = parent.filter(|parent| TraceFlags::new(parent.flags).is_sampled()) else {
        return Span::none();
    };
    let parent = SpanContext::new(
        TraceId::from_bytes(parent.trace_id),
        SpanId::from_bytes(parent.span_id),
        TraceFlags::SAMPLED,
        true,
        TraceState::NONE,
    );
    new_span(Context::new().with_remote_span_context(parent), name, kind)
}

/// Continues the trace of the running task.
pub(crate) fn child_span(name: &str, kind: Kind) -> Span {
    span(current().as_ref(), name, kind)
}

/// Returns the context that the callees of the running task continue.
pub(crate) fn current() -> Option<TraceContext> {
    context_of(&Span::current())
}

pub(crate) fn context_of(span: &Span) -> Option<TraceContext> {
    if span.is_none() {
        return None;
    }
    let ids = span.context().span().span_context().clone();
    let mut context = TraceContext::begin();
    context.trace_id = ids.trace_id().to_bytes();
    context.span_id = ids.span_id().to_bytes();
    ids.is_valid().then_some(context)
}

pub(crate) fn traceparent(context: &TraceContext) -> String {
    let [(_, traceparent), _tracestate] = context.to_headers();
    traceparent
}

pub(crate) fn parse_traceparent(text: &str) -> Option<TraceContext> {
    TraceContext::from_headers([(TRACEPARENT.as_str(), text)].into_iter())
}

pub(crate) fn read_header(headers: &HeaderMap) -> Option<TraceContext> {
    parse_traceparent(headers.get(&TRACEPARENT)?.to_str().ok()?)
}

pub(crate) fn write_header(headers: &mut HeaderMap, span: &Span) {
    let value = context_of(span).and_then(|it| HeaderValue::try_from(traceparent(&it)).ok());
    if let Some(value) = value {
        headers.insert(&TRACEPARENT, value);
    }
}

pub(crate) fn trace_id(span: &Span) -> Option<String> {
    Some(TraceId::from_bytes(context_of(span)?.trace_id).to_string())
}

fn logs() -> impl Subscriber + for<'a> LookupSpan<'a> + Send + Sync {
    let lines = tracing_subscriber::fmt::layer()
        .json()
        .flatten_event(true)
        .with_span_list(false)
        .log_internal_errors(false)
        .with_writer(io::stderr);
    tracing_subscriber::registry().with(LevelFilter::INFO).with(lines)
}

fn new_span(parent: Context, name: &str, kind: Kind) -> Span {
    let kind = match kind {
        Kind::Server => "server",
        Kind::Client => "client",
        Kind::Producer => "producer",
        Kind::Consumer => "consumer",
    };
    // A parent in `tracing` would stay open until this span ends, even if it has answered before.
    let span = info_span!(
        parent: None,
        "span",
        otel.name = name,
        otel.kind = kind,
        trace_id = field::Empty,
    );
    // This fails only in a process without telemetry.
    _ = span.set_parent(parent);
    span.record("trace_id", trace_id(&span));
    span
}

static TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
