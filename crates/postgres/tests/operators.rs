//! Lists and commands, by calls and through the view.

use quorate_postgres::saga::{
    CommandError, Definition, Outcome, Resolution, SagaId, Sagas, State, Task,
};
use quorate_postgres::{Answer, Error};

use crate::lab::{Lab, done, refused, short_lease, soon};
use crate::script::{long_pauses, sagas, trip};
use crate::takeover::EXPIRE;

const ID: SagaId = SagaId(1);
const VIEW: &str = "select state, step, attempts, last_error from quorate.open_sagas";

async fn command(lab: &Lab, word: &str) {
    lab.run(&format!("update quorate.open_sagas set command = '{word}' where id = 1")).await;
    lab.until("select count(command) from quorate.open_sagas", "0").await;
}

#[tokio::test]
async fn open_sagas_are_listed_with_their_last_errors() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.database, |config| {
        long_pauses(config);
        config.undo_attempts = 1;
    })
    .await;
    lab.submit(&sagas, [9]).await;
    steps.next().await.fail("no route");
    lab.submit(&sagas, [10]).await;
    steps.succeed("10 step flight attempt=1").await;
    steps.next().await.answer(refused("declined"));
    steps.next().await.answer(refused("departed"));
    assert_eq!(soon(sagas.outcome(SagaId(10))).await.unwrap(), Outcome::Parked);
    let uuid = 0xf123_4567_89ab_cdef_0011_2233_4455_66ff;
    lab.submit(&sagas, [uuid]).await;
    let _running = steps.next().await;

    let list = async |state, after, limit| {
        Vec::from_iter(
            sagas.open(state, after, limit).await.unwrap().iter().map(ToString::to_string),
        )
    };
    let retrying = "trip 9: retrying, step flight, attempt 1, last error \"no route\"";
    let parked = "trip 10: parked, undo of flight, attempt 1, last error \"refused: departed\"";
    let running = format!("trip {uuid}: running, step flight, attempt 1");
    assert_eq!(list(None, None, usize::MAX).await, [retrying, parked, &running]);
    assert_eq!(list(None, Some(SagaId(9)), 1).await, [parked]);
    assert_eq!(list(Some(State::Retrying), None, 9).await, [retrying]);
    assert_eq!(list(Some(State::Parked), None, 9).await, [parked]);
    let sql = "select uuid from quorate.open_sagas where state = 'running'";
    assert_eq!(lab.show(sql).await, "f1234567-89ab-cdef-0011-2233445566ff");
}

#[tokio::test]
async fn the_view_takes_commands_and_explains_refusals() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.database, |config| {
        long_pauses(config);
        config.undo_attempts = 1;
    })
    .await;
    lab.submit(&sagas, [1]).await;
    steps.succeed("1 step flight attempt=1").await;
    steps.next().await.fail("down");
    lab.until(VIEW, "retrying|card|1|down").await;
    for wrong in ["command = 'rerty'", "state = 'running'", "run_at = null", "id = -1"] {
        let update = sqlx::AssertSqlSafe(format!("update quorate.open_sagas set {wrong}"));
        assert!(sqlx::raw_sql(update).execute(lab.database.pool()).await.is_err(), "{wrong}");
    }
    sqlx::query("delete from quorate.open_sagas").execute(lab.database.pool()).await.unwrap_err();
    command(&lab, "cancel").await;
    let refusal = lab.show("select command_error from quorate.open_sagas").await;
    assert_eq!(refusal, format!("cancel: {}", CommandError::TooLate));

    command(&lab, "retry").await;
    let card = steps.expect("1 step card attempt=2").await;
    sagas.resume(ID, Resolution::Retry).await.unwrap();
    card.fail("still down");
    lab.until(VIEW, "retrying|card|2|still down").await;
    command(&lab, "park").await;
    assert_eq!(lab.show(VIEW).await, "parked|card|2|still down");
    command(&lab, "undo").await;
    steps.expect("1 undo flight attempt=1").await.fail("gone");
    lab.until(VIEW, "parked|flight|1|gone").await;
    command(&lab, "skip").await;
    assert_eq!(soon(sagas.outcome(ID)).await.unwrap(), Outcome::Undone("cancelled".into()));
}

