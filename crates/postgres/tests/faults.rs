//! Lost commits, silent connections and restarts of the database.

use quorate_postgres::saga::{Outcome, SagaId};
use quorate_postgres::{Answer, Call};

use crate::lab::{Lab, done, guard, has_metric, holds_soon, open, short_lease, soon};
use crate::proxy::{CLAIM, COMMIT, CONFIRM, FATAL, FINISH, Fault, NUMBER, Proxy, WRITE};
use crate::script::{relay, sagas};

const LOSSES: [Fault; 2] = [Fault::LoseRequest, Fault::LoseAnswer];

#[tokio::test]
async fn a_saga_survives_the_loss_of_each_commit_without_a_repeated_step() {
    let Some(lab) = Lab::new().await else { return };
    let proxy = Proxy::start(&lab).await;
    let database = open(&proxy.url, |_| {}).await.unwrap();
    let (caller, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    let mut id = 0;
    // The numbers say after how many calls of a step the commit is lost.
    for (calls, statement) in [(0, CLAIM), (0, WRITE), (1, WRITE), (2, FINISH)] {
        for fault in LOSSES {
            id += 1;
            let mut fault = Some(fault);
            let mut arm_after = |count| {
                if let Some(fault) = fault.take_if(|_| count == calls) {
                    proxy.arm(statement, COMMIT, fault);
                }
            };
            lab.submit(&caller, [id]).await;
            arm_after(0);
            let (worker, mut steps) = sagas(&database, |_| {}).await;
            for (count, step) in [(1, "flight"), (2, "card")] {
                let attempt = steps.expect(&format!("{id} step {step} attempt=1")).await;
                arm_after(count);
                attempt.answer(done(step));
            }
            assert_eq!(
                soon(worker.outcome(SagaId(id))).await.unwrap(),
                Outcome::Done("card".into())
            );
            proxy.until_sprung().await;
            soon(worker.stop()).await;
        }
    }
    assert!(has_metric(&database, "lost_leases_total 0").await);
}

#[tokio::test]
async fn a_relay_survives_the_loss_of_each_commit_without_a_repeat() {
    let Some(lab) = Lab::new().await else { return };
    let proxy = Proxy::start(&lab).await;
    let database = open(&proxy.url, |_| {}).await.unwrap();
    let mut position = 0;
    for statement in [NUMBER, CONFIRM] {
        for fault in LOSSES {
            lab.publish(&["a", "b"]).await;
            proxy.arm(statement, COMMIT, fault);
            let (relay, mut batches) = relay(&database, |config| config.max_batch = 1).await;
            for payload in ["a", "b"] {
                position += 1;
                batches.accept(&format!("{position}={payload}")).await;
            }
            proxy.until_sprung().await;
            soon(relay.stop()).await;
        }
    }
}

#[tokio::test]
async fn a_call_that_is_repeated_after_a_lost_commit_has_one_effect() {
    let Some(lab) = Lab::new().await else { return };
    let proxy = Proxy::start(&lab).await;
    let database = open(&proxy.url, |_| {}).await.unwrap();
    for (fault, answer) in LOSSES.into_iter().zip(["second", "first"]) {
        let call = Call::new("ada", answer, "");
        proxy.arm("effects", COMMIT, fault);
        assert!(guard(&database, &call, done("first")).await.is_err());
        assert_eq!(guard(&database, &call, done("second")).await.unwrap(), done(answer));
    }
    assert_eq!(lab.effects().await, "1 1");
}

#[tokio::test]
async fn a_connection_that_goes_silent_with_locks_is_replaced() {
    let Some(lab) = Lab::new().await else { return };
    let proxy = Proxy::start(&lab).await;
    let database = open(&proxy.url, short_lease).await.unwrap();
    let _silence = proxy.hold(WRITE, COMMIT);
    let (sagas, mut steps) = sagas(&database, |_| {}).await;
    lab.submit(&sagas, [1]).await;
    proxy.until_sprung().await;
    assert_eq!(steps.next().await.argument.step(), "flight");

    let _silence = proxy.hold(NUMBER, COMMIT);
    lab.publish(&["a"]).await;
    let (_relay, mut batches) = relay(&database, |_| {}).await;
    proxy.until_sprung().await;
    batches.accept("1=a").await;
}

#[tokio::test]
async fn a_crash_forgets_nothing_that_was_acted_on_even_without_synchronous_commits() {
    let settings = [
        "fsync = off",
        "synchronous_commit = off",
        "wal_writer_delay = 10s",
        "default_transaction_isolation = serializable",
    ];
    let Some(lab) = Lab::alone(&settings).await else { return };
    lab.run("checkpoint").await;
    let (sagas, mut steps) = sagas(&lab.database, |_| {}).await;
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    lab.submit(&sagas, [1]).await;
    lab.publish(&["a"]).await;
    let flight = steps.next().await;
    let sending = batches.expect("1=a").await;

    lab.server.crash();
    flight.answer(done(""));
    sending.answer(());
    assert!(holds_soon(async || lab.database.problems().len() == 2).await);
    lab.server.resume();
    lab.publish(&["b"]).await;
    batches.accept("2=b").await;
    steps.succeed("1 step card attempt=1").await;
    assert!(holds_soon(async || lab.database.problems().is_empty()).await);
}

#[tokio::test]
async fn a_replica_without_a_database_drops_its_work_and_can_stop() {
    let Some(lab) = Lab::alone(&["fsync = off"]).await else { return };
    let database = lab.replica(short_lease).await;
    let (sagas, mut steps) = sagas(&database, |_| {}).await;
    let (relay, mut batches) = relay(&database, |_| {}).await;
    lab.submit(&sagas, [1]).await;
    lab.publish(&["a"]).await;
    let flight = steps.next().await;
    let sending = batches.next().await;
    lab.server.shut_down();
    let (metrics, (), ()) =
        tokio::join!(database.metrics(), flight.until_dropped(), sending.until_dropped());
    assert!(metrics.contains("\nquorate_postgres_is_reachable 0\n"), "{metrics}");
    tokio::join!(soon(sagas.stop()), soon(relay.stop()));
}

#[tokio::test]
async fn sagas_that_are_too_large_for_the_link_hold_up_no_other() {
    let Some(lab) = Lab::new().await else { return };
    let proxy = Proxy::start(&lab).await;
    let roomy = |config: &mut quorate_postgres::Config| config.max_payload_bytes = 2 << 20;
    let large = FATAL.repeat(120_000);
    let (caller, _) = sagas(&lab.replica(roomy).await, |config| config.max_running = 0).await;
    let mut tx = lab.begin().await;
    caller.submit(&mut tx, SagaId(1), "trip", &large).await.unwrap();
    tx.commit().await.unwrap();
    lab.submit(&caller, [2]).await;
    let (_worker, mut steps) = sagas(&open(&proxy.url, roomy).await.unwrap(), |_| {}).await;
    steps.expect("2 step flight attempt=1").await.answer(Answer::Done(large.into()));
    lab.submit(&caller, [3]).await;
    steps.succeed("3 step flight attempt=1").await;
    steps.succeed("3 step card attempt=1").await;
}

#[tokio::test]
async fn a_relay_that_cannot_read_makes_way_for_another() {
    let Some(lab) = Lab::new().await else { return };
    let proxy = Proxy::start(&lab).await;
    lab.publish(&[FATAL]).await;
    let (_slow, _) = relay(&open(&proxy.url, |_| {}).await.unwrap(), |_| {}).await;
    lab.until("select count(last_error) from quorate.relay_status", "1").await;
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    batches.accept("1=too heavy").await;
}
