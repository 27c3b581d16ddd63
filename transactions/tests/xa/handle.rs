//! A coordinator on a directory, with resources in memory.

use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_harness::wait_async::{ends, until};
use quorate_transactions::Certainty as _;
use quorate_transactions::xa::{
    BoxError, Branch, CommitError, Config, Coordinator, RequestError, Resource, StartError,
    StopError, Xid,
};
use tokio::task::yield_now;

/// The name `hangs` or `panics` makes it fail.
#[derive(Clone)]
struct Account {
    name: &'static str,
    prepared: Arc<Mutex<BTreeMap<Xid, i64>>>,
    balance: Arc<Mutex<i64>>,
}

impl Resource for Account {
    type Work = i64;

    fn name(&self) -> &str {
        self.name
    }

    async fn prepare(&self, xid: Xid, amount: i64) -> Result<(), BoxError> {
        self.prepared.lock().insert(xid, amount);
        match self.name {
            "hangs" => pending().await,
            "panics" => panic!("as planned"),
            _ => Ok(()),
        }
    }

    async fn commit(&self, xid: Xid) -> Result<bool, BoxError> {
        let Some(amount) = self.prepared.lock().remove(&xid) else { return Ok(false) };
        *self.balance.lock() += amount;
        Ok(true)
    }

    async fn abort(&self, xid: Xid) -> Result<bool, BoxError> {
        Ok(self.prepared.lock().remove(&xid).is_some())
    }

    async fn prepared(&self) -> Result<Vec<Xid>, BoxError> {
        Ok(self.prepared.lock().keys().copied().collect())
    }

    async fn receipt(&self, _: &mut i64) -> Result<bytes::Bytes, BoxError> {
        yield_now().await;
        Ok("".into())
    }
}

fn account(name: &'static str) -> Account {
    Account { name, prepared: Arc::default(), balance: Arc::default() }
}

fn transfer(from: &Account, to: &Account) -> [Branch; 2] {
    [Branch::new(from, -1), Branch::new(to, 1)]
}

#[test]
fn a_coordinator_needs_no_tokio_and_refuses_wrong_use() {
    futures::executor::block_on(async {
        let data = tempfile::tempdir().unwrap();
        let [a, b, other] = ["a", "b", "other"].map(account);
        let config = Config::new(data.path()).resource(&a).resource(&b);
        let twice = Coordinator::start(config.clone().resource(&a)).await;
        assert!(matches!(twice, Err(StartError::Invalid { .. })));

        let coordinator = Coordinator::start(config.clone()).await.unwrap();
        assert!(matches!(Coordinator::start(config.clone()).await, Err(StartError::InUse { .. })));
        assert!(coordinator.commit([]).await.unwrap_err().is_permanent());
        assert!(coordinator.commit(transfer(&a, &other)).await.unwrap_err().is_permanent());
        coordinator.commit(transfer(&a, &b)).await.unwrap();
        assert_eq!([*a.balance.lock(), *b.balance.lock()], [-1, 1]);

        let log = coordinator.status().await.unwrap().log;
        coordinator.stop().await;
        let stopped = coordinator.commit(transfer(&a, &b)).await;
        assert!(matches!(stopped, Err(CommitError::Request(RequestError::Stopped))));
        assert_eq!(Coordinator::start(config).await.unwrap().status().await.unwrap().log, log);
    });
}

#[test]
fn a_coordinator_stops_with_its_runtime() {
    let data = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let config = Config::new(data.path()).resource(&account("a"));
    let coordinator = runtime.block_on(Coordinator::start(config)).unwrap();
    drop(runtime);

    let stopped = tokio::runtime::Runtime::new().unwrap().block_on(ends(coordinator.stopped()));
    assert!(matches!(stopped, Err(StopError::RuntimeEnded)), "{stopped:?}");
}

#[tokio::test]
async fn a_commit_that_is_dropped_at_any_await_is_atomic() {
    let data = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(account);
    let config = Config::new(data.path()).resource(&a).resource(&b);
    let coordinator = Coordinator::start(config).await.unwrap();
    for limit in 1..=6 {
        let mut commit = Box::pin(coordinator.commit(transfer(&a, &b)));
        let mut polls = 0;
        let partly = poll_fn(move |cx| {
            polls += 1;
            let is_over = commit.as_mut().poll(cx).is_ready() || polls == limit;
            if is_over { Poll::Ready(()) } else { Poll::Pending }
        });
        partly.await;
        until(async || coordinator.status().await.unwrap().unfinished == 0).await;
        assert_eq!(*a.balance.lock() + *b.balance.lock(), 0);
        assert!(a.prepared.lock().is_empty() && b.prepared.lock().is_empty());
    }
    assert!((1..6).contains(&*b.balance.lock()));
}

#[tokio::test]
async fn a_resource_that_hangs_or_panics_stalls_no_other() {
    let data = tempfile::tempdir().unwrap();
    let all @ [a, b, hangs, panics] = &["a", "b", "hangs", "panics"].map(account);
    let mut config = all.iter().fold(Config::new(data.path()), Config::resource);
    config.timeout = Duration::from_secs(3600);
    let coordinator = Coordinator::start(config.clone()).await.unwrap();

    let clone = coordinator.clone();
    let branches = transfer(a, hangs);
    let hanging = tokio::spawn(async move { clone.commit(branches).await });
    until(async || !hangs.prepared.lock().is_empty()).await;
    let error = ends(coordinator.commit(transfer(a, panics))).await.unwrap_err();
    assert!(error.to_string().contains("as planned"), "{error}");
    assert!(matches!(error, CommitError::Aborted { resource, .. } if resource == "panics"));
    ends(coordinator.commit(transfer(a, b))).await.unwrap();
    coordinator.stop().await;
    assert!(!hanging.await.unwrap().unwrap_err().is_definite());

    config.timeout = Duration::from_millis(200);
    let coordinator = Coordinator::start(config).await.unwrap();
    assert!(ends(coordinator.commit(transfer(a, hangs))).await.unwrap_err().is_definite());
    until(async || all.iter().all(|account| account.prepared.lock().is_empty())).await;
    assert_eq!(*a.balance.lock(), -1);
}
