//! A range of rows on one node.

mod oracle;
mod record;
mod rows;

use std::convert::Infallible;

use bytes::Bytes;
use quorate_clocks::Timestamp;
use quorate_core::{FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, WriteId};
use thiserror::Error;

use self::oracle::Oracle;
use self::record::Kind;
use self::rows::Rows;
use super::{Call, KeyRange, Message, Page, Reply, Request, Write};

pub use record::Record;

/// Keeps the rows of one range of keys in memory and in a log, without replication. The shard with
/// the empty key is also the oracle of timestamps.
///
/// For rows on disk, with replication and splits, see the module `transactions` of
/// `quorate-shards`. A shard cannot notice that its log is lost or old.
///
/// Source: Peng and Dabek, "Large-scale Incremental Processing Using Distributed Transactions and
/// Notifications" (2010).
///
/// # Invariants
///
/// - A reply leaves only after all records that it depends on are durable.
/// - A replay may begin at any obsolete record, because records hold cells and not commands.
/// - A timestamp is above all timestamps of this and of earlier runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Shard {
    config: ShardConfig,
    rows: Rows,
    oracle: Oracle,
    outputs: Outputs<OutputOf<Self>>,
    /// The size of the records since the last checkpoint began.
    logged_bytes: usize,
    /// A checkpoint that is not durable yet.
    checkpoint: Option<Checkpoint>,
    first_needed: WriteId,
    ignored: u64,
}

/// The settings of a [`Shard`]. The default has all keys.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ShardConfig {
    /// The keys of the shard. They never change, and the ranges of all shards must not overlap.
    pub keys: KeyRange,
    /// The size of the rows above which new values are refused. Deletions and collections still
    /// work. Default: 1 GiB.
    pub max_bytes: usize,
    /// The most replies and records that wait for the disk or the driver. Further requests are
    /// dropped. Default: 16,384.
    pub max_outputs: usize,
    /// All rows are written anew when the log has twice their size, and this much more. Default:
    /// 1 MiB.
    pub checkpoint_after_bytes: usize,
}

/// The records belong to a shard with other keys. Pass the right log, or the right keys.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[error("the log belongs to the shard with the keys {found}: pass the log of this one")]
#[non_exhaustive]
pub struct WrongLog {
    /// The keys in the log.
    pub found: KeyRange,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Checkpoint {
    first: WriteId,
    last: WriteId,
}

impl Shard {
    /// Starts a shard with its durable `records`, oldest first.
    ///
    /// # Errors
    ///
    /// [`WrongLog`] if another shard has written the records.
    pub fn new(
        config: ShardConfig,
        records: impl IntoIterator<Item = Record>,
        now: Instant,
    ) -> Result<Self, WrongLog> {
        let mut rows = Rows::default();
        let mut ceiling = Timestamp::MIN;
        let mut logged_bytes = 0;
        for record in records {
            logged_bytes += record.bytes();
            match record.0 {
                Kind::Keys(found) if found != config.keys => {
                    return Err(WrongLog { found });
                }
                // The log belongs to this shard.
                Kind::Keys(_) => {}
                Kind::Changes { key, changes } => rows.change(&key, &changes),
                Kind::Horizon(horizon) => rows.horizon = horizon,
                Kind::Ceiling(logged) => ceiling = logged,
            }
        }

        let mut shard = Self {
            config,
            rows,
            oracle: Oracle::new(ceiling, now),
            outputs: Outputs::default(),
            logged_bytes,
            checkpoint: None,
            first_needed: WriteId::default(),
            ignored: 0,
        };
        if logged_bytes == 0 {
            shard.persist(Kind::Keys(shard.config.keys.clone()));
        }
        Ok(shard)
    }

    /// Returns the size that [`ShardConfig::max_bytes`] limits. It is 0 without rows.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.rows.bytes
    }

    /// Returns the number of messages that were dropped: replies, requests for other keys, and
    /// requests above [`ShardConfig::max_outputs`].
    #[must_use]
    pub const fn ignored(&self) -> u64 {
        self.ignored
    }

