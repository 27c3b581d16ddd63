//! The SQL that claims, loads and locks open sagas in the table `saga_queue`.
//!
//! A saga can be claimed once its `run_at` has passed. A claim sets `owner`, increments the fencing
//! token, and moves `run_at` to the end of the lease. The sagas of a dead replica thus become due
//! again by themselves. The history of a saga is a list of *changes* in `saga_changes`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::Instant;
use quorate_transactions::saga::detached::{RestoreError, Rules, Saga, Stored};
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use super::SagaId;
use super::signals::Inbox;
use super::submission::salted;
use crate::config::seconds;
use crate::link::{Session, bigint};

/// How many more sagas of one definition this replica can claim.
pub(super) struct Room {
    pub(super) definition: u128,
    /// Whether to claim suspects, sagas that may be crashing their process, instead of normal ones.
    pub(super) is_for_suspects: bool,
    pub(super) sagas: usize,
}

/// A saga that a transaction has claimed. The claim holds only if that transaction commits.
pub(super) struct Claim {
    pub(super) id: SagaId,
    pub(super) token: i64,
    /// The total size of the saga's input and history.
    pub(super) bytes: usize,
    /// Whether the previous owner's lease expired, rather than being released.
    pub(super) is_takeover: bool,
}

/// An open saga, as loaded from the database.
pub(super) struct Loaded {
    pub(super) owner: Option<i64>,
    pub(super) token: i64,
    pub(super) definition: u128,
    /// The time since it was submitted.
    pub(super) age: Duration,
    pub(super) inbox: Inbox,
    /// Whether it comes from a backup, and has not been parked for that. See `restored.rs`.
    pub(super) is_restored: bool,
    /// Whether the row of `lineage` is up to date. Otherwise `is_restored` says nothing.
    pub(super) is_lineage_current: bool,
    pub(super) saga: Result<Saga, RestoreError>,
}

/// A row that the transaction has locked.
pub(super) struct Locked {
    pub(super) token: i64,
    pub(super) change_count: usize,
    pub(super) inbox: Inbox,
}

/// Claims the most overdue sagas that fit into `rooms`. Returns them by ascending size, so that
/// large sagas do not delay the loading of small ones.
pub(super) async fn claim(
    tx: &mut Session<'_>,
    owner: i64,
    rooms: &[Room],
) -> sqlx::Result<Vec<Claim>> {
    let rows = tx
        .query(CLAIM)
        .bind(Vec::from_iter(rooms.iter().map(|room| room.definition.to_be_bytes())))
        .bind(Vec::from_iter(rooms.iter().map(|room| room.is_for_suspects)))
        .bind(Vec::from_iter(rooms.iter().map(|room| bigint(room.sagas.min(BATCH_SAGAS_MAX)))))
        .bind(owner)
        .bind(seconds(tx.database.config().lease))
        .bind(Vec::from_iter(rooms.iter().map(|room| salted(room.definition).to_be_bytes())))
        .fetch_all(tx.connection())
        .await?;

    let mut claims = Vec::new();
    for row in &rows {
        claims.push(Claim {
            id: id_of(row)?,
            token: row.try_get("token")?,
            bytes: count_of(row, "bytes")?,
            is_takeover: row.try_get("is_takeover")?,
        });
    }
    claims.sort_by_key(|claim| claim.bytes);
    Ok(claims)
}

