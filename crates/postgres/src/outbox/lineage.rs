//! Keeps event positions from being reused after the database has lost commits.
//!
//! A failover or a restore can roll back the position counter. Consumers would then drop new events
//! as duplicates. A restored disk snapshot leaves no sign of that loss. So a relay raises the
//! counter to the Unix time in microseconds when it takes over, and after the server restarts.

use sqlx::Row as _;

use crate::link::Session;

/// The position counter, as a relay has seen it.
pub(super) struct Counter {
    /// Changes with each start of the server, and when the table is truncated or replaced.
    identity: String,
    pub(super) last_position: i64,
}

/// The result of [`Counter::lock`].
pub(super) struct Locked {
    /// Numbering continues after its position.
    pub(super) counter: Counter,
    /// The position before a jump. It is `None` at a takeover, whose jump is not reported.
    pub(super) jumps_from: Option<i64>,
}

impl Counter {
    /// Locks the counter. `known` is the last one that this relay has committed.
    pub(super) async fn lock(tx: &mut Session<'_>, known: Option<&Self>) -> sqlx::Result<Locked> {
        let row = tx.query(LOCK).fetch_one(tx.connection()).await?;
        let identity: String = row.try_get("identity")?;
        let stored: i64 = row.try_get("last_position")?;
        if known.is_some_and(|known| known.identity == identity && known.last_position <= stored) {
            let counter = Self { identity, last_position: stored };
            return Ok(Locked { counter, jumps_from: None });
        }

        // Fewer than one event is numbered per microsecond, so the Unix time in microseconds
        // exceeds every lost position, even after an earlier jump.
        let microseconds: i64 = row.try_get("microseconds")?;
        let last_known = known.map_or(0, |known| known.last_position);
        let counter = Self { identity, last_position: stored.max(last_known).max(microseconds) };
        Ok(Locked { counter, jumps_from: known.map(|_| stored) })
    }
}

const LOCK: &str = "
    select last_position, (extract(epoch from clock_timestamp()) * 1000000)::bigint as microseconds,
        concat(extract(epoch from pg_postmaster_start_time()), ' ', pg_relation_filenode(tableoid))
            as identity
    from {schema}.numbering for update";
