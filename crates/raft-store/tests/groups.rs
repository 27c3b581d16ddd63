//! Tests of the rules by which groups sleep, wake and end their doubt.

mod cluster;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::groups::{Config, Groups, Message, ReplicaId};
use quorate_consensus::raft::{self, Raft, ReadPolicy, Role};
use quorate_consensus::{Index, Membership, Protocol as _, Term};
use quorate_core::Wire;
use quorate_wal::Memory;

use self::cluster::{Cluster, Setup};
use crate::group_store::{corrupt_last_record, open};

fn encode(value: &impl Wire) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    value.encode(&mut bytes);
    bytes.to_vec()
}

/// Returns the frame as a node with a failed disk sends it.
fn without_beat(message: &Message) -> Message {
    let mut bytes = encode(message);
    bytes[1] = 0;
    Message::decode(&mut bytes.into()).expect("it is valid")
}

#[test]
fn many_idle_groups_send_as_much_as_one() {
    let [one, many] = [1, 200].map(|groups| {
        let mut cluster = Cluster::asleep_with(Setup { groups, ..Setup::default() });
        cluster.sent.clear();
        cluster.run(15_000);
        assert!(cluster.sent.iter().all(|(_, _, frame)| frame.is_empty()));
        cluster.sent.len()
    });
    assert_eq!([one, many], [600, 600]);
}

#[test]
fn a_late_order_is_refused_after_a_later_entry() {
    let mut cluster = Cluster::asleep();
    let order = cluster.frames(1, 2, "Sleep").remove(0);
    let index = cluster.write(1);
    cluster.run(200);
    assert_eq!(cluster.status(2).commit_index, index);
    cluster.deliver(1, 2, order);
    assert!(cluster.sleepers().is_empty());
}

#[test]
fn an_order_is_refused_without_beats_of_its_start() {
    let mut cluster = Cluster::asleep();
    let order = cluster.frames(1, 2, "Sleep").remove(0);
    cluster.start(1);
    cluster.run(200);
    assert!(cluster.sleepers().is_empty());
    cluster.deliver(1, 2, without_beat(&order));
    assert!(cluster.sleepers().is_empty());

    // The late frame is itself a beat of the former start, until the next beat of the new one.
    cluster.deliver(1, 2, order);
    cluster.run(200);
    assert!(cluster.sleepers().is_empty());
}

#[test]
fn a_group_sleeps_only_when_all_have_the_whole_log() {
    let mut cluster = Cluster::asleep();
    cluster.is_lost = |_, to, text| to == 3 && text.contains("Append");
    cluster.sent.clear();
    let index = cluster.write(1);
    cluster.run(3_000);
    assert!(cluster.frames(1, 2, "Sleep").is_empty());
    cluster.is_lost = |_, _, _| false;
    cluster.run(3_000);
    assert_eq!(cluster.status(3).last_delivered, index);
    assert_eq!(cluster.sleepers(), [1, 2, 3]);
}

#[test]
fn an_open_read_keeps_the_group_awake_under_its_leader() {
    for node in [1, 2] {
        let mut cluster = Cluster::asleep();
        assert!(!cluster.read(node, ReadPolicy::AtLeast(Index(9))));
        cluster.run(5_000);
        assert!(!cluster.sleepers().contains(&node));
        assert_eq!(cluster.raft(2).stats().campaigns, 0);
    }
}

#[test]
fn a_silent_node_is_ignored_and_wakes_the_group_at_its_return() {
    let mut cluster = Cluster::asleep();
    cluster.nodes.remove(&3);
    let index = cluster.write(1);
    cluster.run(3_000);
    assert_eq!(cluster.sleepers(), [1, 2]);
    cluster.start(3);
    // Less than an election timeout, so no campaign wakes the leader.
    cluster.run(900);
    assert_eq!(cluster.status(3).last_delivered, index);
}

