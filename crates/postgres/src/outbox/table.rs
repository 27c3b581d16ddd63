//! The SQL of a relay. Every transaction is safe to retry after an unknown outcome.
//!
//! `publish` inserts into `outbox`. A relay *numbers* those rows: it moves them to `events`, with
//! consecutive positions from the counter in `numbering`. Each relay name has a row in `relays`,
//! with its lease and the position `sent` up to which it has delivered.

use bytes::Bytes;
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use super::event::Delivery;
use super::lineage::{Counter, Locked};
use super::{Config, Event};
use crate::config::seconds;
use crate::events::event;
use crate::link::{Link, Session, bigint};
use crate::meter::Count;
use crate::migration::SEED;
use crate::worker::random_number;

/// The tables of the outbox, as one relay sees them.
pub(super) struct Table {
    link: Link,
    /// The counter after this relay's last numbering.
    counter: Option<Counter>,
    pub(super) config: Config,
    /// The random id under which this relay holds the lease.
    pub(super) owner: i64,
}

/// States that the events in `(after, last]` have been sent or set aside.
pub(super) struct Receipt {
    pub(super) after: i64,
    pub(super) last: i64,
    /// How many of these events were sent.
    pub(super) confirmed: u64,
    pub(super) set_aside: Vec<SetAside>,
}

/// An event to be copied to the dead-letter table `set_aside_events`.
pub(super) struct SetAside {
    pub(super) position: i64,
    pub(super) reason: String,
}

/// A batch of which no event was sent.
pub(super) struct Failure {
    pub(super) error: String,
    /// The position of the event, if the batch had only one.
    pub(super) position: Option<i64>,
}

/// The progress of a relay that has the lease.
#[derive(Clone, Copy, Default)]
pub(super) struct Cursor {
    /// All events up to this position have been sent or set aside.
    pub(super) sent: i64,
    /// The greatest position that has been assigned.
    pub(super) numbered: i64,
    /// How often the next event has failed in a batch of its own.
    pub(super) failures: u64,
    /// The position of an event that an operator wants set aside.
    pub(super) set_aside: Option<i64>,
}

impl Table {
    /// Registers the relay's name, which keeps the cleanup from deleting its unsent events.
    pub(super) async fn open(mut link: Link, config: Config) -> sqlx::Result<Self> {
        let mut tx = link.begin().await?;
        register(&mut tx, &config.name).await?;
        tx.commit().await?;
        Ok(Self { link, counter: None, config, owner: random_number() })
    }

    /// Stores `receipt`, takes or renews the lease, and numbers a batch. Returns `None` if another
    /// process has the lease.
    pub(super) async fn advance(
        &mut self,
        receipt: Option<&Receipt>,
    ) -> sqlx::Result<Option<Cursor>> {
        let Self { link, counter: known, config, owner } = self;
        let mut tx = link.begin().await?;
        let database = tx.database;
        confirm(&mut tx, &config.name, *owner, receipt).await?;
        let Some(cursor) = take_lease(&mut tx, &config.name, *owner).await? else {
            // An operator may have deleted the row of a relay that still runs.
            register(&mut tx, &config.name).await?;
            tx.commit().await?;
            // Other relays may number events that a restore then loses, without this one knowing.
            *known = None;
            return Ok(None);
        };

        // Lock in a separate statement, so that the snapshots of the following statements include
        // everything that the previous holder of the lock committed.
        let Locked { mut counter, jumps_from } = Counter::lock(&mut tx, known.as_ref()).await?;
        let start = counter.last_position;
        let numbered = assign_positions(&mut tx, config, start).await?;
        tx.commit().await?;

        counter.last_position = numbered;
        *known = Some(counter);
        if let Some(last) = jumps_from {
            database.meter().add(Count::PositionJumps, 1);
            event!(warn, "positions jump after a restart or a restore", from = last, to = start);
        }
        Ok(Some(Cursor { numbered, ..cursor }))
    }

    /// Returns the batch after the position `sent`. Holds no row lock while payloads are loaded.
    pub(super) async fn read(&mut self, sent: i64, max_events: usize) -> sqlx::Result<Vec<Event>> {
        let mut tx = self.link.begin().await?;
        let rows = tx
            .query(READ)
            .bind(sent)
            .bind(bigint(max_events))
            .bind(bigint(self.config.max_batch_bytes))
            .bind(&self.config.name)
            .fetch_all(tx.connection())
            .await?;
        tx.commit().await?;

        rows.iter().map(event_of).collect()
    }

    /// Returns whether an event is waiting for a position, or the counter differs from `numbered`.
    /// This is the read-only query that an idle relay polls.
    pub(super) async fn has_new_events(&mut self, numbered: i64) -> sqlx::Result<bool> {
        let row = self.link.peek(PEEK).await?;
        Ok(row.try_get("has_new")? || row.try_get::<i64, _>("last_position")? != numbered)
    }

