//! Real standbys and dumps: databases that go back in time.

use std::sync::Arc;

use quorate_postgres::outbox::Event;
use quorate_postgres::saga::{Outcome, SagaId, Sagas, Task};
use quorate_postgres::{Call, Database, migrations};

use crate::lab::{Lab, done, guard, has_metric, holds_soon, open, soon};
use crate::proxy::Proxy;
use crate::script::{relay, sagas, trip};

/// Publishes `count` events, and returns the first batch of a relay that knows nothing of the past.
async fn deliver(lab: &Lab, count: usize) -> Vec<Event> {
    lab.publish(&vec!["a"; count]).await;
    let (relay, mut batches) = relay(&lab.database, |_| {}).await;
    let sending = batches.next().await;
    let events = sending.argument.clone();
    sending.answer(());
    soon(relay.stop()).await;
    events
}

/// Asserts that a consumer that has seen `lost` takes all of `new`, and finds no gap within them.
fn assert_follows(new: &[Event], lost: &[Event]) {
    let greatest = lost.last().unwrap().position;
    assert!(new[0].position > greatest, "{} after {greatest}", new[0].position);
    assert!(new.windows(2).all(|pair| pair[1].position == pair[0].position + 1));
    assert!(new.iter().all(|new| lost.iter().all(|lost| lost.id != new.id)));
}

#[tokio::test]
async fn positions_jump_after_a_failover_to_an_asynchronous_standby() {
    let Some(lab) = Lab::alone(&["fsync = off"]).await else { return };
    lab.use_real_positions().await;
    deliver(&lab, 5).await;
    let standby = lab.standby().await;
    standby.server.shut_down();
    let lost = deliver(&lab, 20).await;
    standby.take_over_from(&lab).await;

    let new = deliver(&standby, 30).await;
    assert_eq!(new.len(), 30);
    assert_follows(&new, &lost);
}

#[tokio::test]
async fn positions_jump_after_each_restore_of_a_dump() {
    let Some(lab) = Lab::new().await else { return };
    lab.use_real_positions().await;
    deliver(&lab, 5).await;
    let dump = lab.server.dump(&lab.name, &["--clean"]);
    let mut lost = deliver(&lab, 20).await;
    for is_seen_by_a_start in [false, true] {
        lab.server.restore(&lab.name, &dump);
        if is_seen_by_a_start {
            lab.replica(|_| {}).await;
        }
        let new = deliver(&lab, 30).await;
        assert_follows(&new, &lost);
        lost = new;
    }

    // The gap is no backlog.
    lab.run(
        "update quorate.relay_status set sent = (select min(position) + 3 from quorate.events)",
    )
    .await;
    assert_eq!(lab.show("select unsent from quorate.relay_status").await, "31");
    assert!(has_metric(&lab.database, "unsent_events 31").await);
}

#[tokio::test]
async fn an_event_that_is_numbered_again_keeps_its_id() {
    let Some(lab) = Lab::new().await else { return };
    lab.use_real_positions().await;
    lab.publish(&["a"]).await;
    let dump = lab.server.dump(&lab.name, &["--clean"]);
    let first = deliver(&lab, 0).await.remove(0);
    lab.server.restore(&lab.name, &dump);
    let second = deliver(&lab, 0).await.remove(0);
    assert!(second.position > first.position);
    assert_eq!(second.id, first.id);
}

#[tokio::test]
async fn positions_jump_on_a_disk_snapshot() {
    let Some(lab) = Lab::alone(&["fsync = off"]).await else { return };
    lab.use_real_positions().await;
    deliver(&lab, 5).await;
    lab.server.crash();
    let snapshot = lab.server.snapshot();
    lab.server.resume();
    let lost = deliver(&lab, 20).await;

    assert_follows(&deliver(&lab.reopen(snapshot.into()).await, 30).await, &lost);
}

/// The counter is above all that this relay has seen, but another relay may have gone further.
#[tokio::test]
async fn a_running_relay_jumps_after_a_restart_and_after_a_fall_of_the_counter() {
    let Some(lab) = Lab::alone(&["fsync = off"]).await else { return };
    lab.use_real_positions().await;
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    let mut next_position = async || {
        lab.publish(&["a"]).await;
        let sending = batches.next().await;
        let position = sending.argument[0].position;
        sending.answer(());
        lab.until("select unsent from quorate.relay_status", "0").await;
        position
    };
    let first = next_position().await;
    assert_eq!(next_position().await, first + 1);

    lab.server.crash();
    lab.server.resume();
    let after_restart = next_position().await;
    assert!(after_restart > first + 2);

    lab.run("delete from quorate.events; update quorate.numbering set last_position = 0").await;
    assert!(next_position().await > after_restart + 1);
    assert!(has_metric(&lab.database, "position_jumps_total 2").await);
}

