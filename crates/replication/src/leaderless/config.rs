//! The settings of a leaderless store.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::{NodeId, SplitMix64};

use super::peer_set::MEMBERS_MAX;
use super::{ConfigError, Refused};

/// The settings of one replica. Start from [`Config::new`] and change individual fields.
///
/// The limits apply to the writes of callers, never to data from other replicas. They may therefore
/// differ between replicas, and change across restarts.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this replica.
    pub id: NodeId,
    /// The founders of the store: at most 64. They hold every key until a [`Layout`](super::Layout)
    /// says otherwise. The set also names the store, so it is the same at all nodes and never
    /// changes.
    pub replicas: BTreeSet<NodeId>,
    /// Makes an empty log wait for a layout above version 0 that lists this node. Nodes other than
    /// the founders need this at each start. A sole founder needs it once others have joined, or it
    /// would serve from a new disk until they reach it. A founder also stops waiting if another
    /// one still has version 0. Default: `false`.
    pub is_joining: bool,
    /// The time after which a request fails. It must cover two round trips, two syncs, and the
    /// transfer of the siblings of one key. Default: 2 s.
    pub request_timeout: Duration,
    /// The time between anti-entropy exchanges, which go to the peers in turn. A shorter interval
    /// repairs missed writes sooner, and costs about 200 bytes per exchange. Default: 10 s.
    pub exchange_interval: Duration,
    /// The minimum time for which a deleted key keeps its tombstone. It starts over when the
    /// replica with the lowest id restarts. Zero is safe. A longer time costs memory, but keeps a
    /// replica that [has lost records](Self::has_lost_records) from resurrecting values. Default: 1
    /// h.
    ///
    /// Until it is removed, each tombstone counts about 300 bytes toward `max_store_bytes`.
    pub tombstone_age: Duration,
    /// The maximum size of a key. At most 64 KiB, which is also the default.
    pub max_key_bytes: usize,
    /// The maximum size of a value. Each write stores and sends all siblings of its key, so
    /// `max_value_bytes * max_siblings` may be at most 64 MiB. Default: 1 MiB.
    pub max_value_bytes: usize,
    /// The [size](super::Status::bytes) above which writes that add data are refused. Default: 1
    /// GiB.
    ///
    /// The disk needs four times this size, plus room for 10 s of writes. Each restart during a
    /// compaction can add this size once more, because replayed records are only freed together.
    pub max_store_bytes: u64,
    /// The maximum number of concurrent values and deletions of a key. Default: 32.
    pub max_siblings: usize,
    /// The maximum number of requests in progress. Concurrent requests share syncs. Default:
    /// 10,000.
    pub max_requests: usize,
    /// The backpressure limit. New requests are refused while this many bytes of requests are in
    /// progress, and peers wait while this many bytes are unsynced. A large value costs memory and
    /// lengthens syncs. Default: 16 MiB.
    pub max_pending_bytes: usize,
    /// The maximum number of hints per peer, at about 20 bytes each. Further missed writes are left
    /// to anti-entropy. Default: 100,000.
    pub max_hints: usize,
    /// Compaction starts when the log exceeds twice the size of its live records by this much. A
    /// small value makes a small store rewrite its records often. Default: 1 MiB.
    pub log_slack_bytes: u64,
    /// How many writers without a remaining value a key may list before they are pruned, at about
    /// 10 bytes each. With a small number, pruning sends the key often. Use the same number at all
    /// replicas. Default: 16.
    #[doc(hidden)]
    pub max_replaced_writers: u16,
    /// Set this for one start if synced records may be missing, as in a corrupt or restored log.
    /// The replica keeps its data and [rebuilds](super::Condition::Refilling) from its peers. A
    /// deleted value reappears if its deletion was lost here and the peers have dropped the
    /// tombstone. Starting with an empty log avoids that risk. Default: `false`.
    pub has_lost_records: bool,
    /// The key in which the nodes agree on their layouts, if the driver does that. No size limit
    /// applies to it, and a complete replica then adopts layouts only from members. Default: none.
    pub reserved_key: Option<&'static [u8]>,
}

