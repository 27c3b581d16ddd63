//! Sagas that move between replicas. The tests end leases by SQL, so the old owner does not notice.

use std::time::Duration;

use quorate_postgres::saga::{Config, Outcome, SagaId};
use quorate_postgres::{Answer, Error};

use crate::lab::{Lab, done, has_metric, holds_soon, open, refused, short_lease, soon};
use crate::proxy::{CLAIM, COMMIT, Proxy, WRITE};
use crate::script::sagas;

pub(crate) const EXPIRE: &str =
    "update quorate.saga_queue set run_at = now() where owner is not null";

/// Keeps a replica from claiming its own expired saga.
const fn one_place(config: &mut Config) {
    config.max_running = 1;
}

#[tokio::test]
async fn the_write_of_a_replaced_owner_is_refused() {
    let Some(lab) = Lab::new().await else { return };
    let (old, mut old_steps) = sagas(&lab.database, one_place).await;
    lab.submit(&old, [1]).await;
    let late = old_steps.expect("1 step flight attempt=1").await;
    lab.run(EXPIRE).await;
    let (_new, mut steps) = sagas(&lab.replica(|_| {}).await, |_| {}).await;
    let repeat = steps.expect("1 step flight attempt=2").await;
    late.answer(done("late"));
    old_steps.expect_none().await;
    assert!(holds_soon(async || has_metric(&lab.database, "lost_leases_total 1").await).await);
    assert_eq!(lab.show("select token, change_count from quorate.saga_queue").await, "2|0");

    // The first attempt may have had an effect, so the refused step is undone.
    repeat.answer(refused("full"));
    steps.succeed("1 undo flight attempt=1").await;
    assert_eq!(soon(old.outcome(SagaId(1))).await.unwrap(), Outcome::Undone("full".into()));
}

#[tokio::test]
async fn no_claim_comes_between_the_check_of_a_token_and_its_write() {
    let Some(lab) = Lab::new().await else { return };
    let proxy = Proxy::start(&lab).await;
    let (old, mut old_steps) = sagas(&open(&proxy.url, |_| {}).await.unwrap(), one_place).await;
    lab.submit(&old, [1]).await;
    let flight = old_steps.next().await;
    lab.run(EXPIRE).await;
    let hold = proxy.hold(WRITE, WRITE);
    flight.answer(done(""));
    proxy.until_sprung().await;
    let (_new, mut steps) = sagas(&lab.database, |_| {}).await;
    steps.expect_none().await;
    drop(hold);
    steps.succeed("1 step card attempt=2").await;
}

#[tokio::test]
async fn a_claim_passes_over_the_uncommitted_claim_of_another_replica() {
    let Some(lab) = Lab::new().await else { return };
    let (submitter, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    lab.submit(&submitter, [1, 2]).await;
    let proxy = Proxy::start(&lab).await;
    let hold = proxy.hold(CLAIM, COMMIT);
    let (_slow, mut slow_steps) = sagas(&open(&proxy.url, |_| {}).await.unwrap(), one_place).await;
    proxy.until_sprung().await;
    let (_quick, mut steps) = sagas(&lab.database, |_| {}).await;
    let _running = steps.expect("2 step flight attempt=1").await;
    drop(hold);
    slow_steps.succeed("1 step flight attempt=1").await;
}

#[tokio::test]
async fn a_long_step_renews_its_lease() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.replica(short_lease).await, |_| {}).await;
    lab.submit(&sagas, [1]).await;
    let _running = steps.next().await;
    let end = lab.show("select run_at from quorate.saga_queue").await;
    lab.until(&format!("select run_at > '{end}' from quorate.saga_queue"), "t").await;
    assert_eq!(lab.show("select token from quorate.saga_queue").await, "1");
}

#[tokio::test]
async fn a_replica_that_stops_hands_its_sagas_over_without_a_repeat() {
    let Some(lab) = Lab::new().await else { return };
    let (first, mut first_steps) = sagas(&lab.database, |_| {}).await;
    lab.submit(&first, [1]).await;
    let flight = first_steps.next().await;
    tokio::join!(soon(first.stop()), async { flight.answer(done("")) });
    assert!(matches!(first.outcome(SagaId(1)).await, Err(Error::Stopped)));

    // Dropping the last handle stops in the same way.
    let (second, mut steps) = sagas(&lab.database, |_| {}).await;
    let card = steps.expect("1 step card attempt=1").await;
    drop(second);
    card.answer(refused("declined"));
    let (_third, mut steps) = sagas(&lab.database, |_| {}).await;
    steps.succeed("1 undo flight attempt=1").await;
}

#[tokio::test]
async fn a_row_that_an_operator_has_locked_holds_up_no_other_saga() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.database, |_| {}).await;
    lab.submit(&sagas, [1]).await;
    let flight = steps.next().await;
    let mut tx = lab.begin().await;
    sqlx::query("update quorate.open_sagas set command = 'cancel'")
        .execute(&mut *tx)
        .await
        .unwrap();
    flight.answer(done(""));
    lab.submit(&sagas, [2]).await;
    steps.succeed("2 step flight attempt=1").await;
    steps.succeed("2 step card attempt=1").await;
    tx.rollback().await.unwrap();
    steps.succeed("1 step card attempt=1").await;
}

#[tokio::test]
async fn results_that_queue_for_longer_than_the_lease_are_not_lost() {
    let Some(lab) = Lab::new().await else { return };
    let slow_writes = "
        create function dawdle() returns trigger language plpgsql
            as 'begin perform pg_sleep(0.2); return new; end';
        create trigger dawdle before insert on quorate.saga_changes
            for each row execute function dawdle()";
    lab.run(slow_writes).await;
    let (sagas, mut steps) =
        sagas(&lab.replica(|config| config.lease = Duration::from_secs(4)).await, |_| {}).await;
    lab.submit(&sagas, 0..25).await;
    for _ in 0..2 * 25 {
        let attempt = steps.next().await;
        assert_eq!(attempt.argument.attempt(), 1);
        let bytes = if attempt.argument.step() == "flight" { 600_000 } else { 0 };
        attempt.answer(Answer::Done(vec![0; bytes].into()));
    }
}
