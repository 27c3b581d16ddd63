//! Sends spans to a collector, in version 2 of Zipkin's JSON.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, Uri};
use opentelemetry::trace::{SpanId, SpanKind, Status};
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use quorate_systems::{Failure, with_causes};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::http::Client;

#[derive(Debug)]
pub(super) struct Exporter {
    process: String,
    collector: Uri,
    client: Client,
    /// The SDK exports on a thread of its own, which has no runtime.
    runtime: Handle,
    /// An outage is logged once, and not for each batch.
    is_failing: AtomicBool,
}

impl Exporter {
    pub(super) fn new(process: &str, collector: &str) -> Result<Self, Failure> {
        Ok(Self {
            process: process.to_owned(),
            collector: collector.parse()?,
            client: Client::new(),
            runtime: Handle::current(),
            is_failing: AtomicBool::new(false),
        })
    }

    async fn post(&self, batch: &[SpanData]) -> Result<(), Failure> {
        let spans: Vec<Value> = batch.iter().map(|span| self.convert(span)).collect();
        let request = Request::post(&self.collector)
            .header(CONTENT_TYPE, "application/json")
            .body(Bytes::from(serde_json::to_vec(&spans)?))?;
        let client = self.client.clone();
        let post = async move { timeout(POST_WITHIN, client.send(request)).await };
        let status = self.runtime.spawn(post).await???.status();
        if !status.is_success() {
            return Err(format!("the collector has answered {status}").into());
        }
        Ok(())
    }

    fn convert(&self, span: &SpanData) -> Value {
        let mut tags = BTreeMap::new();
        for attribute in &span.attributes {
            tags.insert(attribute.key.as_str(), attribute.value.to_string());
        }
        if let Status::Error { description } = &span.status {
            tags.insert("error", description.to_string());
        }
        let kind = match span.span_kind {
            SpanKind::Client => Some("CLIENT"),
            SpanKind::Server => Some("SERVER"),
            SpanKind::Producer => Some("PRODUCER"),
            SpanKind::Consumer => Some("CONSUMER"),
            SpanKind::Internal => None,
        };
        let mut converted = json!({
            "traceId": span.span_context.trace_id().to_string(),
            "id": span.span_context.span_id().to_string(),
            "name": span.name,
            "timestamp": micros(span.start_time.duration_since(UNIX_EPOCH).unwrap_or_default()),
            "duration": micros(span.end_time.duration_since(span.start_time).unwrap_or_default()),
            "localEndpoint": { "serviceName": self.process },
            "tags": tags,
        });
        if let Some(kind) = kind {
            converted["kind"] = kind.into();
        }
        if span.parent_span_id != SpanId::INVALID {
            converted["parentId"] = span.parent_span_id.to_string().into();
        }
        converted
    }
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let result = self.post(&batch).await.map_err(|failure| with_causes(&*failure));
        let was_failing = self.is_failing.swap(result.is_err(), Ordering::Relaxed);
        if let Err(error) = &result
            && !was_failing
        {
            tracing::warn!(error, "spans are lost until the collector answers");
        }
        result.map_err(OTelSdkError::InternalFailure)
    }
}

/// The format has no duration below a microsecond.
fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1)
}

const POST_WITHIN: Duration = Duration::from_secs(5);
