//! Sagas as functions: the stories of a directory, and the cases that only replicas have.

#[path = "../../../transactions/tests/workflows/services.rs"]
mod services;
#[path = "../../../transactions/tests/workflows/stories.rs"]
mod stories;
#[path = "../../../transactions/tests/workflows/values.rs"]
mod values;

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_postgres::Database;
use quorate_postgres::workflow::{Config, Error, Functions, Handle, Resolution, Workflows, days};

use self::services::{Saga, Services, plain, undoable};
use self::stories::{ASLEEP, FOREVER, functions, result, trip, until};
use crate::lab::{Lab, holds_soon, open, pause, soon};
use crate::proxy::{CLAIM, COMMIT, FINISH, Fault, Proxy, WRITE};

/// A database, with the small limits that the stories expect.
struct Stage {
    lab: Lab,
    database: Database,
    config: Config,
}

impl Stage {
    async fn new() -> Option<Self> {
        let lab = Lab::new().await?;
        let database = lab.replica(|config| config.max_payload_bytes = 1000).await;
        let mut config = crate::script::trip();
        config.undo_attempts = 2;
        config.max_history_bytes = 2000;
        config.max_signals = 2;
        Some(Self { lab, database, config })
    }

    async fn start(&self, functions: Functions<Services>) -> Workflows {
        Workflows::start(&self.database, self.config.clone(), functions).await.unwrap()
    }

    /// Returns a replica that runs no saga.
    async fn caller(&self) -> Workflows {
        let mut config = self.config.clone();
        config.max_running = 0;
        let functions = functions(&Services::default(), trip);
        Workflows::start(&self.lab.database, config, functions).await.unwrap()
    }
}

#[tokio::test]
async fn a_restored_saga_is_parked_once_and_keeps_its_signal() {
    let Some(stage) = Stage::new().await else { return };
    let sagas = stage.start(functions(&Services::default(), trip)).await;
    sagas.submit("trip", "1", FOREVER).await.unwrap();
    stage.lab.until("select state, step from quorate.open_sagas", "waiting|signal ok").await;
    soon(sagas.stop()).await;
    let dump = stage.lab.server.dump(&stage.lab.name, &["--clean"]);
    stage.lab.server.restore(&stage.lab.name, &dump);

    let restored = Stage { database: stage.lab.replica(|_| {}).await, ..stage };
    let sagas = restored.start(functions(&Services::default(), trip)).await;
    let saga = sagas.saga("trip", "1");
    saga.signal("ok", 2).await.unwrap();
    let stays = "select is_parked and run_at is null from quorate.saga_queue";
    assert_eq!(restored.lab.show(stays).await, "t");
    assert!(matches!(result(&saga).await, Err(Error::Parked { .. })));

    sagas.submit("trip", "2", FOREVER).await.unwrap();
    restored.lab.replica(|_| {}).await;
    let parked = "select key from quorate.open_sagas where state = 'parked'";
    assert_eq!(restored.lab.show(parked).await, "1");

    saga.resume(Resolution::Retry).await.unwrap();
    assert_eq!(result(&saga).await.unwrap(), 2);
}

#[tokio::test]
async fn a_restore_under_a_running_replica_parks_its_sagas_once() {
    let Some(stage) = Stage::new().await else { return };
    let sagas = stage.start(functions(&Services::default(), trip)).await;
    let saga = sagas.submit("trip", "1", FOREVER).await.unwrap();
    stage.lab.until("select state, step from quorate.open_sagas", "waiting|signal ok").await;
    let dump = stage.lab.server.dump(&stage.lab.name, &["--clean"]);
    stage.lab.server.restore(&stage.lab.name, &dump);

    saga.signal("ok", 2).await.unwrap();
    stage.lab.until("select state from quorate.open_sagas", "parked").await;

    let later = sagas.submit("trip", "2", FOREVER).await.unwrap();
    later.signal("ok", 3).await.unwrap();
    assert_eq!(result(&later).await.unwrap(), 3);
    saga.resume(Resolution::Retry).await.unwrap();
    assert_eq!(result(&saga).await.unwrap(), 2);
}

#[tokio::test]
async fn no_saga_runs_while_a_parallel_restore_has_not_reached_the_lineage() {
    let Some(stage) = Stage::new().await else { return };
    let Stage { lab, database, .. } = &stage;
    let sagas = stage.start(functions(&Services::default(), trip)).await;
    let saga = sagas.submit("trip", "1", FOREVER).await.unwrap();
    lab.until("select state, step from quorate.open_sagas", "waiting|signal ok").await;

    // A restore adds the constraints after all rows.
    let dump = lab.server.dump(&lab.name, &["--data-only", "--table=quorate.lineage"]);
    lab.run("alter table quorate.lineage drop constraint lineage_pkey").await;
    lab.run("truncate quorate.lineage").await;
    saga.signal("ok", 2).await.unwrap();
    assert!(holds_soon(async || !database.problems().is_empty()).await);

    lab.server.restore(&lab.name, &dump);
    lab.run("alter table quorate.lineage add primary key (is_only)").await;
    lab.until("select state from quorate.open_sagas", "parked").await;
}