    /// Renews the lease, and returns whether this relay still had it.
    pub(super) async fn renew(&mut self) -> sqlx::Result<bool> {
        let mut tx = self.link.begin().await?;
        let lease = seconds(tx.database.config().lease);
        let renew = tx.query(RENEW).bind(&self.config.name).bind(self.owner).bind(lease);
        let result = renew.execute(tx.connection()).await?;
        tx.commit().await?;
        Ok(result.rows_affected() == 1)
    }

    /// Stores `receipt` or `failure`, and gives up the lease.
    pub(super) async fn release(
        &mut self,
        receipt: Option<&Receipt>,
        failure: Option<&Failure>,
    ) -> sqlx::Result<()> {
        let mut tx = self.link.begin().await?;
        confirm(&mut tx, &self.config.name, self.owner, receipt).await?;
        tx.query(RELEASE)
            .bind(&self.config.name)
            .bind(self.owner)
            .bind(failure.map(|failure| tx.database.escape_text(&failure.error)))
            .bind(failure.and_then(|failure| failure.position))
            .execute(tx.connection())
            .await?;
        tx.commit().await
    }
}

/// Converts a row of [`READ`]. Columns are accessed by index, which saves a lookup per field.
fn event_of(row: &PgRow) -> sqlx::Result<Event> {
    let position: i64 = row.try_get(0)?;
    // Read `published_at` in its wire format, microseconds since 2000, because `extract` is slow.
    let microseconds: i64 = row.try_get_unchecked(4)?;
    let origin: i64 = row.try_get(5)?;

    Ok(Event {
        position: position.cast_unsigned(),
        // `origin` is normally the row id from `outbox`. A restore can reuse such an id, but not
        // with the same timestamp.
        id: u128::from(microseconds.cast_unsigned()) << 64 | u128::from(origin.cast_unsigned()),
        topic: row.try_get(1)?,
        key: Bytes::copy_from_slice(row.try_get(2)?),
        payload: Bytes::copy_from_slice(row.try_get(3)?),
        delivery: Delivery::default(),
    })
}

/// Creates the relay's row in `relays`, unless it exists.
async fn register(tx: &mut Session<'_>, name: &str) -> sqlx::Result<()> {
    // Also recreate the counter, because users' tests may truncate all tables at run time.
    tx.query(SEED).execute(tx.connection()).await?;
    tx.query(REGISTER).bind(name).execute(tx.connection()).await.map(drop)
}

/// Advances `sent` past the events of `receipt`, and stores those that were set aside.
async fn confirm(
    tx: &mut Session<'_>,
    name: &str,
    owner: i64,
    receipt: Option<&Receipt>,
) -> sqlx::Result<()> {
    let Some(Receipt { after, last, set_aside, .. }) = receipt else { return Ok(()) };
    let confirm = tx.query(CONFIRM).bind(name).bind(owner).bind(after).bind(last);
    let has_moved = confirm.execute(tx.connection()).await?.rows_affected() == 1;

    if has_moved && !set_aside.is_empty() {
        tx.query(SET_ASIDE)
            .bind(name)
            .bind(Vec::from_iter(set_aside.iter().map(|event| event.position)))
            .bind(Vec::from_iter(
                set_aside.iter().map(|event| tx.database.escape_text(&event.reason)),
            ))
            .execute(tx.connection())
            .await?;
    }
    Ok(())
}

/// Takes or renews the lease. Returns `None` if another relay holds it. The caller has to fill in
/// [`Cursor::numbered`].
async fn take_lease(tx: &mut Session<'_>, name: &str, owner: i64) -> sqlx::Result<Option<Cursor>> {
    let query =
        tx.query(TAKE_LEASE).bind(name).bind(owner).bind(seconds(tx.database.config().lease));
    let Some(row) = query.fetch_optional(tx.connection()).await? else { return Ok(None) };

    Ok(Some(Cursor {
        sent: row.try_get("sent")?,
        failures: row.try_get::<i64, _>("failures")?.cast_unsigned(),
        set_aside: row.try_get("set_aside")?,
        ..Cursor::default()
    }))
}

/// Gives a batch the positions after `last`, and returns the new last position.
async fn assign_positions(tx: &mut Session<'_>, config: &Config, last: i64) -> sqlx::Result<i64> {
    let retention = seconds(tx.database.config().event_retention);
    let requeued = tx.query(REQUEUE).bind(last).bind(retention).execute(tx.connection()).await?;
    let last = last.saturating_add_unsigned(requeued.rows_affected());

    tx.query_scalar(NUMBER)
        .bind(last)
        .bind(bigint(config.max_batch))
        .bind(bigint(config.max_batch_bytes))
        .bind(retention)
        .fetch_one(tx.connection())
        .await
}