impl Config {
    /// Returns the default settings for `id`, which is one of `replicas`.
    pub fn new(id: NodeId, replicas: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            id,
            replicas: replicas.into_iter().collect(),
            is_joining: false,
            request_timeout: Duration::from_secs(2),
            exchange_interval: Duration::from_secs(10),
            tombstone_age: Duration::from_secs(3600),
            max_key_bytes: KEY_BYTES_MAX,
            max_value_bytes: 1 << 20,
            max_store_bytes: 1 << 30,
            max_siblings: 32,
            max_requests: 10_000,
            max_pending_bytes: 16 << 20,
            max_hints: 100_000,
            log_slack_bytes: 1 << 20,
            max_replaced_writers: 16,
            has_lost_records: false,
            reserved_key: None,
        }
    }

    /// Checks the settings, as a start does.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] names the first invalid one.
    pub fn check(&self) -> Result<(), ConfigError> {
        let require = |holds: bool, key, rule| {
            if holds { Ok(()) } else { Err(ConfigError::Invalid { key, rule }) }
        };
        let times = Duration::from_millis(1)..=Duration::from_secs(86_400);
        let item_bytes = self.max_value_bytes.saturating_mul(self.max_siblings);

        let is_known = self.replicas.contains(&self.id) || self.is_joining;
        require(is_known, "replicas", "add this replica's id")?;
        require(!self.replicas.is_empty(), "replicas", "list the founders")?;
        require(self.replicas.len() <= MEMBERS_MAX, "replicas", "use at most 64")?;
        require(times.contains(&self.request_timeout), "request_timeout", "use 1 ms to 1 day")?;
        require(times.contains(&self.exchange_interval), "exchange_interval", "use 1 ms to 1 day")?;
        require(self.max_key_bytes <= KEY_BYTES_MAX, "max_key_bytes", "use at most 64 KiB")?;
        require((1..=1024).contains(&self.max_siblings), "max_siblings", "use 1 to 1,024")?;
        require(item_bytes <= 64 << 20, "max_value_bytes", "use at most 64 MiB / `max_siblings`")?;
        require(self.max_requests > 0, "max_requests", "use at least 1")?;
        require(self.max_pending_bytes >= 1 << 10, "max_pending_bytes", "use at least 1 KiB")
    }

    /// Returns the number by which replicas tell their store from others.
    pub(super) fn replicas_hash(&self) -> u64 {
        self.replicas.iter().fold(0, |hash, id| SplitMix64::new(hash ^ id.0).next_u64())
    }

    /// Checks a key and its value against the limits.
    ///
    /// # Errors
    ///
    /// The refusal that a request would get.
    pub fn check_sizes(&self, key: &[u8], value: Option<&[u8]>) -> Result<(), Refused> {
        if self.reserved_key == Some(key) {
            return Ok(());
        }

        // A key that was written under a greater limit can still be read and deleted.
        let max_key_bytes = if value.is_some() { self.max_key_bytes } else { KEY_BYTES_MAX };
        let max_value_bytes = self.max_value_bytes;
        let value = value.unwrap_or_default();

        if key.len() > max_key_bytes {
            return Err(Refused::KeyTooLarge { bytes: key.len(), max: max_key_bytes });
        }
        if value.len() > max_value_bytes {
            return Err(Refused::ValueTooLarge { bytes: value.len(), max: max_value_bytes });
        }
        Ok(())
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new(id, replicas),
    check: Self::check,
    required { id: NodeId, replicas: BTreeSet<NodeId> }
    readable {
        request_timeout: Duration,
        exchange_interval: Duration,
        tombstone_age: Duration,
    }
    plain {
        is_joining: bool,
        max_key_bytes: usize,
        max_value_bytes: usize,
        max_store_bytes: u64,
        max_siblings: usize,
        max_requests: usize,
        max_pending_bytes: usize,
        max_hints: usize,
        log_slack_bytes: u64,
        has_lost_records: bool,
    }
    skipped { max_replaced_writers, reserved_key }
}

const KEY_BYTES_MAX: usize = 64 << 10;
