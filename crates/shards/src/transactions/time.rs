//! Takes timestamps from the oracle, or from a clock bound.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join;
use parking_lot::Mutex;
use quorate::ClientError;
use quorate_clocks::{Timestamp, Wait};
use quorate_core::{Instant, TimeSource, Timer as _, Unbounded, Wall};
use quorate_transactions::percolator::{Response, TimestampWait};

use super::Clock;
use super::access::{Access, unexpected_answer};
use super::leaders::Leaders;
use super::protocol::{LeaderRequest, LeaderResponse, RangeCommand, Writer};
use super::rows::{AnswerKind, CommandKind, Oracle, ReadOracle};

#[derive(Debug)]
pub(super) struct Time {
    access: Access,
    leaders: Arc<Leaders>,
    clock: Clock,
    /// Whether the oracle has confirmed that the cluster uses a clock bound.
    is_bound_confirmed: AtomicBool,
    /// The greatest lead of the oracle over the monotonic clock. With it, timestamps continue to
    /// advance after a wrong wall clock has moved the oracle into the future.
    lead_nanos: Mutex<i128>,
    /// With a clock bound, commits skip the lock queue until then.
    queue_check_at: Mutex<Instant>,
}

/// The answer to a request for a timestamp.
pub(super) enum Stamp {
    /// `rows` has the reads that the oracle has served with the timestamp.
    At { at: Timestamp, rows: Vec<(Bytes, Response)> },
    /// Another transaction has claimed `key`.
    Blocked { key: Bytes },
}

impl Time {
    pub(super) fn new(access: Access, leaders: Arc<Leaders>, clock: Clock) -> Self {
        Self {
            access,
            leaders,
            clock,
            is_bound_confirmed: AtomicBool::new(false),
            lead_nanos: Mutex::new(i128::MIN),
            queue_check_at: Mutex::default(),
        }
    }

    pub(super) async fn timestamp(&self, may_reuse_last: bool) -> Result<Timestamp, ClientError> {
        match &self.clock {
            Clock::Hybrid => self.ask_oracle(may_reuse_last).await,
            Clock::Bound(source) => self.wait_for_bound(source).await,
        }
    }

    /// Returns a snapshot with some of `keys`, or `None` if that needs more than one request.
    pub(super) async fn snapshot_with(
        &self,
        keys: Vec<Bytes>,
    ) -> Result<Option<Stamp>, ClientError> {
        if keys.is_empty() || !matches!(self.clock, Clock::Hybrid) {
            return Ok(None);
        }
        let response = self.leaders.ask(&Bytes::new(), &LeaderRequest::Snapshot { keys }).await?;
        let LeaderResponse::Timestamp { at, rows } = response else { return Ok(None) };

        self.note_lead(at);
        Ok(self.is_recent(at).then_some(Stamp::At { at, rows }))
    }

    pub(super) async fn commit_timestamp(&self, writer: &Writer) -> Result<Stamp, ClientError> {
        match &self.clock {
            Clock::Hybrid => self.issue(writer).await,
            Clock::Bound(source) => {
                match Box::pin(join(self.wait_for_bound(source), self.blocked_key(writer))).await {
                    (_, Some(key)) => Ok(Stamp::Blocked { key }),
                    (timestamp, None) => timestamp.map(Stamp::without_rows),
                }
            }
        }
    }

    pub(super) async fn horizon(&self) -> Result<Timestamp, ClientError> {
        let oracle = self.access.query(&Bytes::new(), ReadOracle).await?;
        Ok(Timestamp::from_u64(oracle.map_or(0, |oracle| oracle.horizon)))
    }

    pub(super) async fn publish_horizon(&self, horizon: Timestamp) -> Result<(), ClientError> {
        if matches!(self.clock, Clock::Bound(_)) {
            // After a recovery without the oracle, `Collected` would create a hybrid one.
            self.write(CommandKind::Tick { is_bound: true, wall_nanos: 0 }).await?;
        }
        self.write(CommandKind::Collected { horizon: horizon.as_u64() }).await.map(drop)
    }

    async fn ask_oracle(&self, may_reuse_last: bool) -> Result<Timestamp, ClientError> {
        // A snapshot needs no write. But it must be recent: locks expire and versions are collected
        // by the time in timestamps.
        if may_reuse_last && let Some(oracle) = self.access.query(&Bytes::new(), ReadOracle).await?
        {
            let last = self.observe(oracle)?;
            if self.is_recent(last) {
                return Ok(last);
            }
        }

        match self.issue(&Writer::default()).await? {
            Stamp::At { at, .. } => Ok(at),
            Stamp::Blocked { .. } => Err(unexpected_answer()),
        }
    }

    /// Takes a new timestamp from the memory of the oracle's leader, or else by a write.
    async fn issue(&self, writer: &Writer) -> Result<Stamp, ClientError> {
        let wall_nanos = self.wall_nanos();
        let request = LeaderRequest::Timestamp { wall_nanos, writer: writer.clone() };
        let mut response = self.leaders.ask(&Bytes::new(), &request).await?;

        // The ceiling ignores the lead of the oracle. Otherwise each lost window would add to it.
        let ceiling = (self.access.runtime().time_since_1970() + WINDOW).as_nanos();
        let ceiling = u64::try_from(ceiling).unwrap_or(u64::MAX);
        if matches!(response, LeaderResponse::NoTimestamp { .. }) && wall_nanos < ceiling {
            let command = RangeCommand::RaiseCeiling { ceiling: Timestamp::floor(Wall(ceiling)) };
            self.access.write_range(&Bytes::new(), &command).await?;
            response = self.leaders.ask(&Bytes::new(), &request).await?;
        }

        match response {
            LeaderResponse::Timestamp { at, rows } => Ok(Stamp::At { at, rows }),
            LeaderResponse::Blocked { key } => Ok(Stamp::Blocked { key }),
            // The cluster has no oracle yet, or an oracle that is ahead of this clock.
            _ => {
                let tick = CommandKind::Tick { is_bound: false, wall_nanos };
                self.observe(self.write(tick).await?).map(Stamp::without_rows)
            }
        }
    }