/// Runs the saga 1, whose flight is guarded at `airline`.
async fn book(lab: &Lab, airline: &Database, input: &str, is_salted: bool) -> Outcome {
    let airline = airline.clone();
    let act = move |task: Task| {
        let airline = airline.clone();
        async move {
            match task.step() {
                "flight" => Ok(guard(&airline, &Call::of(&task), done("")).await?),
                _ => Ok(done("paid")),
            }
        }
    };
    let mut config = trip();
    config.step_attempts = 2;
    let sagas = Sagas::start(&lab.database, config, act).await.unwrap();

    // The second submission is a repeat.
    for _ in 0..2 {
        let mut tx = lab.begin().await;
        if is_salted {
            sagas.submit_salted(&mut tx, SagaId(1), "trip", input).await.unwrap();
        } else {
            sagas.submit(&mut tx, SagaId(1), "trip", input).await.unwrap();
        }
        tx.commit().await.unwrap();
    }

    let outcome = soon(sagas.outcome(SagaId(1))).await.unwrap();
    soon(sagas.stop()).await;
    outcome
}

#[tokio::test]
async fn a_saga_whose_id_returns_after_a_restore_leaves_the_earlier_one_alone() {
    let Some(lab) = Lab::new().await else { return };
    let dump = lab.server.dump(&lab.name, &["--clean"]);
    let airline = Lab::on(Arc::clone(&lab.server), "").await;
    let cases = [
        // Whether it is salted, its input, whether it is done, and all effects afterwards.
        (true, "Oslo", true, "1"),
        (true, "Oslo", true, "1 1"),
        (true, "Rome", true, "1 1 1"),
        (false, "Oslo", true, "1 1 1 1"),
        (false, "Oslo", true, "1 1 1 1"),
        (false, "Rome", false, "1 1 1 1"),
    ];
    for (is_salted, input, is_done, effects) in cases {
        let outcome = book(&lab, &airline.database, input, is_salted).await;
        assert_eq!(matches!(outcome, Outcome::Done(_)), is_done, "{outcome}");
        assert_eq!(airline.effects().await, effects);
        lab.server.restore(&lab.name, &dump);
        lab.replica(|_| {}).await;
    }
}

#[tokio::test]
async fn a_repeated_submission_waits_for_the_synchronous_standby() {
    let Some(lab) = Lab::alone(&["fsync = off"]).await else { return };
    let (sagas, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    let standby = lab.repeat_without_standby(async || lab.submit(&sagas, [1]).await).await;
    assert_eq!(standby.show("select id from quorate.open_sagas").await, "1");
}

#[tokio::test]
async fn connections_to_a_standby_are_reported_and_closed() {
    let Some(lab) = Lab::alone(&["fsync = off"]).await else { return };
    let standby = lab.standby().await;
    let proxy = Proxy::start(&standby).await;
    let database = open(&proxy.url, |config| config.cleanup_interval = None).await.unwrap();
    let call = Call::new("ada", "key", "");
    assert!(guard(&database, &call, done("")).await.is_err());
    assert!(holds_soon(async || database.problems().concat().contains("read-only server")).await);

    let stale = futures::future::try_join_all((0..9).map(|_| database.pool().acquire())).await;
    proxy.redirect(&lab);
    drop(stale.unwrap());
    let mut successes = 0;
    let has_healed = async || {
        let is_good = guard(&database, &call, done("")).await.is_ok();
        successes = if is_good { successes + 1 } else { 0 };
        successes >= 20 && database.problems().is_empty()
    };
    assert!(holds_soon(has_healed).await);
}

#[tokio::test]
async fn a_dump_from_before_the_migration_is_migrated_again() {
    let Some(lab) = Lab::new().await else { return };
    lab.use_real_positions().await;
    let lost = deliver(&lab, 5).await;

    // `pg_restore --clean` replaces only the objects that are in the dump.
    lab.run("alter schema quorate rename to former").await;
    lab.run(&migrations("quorate").unwrap()[0]).await;
    for table in ["quorate_additions", "lineage", "set_aside_events", "services"] {
        lab.run(&format!("alter table former.{table} set schema quorate")).await;
    }

    let database = lab.as_owner(|_| {}).await;
    assert_follows(&deliver(&lab.with(database), 5).await, &lost);
}