#[tokio::test]
async fn a_parked_pivot_is_retried_and_forwarded_by_calls() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.database, long_pauses).await;
    lab.submit(&sagas, [1]).await;
    steps.succeed("1 step flight attempt=1").await;
    for resolution in [Resolution::Retry, Resolution::Forward] {
        steps.expect("1 step card attempt=1").await.fail("down");
        lab.until(VIEW, "retrying|card|1|down").await;
        sagas.park(ID).await.unwrap();
        let wrong = sagas.resume(ID, Resolution::Skip).await;
        assert!(matches!(wrong, Err(Error::Command(CommandError::NotParked))), "{wrong:?}");
        sagas.resume(ID, resolution).await.unwrap();
    }
    assert_eq!(soon(sagas.outcome(ID)).await.unwrap(), Outcome::Done("".into()));
    assert!(matches!(sagas.cancel(ID).await, Err(Error::Command(CommandError::NotOpen))));
}

#[tokio::test]
async fn a_cancellation_fences_the_replica_that_runs_the_saga() {
    let Some(lab) = Lab::new().await else { return };
    let (operator, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    let (_worker, mut steps) = sagas(&lab.database, |_| {}).await;
    lab.submit(&operator, [1]).await;
    let flight = steps.next().await;
    operator.cancel(ID).await.unwrap();
    // The undo waits for the step, and the pivot never begins.
    steps.expect_none().await;
    flight.answer(done(""));
    steps.succeed("1 undo flight attempt=1").await;
    assert_eq!(soon(operator.outcome(ID)).await.unwrap(), Outcome::Undone("cancelled".into()));
}

#[tokio::test]
async fn a_saga_is_abandoned_without_its_definition() {
    let Some(lab) = Lab::new().await else { return };
    let (operator, _) = sagas(&lab.database, |config| config.definitions.clear()).await;
    let (worker, mut steps) = sagas(&lab.replica(short_lease).await, |_| {}).await;
    lab.submit(&worker, [1]).await;
    let flight = steps.next().await;
    assert!(matches!(operator.cancel(ID).await, Err(Error::Command(CommandError::NoDefinition))));
    operator.resume(ID, Resolution::Abandon).await.unwrap();
    flight.until_dropped().await;
    assert_eq!(soon(worker.outcome(ID)).await.unwrap(), Outcome::Parked);
    assert_eq!(worker.status(ID).await.unwrap().unwrap().state, State::Abandoned);
}

#[tokio::test]
async fn a_step_without_results_is_parked_and_can_be_retried_or_undone() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.database, |config| config.max_crashes = 1).await;
    lab.submit(&sagas, [1]).await;
    for (attempt, resolution) in [(1, Resolution::Retry), (2, Resolution::Undo)] {
        let _silent = steps.expect(&format!("1 step flight attempt={attempt}")).await;
        lab.run(EXPIRE).await;
        assert_eq!(soon(sagas.outcome(ID)).await.unwrap(), Outcome::Parked);
        sagas.resume(ID, resolution).await.unwrap();
    }
    steps.succeed("1 undo flight attempt=1").await;
}

