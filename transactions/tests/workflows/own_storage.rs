//! `Workflows::over` a storage of the user. Time is virtual.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::{Storage, StorageError, WriteId};
use quorate_transactions::workflow::{Config, Error, Record, StartError, StopError, Workflows};
use quorate_transport::Tokio;
use tokio::time::sleep;

use super::services::{Saga, Services, plain};
use super::stories::{ASLEEP, FOREVER, functions, result, trip, until};

#[derive(Default)]
struct Table {
    rows: Mutex<Vec<Record>>,
    last_write: Mutex<WriteId>,
    is_broken: Mutex<bool>,
}

impl Storage<Record> for Table {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.rows.lock().clone().into_iter().map(Ok)
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        self.rows.lock().push(record);
        *self.last_write.lock() = write;
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        if *self.is_broken.lock() {
            return Err(StorageError::failed(std::io::Error::other("the table is gone")));
        }
        Ok(*self.last_write.lock())
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    async fn compact(&self, _: WriteId) -> Result<(), StorageError> {
        Ok(())
    }
}

fn trips(table: &Arc<Table>, services: &Services) -> Result<Workflows, StartError> {
    Workflows::over(Config::default(), functions(services, trip), Arc::clone(table), Tokio)
}

#[tokio::test(start_paused = true)]
async fn a_saga_continues_after_a_stop_and_after_a_drop_which_both_release_the_storage() {
    let table = Arc::default();
    let services = Services::default();
    let sagas = trips(&table, &services).unwrap();
    until(&sagas.submit("trip", "1", FOREVER).await.unwrap(), ASLEEP).await;
    sagas.stop().await;
    assert_eq!(Arc::strong_count(&table), 1);

    drop(trips(&table, &services).unwrap());
    sleep(Duration::from_secs(2)).await;
    assert_eq!(Arc::strong_count(&table), 1);
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);

    let saga = trips(&table, &services).unwrap().saga("trip", "1");
    saga.signal("ok", 14).await.unwrap();
    assert_eq!(result(&saga).await.unwrap(), 14);
    assert_eq!(services.effects(), "+flight +card");
}

#[tokio::test(start_paused = true)]
async fn a_failed_sync_and_a_missing_row_are_reported() {
    let table = Arc::<Table>::default();
    let sagas = trips(&table, &Services::default()).unwrap();
    until(&sagas.submit("trip", "1", FOREVER).await.unwrap(), ASLEEP).await;

    *table.is_broken.lock() = true;
    assert!(matches!(sagas.submit("trip", "2", 1).await, Err(Error::Unavailable(_))));
    assert!(matches!(sagas.stopped().await, Err(StopError::Storage(_))));
    assert!(sagas.problems()[0].contains("stopped"));

    table.rows.lock().remove(2);
    assert!(matches!(trips(&table, &Services::default()), Err(StartError::Open { .. })));
}

#[tokio::test(start_paused = true)]
async fn problems_name_a_step_that_fails_for_minutes_and_a_parked_saga() {
    let services = Services::default();
    let silent = functions(&services, async |saga: Saga, ()| plain(&saga, "silent").await);
    let sagas = Workflows::over(Config::default(), silent, Table::default(), Tokio).unwrap();
    let saga = sagas.submit("trip", "1", ()).await.unwrap();
    let problems_after = async |seconds| {
        sleep(Duration::from_secs(seconds)).await;
        sagas.problems().join("; ")
    };

    assert_eq!(problems_after(100).await, "");
    let failing = problems_after(30).await;
    assert!(failing.contains("for minutes: 1, such as trip 1: retrying, at silent"), "{failing}");

    saga.park().await.unwrap();
    let parked = problems_after(2).await;
    assert!(parked.starts_with("parked sagas: 1") && !parked.contains("minutes"), "{parked}");

    services.0.lock().is_repaired = true;
    saga.resume(quorate_transactions::saga::Resolution::Retry).await.unwrap();
    assert_eq!(problems_after(2).await, "");
}
