//! Functions of the user that are slow, block their threads, or occupy all connections.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_harness::postgres::Pooler;
use quorate_postgres::outbox::{self, Event, Relay};
use quorate_postgres::{Database, Error};
use sqlx::postgres::PgPoolOptions;

use crate::lab::{Lab, done, has_metric, holds_soon, pause, pool, short_lease};
use crate::script::{relay, sagas};

/// Runs `observe` on another runtime, and blocks the only thread of the test until its end.
fn block_while(lab: &Lab, observe: impl AsyncFnOnce(Lab) + Send) {
    let observing = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async { observe(lab.reopen(Arc::clone(&lab.server)).await).await });
    };
    std::thread::scope(|scope| scope.spawn(observing).join().unwrap());
}

/// Waits until the end of a lease, which `query` returns, has moved by more than a short lease.
async fn until_renewed(lab: &Lab, query: &str) {
    let end = lab.show(query).await;
    lab.until(&format!("select ({query}) > '{end}'::timestamptz + '2 s'"), "t").await;
}

#[tokio::test]
async fn a_backlog_that_exceeds_the_timeout_arrives() {
    for confirms in [true, false] {
        let Some(lab) = Lab::new().await else { return };
        lab.publish(&["a"; 100]).await;
        let received = Arc::new(Mutex::new(Vec::new()));
        let destination = Arc::clone(&received);
        let send = move |events: Vec<Event>| {
            let destination = Arc::clone(&destination);
            async move {
                for event in events {
                    pause(5).await;
                    destination.lock().push(event.position - crate::lab::POSITION_ZERO);
                    if confirms {
                        event.confirm();
                    }
                }
                Ok(())
            }
        };

        let mut config = outbox::Config::new("broker");
        config.send_timeout = Duration::from_millis(300);
        let _relay = Relay::start(&lab.database, config, send).await.unwrap();
        lab.until("select sent % 1000 from quorate.relay_status", "100").await;

        let mut received = received.lock().clone();
        if !confirms {
            received.sort_unstable();
            received.dedup();
        }
        assert_eq!(received, Vec::from_iter(1..=100));
    }
}

#[tokio::test]
async fn batches_grow_again_at_a_destination_that_is_slow_for_any_size() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a"]).await;
    let timeout = Duration::from_millis(1500);
    let (_relay, mut batches) = relay(&lab.database, |config| config.send_timeout = timeout).await;
    batches.next().await.fail("down");

    lab.publish(&["a"; 30]).await;
    for _ in 0..30 {
        let sending = batches.next().await;
        if sending.argument.len() > 1 {
            return;
        }
        pause(510).await;
        sending.answer(());
    }
    panic!("all batches have one event");
}

#[tokio::test]
async fn leases_are_renewed_while_all_threads_block() {
    let Some(lab) = Lab::new().await else { return };
    let database = lab.replica(short_lease).await;
    let (sagas, mut steps) = sagas(&database, |_| {}).await;
    let (_relay, mut batches) = relay(&database, |_| {}).await;
    lab.submit(&sagas, [1]).await;
    lab.publish(&["a"]).await;
    let flight = steps.next().await;
    let sending = batches.next().await;

    block_while(&lab, async |lab| {
        tokio::join!(
            until_renewed(&lab, "select run_at from quorate.saga_queue"),
            until_renewed(&lab, "select lease_until from quorate.relays"),
        );
    });

    flight.answer(done(""));
    sending.answer(());
    steps.succeed("1 step card attempt=1").await;
    lab.until("select sent % 1000 from quorate.relay_status", "1").await;
    assert!(has_metric(&database, "lost_leases_total 0").await);
}

