//! The streams of a `Cluster`.

use std::pin::pin;

use futures::StreamExt as _;
use futures::executor::block_on;
use futures::future::{Either, select};
use quorate_core::Timer as _;
use quorate_membership::cluster::Changes;
use quorate_membership::{Cluster, NodeId};
use quorate_transport::ThreadTimer;

use crate::cluster::{bind, eventually};
use crate::solo::SECOND;

/// Runs `future`, and ends a test that would hang.
#[track_caller]
pub(crate) fn finish<T>(future: impl Future<Output = T>) -> T {
    let timer = ThreadTimer::start().expect("a thread starts");
    // The timer is polled first, so that its wake-up does not hide a lost one.
    match block_on(select(pin!(timer.sleep_until(timer.now() + 60 * SECOND)), pin!(future))) {
        Either::Left(_) => panic!("the future never ends"),
        Either::Right((output, _)) => output,
    }
}

fn start(node: u64, seed: Option<&Cluster>) -> Cluster {
    let (config, socket) = bind(node);
    Cluster::join("test", config, socket, seed.map(Cluster::address).as_slice(), |_| {})
        .expect("it starts")
}

fn rest(changes: Changes) -> Vec<String> {
    finish(changes.map(|change| change.to_string()).collect())
}

#[test]
fn changes_begin_with_the_present_and_end_with_the_cluster() {
    fn owned<T: Send + Sync + Unpin + 'static>(stream: T) -> T {
        stream
    }
    let first = start(1, None);
    first.set("zone", "west".into()).unwrap();
    let second = start(2, Some(&first));
    eventually(|| second.get(NodeId(1), "zone").is_some());
    let mut changes = owned(second.changes());
    first.set("zone", "east".into()).unwrap();
    for expected in ["n2 is up", "n1 is up", "n1 has set zone=west", "n1 has set zone=east"] {
        assert_eq!(finish(changes.next()).unwrap().to_string(), expected);
    }
    first.leave();
    assert_eq!(finish(changes.next()).unwrap().to_string(), "n1 is down: left");
    drop(second);
    assert_eq!(finish(changes.next()), None);
}

#[test]
fn a_change_just_before_the_stream_arrives_once() {
    for _ in 0..50 {
        let member = start(1, None);
        member.set("k", "v".into()).unwrap();
        let changes = member.changes();
        drop(member);
        assert_eq!(rest(changes), ["n1 is up", "n1 has set k=v"]);
    }
}

#[test]
fn a_slow_reader_gets_the_last_value_and_few_others() {
    let member = start(1, None);
    let changes = member.changes();
    for value in 0..20_000 {
        member.set("k", value.to_string().into()).unwrap();
    }
    drop(member);
    let changes = rest(changes);
    assert!(changes.len() <= 4096);
    assert_eq!(changes.last().unwrap(), "n1 has set k=19999");
}