#[test]
fn a_leader_does_not_sleep_while_a_quorum_is_silent() {
    let mut cluster = Cluster::asleep_with(Setup {
        tune: |config| config.silent_after = Duration::from_millis(200),
        ..Setup::default()
    });
    cluster.write(1);
    cluster.run(20);
    cluster.is_lost = |_, to, _| to == 1;
    cluster.run(10_000);
    assert!([2, 3].iter().any(|node| cluster.status(*node).role == Role::Leader));
}

#[test]
fn a_follower_votes_at_once_if_the_node_of_its_leader_is_dead() {
    let mut cluster = Cluster::asleep();
    cluster.nodes.remove(&1);
    let silent_at = cluster.groups(2).heard_at(1) + Duration::from_secs(1);
    while cluster.now < silent_at {
        cluster.run(10);
    }
    assert_eq!(cluster.sleepers(), [2, 3]);
    cluster.raft(3).campaign(silent_at);
    cluster.run(0);
    assert_eq!(cluster.status(3).role, Role::Leader);
}

#[test]
fn the_groups_of_a_dead_node_elect_leaders_at_different_times() {
    let mut cluster = Cluster::asleep_with(Setup { groups: 50, ..Setup::default() });
    cluster.nodes.remove(&1);
    let [early, late] = [1_300, 3_700].map(|millis| {
        cluster.run(millis);
        let replicas = cluster.nodes.values().flat_map(|(groups, _)| groups.iter());
        replicas.filter(|(_, raft)| raft.status().role == Role::Leader).count()
    });
    assert!((1..40).contains(&early), "{early}");
    assert_eq!(late, 50);
}

#[test]
fn a_follower_does_not_help_to_depose_a_working_leader() {
    let mut cluster = Cluster::asleep();
    cluster.is_lost = |from, to, _| matches!((from, to), (1, 3) | (3, 1));
    cluster.run(60_000);
    assert!(cluster.raft(3).stats().campaigns > 10);
    assert_eq!(cluster.status(2).term, Term(1));
    assert_eq!(cluster.status(1).role, Role::Leader);
}

#[test]
fn a_woken_follower_keeps_a_contact_that_is_later_than_the_last_beat() {
    let mut cluster = Cluster::asleep();
    let order = cluster.frames(1, 2, "Sleep").remove(0);
    cluster.is_lost = |from, _, _| from == 1;
    cluster.run(700);
    cluster.sent.clear();
    cluster.read(1, ReadPolicy::Index);
    let heartbeat = cluster.frames(1, 2, "Heartbeat").remove(0);
    cluster.deliver(1, 2, without_beat(&heartbeat));
    cluster.deliver(1, 2, without_beat(&order));
    assert!(cluster.sleepers().contains(&2));
    cluster.run(600);
    let now = cluster.now;
    cluster.raft(3).campaign(now);
    assert!(cluster.read(1, ReadPolicy::Lease));
    assert_eq!(cluster.status(2).term, Term(1));
}

#[test]
fn a_woken_leader_has_time_for_its_quorum_check_but_no_lease() {
    let mut cluster = Cluster::asleep();
    cluster.is_lost = |_, _, text| text != "NodeBeat";
    assert!(!cluster.read(1, ReadPolicy::Lease));
    assert!(!cluster.read(1, ReadPolicy::Lease), "the first read has woken the leader");
    cluster.run(900);
    assert_eq!(cluster.status(1).role, Role::Leader);
    cluster.run(200);
    assert_eq!(cluster.status(1).role, Role::Follower);
}

#[test]
fn a_woken_leader_does_not_sleep_before_a_quorum_has_answered() {
    let mut cluster = Cluster::asleep();
    cluster.is_lost = |_, _, text| text != "NodeBeat";
    cluster.start(3);
    cluster.run(1_200);
    assert_eq!(cluster.status(1).role, Role::Follower);
}

#[test]
fn beats_make_no_state_recent() {
    let mut cluster = Cluster::asleep();
    let policy = ReadPolicy::Stale { max_age: Duration::from_secs(1), max_lag: u64::MAX };
    for node in [1, 2] {
        assert!(!cluster.read(node, policy));
    }
    assert!(cluster.read(2, ReadPolicy::Index));
    assert!(cluster.read(1, policy));
}

