//! The latency of one caller, on a new server with syncs.
#![expect(clippy::unwrap_used, reason = "a benchmark is no library")]

use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use quorate_harness::postgres::Server;
use quorate_postgres::saga::{self, Definition, SagaId, Sagas};
use quorate_postgres::{Answer, Call, Config, Database, Error};
use sqlx::{PgPool, PgTransaction};

fn transactions(c: &mut Criterion) {
    let Some(server) = Server::with_settings(&[]) else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let pool = runtime.block_on(PgPool::connect(&server.url("postgres"))).unwrap();
    let database = runtime.block_on(Database::open(pool.clone(), Config::new("shop"))).unwrap();
    let mut ids = 0_u128..;
    c.bench_function("postgres/a guarded request", |b| {
        b.iter(|| {
            let call = Call::new("ada", ids.next().unwrap().to_be_bytes(), "request");
            runtime.block_on(commit(&pool, async |tx| {
                database.guard(tx, &call, async |_| Ok(Answer::Done("ok".into()))).await.map(drop)
            }));
        });
    });
    c.bench_function("postgres/publish 256 B", |b| {
        b.iter(|| {
            runtime.block_on(commit(&pool, async |tx| {
                database.publish(tx, "topic", "key", [0; 256]).await
            }));
        });
    });
    let steps = Definition::new("saga").step("a", &[]).step("b", &["a"]).step("c", &["b"]);
    let act = |_| async { Ok(Answer::Done("ok".into())) };
    let sagas = runtime.block_on(Sagas::start(&database, saga::Config::new([steps]), act)).unwrap();
    c.bench_function("postgres/a saga of 3 steps", |b| {
        b.iter(|| {
            let id = SagaId(ids.next().unwrap());
            runtime.block_on(commit(&pool, async |tx| sagas.submit(tx, id, "saga", "").await));
            runtime.block_on(sagas.outcome(id)).unwrap()
        });
    });
}

async fn commit(
    pool: &PgPool,
    work: impl AsyncFnOnce(&mut PgTransaction<'_>) -> Result<(), Error>,
) {
    let mut tx = pool.begin().await.unwrap();
    work(&mut tx).await.unwrap();
    tx.commit().await.unwrap();
}

fn short() -> Criterion {
    let second = Duration::from_secs(1);
    Criterion::default().sample_size(20).warm_up_time(second / 2).measurement_time(2 * second)
}

criterion_group!(name = benches; config = short(); targets = transactions);
criterion_main!(benches);
