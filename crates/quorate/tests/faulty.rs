//! Programs with mistakes, and commands that take long.

use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use quorate::{Config, Node, NodeId, ReadError, StateMachine, StopError, WriteError};
use quorate_harness::Ports;
use serde::{Deserialize, Serialize};

use crate::lockstep::Cluster;
use crate::site::sum;

sum!(Faulty, u64, |number| 100 / number);
sum!(Corrected, u64, |number| 100_u64.checked_div(number).unwrap_or(7));

#[tokio::test]
async fn a_panic_in_apply_stops_the_node_until_the_program_is_corrected() {
    let place = Place::new();
    let node = place.start::<Faulty>().await;
    assert_eq!(node.write(50).await, Ok(2));
    assert_eq!(node.write(0).await, Err(WriteError::Unknown));
    let first = node.stopped().await.expect_err("it has panicked");
    let again = place.start::<Faulty>().await.stopped().await.expect_err("it panics again");
    for error in [first, again] {
        let StopError::Panicked { message, .. } = error else { panic!("{error}") };
        assert!(message.contains("divide by zero"), "{message}");
    }
    assert_eq!(place.start::<Corrected>().await.write(100).await, Ok(10));
}

#[tokio::test]
async fn a_write_before_a_panic_in_the_same_batch_gets_its_answer() {
    let place = Place::new();
    let node = place.start::<Faulty>().await;
    let answers = futures::join!(node.write(50), node.write(0), node.write(25));
    assert_eq!(answers, (Ok(2), Err(WriteError::Unknown), Err(WriteError::Unknown)));
}

sum!(Unhurried, u64, |millis| {
    #[expect(clippy::disallowed_methods, reason = "the command takes long on purpose")]
    thread::sleep(Duration::from_millis(millis));
    1
});

#[tokio::test]
async fn callers_that_are_answered_together_share_their_next_sync() {
    let place = Place::new();
    let node = place.start::<Unhurried>().await;
    assert_eq!(node.write(0).await, Ok(1));
    let before = node.status().await.expect("it runs").syncs;
    for round in 0..100 {
        // All callers share one task, because tokio may run the driver between any two tasks.
        let mut writes: Vec<_> = (0..15).map(|_| Box::pin(node.write(0))).collect();
        // The last command is still being applied when the first answer is known.
        writes.push(Box::pin(node.write(2)));
        for write in &mut writes {
            assert!(futures::poll!(write).is_pending());
        }
        writes.remove(0).await.expect("the node leads");
        let answered = writes.into_iter().filter_map(|write| write.now_or_never());
        assert_eq!(answered.filter(Result::is_ok).count(), 15, "round {round}");
    }
    let syncs = node.status().await.expect("it runs").syncs - before;
    // The node also writes the identity of its cluster.
    assert!((100..=102).contains(&syncs), "{syncs}");
}

#[derive(Deserialize, Serialize)]
struct Add {
    number: u64,
}

#[derive(Deserialize, Serialize)]
struct AddTimes {
    number: u64,
    #[serde(default)]
    times: Option<u64>,
}

sum!(Old, Add, |it| it.number);
sum!(New, AddTimes, |it| it.number * it.times.unwrap_or(1));

#[tokio::test]
async fn an_old_program_stops_at_the_first_entry_of_a_newer_one() {
    let place = Place::new();
    let node = place.start::<Old>().await;
    assert_eq!(node.write(Add { number: 1 }).await, Ok(1));
    node.stop().await;
    let node = place.start::<New>().await;
    assert_eq!(node.write(AddTimes { number: 2, times: Some(5) }).await, Ok(11));
    node.stop().await;
    let old = place.start::<Old>().await;
    assert_eq!(old.read(|sum| sum.0).await, Err(ReadError::Stopped));
    let error = old.stopped().await.expect_err("it ignores a field");
    let StopError::Unreadable { reason, .. } = error else { panic!("{error}") };
    assert!(reason.contains("times"), "{reason}");
    assert_eq!(place.start::<New>().await.read(|sum| sum.0).await, Ok(11));
}

#[test]
fn a_program_that_cannot_read_the_log_adds_nothing_to_it() {
    let mut cluster = Cluster::<Old>::of(&[1, 2, 3]);
    cluster.write(1, &Add { number: 1 });

    // The commands of this program are numbers. It writes one before it has seen the log.
    let mut cluster = cluster.restart_as::<Corrected>();
    cluster.is_state_slow = true;
    cluster.write(1, &7);
    cluster.run();
    cluster.is_state_slow = false;
    cluster.run();
    assert!(matches!(cluster.ended(1), Some(Err(StopError::Unreadable { .. }))));

    let mut cluster = cluster.restart_as::<Old>();
    cluster.run();
    cluster.write(1, &Add { number: 1 });
    assert_eq!(cluster.state(1).0, 2);
}

#[test]
fn a_write_waits_for_a_replay_that_is_longer_than_its_timeout() {
    let mut cluster = Cluster::<Old>::of(&[1]);
    cluster.write(1, &Add { number: 1 });

    let mut cluster = cluster.restart_as::<Old>();
    cluster.is_state_slow = true;
    cluster.write(1, &Add { number: 1 });
    for _ in 0..3 {
        cluster.run();
    }
    cluster.is_state_slow = false;
    cluster.run();
    assert_eq!(cluster.state(1).0, 2);
}