#[test]
fn a_node_with_a_failed_disk_sends_no_beats_and_loses_its_idle_groups() {
    for is_full in [false, true] {
        let mut cluster = Cluster::asleep_with(Setup { groups: 2, ..Setup::default() });
        let now = cluster.now;
        cluster.stalled = Some(1);
        cluster.write(1);
        cluster.groups(1).handle_storage_full(now, is_full);
        cluster.run(15_000);
        let patience = Duration::from_secs(if is_full { 0 } else { 4 });
        assert!(cluster.groups(2).heard_at(1) <= now + patience);
        let idle = cluster.groups(2).get(ReplicaId { node: 2, number: 1 }).expect("it runs");
        assert!(idle.status().leader.is_some_and(|it| ReplicaId::of(it).node != 1), "{is_full}");
    }
}

#[test]
fn a_voter_or_a_learner_that_misses_the_order_wakes_the_others() {
    for voters in [3, 2] {
        let mut cluster = Cluster::asleep_with(Setup { voters, ..Setup::default() });
        cluster.is_lost = |_, to, text| to == 3 && text.contains("Sleep");
        cluster.write(1);
        cluster.run(900);
        assert_eq!(cluster.sleepers(), [1, 2]);
        cluster.is_lost = |_, _, _| false;
        cluster.run(5_000);
        assert_eq!(cluster.sleepers(), [1, 2, 3]);
        assert_eq!(cluster.status(1).term, Term(1));
    }
}

#[test]
fn a_message_creates_no_replica() {
    let mut cluster = Cluster::asleep();
    cluster.groups(3).remove(ReplicaId { node: 3, number: 0 });
    cluster.write(1);
    let stats = cluster.groups(3).stats();
    assert_eq!([stats.replicas, stats.sleeping], [0, 0]);
    assert!(stats.dropped > 0);
    assert!(cluster.nodes[&3].1.replicas().is_empty());
}

/// Nodes 1 and 2 commit entry 2. Node 1 stops, and node 2 loses the entry.
fn in_doubt() -> Cluster {
    let mut cluster = Cluster::asleep();
    cluster.is_lost = |_, to, _| to == 3;
    cluster.write(1);
    assert_eq!(cluster.status(1).commit_index, Index(2));
    cluster.nodes[&2].1.wal().clone().abandon();
    cluster.nodes.retain(|node, _| *node == 3);
    corrupt_last_record(&cluster.disks[&2]);
    cluster.start(2);
    assert_eq!(cluster.status(2).last_index, Index(1));
    cluster.is_lost = |_, _, _| false;
    cluster
}

#[test]
fn a_replica_in_doubt_elects_no_leader_that_lacks_a_committed_entry() {
    let mut cluster = in_doubt();
    cluster.run(10_000);
    cluster.is_lost = |from, _, text| from == 1 && !text.contains("Tell");
    cluster.start(1);
    cluster.run(10_000);
    assert_eq!(cluster.frames(1, 2, "Tell").len(), 2, "each voter is asked twice");
    assert_eq!(cluster.status(3).term, Term(1));
    assert_eq!(cluster.groups(2).stats().in_doubt, 1);
    cluster.is_lost = |_, _, _| false;
    cluster.run(10_000);
    assert_eq!(cluster.groups(2).stats().in_doubt, 0);
    assert_eq!(cluster.raft(2).term_at(Index(2)), Some(Term(1)));
    assert_eq!(cluster.sleepers(), [1, 2, 3]);
}

