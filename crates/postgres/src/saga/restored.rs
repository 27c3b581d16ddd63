//! Parks the open sagas that come from a dump. They may have ended since it was taken.
//!
//! `lineage.began_at` is the time at which a restore was noticed, or the schema was created. A saga
//! that was submitted earlier must have been restored. Parking sets its fencing token to that time
//! in microseconds. Only sagas with a smaller token are parked, so none is parked twice.
//!
//! `queue::LOAD` repeats this test for each saga, because replicas may run during the restore, or
//! may have created an empty schema before it. A running replica notices the restore only at its
//! next load, so it also parks the few sagas that were submitted in between.
//!
//! Rows that are copied into a schema older than their sagas look like any others.

use sqlx::postgres::PgQueryResult;

use crate::events::event;
use crate::link::Session;
use crate::migration::SEED;

pub(super) async fn park(tx: &mut Session<'_>) -> sqlx::Result<()> {
    tx.query(NOTE_RESTORE).execute(tx.connection()).await?;
    report(&tx.query(PARK).execute(tx.connection()).await?);
    Ok(())
}

/// Inserts the row of `lineage` after a truncation. Fails during a parallel restore, which may fill
/// this table after those of the sagas.
pub(super) async fn recreate_lineage(tx: &mut Session<'_>) -> sqlx::Result<()> {
    tx.query(SEED).execute(tx.connection()).await.map(drop)
}

/// Logs the outcome of `PARK`.
pub(crate) fn report(parked: &PgQueryResult) {
    if parked.rows_affected() > 0 {
        event!(warn, "sagas parked after a restore", count = parked.rows_affected());
    }
}

/// Sets `began_at` if the row of `lineage` was restored, which `outbox/lineage.rs` explains. The
/// marker in the column `server` lets the relays notice the restore too. `xmin` has only the low 32
/// bits of `written_by`.
pub(crate) const NOTE_RESTORE: &str = "
    update {schema}.lineage
    set server = 'restored', written_by = default, began_at = clock_timestamp()
    where xmin::text::bigint <> written_by % 4294967296";

/// Sets `began_at` in a new schema, so that older sagas are parked if they are restored into it.
pub(crate) const NOTE_CREATION: &str = "
    update {schema}.lineage set written_by = default, began_at = clock_timestamp()";

/// A saga that is locked now is parked when it is next loaded.
pub(crate) const PARK: &str = "
    with began as (
        select began_at, (extract(epoch from began_at) * 1000000)::bigint as token
        from {schema}.lineage limit 1
    )
    update {schema}.saga_queue
    set owner = null, run_at = null, token = (select token from began), is_parked = true,
        last_error = 'the database was restored: compare the saga with its services, and then '
            || 'retry, cancel or abandon it'
    where id = any(array(
        select q.id from {schema}.saga_queue q join {schema}.sagas s on s.id = q.id, began
        where s.submitted_at < began.began_at and q.token < began.token
        for no key update of q skip locked))";