/// Reads open sagas without a lock.
pub(super) async fn load(
    tx: &mut Session<'_>,
    ids: &[SagaId],
    rules: &Arc<Rules>,
    now: Instant,
) -> sqlx::Result<BTreeMap<SagaId, Loaded>> {
    let mut sagas = BTreeMap::new();
    for row in tx.query(LOAD).bind(decimals(ids)).fetch_all(tx.connection()).await? {
        let id = id_of(&row)?;
        // Salted sagas store their definition hash inverted. A corrupt salt is treated as absent,
        // which leaves an unknown hash, so the saga is parked instead of running with wrong keys.
        let salt = row.try_get("salt").ok().map(u64::from_be_bytes);
        let stored_hash = u128::from_be_bytes(row.try_get("definition")?);
        let definition = if salt.is_some() { salted(stored_hash) } else { stored_hash };

        let changes: Vec<Vec<u8>> = row.try_get("changes")?;
        let is_complete: bool = row.try_get("is_complete")?;
        let saga = match row.try_get::<Option<Vec<u8>>, _>("input")? {
            Some(input) if is_complete => {
                let stored = Stored {
                    id,
                    definition,
                    input: input.into(),
                    changes: changes.into_iter().map(Bytes::from).collect(),
                    attempts: Bytes::copy_from_slice(row.try_get("encoded_attempts")?),
                };
                Saga::decode(rules, stored, now).map(|saga| saga.with_salt(salt))
            }
            // The input or a part of the history is missing.
            _ => Err(RestoreError::Contradictory),
        };

        let age: Option<f64> = row.try_get("age")?;
        let loaded = Loaded {
            owner: row.try_get("owner")?,
            token: row.try_get("token")?,
            definition,
            age: Duration::try_from_secs_f64(age.unwrap_or_default()).unwrap_or_default(),
            inbox: Inbox::from_row(&row)?,
            is_restored: row.try_get("is_restored")?,
            is_lineage_current: row.try_get("is_lineage_current")?,
            saga,
        };
        sagas.insert(id, loaded);
    }
    Ok(sagas)
}

/// Locks the sagas that `owner` has claimed. A row that another transaction has locked is left
/// out, so that it does not delay the others.
pub(super) async fn lock(
    tx: &mut Session<'_>,
    owner: i64,
    ids: &[SagaId],
) -> sqlx::Result<BTreeMap<SagaId, Locked>> {
    let mut locked = BTreeMap::new();
    for row in tx.query(LOCK).bind(decimals(ids)).bind(owner).fetch_all(tx.connection()).await? {
        let change_count = count_of(&row, "change_count")?;
        let inbox = Inbox::from_row(&row)?;
        locked.insert(id_of(&row)?, Locked { token: row.try_get("token")?, change_count, inbox });
    }
    Ok(locked)
}

/// Returns the sagas among `ids` that still belong to `owner`, without locking them.
pub(super) async fn owned(
    tx: &mut Session<'_>,
    owner: i64,
    ids: &[SagaId],
) -> sqlx::Result<BTreeSet<SagaId>> {
    let rows = tx.query(OWNED).bind(decimals(ids)).bind(owner).fetch_all(tx.connection()).await?;
    rows.iter().map(id_of).collect()
}

/// Renews the leases among `ids` that `owner` still holds, and returns the renewed ids.
pub(super) async fn renew(
    tx: &mut Session<'_>,
    owner: i64,
    ids: &[SagaId],
) -> sqlx::Result<Vec<SagaId>> {
    let renew =
        tx.query(RENEW).bind(decimals(ids)).bind(owner).bind(seconds(tx.database.config().lease));
    renew.fetch_all(tx.connection()).await?.iter().map(id_of).collect()
}

/// Releases the leases of locked sagas, and makes them due immediately.
pub(super) async fn release(tx: &mut Session<'_>, ids: &[SagaId]) -> sqlx::Result<()> {
    tx.query(RELEASE).bind(decimals(ids)).execute(tx.connection()).await.map(drop)
}

/// Parks a saga that cannot be restored, and leaves its history as it is.
pub(super) async fn park_corrupt(
    tx: &mut Session<'_>,
    claim: &Claim,
    error: &str,
) -> sqlx::Result<()> {
    let park = tx.query(PARK_CORRUPT).bind(claim.id.0.to_string()).bind(claim.token).bind(error);
    park.execute(tx.connection()).await.map(drop)
}

/// Takes pairs of an id and a size in bytes, and returns the leading ids that fit in one statement.
/// An oversized saga gets a batch of its own, so that its failure affects no other saga.
pub(super) fn first_batch(sagas: impl Iterator<Item = (SagaId, usize)>) -> Vec<SagaId> {
    let mut ids = Vec::new();
    let mut total = 0_usize;
    for (id, bytes) in sagas.take(BATCH_SAGAS_MAX) {
        total = total.saturating_add(bytes);
        if total > BATCH_BYTES_MAX && !ids.is_empty() {
            break;
        }
        ids.push(id);
    }
    ids
}