#[tokio::test]
async fn sagas_run_after_the_lineage_was_truncated() {
    let Some(stage) = Stage::new().await else { return };
    let sagas = stage.start(functions(&Services::default(), trip)).await;
    stage.lab.run("truncate quorate.lineage").await;

    let saga = sagas.submit("trip", "1", FOREVER).await.unwrap();
    saga.signal("ok", 2).await.unwrap();
    assert_eq!(result(&saga).await.unwrap(), 2);
}

#[tokio::test]
async fn a_restore_into_a_schema_that_a_replica_has_created_parks_its_sagas() {
    let Some(stage) = Stage::new().await else { return };
    let sagas = stage.start(functions(&Services::default(), trip)).await;
    sagas.submit("trip", "1", FOREVER).await.unwrap();
    stage.lab.until("select state, step from quorate.open_sagas", "waiting|signal ok").await;
    soon(sagas.stop()).await;

    // The rows of the other tables would be refused as duplicates.
    let dump = stage.lab.server.dump(&stage.lab.name, &["--data-only", "--table=quorate.saga*"]);
    stage.lab.run("drop schema quorate cascade").await;
    let restored = Stage { database: stage.lab.as_owner(|_| {}).await, ..stage };
    restored.lab.server.restore(&restored.lab.name, &dump);

    let sagas = restored.start(functions(&Services::default(), trip)).await;
    sagas.saga("trip", "1").signal("ok", 2).await.unwrap();
    restored.lab.until("select state from quorate.open_sagas", "parked").await;
}

#[tokio::test]
async fn a_start_and_a_signal_commit_with_the_transaction_of_their_caller() {
    let Some(stage) = Stage::new().await else { return };
    let sagas = stage.start(functions(&Services::default(), trip)).await;
    let mut tx = stage.lab.begin().await;
    let saga = sagas.submit_in(&mut tx, "trip", "1", FOREVER).await.unwrap();
    saga.signal_in(&mut tx, "ok", 1).await.unwrap();
    tx.rollback().await.unwrap();
    assert!(matches!(saga.status().await, Err(Error::UnknownSaga)));

    sagas.submit("trip", "1", FOREVER).await.unwrap();
    stage.lab.until("select key, state, step from quorate.open_sagas", "1|waiting|signal ok").await;
    assert_eq!(stage.lab.show("select owner is null from quorate.saga_queue").await, "t");

    let mut tx = stage.lab.begin().await;
    saga.signal_in(&mut tx, "ok", 2).await.unwrap();
    assert!(matches!(saga.signal_in(&mut tx, "ok", 3).await, Err(Error::Mismatch)));
    tx.commit().await.unwrap();
    assert_eq!(result(&saga).await.unwrap(), 2);

    stage.lab.run("update quorate.sagas set expires_at = now()").await;
    assert_eq!(stage.database.clean().await.unwrap(), 1);
    let rest = "select saga from quorate.saga_signals union select saga from quorate.saga_changes";
    assert_eq!(stage.lab.show(rest).await, "");
    assert!(matches!(saga.history().await, Err(Error::UnknownSaga)));
}

#[tokio::test]
async fn a_signal_during_a_step_is_not_missed_when_the_saga_goes_to_sleep() {
    let Some(stage) = Stage::new().await else { return };
    let saga = stage.caller().await.submit("trip", "1", FOREVER).await.unwrap();

    let own = saga.clone();
    let signalling = move |saga: Saga, _: u64| {
        let own = own.clone();
        let send = move |_, ()| {
            let own = own.clone();
            async move { Ok(own.signal("ok", 14).await.map(drop)?) }
        };
        async move {
            saga.step("send", send, &()).await?;
            saga.signal::<u64>("ok").await
        }
    };
    let _sagas = stage.start(functions(&Services::default(), signalling)).await;
    assert_eq!(result(&saga).await.unwrap(), 14);
}

#[tokio::test]
async fn a_timeout_of_a_held_saga_does_not_overtake_a_stored_signal() {
    let Some(stage) = Stage::new().await else { return };
    let racing = async |saga: Saga, ()| {
        let wait = async {
            let signal = saga.signal::<u64>("ok").within(Duration::from_secs(1)).await;
            plain(&saga, if signal.is_ok() { "won" } else { "lost" }).await
        };
        tokio::join!(undoable(&saga, "hanging"), wait).1
    };
    let services = Services::default();
    let sagas = stage.start(functions(&services, racing)).await;
    let saga = sagas.submit("trip", "1", ()).await.unwrap();
    until(&saga, "at hanging").await;
    saga.signal("ok", 1).await.unwrap();

    assert!(holds_soon(async || services.effects().contains(' ')).await);
    stage.lab.until("select change_count >= 4 from quorate.saga_queue", "t").await;
    let history = saga.history().await.unwrap();
    let times = Vec::from_iter(history.iter().filter(|it| it.name == "ok").filter_map(|it| it.at));
    // On a busy machine, the signal may really be late.
    let is_in_time = times.get(1).is_some_and(|sent| *sent <= times[0] + Duration::from_secs(1));
    assert_eq!(services.effects().ends_with("+won"), is_in_time);
}

