//! Orders the segments of a session, and joins the parts of large bodies.

use std::collections::BTreeMap;

use quorate_core::{BytesMut, Wire as _};

use super::Invalid;
use crate::leaderless::body::Body;
use crate::leaderless::message::{SEGMENT_BYTES, SEGMENTS_MAX, Segment};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Receiver {
    /// The sequence number of the first segment that was not read.
    pub(super) next: u64,
    pub(super) unacknowledged_bytes: usize,
    arrived: BTreeMap<u64, Segment>,
    parts: BytesMut,
}

impl Receiver {
    pub(super) fn insert(&mut self, sequence: u64, segment: Segment) -> Result<(), Invalid> {
        if sequence >= self.end() || segment.size() > SEGMENT_BYTES {
            return Err(Invalid);
        }
        if sequence >= self.next {
            self.arrived.insert(sequence, segment);
        }
        Ok(())
    }

    pub(super) fn read(&mut self) -> Result<Option<Vec<Body>>, Invalid> {
        let Some(segment) = self.arrived.remove(&self.next) else { return Ok(None) };
        self.next += 1;
        self.unacknowledged_bytes += segment.size();
        let (is_last, bytes) = match segment {
            Segment::Bodies(bodies) => return Ok(Some(bodies)),
            Segment::Part { is_last, bytes } => (is_last, bytes),
        };
        if self.parts.len() + bytes.len() > BODY_BYTES_MAX {
            return Err(Invalid);
        }
        self.parts.extend_from_slice(&bytes);
        if !is_last {
            return Ok(Some(Vec::new()));
        }
        let mut whole = std::mem::take(&mut self.parts).freeze();
        match Body::decode(&mut whole) {
            Ok(body) if whole.is_empty() => Ok(Some(vec![body])),
            _ => Err(Invalid),
        }
    }

    /// Returns those of the first `sent` segments that have not arrived.
    pub(super) fn missing(&self, sent: u64) -> Vec<u64> {
        (self.next..sent.min(self.end())).filter(|it| !self.arrived.contains_key(it)).collect()
    }

    const fn end(&self) -> u64 {
        self.next + SEGMENTS_MAX as u64
    }
}

/// The merge of 15 separated replicas, each of which has filled one key to the greatest limits.
const BODY_BYTES_MAX: usize = 1 << 30;