#[tokio::test]
async fn a_saga_with_a_missing_or_damaged_change_is_parked_until_its_repair() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.database, long_pauses).await;
    lab.submit(&sagas, [1]).await;
    steps.next().await.fail("down");
    lab.until(VIEW, "retrying|flight|1|down").await;
    sagas.cancel(ID).await.unwrap();
    // Without its changes, this saga would go forward again.
    let damages =
        ["delete from quorate.saga_changes", "update quorate.saga_changes set change = 'x'"];
    for (attempt, damage) in (1..).zip(damages) {
        steps.expect(&format!("1 undo flight attempt={attempt}")).await.fail("down");
        lab.until("select owner from quorate.saga_queue", "").await;
        lab.run(&format!("create table saved as table quorate.saga_changes; {damage}")).await;
        lab.run("update quorate.saga_queue set run_at = now()").await;
        steps.expect_none().await;
        assert_eq!(soon(sagas.outcome(ID)).await.unwrap(), Outcome::Parked);
        assert!(lab.show(VIEW).await.contains("the saga is corrupt"));
        assert!(matches!(sagas.resume(ID, Resolution::Retry).await, Err(Error::Corrupt(_))));
        lab.run("delete from quorate.saga_changes").await;
        lab.run("insert into quorate.saga_changes table saved; drop table saved").await;
        sagas.resume(ID, Resolution::Retry).await.unwrap();
    }
    steps.succeed("1 undo flight attempt=3").await;
}

#[tokio::test]
async fn no_text_of_an_error_fails_a_write() {
    let Some(lab) = Lab::new().await else { return };
    let latin = Lab::on(lab.server.clone(), "encoding 'LATIN1'").await;
    for (lab, expected) in [(lab, "'\\u{0}\u{1f375}"), (latin, "'\\u{0}\\u{1f375}")] {
        let (sagas, mut steps) = sagas(&lab.database, long_pauses).await;
        lab.submit(&sagas, [1]).await;
        steps.next().await.fail(&("'\0\u{1f375}".to_owned() + &"x".repeat(100_000)));
        lab.until(VIEW, &format!("retrying|flight|1|{expected}{}", "x".repeat(509))).await;
    }
}

#[tokio::test]
async fn the_view_names_each_step_that_a_command_settles() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.database, |config| {
        let trip = Definition::new("trip").pivot("card", &[]).retryable("mail", &["card"]);
        config.definitions = vec![trip.retryable("miles", &["card"])];
    })
    .await;
    lab.submit(&sagas, [1]).await;
    steps.succeed("1 step card attempt=1").await;
    let _running = [steps.next().await, steps.next().await];
    sagas.park(ID).await.unwrap();
    assert_eq!(lab.show(VIEW).await, "parked|mail, miles|1|");
    assert_eq!(soon(sagas.outcome(ID)).await.unwrap(), Outcome::Parked);
}

#[tokio::test]
async fn a_panic_and_a_long_output_are_explained() {
    let Some(lab) = Lab::new().await else { return };
    let mut config = trip();
    long_pauses(&mut config);
    let act = |task: Task| async move {
        assert!(task.saga() != ID, "on purpose");
        Ok(Answer::Done(vec![0; (1 << 20) + 1].into()))
    };
    let sagas = Sagas::start(&lab.database, config, act).await.unwrap();
    lab.submit(&sagas, [1, 2]).await;
    let long = "the output has 1048577 bytes, but the limit is 1048576: pass a shorter one";
    let errors = "select last_error from quorate.open_sagas order by id";
    lab.until(errors, &format!("panicked: on purpose {long}")).await;
}

#[tokio::test]
async fn the_start_and_the_view_name_a_definition_that_no_replica_has() {
    let Some(lab) = Lab::new().await else { return };
    let (old, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    lab.submit(&old, [1]).await;
    lab.run("update quorate.saga_queue set run_at = now() - interval '2 s'").await;

    let longer = trip().definitions.remove(0).retryable("mail", &["card"]);
    let _new = sagas(&lab.database, |config| config.definitions = vec![longer]).await;
    let named = "select last_error like '%`trip` with the hash ' || definition || '%'
                 from quorate.open_sagas";
    lab.until(named, "t").await;
    assert!(
        crate::lab::holds_soon(async || lab.database.problems().concat().contains("`trip`")).await
    );

    let (_back, mut steps) = sagas(&lab.database, |_| {}).await;
    let _flight = steps.expect("1 step flight attempt=1").await;
    assert_eq!(lab.show("select state from quorate.open_sagas").await, "running");
}
