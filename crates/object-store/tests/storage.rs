//! A log as a `Storage`.

use futures::executor::block_on;
use quorate::{Config, Host};
use quorate_core::{NodeId, Storage as _, StorageError, WriteId};
use quorate_object_store::{Bucket, Bytes};
use quorate_sim::kit;
use quorate_transactions::saga::{self, Definition, Outcome, SagaId, Sagas};
use quorate_transactions::workflow::{Failed, Functions, Saga, Step, StepError, Workflows};
use quorate_transport::TokioTimer;

use crate::lab::{Lab, TOKEN};

#[test]
fn the_conformance_kit_passes_in_memory() {
    check_with_kit(&block_on(Lab::new()).bucket);
}

/// A process has no state that outlives it, so a drop is its crash.
pub(crate) fn check_with_kit(bucket: &Bucket) {
    let open = || block_on(bucket.storage("kit", TOKEN)).unwrap();
    kit::storage::check_with_crash(open, |number| number, || {}).expect_passed();
}

#[tokio::test]
async fn a_second_process_fences_the_first_for_good() {
    let Lab { bucket, .. } = Lab::new().await;
    let first = bucket.storage("sagas", TOKEN).await.unwrap();
    first.append(WriteId(1), 7).unwrap();
    first.sync().await.unwrap();

    let second = bucket.storage::<u64>("sagas", TOKEN).await.unwrap();
    first.append(WriteId(2), 8).unwrap();
    assert!(matches!(first.sync().await, Err(StorageError::Fenced)));
    assert!(matches!(first.append(WriteId(3), 9), Err(StorageError::Fenced)));
    assert_eq!(second.replay().collect::<Result<Vec<_>, _>>().unwrap(), [7]);
}

#[tokio::test]
async fn a_sync_may_be_larger_than_any_object() {
    let Lab { bucket, .. } = Lab::new().await;
    let record = Bytes::from(vec![7; 3 << 20]);
    let storage = bucket.storage("sagas", TOKEN).await.unwrap();
    for write in 1..=15 {
        storage.append(WriteId(write), record.clone()).unwrap();
    }
    assert_eq!(storage.sync().await.unwrap(), WriteId(15));

    let storage = bucket.storage::<Bytes>("sagas", TOKEN).await.unwrap();
    assert_eq!(storage.replay().filter(|it| it.as_ref().unwrap() == &record).count(), 15);
}

#[tokio::test]
async fn a_saga_moves_to_another_machine_without_a_disk() {
    async fn trip(saga: Saga<&'static str>, (): ()) -> Result<String, Failed> {
        let first = saga.step("flight", name_machine, &()).await?;
        saga.signal::<()>("approved").await?;
        Ok(first + &saga.step("hotel", name_machine, &()).await?)
    }
    async fn name_machine(step: Step<&'static str>, (): ()) -> Result<String, StepError> {
        Ok((*step.state()).to_owned())
    }

    let Lab { bucket, .. } = Lab::new().await;
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("unused");
    let start = async |machine| {
        let config = Config::new(NodeId(1), &data, [(NodeId(1), "127.0.0.1:0")]);
        let host =
            Host::builder(config).storage(bucket.storages("shop", TOKEN)).start().await.unwrap();
        let functions = Functions::with_state(machine).with("trip", trip);
        (Workflows::on(&host, "sagas", functions).await.unwrap(), host)
    };

    let (former, _host) = start("a").await;
    let saga = former.submit("trip", "17", ()).await.unwrap();
    quorate_harness::wait_async::until(async || {
        saga.history().await.unwrap().iter().any(|it| matches!(it.value::<String>(), Ok(Some(_))))
    })
    .await;
    // This write is durable after the result of the first step.
    former.submit("trip", "18", ()).await.unwrap();

    let (sagas, _host) = start("b").await;
    assert!(saga.signal("approved", ()).await.is_err());
    assert!(format!("{:?}", former.stopped().await).contains("another process has taken over"));

    sagas.saga("trip", "17").signal("approved", ()).await.unwrap();
    assert_eq!(sagas.saga("trip", "17").result::<String>().await.unwrap(), "ab");
    assert!(!data.exists());
}

#[tokio::test]
async fn a_graph_keeps_its_outcome_and_its_first_process_ends_as_fenced() {
    let Lab { bucket, .. } = Lab::new().await;

    let mut processes = Vec::new();
    for machine in ["a", "b", "c"] {
        let config = saga::Config::new([Definition::new("trip").step("flight", &[])]);
        let storage = bucket.storage("sagas", TOKEN).await.unwrap();
        let act = move |_| async move { Ok(Bytes::from(machine)) };
        let (sagas, running) = Sagas::over(config, storage, TokioTimer::new(), act).unwrap();
        let running = tokio::spawn(running);

        assert_eq!(sagas.start(SagaId(0), "trip", "").await.unwrap(), Outcome::Done("a".into()));
        sagas.start(SagaId(machine.as_bytes()[0].into()), "trip", "").await.unwrap();
        processes.push((sagas, running));
    }

    let (sagas, running) = processes.remove(0);
    sagas.start(SagaId(1), "trip", "").await.unwrap_err();
    assert!(format!("{:?}", running.await.unwrap()).contains("Fenced"));
}
