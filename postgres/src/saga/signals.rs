//! Moves stored signals into the histories of their sagas.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::Instant;
use quorate_transactions::saga::detached::Saga;
use quorate_transactions::saga::flow::Signal;
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use super::SagaId;
use super::queue::{count_of, id_of};
use crate::link::{Session, bigint};

/// The number of signals that a saga has got up to a time of the database.
pub(super) struct Inbox {
    pub(super) signal_count: usize,
    pub(super) wall: Instant,
}

impl Inbox {
    pub(super) fn from_row(row: &PgRow) -> sqlx::Result<Self> {
        Ok(Self { signal_count: count_of(row, "signal_count")?, wall: wall_of(row)? })
    }
}

/// Passes each of `sagas` the signals that its history lacks.
pub(super) async fn fetch(
    tx: &mut Session<'_>,
    mut sagas: BTreeMap<SagaId, &mut Saga>,
) -> sqlx::Result<()> {
    if sagas.is_empty() {
        return Ok(());
    }
    let ids = Vec::from_iter(sagas.keys().map(SagaId::to_string));
    let counts = Vec::from_iter(sagas.values().map(|saga| bigint(saga.signal_count())));

    for row in tx.query(FETCH).bind(ids).bind(counts).fetch_all(tx.connection()).await? {
        let Some(saga) = sagas.get_mut(&id_of(&row)?) else { continue };
        // After a deleted row, the later ones would be received again at each fetch.
        if count_of(&row, "number")? != saga.signal_count() {
            continue;
        }
        saga.receive(Signal {
            name: String::from_utf8_lossy(row.try_get("name")?).into(),
            key: String::from_utf8_lossy(row.try_get("key")?).into(),
            value: Bytes::copy_from_slice(row.try_get("value")?),
            at: wall_of(&row)?,
        });
    }
    Ok(())
}

fn wall_of(row: &PgRow) -> sqlx::Result<Instant> {
    let since_1970 = std::time::Duration::try_from_secs_f64(row.try_get("wall")?);
    Ok(Instant::default() + since_1970.unwrap_or_default())
}

const FETCH: &str = "
    select w.id::text, number, name, key, value, date_part('epoch', sent_at) as wall
    from unnest($1::numeric[], $2) w (id, known), lateral (
        select * from {schema}.saga_signals where saga = w.id and number >= w.known offset 0
    ) s
    order by number";