#[tokio::test]
async fn a_signal_does_not_end_the_pause_of_a_step_but_an_operator_does() {
    let Some(stage) = Stage::new().await else { return };
    let patient = async |saga: Saga, ()| plain(&saga, "silent").backoff(days(1), days(1)).await;
    let services = Services::default();
    let sagas = stage.start(functions(&services, patient)).await;
    let saga = sagas.submit("trip", "1", ()).await.unwrap();
    let pausing = "select attempts from quorate.open_sagas where run_at > now() + '23 hours'";
    stage.lab.until(pausing, "1").await;

    saga.signal("ok", 1).await.unwrap();
    stage.lab.until(pausing, "1").await;
    services.0.lock().is_repaired = true;
    stage.lab.run("update quorate.open_sagas set command = 'retry' where key = '1'").await;
    assert_eq!(result(&saga).await.unwrap(), 2);
}

#[tokio::test]
async fn a_function_survives_the_loss_of_each_commit() {
    let Some(mut stage) = Stage::new().await else { return };
    let proxy = Proxy::start(&stage.lab).await;
    stage.database = open(&proxy.url, |_| {}).await.unwrap();
    let caller = stage.caller().await;

    let mut ids = 1..;
    for statement in [CLAIM, WRITE, FINISH] {
        for fault in [Fault::LoseRequest, Fault::LoseAnswer] {
            let id = ids.next().unwrap().to_string();
            let saga = caller.submit("trip", &id, FOREVER).await.unwrap();
            saga.signal("ok", 14).await.unwrap();
            proxy.arm(statement, COMMIT, fault);

            let worker = stage.start(functions(&Services::default(), trip)).await;
            assert_eq!(result(&saga).await.unwrap(), 14);
            assert_eq!(saga.history().await.unwrap().len(), 8);
            proxy.until_sprung().await;
            soon(worker.stop()).await;
        }
    }
}

#[tokio::test]
async fn a_turn_after_a_takeover_is_counted_first_so_that_crashes_park_it() {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let Some(mut stage) = Stage::new().await else { return };
    let proxy = Proxy::start(&stage.lab).await;
    stage.database = open(&proxy.url, |_| {}).await.unwrap();
    stage.config.max_crashes = 1;
    let saga = stage.caller().await.submit("trip", "1", FOREVER).await.unwrap();
    stage.lab.run("update quorate.saga_queue set owner = 1").await;

    let counting = |saga, patience_ms| {
        CALLS.fetch_add(1, Ordering::Relaxed);
        trip(saga, patience_ms)
    };
    let silence = proxy.hold(WRITE, COMMIT);
    let worker = stage.start(functions(&Services::default(), counting)).await;
    proxy.until_sprung().await;
    pause(50).await;
    assert_eq!(CALLS.load(Ordering::Relaxed), 0);
    drop(silence);
    until(&saga, ASLEEP).await;
    worker.stop().await;

    // The attempts of version 2, with one turn that has no result.
    stage.lab.run(r"update quorate.saga_queue set encoded_attempts = '\x020000000001000000'").await;
    saga.signal("ok", 14).await.unwrap();
    let _worker = stage.start(functions(&Services::default(), trip)).await;
    until(&saga, "killed its process").await;
    saga.resume(Resolution::Retry).await.unwrap();
    assert_eq!(result(&saga).await.unwrap(), 14);
}

#[tokio::test]
async fn an_old_saga_trusts_the_compensation_of_a_recent_step() {
    let Some(stage) = Stage::new().await else { return };
    let saga = stage.caller().await.submit("trip", "1", 0).await.unwrap();
    stage.lab.age_schema().await;
    stage.lab.run("update quorate.sagas set submitted_at = now() - interval '1 year'").await;
    let _worker = stage.start(functions(&Services::default(), trip)).await;
    assert!(matches!(result(&saga).await, Err(Error::Failed(_))));
}

#[tokio::test]
async fn the_start_of_a_corrected_function_continues_its_parked_sagas() {
    let Some(mut stage) = Stage::new().await else { return };
    crate::script::long_pauses(&mut stage.config);
    let wrong = async |saga: Saga, ()| plain(&saga, "").await;
    let sagas = stage.start(functions(&Services::default(), wrong)).await;
    assert!(matches!(sagas.run::<u64>("trip", "1", ()).await, Err(Error::Parked { .. })));
    sagas.stop().await;

    let right = async |saga: Saga, ()| plain(&saga, "a").await;
    let sagas = stage.start(functions(&Services::default(), right)).await;
    until(&sagas.saga("trip", "1"), ": done").await;
}
