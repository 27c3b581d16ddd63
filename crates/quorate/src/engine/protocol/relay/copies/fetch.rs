//! The requests of a node that copies a state.
//!
//! One chunk is in transit at a time. Its size follows the link, so that it delays the heartbeats
//! on that link by about one interval.

use std::time::Duration;

use quorate_consensus::{Index, LogId};
use quorate_core::{Instant, NodeId};

use super::{Piece, PieceRequest};
use crate::engine::config::NodeConfig;

/// A copy that this node receives.
#[derive(Clone, Debug)]
pub struct Fetch {
    pub source: NodeId,
    /// A random number for this copy.
    pub copy: u64,
    /// The marker for which the copy is needed.
    pub marker: LogId,
    pub has_last_piece: bool,
    /// The last entry of the copied state, once a chunk has arrived.
    pub last: Option<Index>,
    offset: u64,
    stage: Stage,
    piece_bytes: usize,
    max_piece_bytes: usize,
    /// Since the last chunk of the smallest size.
    shortest_trip: Duration,
    last_trip: Duration,
    /// The time before which the rate limit allows no request.
    next_request: Instant,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Ready,
    Asked {
        since: Instant,
        repeat_at: Instant,
    },
    /// The state has the last chunk that has arrived.
    Writing,
}

impl Fetch {
    #[must_use]
    pub fn new(source: NodeId, copy: u64, marker: LogId, max_piece_bytes: usize) -> Self {
        Self {
            source,
            copy,
            marker,
            has_last_piece: false,
            last: None,
            offset: 0,
            stage: Stage::Ready,
            piece_bytes: PIECE_BYTES_MIN,
            max_piece_bytes,
            shortest_trip: Duration::MAX,
            last_trip: Duration::ZERO,
            next_request: Instant::default(),
        }
    }

    /// Returns the next request, or the repeat of an unanswered one, if it is due.
    pub fn poll_request(&mut self, now: Instant, config: &NodeConfig) -> Option<PieceRequest> {
        let mut max_bytes = self.piece_bytes.min(rate_of(config));
        let since = match self.stage {
            Stage::Ready if now >= self.next_request => now,
            Stage::Asked { since, repeat_at } if now >= repeat_at => {
                // The chunk may only be slow, so its repeat must not fill the link.
                max_bytes = PIECE_BYTES_MIN;
                since
            }
            Stage::Ready | Stage::Asked { .. } | Stage::Writing => return None,
        };
        let usual = 2 * self.last_trip.max(config.heartbeat_interval);
        let patience = usual.max(now.saturating_duration_since(since));
        self.stage =
            Stage::Asked { since, repeat_at: now + patience.min(config.election_timeout.end) };
        Some(PieceRequest { copy: self.copy, offset: self.offset, max_bytes })
    }

    /// Takes the chunk that this copy awaits. Returns `false` if it is of another state: after a
    /// restart of the source, a late first request makes a new view.
    pub fn accept(&mut self, now: Instant, piece: &Piece, config: &NodeConfig) -> bool {
        let Stage::Asked { since, .. } = self.stage else { return false };
        if *self.last.get_or_insert(piece.last) != piece.last {
            return false;
        }
        self.stage = Stage::Writing;
        self.has_last_piece = piece.is_last;
        self.offset += piece.data.len() as u64;
        self.last_trip = now.saturating_duration_since(since);
        // The smallest chunk measures the latency anew. Otherwise no chunk would ever be quick
        // again on a link whose latency has risen.
        let is_smallest = self.piece_bytes == PIECE_BYTES_MIN;
        if is_smallest || self.last_trip < self.shortest_trip {
            self.shortest_trip = self.last_trip;
        }
        let is_quick = self.last_trip < self.shortest_trip + config.heartbeat_interval;
        let bytes = if is_quick { 2 * self.piece_bytes } else { self.piece_bytes / 2 };
        self.piece_bytes = bytes.min(self.max_piece_bytes).max(PIECE_BYTES_MIN);
        // A paused copy continues at the next tick, so it may make up for one interval.
        if self.next_request + config.heartbeat_interval < since {
            self.next_request = since;
        }
        let micros = piece.data.len() as u64 * 1_000_000 / rate_of(config) as u64;
        self.next_request = self.next_request + Duration::from_micros(micros);
        true
    }

    pub const fn note_written(&mut self) {
        self.stage = Stage::Ready;
    }

    #[must_use]
    pub const fn awaits(&self, copy: u64, offset: u64) -> bool {
        matches!(self.stage, Stage::Asked { .. }) && self.copy == copy && self.offset == offset
    }

    #[must_use]
    pub fn is_stalled(&self, now: Instant, patience: Duration) -> bool {
        matches!(self.stage, Stage::Asked { since, .. } if now >= since + patience)
    }
}

fn rate_of(config: &NodeConfig) -> usize {
    config.copy_bytes_per_second.max(PIECE_BYTES_MIN)
}

/// The first chunk of a copy, and the smallest one.
const PIECE_BYTES_MIN: usize = 1 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the length of the last of 30 chunks over each link, one link after the other. A link
    /// is a round trip in milliseconds, and the bytes that it carries in one.
    fn last_pieces(links: [(u64, usize); 2]) -> [usize; 2] {
        let config = NodeConfig::new(NodeId(1), "", [(NodeId(1), "n1:1")]);
        let mut fetch = Fetch::new(NodeId(2), 7, LogId::default(), 1 << 20);
        let mut now = Instant::default();
        links.map(|(trip_millis, bytes_per_milli)| {
            let mut bytes = 0;
            for _ in 0..30 {
                now = now.max(fetch.next_request);
                let request = fetch.poll_request(now, &config).expect("no piece is in transit");
                bytes = request.max_bytes;
                now = now + Duration::from_millis(trip_millis + (bytes / bytes_per_milli) as u64);
                let data = vec![0; bytes].into();
                let piece =
                    Piece { copy: 7, offset: request.offset, last: Index(1), is_last: false, data };
                assert!(fetch.accept(now, &piece, &config));
                fetch.note_written();
            }
            bytes
        })
    }

    #[test]
    fn pieces_grow_again_after_the_latency_has_risen() {
        assert_eq!(last_pieces([(1, 100_000), (250, 100_000)]), [1 << 20; 2]);
    }

    #[test]
    fn pieces_shrink_with_the_bandwidth() {
        let [fast, slow] = last_pieces([(1, 100_000), (1, 100)]);
        assert_eq!(fast, 1 << 20);
        assert!((8 << 10..=16 << 10).contains(&slow), "{slow}");
    }
}
