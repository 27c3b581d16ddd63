//! Fetch: a long poll for committed batches.

mod encode;
mod source;

use std::time::Duration;

use bytes::Bytes;
use futures::future::select_all;
use kafka_protocol::messages::FetchRequest;
use quorate::NodeId;
use tokio::time::{Instant, timeout_at};

use self::encode::encode;
use self::source::Source;
use crate::broker::{Broker, Lookup};
use crate::clock::millis;
use crate::errors::{Error, Result};
use crate::partition::{Isolation, View, Wanted};
use crate::wire::Response;

/// One partition of a response.
struct Fetched {
    view: View,
    batches: Vec<Bytes>,
    /// Whether a limit has left committed batches out.
    has_more: bool,
    /// The follower from which the consumer should read instead.
    preferred: Option<NodeId>,
}

pub(super) async fn fetch(broker: &Broker, request: FetchRequest, version: i16) -> Response {
    if request.session_id != 0 && request.session_epoch > 0 {
        return encode(Error::FetchSessionIdNotFound.code(), &[], Vec::new(), version);
    }
    let deadline = Instant::now() + millis(request.max_wait_ms).min(WAIT_MAX);
    let mut lookup = Lookup::new(broker);
    let mut sources = Vec::new();
    for topic in &request.topics {
        for wanted in &topic.partitions {
            sources.push(Source::find(broker, &mut lookup, &request, &topic.topic, wanted).await);
        }
    }

    let max_bytes = size(request.max_bytes);
    let mut results = read(broker, &sources, max_bytes).await;
    let found_bytes = results.iter().flatten().map(Fetched::bytes).sum();
    let missing = size(request.min_bytes).min(RESPONSE_BYTES_MAX).saturating_sub(found_bytes);
    let is_at_end = results.iter().all(|result| result.as_ref().is_ok_and(Fetched::is_at_end));
    if missing > 0 && is_at_end && !sources.is_empty() && request.max_wait_ms > 0 {
        // The batches are dropped, so that a waiting fetch holds none.
        let views = results.into_iter().flatten().map(|fetched| fetched.view);
        let isolation = Isolation::from_level(request.isolation_level);
        let goal = views.map(|view| view.end(isolation).total_bytes).sum::<u64>() + missing as u64;
        _ = timeout_at(deadline, wait_for_total(&sources, goal)).await;
        results = read(broker, &sources, max_bytes).await;
    }

    for (source, result) in sources.iter().zip(&mut results) {
        if source.as_ref().is_ok_and(Source::is_ahead_of_follower) {
            *result = Err(Error::NotLeaderOrFollower);
        }
    }
    encode(0, &request.topics, results, version)
}

/// Waits until the partitions have committed `goal` bytes in their lives, or one of them moves.
async fn wait_for_total(sources: &[Result<Source>], goal: u64) -> Result<()> {
    let sources = || sources.iter().flatten();
    let mut watches: Vec<_> = sources().map(|source| source.partition.watch()).collect();
    loop {
        let totals = sources().map(|source| Ok(source.view()?.end(source.isolation).total_bytes));
        if totals.sum::<Result<u64>>()? >= goal {
            return Ok(());
        }
        _ = select_all(watches.iter_mut().map(|watch| Box::pin(watch.changed()))).await;
    }
}

async fn read(
    broker: &Broker,
    sources: &[Result<Source>],
    max_bytes: usize,
) -> Vec<Result<Fetched>> {
    let mut results: Vec<_> = sources.iter().map(|source| source.clone()?.inspect()).collect();
    if !results.iter().flatten().any(|fetched| fetched.has_more) {
        return results;
    }
    let limit = if broker.buffers.is_scarce() { SCARCE_BYTES_MAX } else { RESPONSE_BYTES_MAX };
    let owned = sources.to_vec();
    let reading = broker.offload(move || {
        fill(&owned, &mut results, max_bytes.min(limit));
        results
    });
    reading.await.unwrap_or_else(|error| sources.iter().map(|_| Err(error)).collect())
}

/// Reads batches from the disks, in the order of the request.
fn fill(sources: &[Result<Source>], results: &mut [Result<Fetched>], max_bytes: usize) {
    let mut total = 0;
    let mut misses = 0;
    for (source, result) in sources.iter().zip(results) {
        let (Ok(source), Ok(fetched @ Fetched { has_more: true, .. })) = (source, &mut *result)
        else {
            continue;
        };
        let wanted = Wanted {
            offset: source.offset,
            isolation: source.isolation,
            max_bytes: source.max_bytes.min(max_bytes.saturating_sub(total)),
            // The first batch may exceed all limits, or its consumer could never pass it.
            needs_one: total == 0,
        };
        match source.partition.reader.batches(&fetched.view, &wanted) {
            Ok(found) => {
                fetched.has_more = found.end_offset < fetched.view.end(source.isolation).offset;
                fetched.batches = found.batches;
                total += fetched.bytes();
            }
            Err(error) => *result = Err(source::refusal(&fetched.view, error)),
        }
        if !result.as_ref().is_ok_and(|fetched| fetched.bytes() > 0) {
            misses += 1;
        }
        if total >= max_bytes.max(1) || misses == MISSES_MAX {
            return;
        }
    }
}

impl Fetched {
    const fn is_at_end(&self) -> bool {
        !self.has_more && self.preferred.is_none()
    }

    fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

fn size(bytes: i32) -> usize {
    usize::try_from(bytes).unwrap_or(0)
}

/// The batches of one response. A consumer that does not read holds this much.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The same, while many responses wait for their consumers.
const SCARCE_BYTES_MAX: usize = 128 << 10;

/// A batch that does not fit was read in vain. So many of them end a response.
const MISSES_MAX: usize = 2;

const WAIT_MAX: Duration = Duration::from_secs(300);
