//! Delivers signals from the table `saga_signals` to the workflows that this replica runs.
//!
//! `workflow/signal.rs` stores the signals, and numbers them consecutively for each saga.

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

/// How many signals had been sent to a saga when its row was read.
pub(super) struct Inbox {
    pub(super) signal_count: usize,
    /// The database clock at that moment, as the time since the Unix epoch.
    pub(super) wall: Instant,
}

impl Inbox {
    pub(super) fn from_row(row: &PgRow) -> sqlx::Result<Self> {
        Ok(Self { signal_count: count_of(row, "signal_count")?, wall: wall_of(row)? })
    }
}

/// Delivers to each saga the signals that are not in its history yet.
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
        // Accept signals only in sequence. If a row was deleted by hand, the count would lag behind
        // the numbers, and every fetch would deliver the later signals again.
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

/// `offset 0` keeps the planner from flattening the subquery, so each saga is an index lookup.
const FETCH: &str = "
    select w.id::text, number, name, key, value, date_part('epoch', sent_at) as wall
    from unnest($1::numeric[], $2) w (id, known), lateral (
        select * from {schema}.saga_signals where saga = w.id and number >= w.known offset 0
    ) s
    order by number";
