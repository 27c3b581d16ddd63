//! Mistakes with the directory, and with the runtime.

use std::fs;
use std::path::{Path, PathBuf};

use futures::FutureExt as _;
use futures::executor::block_on;
#[cfg(unix)]
use futures::future::join;
use quorate_harness::wait_async::ends;
#[cfg(unix)]
use quorate_harness::wait_async::until;
use quorate_transactions::saga::message::describe;
#[cfg(unix)]
use quorate_transactions::workflow::Error;
use quorate_transactions::workflow::{Functions, Saga, StartError, StopError, Workflows};
use quorate_transport::Tokio;
use tokio::runtime::Runtime;

use super::Stage;

#[cfg(unix)]
#[tokio::test]
async fn writes_are_refused_once_the_directory_is_deleted() {
    let stage = Stage::new().await.unwrap();
    let sagas = start(&stage).await.unwrap();
    fs::remove_dir_all(&stage.config.data).unwrap();
    until(async || sagas.problems().concat().contains("acknowledges no writes")).await;

    let refused = ends(sagas.submit("double", "1", 1)).await.unwrap_err();
    assert!(matches!(refused, Error::Unavailable(_)), "{refused:?}");
    assert!(refused.to_string().contains("was deleted"), "{refused}");
    assert!(matches!(ends(sagas.run::<u64>("double", "2", 1)).await, Err(Error::Unavailable(_))));
    assert!(matches!(ends(sagas.saga("double", "1").cancel()).await, Err(Error::Unavailable(_))));
}

#[cfg(unix)]
#[tokio::test]
async fn calls_directly_after_a_deletion_do_not_hang() {
    let stage = Stage::new().await.unwrap();
    let sagas = start(&stage).await.unwrap();
    fs::remove_dir_all(&stage.config.data).unwrap();

    let calls = join(sagas.submit("double", "1", 1), sagas.run::<u64>("double", "2", 1));
    let (submitted, run) = ends(calls).await;
    for error in [submitted.unwrap_err(), run.unwrap_err()] {
        assert!(matches!(error, Error::Unavailable(_)), "{error:?}");
        assert!(error.to_string().contains("was deleted"), "{error}");
    }
}

#[tokio::test]
async fn the_consent_to_a_loss_holds_for_one_start() {
    let mut stage = stopped_after_one_saga().await;
    for _ in 0..2 {
        stage.config.accept_lost_records = true;
        start(&stage).await.unwrap().stop().await;
        let refused = start(&stage).await.unwrap_err().to_string();
        assert!(refused.contains("the last start has used it"), "{refused}");

        stage.config.accept_lost_records = false;
        start(&stage).await.unwrap().stop().await;
    }
}

#[tokio::test]
async fn without_creates_directory_no_log_begins_beside_the_owner_file() {
    let mut stage = stopped_after_one_saga().await;
    fs::remove_file(segment(&stage.config.data)).unwrap();
    fs::remove_file(stage.config.data.join("MARK")).unwrap();

    stage.config.creates_directory = false;
    assert!(matches!(start(&stage).await, Err(StartError::NoData { .. })));
}

#[tokio::test]
async fn a_log_without_any_readable_record_names_a_remedy_that_works() {
    let mut stage = stopped_after_one_saga().await;
    fs::write(segment(&stage.config.data), "").unwrap();
    let refused = start(&stage).await.unwrap_err().to_string();
    assert!(refused.contains("without a host with `accept_lost_records`"), "{refused}");

    stage.config.accept_lost_records = true;
    let refused = describe(&start(&stage).await.unwrap_err());
    assert!(refused.contains("restore a backup, or empty the directory"), "{refused}");

    fs::remove_dir_all(&stage.config.data).unwrap();
    expect_output(&start(&stage).await.unwrap()).await;
}

#[tokio::test]
async fn a_file_in_the_path_is_named() {
    let mut stage = Stage::new().await.unwrap();
    stage.config.data.push("notes");
    fs::write(&stage.config.data, "").unwrap();
    for _ in 0..2 {
        let refused = describe(&start(&stage).await.unwrap_err());
        assert!(refused.contains("notes is a file: name a directory"), "{refused}");
        stage.config.data.push("below");
    }
}

#[tokio::test]
async fn a_start_succeeds_directly_after_dropped_ones() {
    let stage = Stage::new().await.unwrap();
    for dropped in 1..=5 {
        for _ in 0..dropped {
            drop(start(&stage).now_or_never());
        }
        let sagas = start(&stage).await.unwrap();
        expect_output(&sagas).await;
        sagas.stop().await;
    }
}

#[test]
fn the_sagas_stop_with_their_runtime_and_say_so() {
    let first = Runtime::new().unwrap();
    let stage = first.block_on(Stage::new()).unwrap();
    let sagas = first.block_on(start(&stage)).unwrap();
    drop(first);

    Runtime::new().unwrap().block_on(async {
        assert!(matches!(ends(sagas.stopped()).await, Err(StopError::RuntimeEnded)));
        assert!(sagas.problems().concat().contains("runtime"));
        let refused = sagas.submit("double", "1", 21).await.unwrap_err();
        assert!(refused.to_string().contains("`stopped` returns the cause"), "{refused}");

        expect_output(&start(&stage).await.unwrap()).await;
    });
}

#[test]
fn tokio_as_an_argument_works_under_another_executor() {
    let data = tempfile::tempdir().unwrap();
    let sagas = block_on(Workflows::start_on(Tokio, data.path(), functions())).unwrap();
    block_on(expect_output(&sagas));
}

fn functions() -> Functions<()> {
    Functions::new().with("double", async |_: Saga, number: u64| Ok(2 * number))
}

async fn start(stage: &Stage) -> Result<Workflows, StartError> {
    Workflows::start(stage.config.clone(), functions()).await
}

async fn expect_output(sagas: &Workflows) {
    assert_eq!(sagas.run::<u64>("double", "1", 21).await.unwrap(), 42);
}

async fn stopped_after_one_saga() -> Stage {
    let stage = Stage::new().await.unwrap();
    let sagas = start(&stage).await.unwrap();
    expect_output(&sagas).await;
    sagas.stop().await;
    stage
}

fn segment(data: &Path) -> PathBuf {
    let mut files = fs::read_dir(data).unwrap().map(|entry| entry.unwrap().path());
    files.find(|path| path.extension().is_some_and(|it| it == "wal")).unwrap()
}