    fn serve(&mut self, now: Instant, key: Bytes, call: Call) -> Reply {
        match call {
            Call::Timestamp { .. } => self.issue_timestamp(now),
            Call::Read(read) => Reply::Row(self.rows.row(&key).read(read)),
            Call::Write(write) => self.write(key, write),
            Call::Scan { end, max_rows, read } => {
                let wanted = KeyRange { first: key, end };
                let next_shard = self.config.keys.end.clone().filter(|end| wanted.contains(end));
                let own = KeyRange { end: next_shard.clone().or(wanted.end), first: wanted.first };
                let page = self.rows.scan(&own, max_rows, read);
                Reply::Page(Page { next: page.next.or(next_shard), ..page })
            }
            Call::RaiseHorizon(horizon) => {
                if horizon > self.rows.horizon {
                    self.rows.horizon = horizon;
                    self.persist(Kind::Horizon(horizon));
                }
                let next = self.config.keys.end.clone();
                Reply::Page(Page { rows: Vec::new(), next, horizon: self.rows.horizon })
            }
        }
    }

    fn issue_timestamp(&mut self, now: Instant) -> Reply {
        let former_ceiling = self.oracle.ceiling;
        let issued = self.oracle.issue(now);
        if self.oracle.ceiling != former_ceiling {
            self.persist(Kind::Ceiling(self.oracle.ceiling));
        }
        issued.map_or_else(|error| Reply::Refused { reason: error.to_string() }, Reply::Timestamp)
    }

    fn write(&mut self, key: Bytes, write: Write) -> Reply {
        let max = self.config.max_bytes;
        // Only new values are refused, so that a full shard can still be emptied.
        if self.rows.bytes > max && matches!(write, Write::Prewrite { value: Some(_), .. }) {
            let reason = format!("the shard has more than {max} bytes: delete keys, and collect");
            return Reply::Refused { reason };
        }

        let effect = self.rows.row(&key).write(write);
        if !effect.changes.is_empty() {
            self.rows.change(&key, &effect.changes);
            self.persist(Kind::Changes { key, changes: effect.changes });
        }
        Reply::Row(effect.response)
    }

    fn persist(&mut self, kind: Kind) -> WriteId {
        let record = Record(kind);
        self.logged_bytes += record.bytes();
        self.outputs.persist(record)
    }

    fn begin_checkpoint_if_due(&mut self) {
        let limit = (2 * self.rows.bytes).saturating_add(self.config.checkpoint_after_bytes);
        if self.checkpoint.is_some() || self.logged_bytes <= limit {
            return;
        }

        let first = self.persist(Kind::Keys(self.config.keys.clone()));
        for kind in self.rows.records() {
            self.persist(kind);
        }
        self.persist(Kind::Horizon(self.rows.horizon));
        let last = self.persist(Kind::Ceiling(self.oracle.ceiling));

        self.checkpoint = Some(Checkpoint { first, last });
        self.logged_bytes = self.rows.bytes;
    }
}

impl Protocol for Shard {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Infallible;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        let Message::Request(Request { id, key, call }) = message else {
            self.ignored += 1;
            return;
        };

        // A second oracle would break the order of all transactions.
        let is_misrouted = matches!(call, Call::Timestamp { .. }) && !key.is_empty();
        let is_full = self.outputs.len() >= self.config.max_outputs;
        if is_misrouted || is_full || !self.config.keys.contains(&key) {
            self.ignored += 1;
            return;
        }

        let reply = self.serve(now, key, call);
        // Even a read may show a change that a crash would undo.
        self.outputs.send_when_durable(from, Message::Reply { id, reply });
        self.begin_checkpoint_if_due();
    }

    fn handle_persisted(&mut self, _now: Instant, write: WriteId) {
        self.outputs.handle_persisted(write);
        if let Some(checkpoint) = self.checkpoint.take_if(|it| it.last <= write) {
            self.first_needed = checkpoint.first;
        }
    }

    fn handle_fetched(&mut self, _now: Instant, _fetch: FetchId, answer: Infallible) {
        match answer {}
    }

    fn first_needed(&self) -> WriteId {
        self.first_needed
    }

    fn handle_timeout(&mut self, _now: Instant) {}

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }
}

impl Default for ShardConfig {
    fn default() -> Self {
        Self {
            keys: KeyRange::default(),
            max_bytes: 1 << 30,
            max_outputs: 16_384,
            checkpoint_after_bytes: 1 << 20,
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    ShardConfig,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    plain {
        keys: KeyRange,
        max_bytes: usize,
        max_outputs: usize,
        checkpoint_after_bytes: usize,
    }
}
