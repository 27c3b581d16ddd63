//! A replica that moves money between 20 accounts. Each change of an account is also an event.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use quorate_core::SplitMix64;
use quorate_postgres::outbox::{self, Event, Relay};
use quorate_postgres::saga::{self, Definition, SagaId, Sagas, Task};
use quorate_postgres::{Answer, BoxError, Call, Database, Error};
use sqlx::PgTransaction;

use crate::lab::{done, pause, refused};

/// Runs sagas, sends events to the file `events`, and submits every third transfer.
pub(super) async fn serve(database: Database, number: i64, events: PathBuf) -> Result<(), Error> {
    let transfer = Definition::new("transfer").step("debit", &[]).step("credit", &[]);
    let mut config = saga::Config::new([transfer.pivot("approve", &["debit", "credit"])]);
    config.max_running = 16;
    // The lease is so short that a busy machine loses it without any crash.
    config.max_crashes = 100;
    let bank = database.clone();
    let sagas = Sagas::start(&database, config, move |task| act(bank.clone(), task)).await?;
    let send = move |batch: Vec<Event>| std::future::ready(append(&events, &batch));
    let _relay = Relay::start(&database, outbox::Config::new("file"), send).await?;

    // After a restart, the last transfer is submitted again, as by a client without an answer.
    let last = sqlx::query_scalar("select coalesce(max(id), $1) from transfers where id % 3 = $1");
    let mut id = last.bind(number).fetch_one(&mut *begin(&database).await?).await?;
    loop {
        match submit(&database, &sagas, id).await {
            Ok(true) => id += 3,
            Ok(false) | Err(_) => pause(20).await,
        }
    }
}

/// Returns `false` if the test has not asked for this transfer yet.
async fn submit(database: &Database, sagas: &Sagas, id: i64) -> Result<bool, Error> {
    let mut tx = begin(database).await?;
    if id >= sqlx::query_scalar("select sagas from demand").fetch_one(&mut *tx).await? {
        return Ok(false);
    }
    let call = Call::new("ada", id.to_string(), "");
    let guarded = database.guard(&mut tx, &call, async |tx| {
        sqlx::query("insert into transfers values ($1)").bind(id).execute(&mut **tx).await?;
        sagas.submit(tx, SagaId(id.try_into().unwrap()), "transfer", "").await.map(|()| done(""))
    });
    _ = guarded.await?;
    tx.commit().await?;
    Ok(true)
}

async fn act(database: Database, task: Task) -> Result<Answer, BoxError> {
    let id = u32::try_from(task.saga().0)?;
    let mut random = SplitMix64::new(id.into());
    let [from, to, amount] = [20, 20, 300].map(|end| random.below(end).cast_signed());
    let (account, change) = match task.step() {
        "debit" => (from, -amount),
        "credit" => (to, amount),
        _ => return Ok(if id % 5 == 0 { refused("not approved") } else { done("") }),
    };
    let change = if task.is_undo() { -change } else { change };
    let mut tx = begin(&database).await?;
    let call = Call::of(&task);
    let guarded = database.guard(&mut tx, &call, async |tx| {
        let update = sqlx::query_as(CHANGE).bind(account).bind(change);
        let (balance, version): (i64, i64) = update.fetch_one(&mut **tx).await?;
        database.publish(tx, "accounts", account.to_string(), version.to_string()).await?;
        sqlx::query("insert into ledger values ($1, $2, $3, $4)")
            .bind(i64::from(id))
            .bind(task.step())
            .bind(task.is_undo())
            .bind(i64::from(task.attempt()))
            .execute(&mut **tx)
            .await?;
        let is_overdrawn = balance < 0 && change < 0 && !task.is_undo();
        Ok::<_, Error>(if is_overdrawn { refused("overdrawn") } else { done("") })
    });
    let answer = guarded.await?;
    tx.commit().await?;
    Ok(answer)
}

async fn begin(database: &Database) -> sqlx::Result<PgTransaction<'static>> {
    database.pool().begin_with("begin; set local idle_in_transaction_session_timeout = '1s'").await
}

fn append(path: &Path, events: &[Event]) -> Result<(), BoxError> {
    let mut file = File::options().append(true).open(path)?;
    for Event { position, key, payload, .. } in events {
        let line = format!("{position} {} {}", key.escape_ascii(), payload.escape_ascii());
        // A line of 32 bytes never spans two pages, so `kill -9` cannot tear it.
        file.write_all(format!("{line:31}\n").as_bytes())?;
    }
    Ok(())
}

/// No constraint keeps an effect from being doubled.
pub(super) const TABLES: &str = "
    create table accounts (id bigint primary key, balance bigint, version bigint);
    insert into accounts select generate_series(0, 19), 1000, 0;
    create table ledger (saga bigint, step text, is_undo boolean, attempt bigint);
    create table transfers (id bigint);
    create table demand as select 0::bigint as sagas";

/// Finds the sagas whose effects do not fit their outcome.
pub(super) const WRONG_SAGAS: &str = "
    select id, outcome, step, steps, undos
    from quorate.sagas cross join unnest(array['debit', 'credit']) step left join (
        select saga as id, step,
            count(*) filter (where not is_undo) as steps, count(*) filter (where is_undo) as undos
        from ledger group by 1, 2
    ) effects using (id, step)
    where (outcome, coalesce(steps, 0), coalesce(undos, 0))
        not in (('done', 1, 0), ('undone', 1, 1), ('undone', 0, 0))";

const CHANGE: &str = "
    update accounts set balance = balance + $2, version = version + 1 where id = $1
    returning balance, version";