#[test]
fn an_empty_replica_in_doubt_learns_the_voters_and_asks_them() {
    let mut cluster = in_doubt();
    let config = raft::Config::new(ReplicaId { node: 2, number: 0 }.member());
    let mut raft = Raft::new(config, Membership::default(), 1, cluster.now).expect("it is valid");
    raft.doubt();
    let mut groups = Groups::new(Config::new(2), 2, cluster.now);
    groups.insert(cluster.now, raft);
    cluster.nodes.insert(2, (groups, open(&Memory::new())));
    cluster.run(10_000);
    assert_eq!(cluster.status(3).term, Term(1));
    cluster.start(1);
    cluster.run(10_000);
    assert_eq!(cluster.raft(2).term_at(Index(2)), Some(Term(1)));
    assert_eq!(cluster.sleepers(), [1, 2, 3]);
}

#[test]
fn a_repeated_answer_does_not_count_for_the_second_round() {
    let mut cluster = in_doubt();
    cluster.is_lost = |from, _, text| from == 1 && text.contains("Tell");
    cluster.start(1);
    cluster.run(100);
    let answer = cluster.frames(1, 2, "Tell").remove(0);
    for _ in 0..10 {
        cluster.deliver(1, 2, answer.clone());
        cluster.run(1_000);
    }
    assert!(cluster.status(2).is_in_doubt);
}

#[test]
fn a_replica_in_doubt_gives_up_a_voter_that_stays_silent() {
    let mut cluster = in_doubt();
    cluster.run(299_000);
    assert_eq!(cluster.status(3).leader, None);
    cluster.run(10_000);
    assert_eq!(cluster.sleepers(), [2, 3]);
}

#[test]
fn a_replica_that_asks_again_follows_the_leader_of_a_later_term() {
    let mut cluster = in_doubt();
    // The replica on n2 hears its first leader, but gets no entry from it.
    cluster.is_lost = |_, to, text| to == 2 && text.contains("Append") && !text.contains("[]");
    cluster.start(1);
    cluster.run(10_000);
    assert!(cluster.status(2).is_in_doubt && cluster.status(2).leader.is_some());

    // The leader changes while n2 hears only the nodes, and the answers to its questions.
    cluster.is_lost = |_, to, text| to == 2 && text != "NodeBeat" && !text.contains("Tell");
    let former = ReplicaId::of(cluster.status(2).leader.expect("it was checked")).node;
    let now = cluster.now;
    cluster.raft(former).transfer_leadership(now, None).expect("it leads");
    cluster.run(310_000);
    assert_eq!(cluster.status(4 - former).role, Role::Leader);
    assert_eq!(cluster.status(2).term, cluster.status(1).term);

    cluster.is_lost = |_, _, _| false;
    cluster.run(10_000);
    assert_eq!(cluster.sleepers(), [1, 2, 3]);
}

#[test]
fn frames_have_the_documented_format() {
    let words = |words: &[u64]| Vec::from_iter(words.iter().flat_map(|it| it.to_le_bytes()));
    let inner = raft::Message { term: Term(3), body: raft::Body::TimeoutNow };
    let rows = [
        (1, encode(&inner), inner.to_string()),
        (2, words(&[7, 3]), "Sleep last=7@3".into()),
        (3, vec![], "Wake".into()),
        (4, words(&[9]), "Ask".into()),
        (5, [words(&[9, 4, 7, 3]), vec![1], words(&[2])].concat(), "Tell term=4 last=7@3".into()),
    ];
    for (kind, body, text) in rows {
        let head = vec![1, 1, 42, 0, 0, 0, 0, 0, 0, 0, 1, 5, 0, 0, 0, 6, 0, 0, 0, kind];
        let bytes = Bytes::from([head, body].concat());
        let frame = Message::decode(&mut bytes.clone()).expect("it is valid");
        assert_eq!(frame.to_string(), format!("{text} (5 to 6)"));
        assert_eq!(encode(&frame), bytes);
        for end in 0..bytes.len() {
            assert!(Message::decode(&mut bytes.slice(..end)).is_err(), "{text}: {end}");
        }
        // The version, the flag, the count and the kind.
        for at in [0, 1, 10, 19] {
            let mut wrong = bytes.to_vec();
            wrong[at] = 99;
            assert!(Message::decode(&mut wrong.into()).is_err(), "{text}: {at}");
        }
    }
}
