//! `Database`, in PostgreSQL. Each write leaves an idempotency key, a saga and an event.
//!
//! The saga of a write stays open until the next write. Every upgrade therefore finds a saga with
//! one finished step, and must continue it.

use std::time::Duration;

use quorate_postgres::outbox::{self, Event, Relay};
use quorate_postgres::saga::{self, Definition, Outcome, SagaId, Sagas, Task};
use quorate_postgres::sqlx::{self, PgPool, PgTransaction};
use quorate_postgres::{Answer, Call, Config, Database};

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;

pub(crate) struct Requests {
    database: Database,
    pub(crate) sagas: Sagas,
    pub(crate) _relay: Relay,
}

impl Adapter for Requests {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let pool = PgPool::connect(&arguments.data).await?;
        sqlx::raw_sql(TABLES).execute(&pool).await?;

        let database = open(pool.clone()).await?;

        let definition = Definition::new("write").pivot("copy", &[]).retryable("wait", &["copy"]);
        let mut config = saga::Config::new([definition]);
        config.max_crashes = 1000;
        config.max_pause = Duration::from_millis(500);
        let steps = pool.clone();
        let sagas = Sagas::start(&database, config, move |task| act(steps.clone(), task)).await?;

        let send = move |events| deliver(pool.clone(), events);
        let relay = Relay::start(&database, outbox::Config::new("table"), send).await?;
        Ok(Self { database, sagas, _relay: relay })
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        let mut tx = self.database.pool().begin().await?;
        let call = call_of(key, value);
        let record = async |tx: &mut PgTransaction<'_>| self.record(tx, key, value).await;
        match self.database.guard(&mut tx, &call, record).await? {
            Answer::Done(_) => Ok(tx.commit().await?),
            other => Err(format!("the write has the answer {other:?}").into()),
        }
    }

    async fn contents(&self) -> Result<Contents> {
        let select = sqlx::query_as("select id, key, value from writes order by id");
        let writes: Vec<(i64, String, Option<String>)> =
            select.fetch_all(self.database.pool()).await?;
        let newest = writes.last().map(|(id, ..)| *id);

        let mut contents = Contents::new();
        for (id, key, value) in writes {
            self.check_idempotency_key(id, &call_of(&key, value.as_deref())).await?;
            self.check_saga(id, &key, Some(id) == newest).await?;
            let position = self.event_position(id).await?;
            match value {
                Some(value) => contents.insert(key, format!("{value} in event {position}")),
                None => contents.remove(&key),
            };
        }
        Ok(contents)
    }
}

impl Requests {
    async fn record(
        &self,
        tx: &mut PgTransaction<'_>,
        key: &str,
        value: Option<&str>,
    ) -> Result<Answer> {
        let insert = sqlx::query_scalar("insert into writes values (default, $1, $2) returning id");
        let id: i64 = insert.bind(key).bind(value).fetch_one(&mut **tx).await?;

        let saga = SagaId(id.try_into()?);
        self.sagas.submit_salted(tx, saga, "write", key).await?;
        self.database.publish(tx, "writes", key, id.to_string()).await?;
        Ok(Answer::Done(id.to_string().into()))
    }

    /// Repeats the call of a write, which must return the stored answer.
    async fn check_idempotency_key(&self, id: i64, call: &Call) -> Result {
        let mut tx = self.database.pool().begin().await?;
        let work = async |_: &mut PgTransaction<'_>| -> Result<Answer> {
            Err(format!("the idempotency key of write {id} is forgotten").into())
        };
        match self.database.guard(&mut tx, call, work).await? {
            Answer::Done(answer) if answer == id.to_string() => Ok(tx.commit().await?),
            other => Err(format!("write {id} has the answer {other:?}").into()),
        }
    }

    async fn check_saga(&self, id: i64, key: &str, is_open: bool) -> Result {
        let saga = SagaId(id.try_into()?);
        if is_open {
            let status = self.sagas.status(saga).await?.ok_or("the newest saga is unknown")?;
            return match status.step.as_deref() {
                Some("wait") => Ok(()),
                _ => Err(format!("the newest saga does not wait: {status}").into()),
            };
        }

        match self.sagas.outcome(saga).await? {
            Outcome::Done(output) if output == key => Ok(()),
            other => Err(format!("saga {id} is {other}").into()),
        }
    }

    async fn event_position(&self, id: i64) -> Result<i64> {
        let select = sqlx::query_scalar("select position from delivered where payload = $1");
        let positions: Vec<i64> =
            select.bind(id.to_string().into_bytes()).fetch_all(self.database.pool()).await?;
        match positions[..] {
            [position] => Ok(position),
            _ => Err(format!("write {id} has the events {positions:?}").into()),
        }
    }
}

pub(crate) async fn open(pool: PgPool) -> Result<Database> {
    let mut config = Config::new("writes").adopt("quorate");
    config.lease = Duration::from_secs(3);
    config.key_retention = RETENTION;
    config.barrier_retention = RETENTION;
    config.saga_retention = RETENTION;
    config.event_retention = RETENTION;
    Ok(Database::open(pool, config).await?)
}

fn call_of(key: &str, value: Option<&str>) -> Call {
    let request = format!("{key}={}", value.unwrap_or_default());
    Call::new("writer", &request, &request)
}

/// Runs a step. The outcome of the saga is the stored output of its first step.
async fn act(pool: PgPool, task: Task) -> Result<Answer> {
    if task.step() == "copy" {
        return Ok(Answer::Done(task.input().clone()));
    }

    let select = sqlx::query_scalar("select exists (select from writes where id > $1)");
    let has_successor: bool = select.bind(i64::try_from(task.saga().0)?).fetch_one(&pool).await?;
    if !has_successor {
        return Err("no later write exists".into());
    }
    Ok(Answer::Done(task.output_of("copy").ok_or("the first step has no output")?.clone()))
}

async fn deliver(pool: PgPool, events: Vec<Event>) -> Result {
    for event in events {
        let insert = sqlx::query("insert into delivered values ($1, $2) on conflict do nothing");
        insert.bind(i64::try_from(event.position)?).bind(&event.payload[..]).execute(&pool).await?;
    }
    Ok(())
}

/// The lock makes members that start together take turns.
const TABLES: &str = "
    select pg_advisory_xact_lock(1);
    create table if not exists writes (id bigserial primary key, key text not null, value text);
    create table if not exists delivered (position bigint primary key, payload bytea not null)";

/// A century, because the rows of the stored tables must not expire.
const RETENTION: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
