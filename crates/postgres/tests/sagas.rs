//! Sagas without faults of the replicas or the database.

use std::time::Duration;

use quorate_postgres::saga::{Definition, Outcome, SagaId, Sagas, State, Task};
use quorate_postgres::{Answer, Database, Error};

use crate::lab::{Lab, ODD, done, pool, refused, soon};
use crate::script::{long_pauses, sagas, trip};

#[tokio::test]
async fn a_saga_starts_with_its_transaction_and_runs_on_another_replica() {
    let Some(lab) = Lab::new().await else { return };
    let (submitter, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    let (_worker, mut steps) = sagas(&lab.database, |_| {}).await;
    let mut tx = lab.begin().await;
    submitter.submit(&mut tx, SagaId(1), "trip", "").await.unwrap();
    assert!(matches!(soon(submitter.outcome(SagaId(1))).await, Err(Error::UnknownSaga)));
    tx.rollback().await.unwrap();

    let id = SagaId(u128::MAX);
    let mut tx = lab.begin().await;
    submitter.submit(&mut tx, id, "trip", ODD).await.unwrap();
    tx.commit().await.unwrap();
    let (outcome, ()) = tokio::join!(soon(submitter.outcome(id)), async {
        let flight = steps.next().await;
        assert_eq!((flight.argument.saga(), &flight.argument.input()[..]), (id, ODD));
        flight.answer(Answer::Done(ODD.into()));
        // After this pause, the saga is read from its rows again.
        steps.next().await.fail("busy");
        let card = steps.next().await;
        assert_eq!(card.argument.output_of("flight").unwrap(), ODD);
        card.answer(Answer::Done(ODD.into()));
    });
    assert_eq!(outcome.unwrap(), Outcome::Done(ODD.into()));
    assert_eq!(submitter.status(id).await.unwrap().unwrap().state, State::Done);
    assert_eq!(submitter.status(SagaId(1)).await.unwrap(), None);
    assert_eq!(lab.show("select count(*) from quorate.saga_changes").await, "0");
}

#[tokio::test]
async fn a_repeated_submit_changes_nothing_and_a_wrong_one_is_refused() {
    let Some(lab) = Lab::new().await else { return };
    let other = Definition::new("other").step("only", &[]);
    let (sagas, mut steps) = sagas(&lab.database, |config| config.definitions.push(other)).await;
    lab.submit(&sagas, [1, 1]).await;
    steps.expect("1 step flight attempt=1").await.answer(refused("full"));
    assert_eq!(soon(sagas.outcome(SagaId(1))).await.unwrap(), Outcome::Undone("full".into()));

    let mut tx = lab.begin().await;
    let mut submit = async |name, input: &[u8]| sagas.submit(&mut tx, SagaId(1), name, input).await;
    assert!(matches!(submit("trip", b"another").await, Err(Error::Mismatch)));
    assert!(matches!(submit("other", b"input").await, Err(Error::Mismatch)));
    assert!(matches!(submit("tirp", b"input").await, Err(Error::NoDefinition(_))));
    assert!(matches!(submit("trip", &vec![0; (1 << 20) + 1]).await, Err(Error::TooLarge { .. })));
    submit("trip", b"input").await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(lab.show("select id from quorate.open_sagas").await, "");
}

#[tokio::test]
async fn an_attempt_is_committed_before_it_begins() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.database, |_| {}).await;
    lab.submit(&sagas, [1]).await;
    for step in ["flight", "card"] {
        let attempt = steps.next().await;
        // The lock would wait for an open transaction.
        let sql = "select step, attempts from quorate.saga_queue for update nowait";
        assert_eq!(lab.show(sql).await, format!("{step}|1"));
        attempt.answer(done(""));
    }
}

#[tokio::test]
async fn a_step_that_fails_in_every_way_is_undone() {
    let Some(lab) = Lab::new().await else { return };
    let mut config = trip();
    config.step_attempts = 4;
    config.attempt_timeout = Duration::from_millis(50);
    let (sender, tasks) = std::sync::mpsc::channel();
    let act = move |task: Task| {
        sender.send((task.is_undo(), task.attempt())).unwrap();
        assert!(task.attempt() != 2, "a deliberate panic");
        async move {
            match task.attempt() {
                _ if task.is_undo() => Ok(done("")),
                1 => Err("down".into()),
                3 => std::future::pending().await,
                _ => Ok(Answer::Done(vec![0; (1 << 20) + 1].into())),
            }
        }
    };
    let sagas = Sagas::start(&lab.database, config, act).await.unwrap();
    lab.submit(&sagas, [1]).await;
    let outcome = soon(sagas.outcome(SagaId(1))).await.unwrap();
    assert_eq!(outcome, Outcome::Undone("no attempt is left for flight".into()));
    assert_eq!(
        Vec::from_iter(tasks.try_iter()),
        [(false, 1), (false, 2), (false, 3), (false, 4), (true, 1)]
    );
}

