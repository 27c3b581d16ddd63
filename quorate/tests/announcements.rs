//! A leader saves the announcement of a commit only if no caller at a follower has to wait.

use std::time::Duration;

use quorate::NodeId;
use quorate::quorate_consensus::raft::ReadPolicy;
use quorate::quorate_core::{Output, Protocol as _};

use crate::lockstep::Cluster;

#[test]
fn followers_learn_of_occasional_writes_at_once() {
    let mut nodes = Nodes::new();
    for _ in 0..100 {
        nodes.write_at(nodes.leader);
        assert_eq!(nodes.lag(), 0);
        nodes.pause(2 * MAX_DELAY);
    }
}

#[test]
fn the_last_write_of_a_loop_is_announced_after_a_short_wait() {
    let mut nodes = Nodes::after_a_loop();
    let deadline = nodes.cluster.relay(nodes.leader.0).poll_timeout();
    assert_eq!(deadline, Some(nodes.cluster.now + MAX_DELAY));

    nodes.pause(MAX_DELAY);
    assert_eq!(nodes.lag(), 0);
}

#[test]
fn a_write_at_a_follower_waits_for_no_deferred_announcement() {
    let mut nodes = Nodes::after_a_loop();
    nodes.write_at(nodes.follower);
    assert_eq!(nodes.lag(), 0);
}

#[test]
fn a_forwarded_request_ends_the_wait_even_if_it_is_never_committed() {
    let mut nodes = Nodes::after_a_loop();
    let now = nodes.cluster.now;
    let (relay, application) = nodes.cluster.nodes.get_mut(&nodes.follower).unwrap();
    let _written = application.write(relay, now, &());
    let Some(Output::Send { message, .. }) = relay.poll_output() else { panic!("not forwarded") };

    let (leader, _) = nodes.cluster.nodes.get_mut(&nodes.leader).unwrap();
    leader.handle_message(now, nodes.follower, message);
    assert!(leader.poll_timeout() > Some(now + MAX_DELAY));
    let first = leader.poll_output();
    assert!(matches!(first, Some(Output::Send { .. })), "the announcement precedes the new entry");
}

#[test]
fn a_read_at_a_follower_waits_for_no_deferred_announcement() {
    let mut nodes = Nodes::after_a_loop();
    let (relay, application) = nodes.cluster.nodes.get_mut(&nodes.follower).unwrap();
    let mut read = application.read(relay, nodes.cluster.now, ReadPolicy::Index);
    nodes.pause(Duration::ZERO);

    assert!(matches!(read.try_recv(), Ok(Some(Ok(_)))));
    assert_eq!(nodes.lag(), 0);
}

#[test]
fn a_writer_that_waits_for_a_follower_is_rarely_delayed() {
    let mut nodes = Nodes::new();
    let mut delays = 0;
    for _ in 0..2000 {
        nodes.write_at(nodes.leader);
        if nodes.lag() > 0 {
            delays += 1;
            nodes.pause(MAX_DELAY);
        }
    }
    // The streaks have 32, 64, 128, 256 and 512 writes.
    assert_eq!(delays, 5);
}

struct Nodes {
    cluster: Cluster,
    leader: NodeId,
    follower: NodeId,
}

impl Nodes {
    fn new() -> Self {
        let cluster = Cluster::of(&[1, 2, 3]);
        let leader = cluster.leader(1).expect("the cluster has run");
        Self { cluster, leader, follower: NodeId(leader.0 % 3 + 1) }
    }

    fn after_a_loop() -> Self {
        let mut nodes = Self::new();
        for _ in 0..100 {
            nodes.write_at(nodes.leader);
        }
        assert_eq!(nodes.lag(), 1, "the announcement is deferred");
        nodes
    }

    /// Makes a write, which must succeed without any timeout.
    fn write_at(&mut self, node: NodeId) {
        let (relay, application) = self.cluster.nodes.get_mut(&node).expect("it runs");
        let mut written = application.write(relay, self.cluster.now, &());
        self.pause(Duration::ZERO);
        assert!(matches!(written.try_recv(), Ok(Some(Ok(())))));
    }

    /// Lets `time` pass, and delivers all messages.
    fn pause(&mut self, time: Duration) {
        self.cluster.run_after(time);
        for _ in 0..5 {
            self.cluster.run_after(Duration::ZERO);
        }
    }

    /// Returns the number of entries that the leader has applied, and the follower has not.
    fn lag(&self) -> u64 {
        let applied = |node| self.cluster.nodes[&node].1.state().0;
        applied(self.leader).0 - applied(self.follower).0
    }
}

const MAX_DELAY: Duration = Duration::from_millis(2);
