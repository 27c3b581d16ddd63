//! Sagas of three steps. The public async functions return nanoseconds for a saga.

use std::collections::HashMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use dtmrs::server::driver::Driver;
use dtmrs::server::registry::Registry;
use dtmrs::{BranchCtx, BranchResult, Embedded, SagaStep, Store};
use quorate_postgres::Answer;
use quorate_postgres::saga::{Config, Definition, Outcome, SagaId, Sagas};
use sqlx::PgPool;
use tokio::sync::oneshot;

use super::Result;
use super::load::{nanoseconds_each, repeat, wait_until};
use super::tables::{self, Tables};

pub async fn ours(tables: &Tables, callers: usize, time: Duration) -> Result<f64> {
    tables.reset().await?;
    let done_before = tables.count(OURS_DONE).await?;
    let act = |_| async {
        count_step();
        Ok(Answer::Done(Bytes::new()))
    };
    let sagas = Sagas::start(&tables.database, Config::new([definition()]), act).await?;
    let shared = sagas.clone();
    let pool = tables.database.pool().clone();
    let start = Instant::now();
    let count = repeat(callers, time, move |id| {
        let sagas = shared.clone();
        let pool = pool.clone();
        async move {
            let id = SagaId(id.into());
            let mut tx = pool.begin().await?;
            sagas.submit(&mut tx, id, "saga", "").await?;
            tx.commit().await?;
            assert_eq!(sagas.outcome(id).await?, Outcome::Done(Bytes::new()));
            Ok(())
        }
    })
    .await?;
    let each = nanoseconds_each(start, count);
    sagas.stop().await;
    assert_eq!(tables.count(OURS_DONE).await? - done_before, count);
    check_steps(count);
    Ok(each)
}

pub fn definition() -> Definition {
    Definition::new("saga").step("a", &[]).step("b", &["a"]).step("c", &["b"])
}

/// Workers claim the sagas. The last step wakes the caller, because `wait_final` polls.
pub async fn dtmrs_embedded(url: &str, pool: &PgPool, time: Duration) -> Result<f64> {
    let callers = Arc::new(Mutex::new(HashMap::<String, oneshot::Sender<()>>::new()));
    let waiting = Arc::clone(&callers);
    let last = move |branch: BranchCtx| {
        if let Some(caller) = waiting.lock().expect("no holder panics").remove(&branch.gid) {
            _ = caller.send(());
        }
        act(branch)
    };
    let builder = Embedded::builder(url).tick(Duration::from_millis(TICK_MS));
    let builder = builder.handler("act", act).handler("last", last).handler("undo", undo);
    let embedded = Arc::new(builder.start().await?);
    prepare(embedded.store(), pool).await?;
    let shared = Arc::clone(&embedded);
    let start = Instant::now();
    let count = repeat(CALLERS, time, move |id| {
        let embedded = Arc::clone(&shared);
        let id = id.to_string();
        let (caller, last_step) = oneshot::channel();
        callers.lock().expect("no holder panics").insert(id.clone(), caller);
        async move {
            let saga = embedded.saga(&id).step(ACT, UNDO).step(ACT, UNDO);
            saga.step("local://last", UNDO).submit().await?;
            Ok(last_step.await?)
        }
    })
    .await?;
    wait_until(async || Ok(tables::count(pool, DTMRS_DONE).await? == count)).await?;
    let each = nanoseconds_each(start, count);
    Arc::into_inner(embedded).expect("all callers have ended").shutdown().await;
    check_steps(count);
    Ok(each)
}

/// Each caller runs its own saga, without workers.
pub async fn dtmrs_inline(url: &str, pool: &PgPool, time: Duration) -> Result<f64> {
    let store = Store::open(url).await?;
    prepare(&store, pool).await?;
    let start = Instant::now();
    let count = run_inline(&store, time).await?;
    let each = nanoseconds_each(start, count);
    store.close().await;
    assert_eq!(tables::count(pool, DTMRS_DONE).await?, count);
    check_steps(count);
    Ok(each)
}

/// Makes the calls of `Api::submit` with an inline driver, but awaits the driver.
async fn run_inline(store: &Store, time: Duration) -> Result<i64> {
    let mut registry = Registry::new();
    registry.register("act", act);
    registry.register("undo", undo);
    let driver = Driver::new(store.clone(), "inline".into()).with_registry(Arc::new(registry));
    let driver = Arc::new(driver);
    repeat(CALLERS, time, move |id| {
        let driver = Arc::clone(&driver);
        async move {
            let steps = [ACT; 3].map(|action| SagaStep::new(action, UNDO));
            let (mut saga, branches) = dtmrs::server::saga_rows(&id.to_string(), &steps);
            saga.owner.clone_from(&driver.owner);
            saga.lease_until = dtmrs::store::now() + driver.lease;
            saga.next_cron_time = saga.lease_until;
            driver.store.create_global(&saga, &branches).await?;
            Ok(driver.process(&saga).await?)
        }
    })
    .await
}

/// Warms up the new connections of dtmrs, and empties its tables.
async fn prepare(store: &Store, pool: &PgPool) -> Result<()> {
    check_steps(run_inline(store, Duration::from_millis(300)).await?);
    sqlx::raw_sql("truncate trans_global, trans_branch_op").execute(pool).await?;
    Ok(())
}

async fn act(_: BranchCtx) -> BranchResult {
    count_step();
    BranchResult::Success
}

async fn undo(_: BranchCtx) -> BranchResult {
    BranchResult::Success
}

pub fn count_step() {
    STEPS.fetch_add(1, Ordering::Relaxed);
}

/// Checks and resets the number of steps. Each runs at least once.
pub fn check_steps(sagas: i64) {
    let steps = STEPS.swap(0, Ordering::Relaxed);
    assert!(steps >= 3 * sagas, "{sagas} sagas have run only {steps} steps");
}

static STEPS: AtomicI64 = AtomicI64::new(0);

pub const CALLERS: usize = 64;

/// The pause of an idle worker of dtmrs.
const TICK_MS: u64 = 5;

const ACT: &str = "local://act";
const UNDO: &str = "local://undo";

const OURS_DONE: &str = "{schema}.sagas where outcome = 'done'";
const DTMRS_DONE: &str = "trans_global where status = 'succeed'";
