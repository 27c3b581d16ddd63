//! The steps of an order. Each has a transaction of its own, as it would at a separate service.

use quorate_postgres::saga::Task;
use quorate_postgres::{Answer, BoxError, Call, Database};
use sqlx::PgTransaction;

/// Runs one attempt. The guard makes a repeated or a late attempt harmless.
pub(crate) async fn act(database: Database, task: Task) -> Result<Answer, BoxError> {
    let order = i64::try_from(task.saga().0)?;
    let (statement, state, refusal) = match task.step() {
        "reserve" if task.is_undo() => (RELEASE, "released", "the item is gone"),
        "reserve" => (RESERVE, "reserved", "out of stock"),
        _ => (PAY, "paid", "the balance is too low"),
    };
    // The timeout frees the locks of a replica that is suspended here.
    let begin = "begin; set local idle_in_transaction_session_timeout = '10s'";
    let mut tx = database.pool().begin_with(begin).await?;
    let call = Call::of(&task);
    let guarded = database.guard(&mut tx, &call, async |tx| {
        if sqlx::query(statement).bind(order).execute(&mut **tx).await?.rows_affected() == 0 {
            return Ok(Answer::Refused(refusal.into()));
        }
        set_state(&database, tx, order, state).await?;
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

const RESERVE: &str = "
    update stock s set count = s.count - o.count from orders o
    where o.id = $1 and s.item = o.item and s.count >= o.count";

const RELEASE: &str = "
    update stock s set count = s.count + o.count from orders o
    where o.id = $1 and s.item = o.item";

const PAY: &str = "
    update accounts a set balance = balance - price * o.count
    from orders o join stock using (item)
    where o.id = $1 and a.customer = o.customer and balance >= price * o.count";
