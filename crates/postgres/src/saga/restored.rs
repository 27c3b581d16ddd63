//! Parks the open sagas after a restore, because they may have ended since the backup.
//!
//! The single row of `lineage` describes the table and the server on which it was written. After
//! that row is rewritten or the server restarts, [`check`] decides what has happened. An operator
//! can override this table with the column `announced`.
//!
//! | sign | event | parks? |
//! |---|---|---|
//! | the row is rewritten in the same table | `pg_repack` | no |
//! | the row is in a new table, or its insert fires or evades the trigger | a dump | yes |
//! | the same, but a subscription fills the table | logical replication | no |
//! | a later timeline, on a promoted standby without a recovery target | a failover | no |
//! | any other later timeline | a recovery from archived WAL | yes |
//!
//! `lineage.began_at` is the time at which a restore was noticed, or the schema was created. A saga
//! that was submitted earlier must have been restored. Parking sets its fencing token to that time
//! in microseconds. Only sagas with a smaller token are parked, so none is parked twice.
//!
//! `queue::LOAD` repeats this test for each saga, because replicas may run during the restore, or
//! may have created an empty schema before it. A running replica notices the restore only at its
//! next load or search, so it also parks the few sagas that were submitted in between.
//!
//! Sagas are not detected if they are copied into a schema that existed before their submission.

use sqlx::{PgConnection, Row as _};

use super::Context;
use super::submission::stored_hashes;
use crate::error::sqlstate;
use crate::events::event;
use crate::link::Link;
use crate::migration::{Catalog, SEED};

/// The history of the WAL on a primary.
struct Timeline {
    number: i64,
    /// Whether the server has been a streaming standby without a recovery target since its start.
    was_standby: bool,
}

/// Brings the row of `lineage` up to date, and parks the open sagas if it shows a restore.
pub(crate) async fn check(catalog: &Catalog, tx: &mut PgConnection) -> sqlx::Result<()> {
    let Some(row) = sqlx::query(catalog.sql(LOCK_IF_STALE)).fetch_optional(&mut *tx).await? else {
        return Ok(());
    };
    let timeline = Timeline::read(tx).await?;
    let recorded: Option<i64> = row.try_get("timeline")?;
    let is_from_archive = timeline
        .as_ref()
        .zip(recorded)
        .is_some_and(|(timeline, recorded)| timeline.number > recorded && !timeline.was_standby);

    let is_restored = match row.try_get::<Option<&str>, _>("announced")? {
        Some(announced) => announced == "restore",
        None => is_from_archive || row.try_get("is_from_dump")?,
    };
    sqlx::query(catalog.sql(RECORD))
        .bind(row.try_get::<&str, _>("identity")?)
        .bind(timeline.map(|timeline| timeline.number))
        .bind(is_restored)
        .execute(&mut *tx)
        .await?;

    if is_restored { park(catalog, tx).await } else { Ok(()) }
}

/// Inserts the row of `lineage` after a truncation, and checks it. This fails on purpose during a
/// parallel restore, which may fill this table after those of the sagas.
pub(crate) async fn seed_and_check(catalog: &Catalog, tx: &mut PgConnection) -> sqlx::Result<()> {
    sqlx::query(catalog.sql(SEED)).execute(&mut *tx).await?;
    check(catalog, tx).await
}

pub(super) async fn park(catalog: &Catalog, tx: &mut PgConnection) -> sqlx::Result<()> {
    let count = sqlx::query(catalog.sql(PARK)).bind(REASON).execute(tx).await?.rows_affected();
    if count > 0 {
        event!(warn, "sagas parked after a restore", count = count);
    }
    Ok(())
}

/// Returns the problem to report while sagas are parked for a restore.
///
/// This also runs [`check`] on an idle replica. A failover must be recorded before the new primary
/// restarts, because nothing then shows that it was a standby.
pub(super) async fn check_and_report(
    link: &mut Link,
    context: &Context,
) -> sqlx::Result<Option<String>> {
    let mut tx = link.begin().await?;
    check(context.database.catalog(), tx.connection()).await?;
    let count = tx.query_scalar(COUNT_PARKED).bind(stored_hashes(&context.rules)).bind(REASON);
    let count: i64 = count.fetch_one(tx.connection()).await?;
    tx.commit().await?;
    Ok((count > 0).then(|| format!("{count} parked, because {REASON}")))
}

