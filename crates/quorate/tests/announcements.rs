//! A leader saves the announcement of a commit only if no caller at a follower has to wait.

use std::time::Duration;

use quorate::NodeId;
use quorate::quorate_consensus::raft::ReadPolicy;
use quorate::quorate_core::{Output, Protocol as _};
use quorate::simulated::Application;

use crate::lockstep::{Cluster, Empty};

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
fn the_only_voter_announces_its_last_commit_to_a_reader_when_it_stops() {
    let mut nodes = Nodes::with_a_reader();
    nodes.write_in_a_loop();

    let (relay, _) = nodes.cluster.nodes.get_mut(&nodes.leader).unwrap();
    Application::<Empty>::stop(relay, nodes.cluster.now);
    nodes.cluster.run_after(Duration::ZERO);

    assert!(matches!(nodes.cluster.ended(nodes.leader.0), Some(Ok(()))));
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
fn a_follower_answers_stale_reads_throughout_a_long_loop() {
    let mut nodes = Nodes::after_a_loop();
    // The proof of an age spans three heartbeats, and Raft adds a margin for clock drift.
    let policy = ReadPolicy::Stale { max_age: 4 * HEARTBEAT_INTERVAL, max_lag: u64::MAX };
    let end = nodes.cluster.now + 10 * HEARTBEAT_INTERVAL;

    while nodes.cluster.now < end {
        nodes.write_at(nodes.leader);
        let (relay, application) = nodes.cluster.nodes.get_mut(&nodes.follower).unwrap();
        let mut read = application.read(relay, nodes.cluster.now, policy);
        nodes.pause(MAX_DELAY / 2);
        assert!(matches!(read.try_recv(), Ok(Some(Ok(_)))));
    }

    nodes.write_at(nodes.leader);
    assert_eq!(nodes.lag(), 1, "announcements are still deferred");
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

    fn with_a_reader() -> Self {
        let mut cluster = Cluster::of(&[1]);
        cluster.start(2, &[]);
        let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it runs");
        drop(application.add_reader(relay, cluster.now, NodeId(2)));
        cluster.run();
        Self { cluster, leader: NodeId(1), follower: NodeId(2) }
    }

    fn after_a_loop() -> Self {
        let mut nodes = Self::new();
        nodes.write_in_a_loop();
        nodes
    }

    fn write_in_a_loop(&mut self) {
        for _ in 0..100 {
            self.write_at(self.leader);
        }
        assert_eq!(self.lag(), 1, "the announcement is deferred");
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
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(150);
