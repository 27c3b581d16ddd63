//! Callers that wait for a state.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, join, select};
use quorate::quorate_core::Timer as _;

use crate::scripts::Cluster;

#[test]
fn a_change_after_the_first_look_is_seen() {
    let mut cluster = Cluster::new();
    let node = cluster.node("follower").expect("there is a leader");
    let waited = node.wait_for(|list| list.0.get(1).cloned());
    let written = async {
        node.write("tea".to_owned()).await?;
        node.write("milk".to_owned()).await
    };
    let seen = run_for_a_minute(&mut cluster, join(waited, written));
    assert_eq!(seen, Some((Ok("milk".to_owned()), Ok(2))));
}

#[test]
fn after_a_restart_the_first_look_shows_all_that_was_written() {
    let mut cluster = Cluster::new();
    for word in ["tea", "milk"] {
        cluster.write("n1", word.to_owned(), None).expect("the nodes run");
    }
    let follower = cluster.find("follower").expect("there is a leader");
    cluster.kill(follower);
    cluster.start(follower).expect("the disk is good");
    let node = cluster.node(&follower.to_string()).expect("it was started");
    assert_eq!(cluster.run(node.wait_for(|list| Some(list.0.len()))), Ok(2));
}

#[test]
fn a_change_that_comes_with_a_snapshot_is_seen() {
    let mut cluster = Cluster::new();
    let leader = cluster.node("leader").expect("there is a leader");
    let follower = cluster.find("follower").expect("there is a leader");
    let node = cluster.node(&follower.to_string()).expect("it runs");
    // Afterwards, the follower has caught up once, and waits for no check of its state.
    cluster.wait(Duration::from_secs(3));
    cluster.cut(follower);
    // The last write begins a snapshot, and the leader drops what the follower lacks.
    let mut length = 0;
    loop {
        length = cluster.run(leader.write("x".repeat(900_000))).expect("two nodes run").max(length);
        cluster.wait(Duration::from_millis(200));
        let raft = cluster.run(leader.status()).expect("it runs").raft;
        if 4 < raft.start_index.0 && raft.snapshot_index == raft.last_index {
            break;
        }
    }
    cluster.heal();
    let waited = node.wait_for(move |list| (list.0.len() == length).then_some(()));
    assert_eq!(run_for_a_minute(&mut cluster, waited), Some(Ok(())));
}

/// Returns `None` if `waited` takes more than a minute of virtual time.
fn run_for_a_minute<T>(cluster: &mut Cluster, waited: impl Future<Output = T>) -> Option<T> {
    let timer = cluster.time.timer();
    let end = timer.sleep_until(timer.now() + Duration::from_secs(60));
    match cluster.run(select(pin!(waited), pin!(end))) {
        Either::Left((result, _)) => Some(result),
        Either::Right(_) => None,
    }
}
