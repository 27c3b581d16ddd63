//! Keeps event positions from being reused after the database has lost commits.
//!
//! A failover or a restore can roll back the position counter. Consumers would then drop new events
//! as duplicates. The relay detects such a loss, and makes the counter jump ahead. The single row
//! of the table `lineage` records the server, and the transaction that wrote the row.
//!
//! | cause | how it is detected |
//! |---|---|
//! | failover, point-in-time recovery | the server is on a different WAL timeline |
//! | restore from a dump | the row was inserted again, so `xmin` differs from `written_by` |
//! | disk snapshot, truncated tables | a running relay has seen a greater position |

use sqlx::Row as _;

use crate::error::sqlstate;
use crate::link::{Link, Session};
use crate::saga::restored::NOTE_RESTORE;

/// What one relay remembers about the history of its database.
pub(super) struct Lineage {
    /// The greatest position that this relay has seen committed. `None` before its first round.
    pub(super) numbered: Option<i64>,
    /// Whether we may query the WAL timeline, which some managed servers forbid.
    shows_timeline: bool,
}

impl Lineage {
    /// Finds out whether the server reveals its timeline.
    pub(super) async fn probe(link: &mut Link) -> sqlx::Result<Self> {
        let shows_timeline = match link.peek(SERVER).await {
            Ok(_) => true,
            Err(error) if is_refusal(&error) => false,
            Err(error) => return Err(error),
        };
        Ok(Self { numbered: None, shows_timeline })
    }

    /// Returns the position after which numbering continues. This is the stored counter `last`,
    /// unless the database has lost commits. The caller must hold the lock on `numbering`.
    pub(super) async fn continue_after(
        &self,
        tx: &mut Session<'_>,
        last: i64,
    ) -> sqlx::Result<i64> {
        let is_new_history = self.record(tx).await?;
        let numbered = self.numbered.unwrap_or(0);
        if !is_new_history && last >= numbered {
            return Ok(last);
        }

        // Jump to the Unix time in microseconds. Fewer than one event is numbered per microsecond,
        // so this exceeds every lost position, even after an earlier jump.
        let microseconds: i64 = tx.query_scalar(MICROSECONDS).fetch_one(tx.connection()).await?;
        Ok(microseconds.max(last).max(numbered))
    }

    /// Stores the identity of the server. Returns whether a failover or a restore has happened.
    async fn record(&self, tx: &mut Session<'_>) -> sqlx::Result<bool> {
        let mut server: Option<String> = None;
        if self.shows_timeline {
            server = tx.query_scalar(SERVER).fetch_one(tx.connection()).await?;
        }

        let mut is_new_history = false;
        if let Some(row) = tx.query(COMPARE).bind(&server).fetch_optional(tx.connection()).await? {
            is_new_history = row.try_get("is_restored")? || row.try_get("has_moved")?;
            // The common case: the row is up to date, and needs no write.
            if !is_new_history && !row.try_get("lacks_server")? {
                return Ok(false);
            }
        }

        // `RECORD` erases the sign of a restore, which the sagas need too.
        tx.query(NOTE_RESTORE).execute(tx.connection()).await?;
        tx.query(RECORD).bind(server).execute(tx.connection()).await?;
        Ok(is_new_history)
    }
}

/// Returns whether a function is unsupported (0A), forbidden (42) or needs another setting (55).
fn is_refusal(error: &sqlx::Error) -> bool {
    ["0A", "42", "55"].iter().any(|class| sqlstate(error).starts_with(class))
}

/// Identifies the cluster, timeline and database. The timeline comes from the current WAL file
/// name, because the control file is stale until the next checkpoint.
const SERVER: &str = "
    select concat_ws(' ', system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8),
        (select oid from pg_database where datname = current_database()))
    from pg_control_system()";

/// `written_by` is a 64-bit transaction id, and `xmin` has only its low 32 bits. A replica
/// that has found a restore leaves the server `restored`.
const COMPARE: &str = "
    select xmin::text::bigint <> written_by % 4294967296 as is_restored,
        (server <> $1 or server = 'restored') is true as has_moved,
        server is null and $1 is not null as lacks_server
    from {schema}.lineage";

const RECORD: &str = "
    insert into {schema}.lineage (server) values ($1)
    on conflict (is_only) do update set server = $1, written_by = default";

const MICROSECONDS: &str = "select (extract(epoch from clock_timestamp()) * 1000000)::bigint";