/// Starts a new name at the oldest retained event. Without `not exists`, the insert would wait for
/// the lease holder's transaction on the existing row.
const REGISTER: &str = "
    insert into {schema}.relays (name, sent)
    select $1, coalesce((select min(position) - 1 from {schema}.events), last_position)
    from {schema}.numbering
    where not exists (select from {schema}.relays where name = $1)
    on conflict do nothing";

/// Does nothing if another relay has taken over, an operator has moved `sent`, or a failover has
/// lost these positions.
const CONFIRM: &str = "
    update {schema}.relays set sent = $4, last_error = null,
        failed_position = null, set_aside = case when set_aside > $4 then set_aside end
    where name = $1 and owner = $2 and sent = $3
        and $4 <= (select last_position from {schema}.numbering)";

const SET_ASIDE: &str = "
    insert into {schema}.set_aside_events
        (relay, position, reason, published_at, origin, topic, key, payload)
    select $1, position, reason, published_at, coalesce(origin, -position), topic, key, payload
    from unnest($2, $3) chosen (position, reason) join {schema}.events using (position)
    on conflict do nothing";

/// Also moves `sent` to just before the next event, or to the last position if there is none. This
/// skips gaps, and corrects a value that an operator set outside of the retained events.
const TAKE_LEASE: &str = "
    update {schema}.relays
    set owner = $2, lease_until = statement_timestamp() + make_interval(secs => $3),
        last_error = case
            when sent < (select max(position) from {schema}.events) then last_error
        end,
        sent = least(last_position, (
            select min(position) - 1 from {schema}.events where position > sent
                and coalesce(relay = $1, true)
        ))
    from {schema}.numbering
    where name = $1 and (owner = $2 or owner is null or lease_until < statement_timestamp())
    returning sent, set_aside,
        case when failed_position = sent + 1 then failures else 0 end as failures";

const RENEW: &str = "
    update {schema}.relays set lease_until = statement_timestamp() + make_interval(secs => $3)
    where name = $1 and owner = $2";

const RELEASE: &str = "
    update {schema}.relays set owner = null, last_error = coalesce($3, last_error),
        failed_position = coalesce($4, failed_position), failures = case
            when $4 is null then failures when $4 = failed_position then failures + 1 else 1
        end
    where name = $1 and owner = $2";

/// Moves set-aside events back to `events` at an operator's request, unless their relay is gone.
///
/// They get new positions, because consumers would ignore the old ones. The limit keeps the
/// statement short even with large payloads.
const REQUEUE: &str = "
    with returned as (
        delete from {schema}.set_aside_events where ctid = any(array(
            select ctid from {schema}.set_aside_events
            where command is not null and relay in (select name from {schema}.relays)
            order by position limit 16 for update skip locked))
        returning position, published_at, topic, key, payload, origin, relay
    )
    insert into {schema}.events
        (position, published_at, expires_at, topic, key, payload, origin, relay)
    select $1 + row_number() over (order by position), published_at,
        statement_timestamp() + make_interval(secs => $2), topic, key, payload, origin, relay
    from returned";

/// Moves one batch from `outbox` to `events`, and advances the counter. The batch has at most `$2`
/// events and `$3` bytes, but always includes the first event. Deleting by `ctid` saves an index
/// lookup per event.
const NUMBER: &str = "
    with visible as (
        select ctid, id, octet_length(payload) as bytes from {schema}.outbox order by id limit $2
    ), sized as (
        select ctid, row_number() over w as number, sum(bytes) over w as total
        from visible window w as (order by id rows unbounded preceding)
    ), taken as (
        delete from {schema}.outbox
        where ctid = any(array(select ctid from sized where number = 1 or total <= $3))
        returning *
    ), numbered as (
        insert into {schema}.events (
            position, published_at, expires_at, topic, key, payload, origin
        )
        select $1 + row_number() over (order by id), published_at,
            statement_timestamp() + make_interval(secs => $4), topic, key, payload, id
        from taken
    )
    update {schema}.numbering set last_position = $1 + (select count(*) from taken)
    returning last_position";

/// Has the same limits as [`NUMBER`]. A requeued event is only read by the relay that it names.
const READ: &str = "
    select position, topic, key, payload, published_at, coalesce(origin, -position) as origin
    from (
        select *, row_number() over w as number, sum(octet_length(payload)) over w as total
        from (
            select * from {schema}.events where position > $1 and coalesce(relay = $4, true)
            order by position limit $2
        ) next
        window w as (order by position rows unbounded preceding)
    ) sized
    where number = 1 or total <= $3 order by position";

const PEEK: &str = "
    select last_position, (select min(id) from {schema}.outbox) is not null
        or exists (select from {schema}.set_aside_events
            where command is not null and relay in (select name from {schema}.relays))
        as has_new
    from {schema}.numbering";
