//! The deletion of expired rows.

use std::time::Duration;

use quorate_postgres::saga::{Outcome, Resolution, SagaId};
use quorate_postgres::{Call, Config, Error, Operation};

use crate::lab::{Lab, done, guard, refused, soon, start_in};
use crate::script::{relay, sagas};

const fn no_retention(config: &mut Config) {
    config.key_retention = Duration::ZERO;
    config.barrier_retention = Duration::ZERO;
    config.saga_retention = Duration::ZERO;
    config.event_retention = Duration::ZERO;
    config.cleanup_interval = None;
}

#[tokio::test]
async fn a_key_is_kept_for_the_retention_of_its_writer() {
    let Some(lab) = Lab::new().await else { return };
    let brief = lab.replica(|config| config.key_retention = Duration::ZERO).await;
    let calls = [
        (&brief, Call::new("ada", "brief", ""), "second"),
        (&brief, Call::barrier("barrier", Operation::Try, ""), "first"),
        (&lab.database, Call::new("ada", "lasting", ""), "first"),
    ];
    for (database, call, _) in &calls {
        _ = guard(database, call, done("first")).await.unwrap();
    }
    assert_eq!(lab.replica(no_retention).await.clean().await.unwrap(), 1);
    for (database, call, expected) in calls {
        assert_eq!(guard(database, &call, done("second")).await.unwrap(), done(expected));
    }
}

#[tokio::test]
async fn an_open_saga_and_its_barriers_never_expire() {
    let Some(lab) = Lab::new().await else { return };
    let database = lab.replica(no_retention).await;
    let (sagas, mut steps) = sagas(&database, |_| {}).await;
    lab.submit(&sagas, [1]).await;
    let flight = steps.next().await;
    let answer = guard(&database, &Call::of(&flight.argument), done("")).await.unwrap();
    assert_eq!(database.clean().await.unwrap(), 0);
    flight.answer(answer);
    steps.succeed("1 step card attempt=1").await;
    _ = soon(sagas.outcome(SagaId(1))).await.unwrap();
    assert_eq!(database.clean().await.unwrap(), 2);
    assert!(matches!(soon(sagas.outcome(SagaId(1))).await, Err(Error::UnknownSaga)));
}

#[tokio::test]
async fn an_event_is_kept_until_every_relay_has_sent_it() {
    let Some(lab) = Lab::new().await else { return };
    let database = lab.replica(no_retention).await;
    let (retired, _) = relay(&database, |config| config.name = "retired".into()).await;
    soon(retired.stop()).await;
    lab.publish(&["a"]).await;
    let (_relay, mut batches) = relay(&database, |_| {}).await;
    batches.accept("1=a").await;
    lab.publish(&["b"]).await;
    let _sending = batches.expect("2=b").await;
    assert_eq!(database.clean().await.unwrap(), 0);
    lab.run("delete from quorate.relay_status where name = 'retired'").await;
    assert_eq!(database.clean().await.unwrap(), 1);
    let (_new, mut batches) = relay(&database, |config| config.name = "new".into()).await;
    batches.accept("2=b").await;
}

#[tokio::test]
async fn many_batches_are_deleted_by_a_call_or_in_the_background() {
    let Some(lab) = Lab::new().await else { return };
    let fill = "
        insert into quorate.responses
        select int4send(n), '', '', 200, '{}', '{}', '', now() from generate_series(1, 1700) n";
    lab.run(fill).await;
    assert_eq!(lab.database.clean().await.unwrap(), 1700);
    lab.run(fill).await;
    let _cleaner =
        lab.replica(|config| config.cleanup_interval = Some(Duration::from_millis(10))).await;
    lab.until("select count(*) from quorate.responses", "0").await;
}

#[tokio::test]
async fn a_rewind_to_deleted_events_leaves_no_backlog() {
    let Some(lab) = Lab::new().await else { return };
    let database = lab.replica(no_retention).await;
    lab.publish(&["a"]).await;
    let (first, mut batches) = relay(&database, |_| {}).await;
    batches.accept("1=a").await;
    soon(first.stop()).await;
    assert_eq!(database.clean().await.unwrap(), 1);
    lab.run("update quorate.relay_status set sent = 0, last_error = 'old'").await;
    let (_second, _) = relay(&database, |_| {}).await;
    lab.until("select sent % 1000, unsent, last_error from quorate.relay_status", "1|0|").await;
}

#[tokio::test]
async fn a_saga_is_parked_after_an_undo_whose_barrier_may_have_expired() {
    let Some(lab) = Lab::new().await else { return };
    lab.age_schema().await;
    let airline = lab.as_owner(|config| start_in(config, "airline")).await;
    let (sagas, mut steps) = sagas(&lab.database, |_| {}).await;
    let undone = Outcome::Undone("no".into());
    let cases = [
        (1, 29, &airline, undone.clone()),
        (2, 31, &lab.database, undone.clone()),
        (3, 31, &airline, Outcome::Parked),
    ];
    for (id, days, service, outcome) in cases {
        let mut tx = lab.begin().await;
        sagas.submit_salted(&mut tx, SagaId(id), "trip", "").await.unwrap();
        let age = "update quorate.sagas set submitted_at = now() - make_interval(days => $1)";
        sqlx::query(age).bind(days).execute(&mut *tx).await.unwrap();
        tx.commit().await.unwrap();

        for answer in [done("booked"), refused("no"), done("cancelled")] {
            let attempt = steps.next().await;
            let answer = guard(service, &Call::of(&attempt.argument), answer).await.unwrap();
            attempt.answer(answer);
        }
        assert_eq!(soon(sagas.outcome(SagaId(id))).await.unwrap(), outcome);
    }

    let error = lab.show("select last_error from quorate.open_sagas").await;
    assert!(error.contains("older than `barrier_retention`"), "{error}");
    lab.run("update quorate.open_sagas set command = 'retry'").await;
    steps.succeed("3 undo flight attempt=1").await;
    assert_eq!(soon(sagas.outcome(SagaId(3))).await.unwrap(), Outcome::Parked);
    sagas.resume(SagaId(3), Resolution::Skip).await.unwrap();
    assert_eq!(soon(sagas.outcome(SagaId(3))).await.unwrap(), undone);
}