    /// Asks the lock queue, but rarely while it is empty or silent: a commit with a clock bound
    /// must not depend on the first range.
    async fn blocked_key(&self, writer: &Writer) -> Option<Bytes> {
        let runtime = self.access.runtime();
        if runtime.now() < *self.queue_check_at.lock() {
            return None;
        }

        let request = LeaderRequest::Timestamp { wall_nanos: 0, writer: writer.clone() };
        let pause =
            match runtime.within(QUEUE_TIMEOUT, self.leaders.ask(&Bytes::new(), &request)).await {
                Some(Ok(LeaderResponse::Blocked { key })) => return Some(key),
                Some(Ok(LeaderResponse::NoTimestamp { has_claims: true })) => return None,
                Some(Ok(_)) => EMPTY_QUEUE_PAUSE,
                Some(Err(_)) | None => SILENT_QUEUE_PAUSE,
            };
        *self.queue_check_at.lock() = runtime.now() + pause;
        None
    }

    async fn wait_for_bound(&self, source: &impl TimeSource) -> Result<Timestamp, ClientError> {
        if !self.is_bound_confirmed.load(Ordering::Relaxed) {
            let oracle = self.write(CommandKind::Tick { is_bound: true, wall_nanos: 0 }).await?;
            check_kind(oracle, true)?;
            self.is_bound_confirmed.store(true, Ordering::Relaxed);
        }

        let wait = TimestampWait::new(source.bound().map_err(unbounded)?);
        loop {
            match wait.poll(source.bound()) {
                Wait::Ready => return Ok(wait.timestamp()),
                // The wall clock may be set meanwhile.
                Wait::For(time) => self.access.runtime().sleep(time.min(BOUND_POLL_MAX)).await,
                Wait::Unbounded(why) => return Err(unbounded(why)),
            }
        }
    }

    async fn write(&self, command: CommandKind) -> Result<Oracle, ClientError> {
        match self.access.write(vec![(Bytes::new(), command)]).await?.remove(0)? {
            AnswerKind::Oracle(oracle) => Ok(oracle),
            AnswerKind::Row(_) => Err(unexpected_answer()),
        }
    }

    fn observe(&self, oracle: Oracle) -> Result<Timestamp, ClientError> {
        check_kind(oracle, false)?;
        let last = Timestamp::from_u64(oracle.last);
        self.note_lead(last);
        Ok(last)
    }

    fn note_lead(&self, last: Timestamp) {
        // A new leader skips the rest of a window. The wall clocks catch up with that by
        // themselves.
        if last.millis() <= self.wall_nanos() / NANOS_PER_MILLI + IGNORED_LEAD_MILLIS {
            return;
        }

        let lead = i128::from(last.millis()) * i128::from(NANOS_PER_MILLI)
            - nanos(self.access.runtime().now());
        let mut greatest = self.lead_nanos.lock();
        *greatest = lead.max(*greatest);
    }

    fn is_recent(&self, snapshot: Timestamp) -> bool {
        self.wall_nanos() / NANOS_PER_MILLI <= snapshot.millis() + SNAPSHOT_AGE_MILLIS
    }

    fn wall_nanos(&self) -> u64 {
        let of_oracle = (*self.lead_nanos.lock() + nanos(self.access.runtime().now())).max(0);
        let own = self.access.runtime().time_since_1970().as_nanos();
        u64::try_from(own.max(of_oracle.unsigned_abs())).unwrap_or(u64::MAX)
    }
}

impl Stamp {
    const fn without_rows(at: Timestamp) -> Self {
        Self::At { at, rows: Vec::new() }
    }
}

/// The timestamps of two kinds of clocks have no common order.
fn check_kind(oracle: Oracle, is_bound: bool) -> Result<(), ClientError> {
    if oracle.is_bound == is_bound {
        return Ok(());
    }
    let kind = if oracle.is_bound { "bound" } else { "hybrid" };
    let reason = format!("the cluster has used the clock `{kind}`: pass that clock everywhere");
    Err(ClientError::Refused { reason })
}

fn unbounded(why: Unbounded) -> ClientError {
    ClientError::Unreachable { address: "the local clock".to_owned(), cause: why.to_string() }
}

fn nanos(instant: Instant) -> i128 {
    instant.as_nanos().into()
}

const NANOS_PER_MILLI: u64 = 1_000_000;
/// Small against the life of a lock.
const SNAPSHOT_AGE_MILLIS: u64 = 250;
const BOUND_POLL_MAX: Duration = Duration::from_millis(100);

/// The oracle is written once in this time. After a failover, timestamps may be this far ahead.
const WINDOW: Duration = Duration::from_millis(100);
/// One window, and the usual skew of clocks.
const IGNORED_LEAD_MILLIS: u64 = 250;

const QUEUE_TIMEOUT: Duration = Duration::from_millis(500);
const EMPTY_QUEUE_PAUSE: Duration = Duration::from_millis(50);
const SILENT_QUEUE_PAUSE: Duration = Duration::from_secs(3);
