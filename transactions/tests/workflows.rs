//! Sagas as functions, on a directory.

mod accidents;
mod detached;
mod functions;
mod log;
mod own_storage;
mod services;
mod stories;
mod values;

use std::sync::mpsc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_transactions::workflow::{
    Cause, Config, Error, Functions, Handle, StartError, Workflows,
};
use tempfile::TempDir;

use self::services::{Saga, Services};
use self::stories::{FOREVER, functions, result, trip, until};

/// A directory, with the small limits that the stories expect.
struct Stage {
    config: Config,
    _directory: TempDir,
}

impl Stage {
    async fn new() -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let mut config = Config::new(directory.path());
        config.sagas.min_pause = Duration::from_millis(5);
        config.sagas.max_pause = Duration::from_millis(20);
        config.sagas.undo_attempts = 2;
        config.sagas.max_output_bytes = 1000;
        config.sagas.max_history_bytes = 2000;
        config.sagas.max_signals = 2;
        Some(Self { config, _directory: directory })
    }

    async fn start(&self, functions: Functions<Services>) -> Workflows {
        Workflows::start(self.config.clone(), functions).await.unwrap()
    }
}

#[tokio::test]
async fn a_used_or_missing_directory_and_a_repeated_name_are_refused() {
    let mut stage = Stage::new().await.unwrap();
    let trips = || functions(&Services::default(), trip);
    let twice = Workflows::start(stage.config.clone(), trips().with("trip", trip)).await;
    assert!(matches!(twice, Err(StartError::Invalid { .. })));

    let _first = stage.start(trips()).await;
    let second = Workflows::start(stage.config.clone(), trips()).await;
    assert!(matches!(second, Err(StartError::InUse { .. })));

    stage.config.data.push("typo");
    stage.config.creates_directory = false;
    let missing = Workflows::start(stage.config.clone(), trips()).await;
    assert!(matches!(missing, Err(StartError::NoData { .. })));
}

#[tokio::test]
async fn a_saga_without_its_function_is_parked_with_that_name() {
    let stage = Stage::new().await.unwrap();
    let sagas = stage.start(functions(&Services::default(), trip)).await;
    sagas.submit("trip", "1", FOREVER).await.unwrap();
    sagas.stop().await;

    let saga = stage.start(Functions::with_state(Services::default())).await.saga("trip", "1");
    saga.signal("ok", 1).await.unwrap();
    until(&saga, "no function is called `trip`").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_function_that_blocks_is_reported_and_holds_up_no_other() {
    let mut stage = Stage::new().await.unwrap();
    stage.config.sagas.attempt_timeout = Duration::from_millis(200);
    let (release, released) = mpsc::channel::<u64>();
    let released = Mutex::new(released);
    let blocking = move |_: Saga, blocks: bool| {
        std::future::ready(Ok(if blocks { released.lock().recv().unwrap() } else { 0 }))
    };
    let sagas = stage.start(functions(&Services::default(), blocking)).await;

    let saga = sagas.submit("trip", "1", true).await.unwrap();
    assert!(matches!(result(&saga).await, Err(Error::Parked { .. })));
    until(&sagas.submit("trip", "2", false).await.unwrap(), ": done").await;

    release.send(7).unwrap();
    until(&saga, ": done").await;
    assert_eq!(sagas.parked(1).await.unwrap(), []);
}

#[tokio::test]
async fn an_accepted_copy_parks_its_open_sagas_even_if_no_record_is_missing() {
    let mut stage = Stage::new().await.unwrap();
    let services = Services::default();
    let sagas = stage.start(functions(&services, trip)).await;
    until(&sagas.submit("trip", "1", FOREVER).await.unwrap(), stories::ASLEEP).await;
    sagas.stop().await;

    for accepts in [true, false] {
        stage.config.accept_lost_records = accepts;
        let saga = stage.start(functions(&services, trip)).await.saga("trip", "1");
        saga.signal("ok", 1).await.unwrap();
        assert!(matches!(result(&saga).await, Err(Error::Parked { cause: Cause::Corrupt, .. })));
    }
    assert_eq!(services.effects(), "+flight");
}

#[tokio::test]
async fn a_stop_is_no_crash_and_the_cause_of_parking_outlasts_restarts() {
    let stage = Stage::new().await.unwrap();
    let hanging = async |saga: Saga, ()| services::plain(&saga, "hanging").await;
    for start in 1..=14 {
        let sagas = stage.start(functions(&Services::default(), hanging)).await;
        let saga = sagas.submit("trip", "1", ()).await.unwrap();
        if start < 12 {
            until(&saga, "running, at hanging, attempt 1").await;
        } else {
            assert!(matches!(
                result(&saga).await,
                Err(Error::Parked { cause: Cause::Crashes, .. })
            ));
        }
        if start <= 7 {
            sagas.stop().await;
        }
    }
}
