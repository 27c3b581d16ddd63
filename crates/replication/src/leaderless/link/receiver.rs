//! The receiving half of a session. It puts segments in order, and reassembles the bodies (protocol
//! requests and responses) that were split into chunks.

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
    /// The chunks received so far of a body that spans several segments.
    parts: BytesMut,
}

impl Receiver {
    pub(super) fn insert(&mut self, sequence: u64, segment: Segment) -> Result<(), Invalid> {
        if sequence >= self.end() || segment.size() > SEGMENT_BYTES {
            return Err(Invalid);
        }

        // A lower sequence number is a duplicate of a segment that has been read.
        if sequence >= self.next {
            self.arrived.insert(sequence, segment);
        }
        Ok(())
    }

    /// Consumes the next segment, if it has arrived. A chunk yields no body unless it is the last
    /// one.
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

    /// Returns the sequence numbers below `sent` that have not arrived.
    pub(super) fn missing(&self, sent: u64) -> Vec<u64> {
        (self.next..sent.min(self.end()))
            .filter(|sequence| !self.arrived.contains_key(sequence))
            .collect()
    }

    /// Returns the first sequence number beyond the receive window.
    const fn end(&self) -> u64 {
        self.next + SEGMENTS_MAX as u64
    }
}

/// Fits the merged item of 15 partitioned replicas that each filled the same key to its limits.
const BODY_BYTES_MAX: usize = 1 << 30;
