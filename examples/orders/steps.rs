//! The steps of an order. Each has a transaction of its own, as it would at a separate service.

use quorate_postgres::saga::Task;
use quorate_postgres::{Answer, BoxError, Call, Database};
use sqlx::PgTransaction;

/// The statement of a step, which gets the number of the order.
pub(crate) struct Change {
    pub(crate) statement: &'static str,
    /// The new state of the order.
    pub(crate) state: &'static str,
    /// The answer if the statement changes no row.
    pub(crate) refusal: &'static str,
}

/// Runs one attempt for an order that is paid from its account, whose saga is a graph.
pub(crate) async fn act(database: Database, task: Task) -> Result<Answer, BoxError> {
    let change = match task.step() {
        "reserve" if task.is_undo() => RELEASE,
        "reserve" => RESERVE,
        _ => PAY,
    };
    apply(&database, &Call::of(&task), task.saga().0.try_into()?, change).await
}

/// Makes a change. The guard makes a repeated or a late attempt harmless.
pub(crate) async fn apply(
    database: &Database,
    call: &Call,
    order: i64,
    change: Change,
) -> Result<Answer, BoxError> {
    let Change { statement, state, refusal } = change;
    // The timeout frees the locks of a replica that is suspended here.
    let begin = "begin; set local idle_in_transaction_session_timeout = '10s'";
    let mut tx = database.pool().begin_with(begin).await?;

    let guarded = database.guard(&mut tx, call, async |tx| {
        if sqlx::query(statement).bind(order).execute(&mut **tx).await?.rows_affected() == 0 {
            return Ok(Answer::Refused(refusal.into()));
        }
        set_state(database, tx, order, state).await?;
        Ok::<_, BoxError>(Answer::Done(state.into()))
    });
    let answer = guarded.await?;
    tx.commit().await?;
    Ok(answer)
}

async fn set_state(
    database: &Database,
    tx: &mut PgTransaction<'_>,
    order: i64,
    state: &str,
) -> Result<(), BoxError> {
    // book: outbox
    // The update locks the row, so the events of an order keep the order of its changes.
    let update = sqlx::query("update orders set state = $2 where id = $1");
    update.bind(order).bind(state).execute(&mut **tx).await?;
    database.publish(tx, "orders", order.to_string(), state).await?;
    // book: end
    Ok(())
}

pub(crate) const RESERVE: Change = Change {
    statement: "
        update stock s set count = s.count - o.count from orders o
        where o.id = $1 and s.item = o.item and s.count >= o.count",
    state: "reserved",
    refusal: "out of stock",
};

pub(crate) const RELEASE: Change = Change {
    statement: "
        update stock s set count = s.count + o.count from orders o
        where o.id = $1 and s.item = o.item",
    state: "released",
    refusal: "the item is gone",
};

const PAY: Change = Change {
    statement: "
        update accounts a set balance = balance - price * o.count
        from orders o join stock using (item)
        where o.id = $1 and a.customer = o.customer and balance >= price * o.count",
    state: "paid",
    refusal: "the balance is too low",
};