#[tokio::test]
async fn a_replica_claims_only_as_many_sagas_as_it_has_room_for() {
    let Some(lab) = Lab::new().await else { return };
    let small = |config: &mut quorate_postgres::saga::Config| {
        config.max_running = 1;
        long_pauses(config);
    };
    let (first, mut first_steps) = sagas(&lab.database, small).await;
    lab.submit(&first, [1, 2, 3]).await;
    let failing = first_steps.expect("1 step flight attempt=1").await;
    let states = "select state from quorate.open_sagas order by id";
    assert_eq!(lab.show(states).await, "running waiting waiting");
    let (_second, mut second_steps) = sagas(&lab.database, small).await;
    let _running = second_steps.expect("2 step flight attempt=1").await;
    // A saga that pauses takes no room.
    failing.fail("down");
    let _running = first_steps.expect("3 step flight attempt=1").await;
    assert_eq!(lab.show(states).await, "retrying running running");
}

#[tokio::test]
async fn a_saga_waits_for_a_replica_with_its_definition() {
    let Some(lab) = Lab::new().await else { return };
    let changed = Definition::new("trip").step("train", &[]);
    let (old, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    lab.submit(&old, [1]).await;
    let (new, mut steps) =
        sagas(&lab.database, |config| config.definitions = vec![changed.clone()]).await;
    lab.submit(&new, [2]).await;
    steps.succeed("2 step train attempt=1").await;
    soon(new.stop()).await;
    assert_eq!(lab.show("select id, state from quorate.open_sagas").await, "1|waiting");

    let (both, mut steps) = sagas(&lab.database, |config| config.definitions.push(changed)).await;
    let _running = steps.expect("1 step flight attempt=1").await;
    lab.submit(&both, [3]).await;
    steps.succeed("3 step train attempt=1").await;
}

#[tokio::test]
async fn sagas_continue_while_the_pool_is_exhausted() {
    let Some(lab) = Lab::new().await else { return };
    let url = lab.url() + "&application_name=a";
    let database = Database::open(pool(&url, 1), crate::lab::config()).await.unwrap();
    let sagas = Sagas::start(&database, trip(), |_| async { Ok(done("ok")) }).await.unwrap();
    let _only = database.pool().acquire().await.unwrap();
    lab.run("select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'a'")
        .await;
    lab.submit(&sagas, [1]).await;
    assert_eq!(soon(sagas.outcome(SagaId(1))).await.unwrap(), Outcome::Done("ok".into()));
}

#[tokio::test]
async fn sagas_larger_than_a_batch_reach_callers_on_another_replica() {
    let Some(lab) = Lab::new().await else { return };
    let (caller, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    let mut tx = lab.begin().await;
    for id in 0..4 {
        caller.submit(&mut tx, SagaId(id.into()), "trip", vec![id; 1 << 20]).await.unwrap();
    }
    tx.commit().await.unwrap();
    let echo = |task: Task| async move { Ok(Answer::Done(task.input().clone())) };
    let _worker = Sagas::start(&lab.database, trip(), echo).await.unwrap();
    lab.until("select id from quorate.open_sagas", "").await;
    let outcomes = futures::future::try_join_all((0..4).map(|id| caller.outcome(SagaId(id))));
    for (id, outcome) in (0..).zip(soon(outcomes).await.unwrap()) {
        assert!(outcome == Outcome::Done(vec![id; 1 << 20].into()));
    }
}

#[tokio::test]
#[ignore = "campaign"]
async fn a_backlog_is_not_scanned_even_if_the_tables_were_empty_when_analyzed() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("alter table quorate.saga_queue set (autovacuum_enabled = false)").await;
    lab.run("vacuum analyze").await;
    let mut config = trip();
    config.max_running = 10;
    let sagas = Sagas::start(&lab.database, config, |_| async { Ok(done("")) }).await.unwrap();
    // The first saga makes the server store its plans.
    for ids in [0..1, 1..1000] {
        lab.submit(&sagas, ids.clone()).await;
        for id in ids.rev().take(30) {
            _ = soon(sagas.outcome(SagaId(id))).await.unwrap();
        }
    }
    soon(sagas.stop()).await;
    let finished = "select n_tup_del from pg_stat_user_tables where relname = 'saga_queue'";
    lab.until(finished, "1000").await;
    let read = lab.show("select sum(seq_tup_read + idx_tup_fetch) from pg_stat_user_tables").await;
    assert!(read.parse::<u32>().unwrap() < 20 * 1000, "{read} rows were read");
}
