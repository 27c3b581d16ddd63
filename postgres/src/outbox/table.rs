//! The transactions of a relay. Each may be repeated after an unknown outcome.

use bytes::Bytes;
use sqlx::Row as _;

use super::{Config, Event};
use crate::config::seconds;
use crate::link::{Link, Session, bigint};

/// The tables of the outbox, as one relay sees them.
pub(super) struct Table {
    pub(super) link: Link,
    pub(super) config: Config,
    pub(super) owner: i64,
}

/// A batch that was sent: the events after the position `after`, up to and including `last`.
#[derive(Clone, Copy)]
pub(super) struct Receipt {
    pub(super) after: i64,
    pub(super) last: i64,
}

/// The progress of a relay that has the lease.
#[derive(Clone, Copy)]
pub(super) struct Cursor {
    pub(super) sent: i64,
    pub(super) numbered: i64,
}

impl Table {
    /// Makes the row of this name, which keeps the cleanup from deleting its events.
    pub(super) async fn register(&mut self) -> sqlx::Result<()> {
        let mut tx = self.link.begin().await?;
        tx.query(REGISTER).bind(&self.config.name).execute(tx.connection()).await?;
        tx.commit().await
    }

    /// Stores `receipt`, takes or renews the lease, and numbers a batch. Returns `None` if another
    /// process has the lease.
    pub(super) async fn advance(
        &mut self,
        receipt: Option<Receipt>,
    ) -> sqlx::Result<Option<Cursor>> {
        let Self { link, config, owner } = self;
        let mut tx = link.begin().await?;
        confirm(&mut tx, &config.name, *owner, receipt).await?;
        let lease = seconds(tx.database.config().lease);
        let lead = tx.query_scalar(LEAD).bind(&config.name).bind(*owner).bind(lease);
        let Some(sent) = lead.fetch_optional(tx.connection()).await? else {
            // An operator may have deleted the row of a relay that still runs.
            tx.query(REGISTER).bind(&config.name).execute(tx.connection()).await?;
            tx.commit().await?;
            return Ok(None);
        };
        // The lock has its own statement, so that the next one sees the work of the last holder.
        let last: i64 = tx.query_scalar(LOCK_NUMBERING).fetch_one(tx.connection()).await?;
        let numbered = tx
            .query_scalar(NUMBER)
            .bind(last)
            .bind(bigint(config.max_batch))
            .bind(bigint(config.max_batch_bytes))
            .bind(seconds(tx.database.config().event_retention))
            .fetch_one(tx.connection())
            .await?;
        tx.commit().await?;
        Ok(Some(Cursor { sent, numbered }))
    }

    /// Returns the batch after the position `sent`. No lock is held while the payloads travel.
    pub(super) async fn read(&mut self, sent: i64) -> sqlx::Result<Vec<Event>> {
        let mut tx = self.link.begin().await?;
        let rows = tx
            .query(READ)
            .bind(sent)
            .bind(bigint(self.config.max_batch))
            .bind(bigint(self.config.max_batch_bytes))
            .fetch_all(tx.connection())
            .await?;
        tx.commit().await?;
        let mut events = Vec::with_capacity(rows.len());
        for row in rows {
            events.push(Event {
                position: row.try_get::<i64, _>("position")?.cast_unsigned(),
                topic: row.try_get("topic")?,
                key: Bytes::copy_from_slice(row.try_get("key")?),
                payload: Bytes::copy_from_slice(row.try_get("payload")?),
            });
        }
        Ok(events)
    }

    /// Returns whether an event lacks a position, or has one after `numbered`. Writes nothing.
    pub(super) async fn has_news(&mut self, numbered: i64) -> sqlx::Result<bool> {
        let row = self.link.peek(PEEK).await?;
        Ok(row.try_get("has_new")? || row.try_get::<i64, _>("last_position")? > numbered)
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

    /// Stores `receipt` or `error`, and gives up the lease.
    pub(super) async fn release(
        &mut self,
        receipt: Option<Receipt>,
        error: Option<&str>,
    ) -> sqlx::Result<()> {
        let mut tx = self.link.begin().await?;
        confirm(&mut tx, &self.config.name, self.owner, receipt).await?;
        let error = error.map(|error| tx.database.text(error));
        let release = tx.query(RELEASE).bind(&self.config.name).bind(self.owner).bind(error);
        release.execute(tx.connection()).await?;
        tx.commit().await
    }
}

async fn confirm(
    tx: &mut Session<'_>,
    name: &str,
    owner: i64,
    receipt: Option<Receipt>,
) -> sqlx::Result<()> {
    if let Some(Receipt { after, last }) = receipt {
        let confirm = tx.query(CONFIRM).bind(name).bind(owner).bind(after).bind(last);
        confirm.execute(tx.connection()).await?;
    }
    Ok(())
}

/// The condition avoids waiting for a transaction of the relay that has the lease.
const REGISTER: &str = "
    insert into {schema}.relays (name, sent)
    select $1, coalesce((select min(position) - 1 from {schema}.events), last_position)
    from {schema}.numbering
    where not exists (select from {schema}.relays where name = $1)
    on conflict do nothing";

/// Does nothing if an operator has moved `sent`, or a failover has lost the positions.
const CONFIRM: &str = "
    update {schema}.relays set sent = $4, last_error = null
    where name = $1 and owner = $2 and sent = $3
        and $4 <= (select last_position from {schema}.numbering)";

/// Also corrects an operator who has moved `sent` to deleted events, or beyond the end.
const LEAD: &str = "
    update {schema}.relays
    set owner = $2, lease_until = statement_timestamp() + make_interval(secs => $3),
        last_error = case
            when sent < (select max(position) from {schema}.events) then last_error
        end,
        sent = least(last_position, greatest(sent,
            coalesce((select min(position) - 1 from {schema}.events), last_position)))
    from {schema}.numbering
    where name = $1 and (owner = $2 or owner is null or lease_until < statement_timestamp())
    returning sent";

const RENEW: &str = "
    update {schema}.relays set lease_until = statement_timestamp() + make_interval(secs => $3)
    where name = $1 and owner = $2";

const RELEASE: &str = "
    update {schema}.relays set owner = null, last_error = coalesce($3, last_error)
    where name = $1 and owner = $2";

const LOCK_NUMBERING: &str = "select last_position from {schema}.numbering for update";

const NUMBER: &str = "
    with visible as (
        select id, octet_length(payload) as bytes from {schema}.outbox order by id limit $2
    ), sized as (
        select id, row_number() over w as number, sum(bytes) over w as total
        from visible window w as (order by id rows unbounded preceding)
    ), taken as (
        delete from {schema}.outbox
        where id = any(array(select id from sized where number = 1 or total <= $3))
        returning *
    ), numbered as (
        insert into {schema}.events (position, published_at, expires_at, topic, key, payload)
        select $1 + row_number() over (order by id), published_at,
            statement_timestamp() + make_interval(secs => $4), topic, key, payload
        from taken
    )
    update {schema}.numbering set last_position = $1 + (select count(*) from taken)
    returning last_position";

const READ: &str = "
    select position, topic, key, payload from (
        select *, row_number() over w as number, sum(octet_length(payload)) over w as total
        from (select * from {schema}.events where position > $1 order by position limit $2) next
        window w as (order by position rows unbounded preceding)
    ) sized
    where number = 1 or total <= $3 order by position";

const PEEK: &str = "
    select (select min(id) from {schema}.outbox) is not null as has_new, last_position
    from {schema}.numbering";