/// A command that cannot be read back.
#[derive(Deserialize, Serialize)]
struct Lossy {
    #[serde(skip_serializing)]
    number: u64,
}

sum!(Unwritable, Lossy, |it| it.number);

#[tokio::test]
async fn a_command_that_cannot_be_read_back_is_refused() {
    let place = Place::new();
    let node = place.start::<Unwritable>().await;
    assert_eq!(node.write(Lossy { number: 1 }).await, Err(WriteError::Unreadable));
    assert_eq!(node.read(|sum| sum.0).await, Ok(0));
}

#[tokio::test]
async fn a_panic_in_a_closure_reaches_its_caller_only() {
    let place = Place::new();
    let node = place.start::<Corrected>().await;
    let read = AssertUnwindSafe(node.read(|_| panic!("while reading"))).catch_unwind();
    assert!(read.await.map(|_: Result<(), ReadError>| ()).is_err());
    let waited = AssertUnwindSafe(node.wait_for(|_| panic!("while waiting"))).catch_unwind();
    assert!(waited.await.map(|_: Result<(), ReadError>| ()).is_err());
    assert_eq!(node.write(100).await, Ok(1));
}

#[tokio::test]
async fn more_requests_than_allowed_are_refused_at_once() {
    let place = Place::new();
    let mut config = place.config();
    // The other founder is never started.
    config.peers.insert(NodeId(2), place.ports.addresses()[1].to_string());
    config.max_requests = 2;
    config.request_timeout = Duration::from_millis(300);
    let node = Node::<Corrected>::start(config).await.expect("the port is free");
    let [first, second, third] = [1, 2, 3].map(|number| node.write(number));
    let ended = futures::join!(first, second, third, node.read(|sum| sum.0));
    let full = WriteError::Full { limit: 2 };
    let missing = WriteError::NoLeader;
    assert_eq!((ended.0, ended.1, ended.2), (Err(missing.clone()), Err(missing), Err(full)));
    assert_eq!(ended.3, Err(ReadError::Full { limit: 2 }));
}

/// While it is set, no text is applied.
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

#[expect(clippy::disallowed_methods, reason = "the state has a thread of its own")]
fn wait_until_open() {
    while IS_CLOSED.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_millis(1));
    }
}

sum!(Slow, String, |text| {
    wait_until_open();
    text.len() as u64
});

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_takes_long_stops_neither_the_leader_nor_its_log() {
    let place = Place::new();
    let mut config = place.config();
    // A busy machine must not cause the election that this test looks for.
    config.election_timeout = Duration::from_millis(1500)..Duration::from_millis(1600);
    config.max_command_bytes = 2 << 20;
    let node = Node::<Slow>::start(config).await.expect("the port is free");
    assert_eq!(node.read(|sum| sum.0).await, Ok(0));
    let before = node.status().await.expect("it runs").raft;
    IS_CLOSED.store(true, Ordering::Relaxed);
    // The node lets 16 commands into its log before it knows their time.
    let writes = (0..15).map(|_| {
        let node = node.clone();
        tokio::spawn(async move { node.write("x".repeat(2_000_000)).await })
    });
    let writes: Vec<_> = writes.collect();
    let committed = loop {
        let raft = node.status().await.expect("it runs").raft;
        let is_idle = raft.leader.is_some() && raft.commit_index == raft.last_index;
        if is_idle && before.commit_index.0 + 15 <= raft.commit_index.0 {
            break raft;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    // Two election timeouts.
    tokio::time::sleep(Duration::from_millis(3200)).await;
    let after = node.status().await.expect("it runs").raft;
    IS_CLOSED.store(false, Ordering::Relaxed);
    // A busy disk may have cost a term during the writes, but the wait had no writes.
    assert_eq!((after.term, after.leader), (committed.term, committed.leader));
    // The queue of the state is full. The rest stays in the log.
    let delivered = after.last_delivered.0 - before.last_delivered.0;
    assert!((5..13).contains(&delivered), "{delivered} of {committed:?}");
    let sums = join_all(writes).await.into_iter().map(|it| it.expect("no write panics"));
    assert_eq!(sums.filter_map(Result::ok).max(), Some(30_000_000));
}

/// The folder and the address of a node.
struct Place {
    folder: tempfile::TempDir,
    ports: Ports,
}

impl Place {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("there is a place for a folder");
        Self { folder, ports: Ports::for_test(2) }
    }

    fn config(&self) -> Config {
        let peers = (1..).map(NodeId).zip(self.ports.addresses());
        let mut config = Config::new(NodeId(1), self.folder.path().join(Path::new("data")), peers);
        config.peers.remove(&NodeId(2));
        config.election_timeout = Duration::from_millis(200)..Duration::from_millis(400);
        config.heartbeat_interval = Duration::from_millis(50);
        config.request_timeout = Duration::from_secs(60);
        config
    }

    async fn start<S: StateMachine>(&self) -> Node<S> {
        Node::start(self.config()).await.expect("the port is free")
    }
}
