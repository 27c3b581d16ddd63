//! Writes the response to a Fetch. `kafka-protocol` would copy each batch twice.

use bytes::BufMut as _;
use kafka_protocol::messages::fetch_request::FetchTopic;

use super::Fetched;
use crate::api::{NO_BROKER, broker_id};
use crate::errors::{Result, code_of};
use crate::wire::Response;

/// `results` has one element for each partition of `topics`.
pub(super) fn encode(
    error_code: i16,
    topics: &[FetchTopic],
    results: Vec<Result<Fetched>>,
    version: i16,
) -> Response {
    let mut out = Response::default();
    out.tail.reserve(128);
    out.tail.put_i32(0); // no throttling
    if version >= 7 {
        out.tail.put_i16(error_code);
        out.tail.put_i32(0); // no session
    }
    let mut results = results.into_iter();
    out.put_length(topics.len());
    for topic in topics {
        out.tail.put_uint(topic.topic.len() as u64, 2);
        out.tail.put_slice(topic.topic.as_bytes());
        out.put_length(topic.partitions.len());
        for (wanted, result) in topic.partitions.iter().zip(&mut results) {
            out.tail.put_i32(wanted.partition);
            put_partition(&mut out, result, version);
        }
    }
    out
}

fn put_partition(out: &mut Response, result: Result<Fetched>, version: i16) {
    let high_water_mark = result.as_ref().map_or(-1, |it| it.view.high_water_mark());
    out.tail.put_i16(code_of(&result));
    out.tail.put_i64(high_water_mark);
    out.tail.put_i64(result.as_ref().map_or(-1, |it| it.view.last_stable_offset()));
    if version >= 5 {
        out.tail.put_i64(result.as_ref().map_or(-1, |it| it.view.start_offset()));
    }
    out.put_length(0); // no aborted transactions, since the reader has left their batches out
    if version >= 11 {
        let preferred = result.as_ref().ok().and_then(|it| it.preferred);
        out.tail.put_i32(preferred.map_or(NO_BROKER, broker_id).0);
    }
    out.put_length(result.as_ref().map_or(0, Fetched::bytes));
    for batch in result.into_iter().flat_map(|fetched| fetched.batches) {
        out.put_bytes(batch);
    }
}