#[tokio::test]
async fn a_replica_that_stays_blocked_says_so_and_leaves_its_work_to_others() {
    let Some(lab) = Lab::new().await else { return };
    let database = lab.replica(short_lease).await;
    let timeout = Duration::from_millis(100);
    let (blocked, _steps) = sagas(&database, |config| config.attempt_timeout = timeout).await;
    let (_relay, _batches) = relay(&database, |config| config.send_timeout = timeout).await;

    block_while(&lab, async |lab| {
        lab.submit(&blocked, [1]).await;
        lab.publish(&["a"]).await;
        let reports = || database.problems().concat().matches("spawn_blocking").count();
        assert!(holds_soon(async || reports() == 2).await);

        let (_sagas, mut steps) = sagas(&lab.database, |_| {}).await;
        let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
        steps.succeed("1 step flight attempt=2").await;
        batches.accept("1=a").await;
        lab.until("select sent % 1000 from quorate.relay_status", "1").await;
    });
    assert!(holds_soon(async || database.problems().is_empty()).await);
}

#[tokio::test]
async fn a_replica_whose_steps_get_no_connection_says_so_and_claims_nothing() {
    let Some(lab) = Lab::new().await else { return };
    let settings = PgPoolOptions::new().max_connections(1).acquire_timeout(Duration::from_secs(3));
    let pool = settings.connect_lazy(&lab.url()).unwrap();
    let database = Database::open(pool.clone(), crate::lab::config()).await.unwrap();
    let (sagas, mut steps) = sagas(&database, |config| config.step_attempts = 1).await;
    let silent = pool.acquire().await.unwrap();
    assert!(holds_soon(async || database.problems().concat().starts_with("pool: no conn")).await);

    lab.submit(&sagas, [1]).await;
    steps.next().await.fail("pool timed out");
    let _undo = steps.expect("1 undo flight attempt=1").await;
    lab.submit(&sagas, [2]).await;
    steps.expect_none().await;
    assert!(holds_soon(async || database.problems().concat().contains("no saga is claimed")).await);

    drop(silent);
    steps.succeed("2 step flight attempt=1").await;
    assert!(holds_soon(async || database.problems().is_empty()).await);
}

#[tokio::test]
async fn an_address_for_the_background_keeps_leases_while_the_pooler_is_full() {
    let Some(lab) = Lab::new().await else { return };
    let Some(pooler) = Pooler::start(&lab.server, "shop") else { return };
    let pool = pool(&lab.url_through(pooler.port()), 30);
    let mut config = crate::lab::config();
    short_lease(&mut config);
    let open_with = |url: String| {
        Database::open_with_background(pool.clone(), url.parse().unwrap(), config.clone())
    };
    assert!(matches!(open_with(lab.server.url("postgres")).await, Err(Error::Invalid(_))));

    let database = open_with(lab.url()).await.unwrap();
    let (sagas, mut steps) = sagas(&database, |_| {}).await;
    lab.submit(&sagas, [1]).await;
    let flight = steps.next().await;
    let occupying = futures::future::join_all((0..30).map(|_| pool.begin()));
    tokio::select! {
        _ = occupying => panic!("the pooler has room"),
        () = until_renewed(&lab, "select run_at from quorate.saga_queue") => {}
    }
    flight.answer(done(""));
    steps.succeed("1 step card attempt=1").await;
}

#[tokio::test]
async fn background_connections_run_the_hook_of_the_pool_and_end_with_their_runtime() {
    let Some(lab) = Lab::new().await else { return };
    let named = "select count(*) from pg_stat_activity where application_name = 'hooked'";
    let mut kept = None;
    block_while(&lab, async |lab| {
        let settings = PgPoolOptions::new().after_connect(|connection, _| {
            let naming = sqlx::raw_sql("set application_name = hooked").execute(connection);
            Box::pin(async { naming.await.map(drop) })
        });
        let pool = settings.max_connections(1).connect_lazy(&lab.url()).unwrap();
        let database = Database::open(pool.clone(), crate::lab::config()).await.unwrap();
        pool.acquire().await.unwrap().close().await.unwrap();
        lab.until(named, "0").await;

        kept = Some(sagas(&database, |_| {}).await);
        lab.until(named, "1").await;
    });
    lab.until(named, "0").await;
}