/// Formats ids as decimal strings, because sqlx needs an extra dependency to bind a `numeric`.
pub(super) fn decimals(ids: &[SagaId]) -> Vec<String> {
    ids.iter().map(|id| id.0.to_string()).collect()
}

pub(super) fn id_of(row: &PgRow) -> sqlx::Result<SagaId> {
    row.try_get::<&str, _>("id")?.parse().map(SagaId).map_err(sqlx::Error::decode)
}

pub(crate) fn count_of(row: &PgRow, column: &str) -> sqlx::Result<usize> {
    Ok(usize::try_from(row.try_get::<i64, _>(column)?).unwrap_or_default())
}

/// The most sagas in one statement.
pub(super) const BATCH_SAGAS_MAX: usize = 1024;

/// The most payload bytes in one statement, so that it meets its timeout on a slow network.
pub(super) const BATCH_BYTES_MAX: usize = 1 << 20;

/// For each room, picks the most overdue sagas under both the plain and the salted hash of the
/// definition. The subquery in `returning` sees the owner from before the update.
const CLAIM: &str = "
    update {schema}.saga_queue q
    set owner = $4, token = token + 1, run_at = statement_timestamp() + make_interval(secs => $5)
    where id = any(array(
        select due.id from unnest($1, $6, $2, $3) room (plain, salted, is_suspect, sagas), lateral (
            select id from (values (room.plain), (room.salted)) kind (definition), lateral (
                select id, run_at from {schema}.saga_queue
                where definition = kind.definition and is_suspect = room.is_suspect
                    and run_at <= statement_timestamp()
                order by run_at limit room.sagas for no key update skip locked
            ) of_kind
            order by of_kind.run_at limit room.sagas
        ) due))
    returning id::text, token, bytes,
        (select owner from {schema}.saga_queue where id = q.id) is not null as is_takeover";

/// The salt is stored as the change at position -1. `is_complete` checks that the history has no
/// gaps.
const LOAD: &str = "
    select id::text, owner, token, definition, encoded_attempts, input, age, salt,
        date_part('epoch', statement_timestamp()) as wall, signal_count,
        exists (select from {schema}.lineage
            where submitted_at < began_at
                and token < (extract(epoch from began_at) * 1000000)::bigint
        ) as is_restored,
        exists (select from {schema}.lineage l
            where l.xmin::text::bigint = written_by % 4294967296
                and server_started_at = pg_postmaster_start_time()
        ) as is_lineage_current,
        coalesce(c.changes, '{}') as changes,
        c.count = change_count and coalesce(c.last + 1, 0) = change_count as is_complete
    from {schema}.saga_queue q left join lateral (
        select input, submitted_at, date_part('epoch', statement_timestamp() - submitted_at) as age
        from {schema}.sagas where id = q.id limit 1
    ) s on true, lateral (
        select (array_agg(change) filter (where position < 0))[1] as salt,
            array_agg(change order by position) filter (where position >= 0) as changes,
            count(*) filter (where position >= 0), max(position) as last
        from {schema}.saga_changes where saga = q.id
    ) c
    where id = any($1::numeric[])";

const LOCK: &str = "
    select id::text, token, change_count,
        date_part('epoch', statement_timestamp()) as wall, signal_count
    from {schema}.saga_queue
    where id = any($1::numeric[]) and owner = $2 for no key update skip locked";

const OWNED: &str = "
    select id::text from {schema}.saga_queue where id = any($1::numeric[]) and owner = $2";

const RENEW: &str = "
    update {schema}.saga_queue set run_at = statement_timestamp() + make_interval(secs => $3)
    where id = any(array(
        select id from {schema}.saga_queue where owner = $2 and id = any($1::numeric[])
        for no key update skip locked))
    returning id::text";

const RELEASE: &str = "
    update {schema}.saga_queue set owner = null, run_at = statement_timestamp()
    where id = any($1::numeric[])";

const PARK_CORRUPT: &str = "
    update {schema}.saga_queue set owner = null, run_at = null, is_parked = true, last_error = $3
    where id = $1::numeric and token = $2";
