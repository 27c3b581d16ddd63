//! The outcomes of requests, when nodes are busy, stop or fail.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use futures::future::{join_all, pending};
use futures::{FutureExt as _, poll};
use parking_lot::Mutex;
use quorate::host::{RequestError, StopError};
use quorate::{Certainty as _, Running};
use quorate_core::{Storage, StorageError, WriteId};
use quorate_harness::Site;
use quorate_harness::wait_async::{ends, until};

use crate::server::notes::{add, all, build, start};
use crate::server::site::node_config;

#[test]
fn more_callers_than_the_limit_wait_and_need_no_runtime() {
    let site = Site::new();
    let mut config = node_config(&site, 1, &[1]);
    config.max_requests = 16;
    let node = block_on(start(config)).unwrap();
    let numbers = block_on(join_all((0..200).map(|_| add(&node, "tea"))));
    assert!(numbers.iter().all(Result::is_ok));
    assert_eq!(block_on(all(&node)).len(), 200);
}

#[tokio::test]
async fn a_request_without_room_for_its_bytes_ends_as_full_in_time() {
    let site = Site::new();
    let mut config = node_config(&site, 1, &[1]);
    config.request_timeout = Duration::from_millis(100);
    let node = start(config).await.unwrap();
    add(&node, "tea").await.unwrap();

    let hold = |key| {
        node.request_of(200 << 20, move |_, writers, _, caller| _ = writers.0.insert(key, caller))
    };
    let mut first = pin!(hold(8));
    assert!(poll!(&mut first).is_pending());
    assert_eq!(ends(hold(9)).await, Err(RequestError::Full));
    assert_eq!(add(&node, "milk").await, Ok(2));
}

#[tokio::test]
async fn only_a_request_that_has_begun_ends_as_unknown() {
    let site = Site::new();
    let mut config = node_config(&site, 1, &[1]);
    config.max_requests = 1;
    let node = start(config).await.unwrap();
    let mut begun = pin!(node.request(|_, writers, _, caller| _ = writers.0.insert(9, caller)));
    let mut waiting = pin!(add(&node, "tea"));
    assert!(poll!(&mut begun).is_pending() && poll!(&mut waiting).is_pending());
    node.post(|_, _, _| panic!("a bug of the core")).unwrap();

    assert!(matches!(ends(node.stopped()).await, Err(StopError::Panicked)));
    assert!(!begun.await.unwrap_err().is_definite());
    assert_eq!(waiting.await, Err(RequestError::Stopped));
    assert!(all(&start(node_config(&site, 1, &[1])).await.unwrap()).await.is_empty());
}

#[tokio::test]
async fn no_task_no_command_and_no_dropped_start_keeps_a_node_running() {
    let site = Site::new();
    let node = start(node_config(&site, 1, &[1])).await.unwrap();
    node.spawn(|weak| pending::<()>().map(|()| drop(weak)));
    let (release, released) = std::sync::mpsc::channel::<()>();
    let last = node.clone();
    node.post(move |_, _, _| drop((released.recv(), last))).unwrap();
    drop(node);
    drop(release);
    until(async || start(node_config(&site, 1, &[1])).await.is_ok()).await;

    drop(start(node_config(&site, 1, &[1])).now_or_never());
    until(async || start(node_config(&site, 1, &[1])).await.is_ok()).await;
}

/// A storage whose syncs end as the test says.
#[derive(Clone, Default)]
struct Faulty {
    last: Arc<Mutex<WriteId>>,
    fault: Arc<Mutex<Option<Fault>>>,
}

type Fault = fn() -> StorageError;

impl Storage<String> for Faulty {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<String, StorageError>> {
        std::iter::empty()
    }

    fn append(&self, write: WriteId, _: String) -> Result<(), StorageError> {
        *self.last.lock() = write;
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        self.fault.lock().map_or_else(|| Ok(*self.last.lock()), |fault| Err(fault()))
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        Ok(query)
    }

    async fn compact(&self, _: WriteId) -> Result<(), StorageError> {
        Ok(())
    }
}

#[tokio::test]
async fn a_full_disk_is_a_warning_and_a_failed_one_is_the_end() {
    let site = Site::new();
    let storage = Faulty::default();
    let fault = Arc::clone(&storage.fault);
    let node = Running::start_on(node_config(&site, 1, &[1]), "notes", |_| Ok(storage), build);
    let node = node.await.unwrap();

    *fault.lock() = Some(|| StorageError::Full);
    let mut written = pin!(add(&node, "tea"));
    assert!(poll!(&mut written).is_pending());
    until(async || node.status().warnings == ["the disk is full"]).await;
    *fault.lock() = None;
    assert_eq!(ends(written).await, Ok(1));
    assert!(node.status().warnings.is_empty());

    *fault.lock() = Some(|| StorageError::failed("EIO"));
    assert!(!ends(add(&node, "milk")).await.unwrap_err().is_definite());
    assert!(matches!(ends(node.stopped()).await, Err(StopError::Storage(_))));
    assert!(node.status().to_string().contains("the storage failed"));
}