impl Timeline {
    /// Returns `None` if the server hides its WAL, as some managed ones do.
    async fn read(tx: &mut PgConnection) -> sqlx::Result<Option<Self>> {
        let script = sqlx::raw_sql(TIMELINE).fetch_all(&mut *tx).await;
        match script {
            Ok(rows) => {
                let row = rows.first().ok_or(sqlx::Error::RowNotFound)?;
                Ok(Some(Self { number: row.try_get(0)?, was_standby: row.try_get(1)? }))
            }
            Err(error) if is_refusal(&error) => {
                sqlx::raw_sql("rollback to timeline; release timeline").execute(tx).await?;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

/// Returns whether a function is unsupported (0A), forbidden (42) or needs another setting (55).
fn is_refusal(error: &sqlx::Error) -> bool {
    ["0A", "42", "55"].iter().any(|class| sqlstate(error).starts_with(class))
}

const REASON: &str = "the database was restored: compare the saga with its services, and then \
                      retry, cancel or abandon it";

/// The number comes from the name of the current WAL file, because the control file is stale until
/// the next checkpoint. A recovery target stays visible until the server restarts.
const TIMELINE: &str = "
    savepoint timeline;
    select ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint,
        pg_last_wal_receive_lsn() is not null and not exists (
            select from pg_settings where setting <> '' and name in ('recovery_target',
                'recovery_target_lsn', 'recovery_target_name', 'recovery_target_time',
                'recovery_target_xid'));
    release timeline";

/// `written_by` is a 64-bit transaction id, and `xmin` has only its low 32 bits. The value 0 means
/// that an older dump was restored over this schema.
///
/// The oid and the `xmin` of its trigger identify the table. A restore changes them if it creates
/// the table or disables the trigger for a while. `pg_repack` does neither.
const LOCK_IF_STALE: &str = "
    select announced, timeline, identity,
        written_by = 0 or (
            l.xmin::text::bigint <> written_by % 4294967296
            and table_identity is distinct from identity
            and not exists (select from pg_subscription_rel where srrelid = l.tableoid)
        ) as is_from_dump
    from {schema}.lineage l, lateral (
        select concat(max(oid::text), ' ', max(xmin::text)) as identity
        from pg_trigger where tgrelid = l.tableoid and tgname = 'clear_table_identity'
    ) of_table
    where l.xmin::text::bigint <> written_by % 4294967296
        or table_identity is distinct from identity
        or server_started_at is distinct from pg_postmaster_start_time()
    for update of l";

const RECORD: &str = "
    update {schema}.lineage
    set written_by = default, table_identity = $1, timeline = $2, announced = null,
        server_started_at = pg_postmaster_start_time(),
        began_at = case when $3 then clock_timestamp() else began_at end";

/// Sets `began_at` in a new schema, so that older sagas are parked if they are restored into it.
pub(crate) const NOTE_CREATION: &str = "
    update {schema}.lineage set written_by = default, began_at = clock_timestamp()";

/// A saga that is locked now is parked when it is next loaded. A command from the backup is
/// dropped, because it would resume the saga without a review.
const PARK: &str = "
    with began as (
        select began_at, (extract(epoch from began_at) * 1000000)::bigint as token
        from {schema}.lineage limit 1
    )
    update {schema}.saga_queue
    set owner = null, run_at = null, token = (select token from began), is_parked = true,
        last_error = concat_ws('; parked before: ', $1, case when is_parked then last_error end),
        command = null
    where id = any(array(
        select q.id from {schema}.saga_queue q join {schema}.sagas s on s.id = q.id, began
        where s.submitted_at < began.began_at and q.token < began.token
        for no key update of q skip locked))";

/// The test of `is_suspect` is always true. It lets the index filter on `run_at`.
const COUNT_PARKED: &str = "
    select count(*) from {schema}.saga_queue
    where definition = any($1) and is_suspect in (false, true) and run_at is null
        and left(last_error, length($2)) = $2";
