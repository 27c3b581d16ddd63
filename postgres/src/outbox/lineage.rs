//! Keeps positions from repeating after the database has lost commits.
//!
//! | accident | sign |
//! |---|---|
//! | a failover, a recovery to a point in time | another timeline |
//! | a restore from a dump | in `lineage`, `xmin` differs from `written_by` |
//! | a snapshot of the disk, emptied tables | a running relay has seen a greater position |

use sqlx::Row as _;

use crate::error::sqlstate;
use crate::link::{Link, Session};

/// The knowledge of one relay about the history of its database.
pub(super) struct Lineage {
    /// The greatest position that this relay has seen committed. `None` before its first turn.
    pub(super) numbered: Option<i64>,
    /// Managed servers may hide their timeline.
    shows_timeline: bool,
}

impl Lineage {
    pub(super) async fn probe(link: &mut Link) -> sqlx::Result<Self> {
        let shows_timeline = match link.peek(SERVER).await {
            Ok(_) => true,
            Err(error) if is_refusal(&error) => false,
            Err(error) => return Err(error),
        };
        Ok(Self { numbered: None, shows_timeline })
    }

    /// Returns the position after which the numbering continues: `last`, unless the database has
    /// lost commits. The caller has locked the numbering.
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

        // Positions grow by less than one per microsecond, so the clock exceeds every lost one.
        let microseconds: i64 = tx.query_scalar(MICROSECONDS).fetch_one(tx.connection()).await?;
        Ok(microseconds.max(last).max(numbered))
    }

    /// Stores the identity of the server. Returns whether a failover or a restore has happened.
    async fn record(&self, tx: &mut Session<'_>) -> sqlx::Result<bool> {
        if !tx.database.is_extended() {
            return Ok(false);
        }

        let mut server: Option<String> = None;
        if self.shows_timeline {
            server = tx.query_scalar(SERVER).fetch_one(tx.connection()).await?;
        }

        let mut is_new_history = false;
        if let Some(row) = tx.query(COMPARE).bind(&server).fetch_optional(tx.connection()).await? {
            is_new_history = row.try_get("is_restored")? || row.try_get("has_moved")?;
            if !is_new_history && !row.try_get("lacks_server")? {
                return Ok(false);
            }
        }

        tx.query(RECORD).bind(server).execute(tx.connection()).await?;
        Ok(is_new_history)
    }
}

/// Returns whether a function is unsupported (0A), forbidden (42) or needs another setting (55).
fn is_refusal(error: &sqlx::Error) -> bool {
    ["0A", "42", "55"].iter().any(|class| sqlstate(error).starts_with(class))
}

/// Takes the timeline from the name of a WAL file, as the control file lags until a checkpoint.
const SERVER: &str = "
    select concat_ws(' ', system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8),
        (select oid from pg_database where datname = current_database()))
    from pg_control_system()";

/// `xmin` has only 32 bits.
const COMPARE: &str = "
    select xmin::text::bigint <> written_by % 4294967296 as is_restored,
        (server <> $1) is true as has_moved,
        server is null and $1 is not null as lacks_server
    from {schema}.lineage";

const RECORD: &str = "
    insert into {schema}.lineage (server) values ($1)
    on conflict (is_only) do update set server = $1, written_by = default";

const MICROSECONDS: &str = "select (extract(epoch from clock_timestamp()) * 1000000)::bigint";
