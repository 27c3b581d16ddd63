//! Replicators at their limits: long reports, garbage, strangers, and rights of former ids.

use quorate_crdt::delta::Digest;
use quorate_crdt::quorate_core::{Instant, NodeId, Output, Protocol as _, Wall, Wire};
use quorate_crdt::{
    BoundedCounter, Config, Crdt, GCounter, LwwMap, Message, OrSet, ReplicaId, Replicator, RwSet,
    Timestamp, WriteError,
};

use crate::cluster::{Cluster, encode};

fn bytes_of(value: &impl Wire) -> usize {
    encode(value).len()
}

/// Returns whether `value` has marks that could be removed if it were the only copy.
pub(crate) fn has_garbage<T: Crdt>(value: &T) -> bool {
    let mut copy = T::new(ReplicaId(0));
    copy.merge(value);
    copy.collect(&[]);
    copy.digest() != value.digest()
}

/// Returns two nodes with a set whose digest is much longer than their limit of 200 bytes.
fn with_many_gaps() -> Cluster<OrSet<u64>> {
    let mut cluster = Cluster::<OrSet<u64>>::new(2, |config| {
        config.max_message_bytes = 200;
        config.max_buffered_bytes = 0;
    });
    cluster.write(0, |set| (0..2000).for_each(|it| set.add(it)));
    cluster.write(0, |set| (0..2000).step_by(2).for_each(|it| _ = set.remove(&it)));
    cluster.run_for(5);
    assert!(2000 < bytes_of(&cluster.value(1).digest()));
    cluster
}

#[test]
fn a_long_digest_makes_no_long_message() {
    let mut cluster = with_many_gaps();
    cluster.write(0, |set| set.remove(&1));
    cluster.write(1, |set| set.add(2));
    cluster.run_for(5);
    assert_eq!(cluster.value(0), cluster.value(1));
    assert!(cluster.value(1).iter().take(3).eq(&[2, 3, 5]));
    assert!(cluster.traffic.longest_bytes < 300, "{:?}", cluster.traffic);
}

#[test]
fn many_removals_make_no_long_record() {
    let mut cluster = with_many_gaps();
    let longest = cluster.nodes.iter().flat_map(|node| &node.log).map(bytes_of).max();
    assert!(longest.is_some_and(|bytes| bytes < 300), "{longest:?}");
    for at in 0..2 {
        cluster.restart(at);
        assert_eq!(cluster.value(0), cluster.value(1));
    }
}

#[test]
fn an_element_that_fits_no_record_is_refused() {
    let mut cluster = Cluster::<OrSet<bytes::Bytes>>::new(1, |_| {});
    let limit = cluster.nodes[0].config.max_entry_bytes;
    let replicator = &mut cluster.nodes[0].replicator;
    let written = replicator.write(cluster.now, |set| {
        set.add("tea".into());
        set.add(vec![7; 17_000_000].into());
    });
    assert_eq!(written, Err(WriteError::TooLarge { bytes: 17_000_022, max: limit }));
    assert_eq!(replicator.value().digest(), Digest::default());

    // The longest element fits into a record of `quorate-wal`.
    cluster.write(0, |set| set.add(vec![7; limit - 22].into()));
    assert!(cluster.nodes[0].log.iter().all(|record| bytes_of(record) <= 16 << 20));
}

#[test]
fn an_element_of_a_peer_that_fits_no_record_is_ignored_and_counted() {
    let mut cluster = Cluster::<OrSet<String>>::new(2, |config| {
        config.max_entry_bytes = if config.node == NodeId(0) { 1000 } else { 100 };
    });
    cluster.write(0, |set| set.add("x".repeat(500)));
    cluster.run_for(60);
    assert!(cluster.value(1).is_empty());
    assert!((1..15).contains(&cluster.nodes[1].replicator.stats().invalid));
}

#[test]
fn garbage_goes_when_an_absent_member_is_removed() {
    let mut cluster = Cluster::<RwSet<u64>>::new(3, |_| {});
    cluster.isolate(2);
    cluster.write(0, |set| set.remove(&1));
    cluster.run_for(70);
    assert!(has_garbage(cluster.value(0)));
    for node in &mut cluster.nodes[..2] {
        node.replicator.set_members(cluster.now, [0, 1].map(NodeId));
    }
    cluster.run_for(70);
    assert!(!has_garbage(cluster.value(0)));
}

/// Each report names changes that are still on their way.
#[test]
fn garbage_goes_while_all_members_keep_writing() {
    let mut cluster = Cluster::<RwSet<u64>>::new(3, |_| {});
    cluster.write(0, |set| set.remove(&1));
    for _ in 0..500 {
        (0..3).for_each(|at| cluster.write(at, |set| set.add(2)));
        cluster.step();
    }
    assert!(!has_garbage(cluster.value(0)));
}

#[test]
fn changes_travel_through_the_center_of_a_star() {
    let mut cluster = Cluster::<RwSet<u64>>::new(3, |config| {
        config.peers = (config.node != NodeId(0)).then(|| [NodeId(0)].into());
    });
    cluster.write(1, |set| set.add(1));
    cluster.write(2, |set| set.add(2));
    cluster.run_for(1);
    assert!((0..3).all(|at| cluster.value(at).iter().eq(&[1, 2])));
}

/// Returns three nodes. Node 1 has received the right to subtract 4, and has never written.
fn with_received_rights() -> Cluster<BoundedCounter> {
    let mut cluster = Cluster::<BoundedCounter>::new(3, |_| {});
    cluster.write(0, |quota| quota.add(10));
    cluster.run_for(1);
    let to = cluster.nodes[0].replicator.replica_of(NodeId(1)).expect("the peer has answered");
    assert_eq!(cluster.write(0, |quota| quota.transfer(to, 4)), Ok(()));
    cluster.run_for(1);
    cluster
}

#[test]
fn received_rights_survive_restarts() {
    let mut cluster = with_received_rights();
    // Without the answer of this peer, each run writes under a new id.
    cluster.isolate(2);
    for left in [3, 2] {
        cluster.restart(1);
        cluster.run_for(1);
        assert!(cluster.write(1, |quota| quota.subtract(5)).is_err());
        assert_eq!(cluster.write(1, |quota| quota.subtract(1)), Ok(()));
        assert_eq!(cluster.value(1).rights(), left);
        cluster.run_for(1);
    }
}

#[test]
fn a_restarted_node_moves_no_rights_until_a_peer_has_answered() {
    let mut cluster = with_received_rights();
    let owner = cluster.nodes[0].replicator.replica_of(NodeId(0)).unwrap();
    cluster.isolate(1);
    cluster.restart(1);
    cluster.run_for(1);

    let now = cluster.now;
    let node = &mut cluster.nodes[1].replicator;
    assert_eq!(node.write(now, |quota| quota.add(1)), Ok(()));
    node.renew(now);
    assert_eq!(node.write(now, |quota| quota.subtract(1)), Err(WriteError::Unconfirmed));
    assert_eq!(node.write(now, |quota| quota.transfer(owner, 1)), Err(WriteError::Unconfirmed));
    assert_eq!(node.write(now, |quota| quota.take_over(owner)), Err(WriteError::Unconfirmed));

    cluster.cut.clear();
    cluster.run_for(5);
    assert_eq!(cluster.write(1, |quota| quota.subtract(5)), Ok(()));
}

#[test]
fn received_rights_survive_a_renewal() {
    let mut cluster = with_received_rights();
    let replicator = &mut cluster.nodes[1].replicator;
    let former = replicator.replica_of(NodeId(1));
    replicator.renew(cluster.now);
    assert_ne!(replicator.replica_of(NodeId(1)), former);
    assert_eq!(replicator.value().rights(), 4);
}

/// Returns all messages that node 0 sends for one change of a counter.
fn messages_of_a_counter() -> Vec<Message> {
    let mut cluster = Cluster::<GCounter>::new(2, |_| {});
    cluster.write(0, |counter| counter.add(1));
    let mut sent = Vec::new();
    for _ in 0..20 {
        cluster.step();
        for mut frame in cluster.frames_from(0) {
            sent.push(Message::decode(&mut frame).expect("it was just encoded"));
        }
    }
    sent
}

#[test]
fn changes_of_another_type_are_ignored_and_counted() {
    let mut cluster = Cluster::<OrSet<u64>>::new(2, |_| {});
    let replicator = &mut cluster.nodes[1].replicator;
    for message in messages_of_a_counter() {
        replicator.handle_message(cluster.now, NodeId(0), message);
    }
    assert_eq!(replicator.stats().invalid, 1);
    assert_eq!(replicator.value().digest(), Digest::default());
}

#[test]
fn strangers_do_not_grow_a_full_queue() {
    let mut cluster = Cluster::<GCounter>::new(1, |config| config.max_outputs = 5);
    let replicator = &mut cluster.nodes[0].replicator;
    for message in messages_of_a_counter().into_iter().cycle().take(100) {
        replicator.handle_message(cluster.now, NodeId(9), message);
    }
    assert_eq!(replicator.stats().strangers, 100);
    assert_eq!(std::iter::from_fn(|| replicator.poll_output()).count(), 5);
}

#[test]
#[should_panic(expected = "must not replace the value")]
fn a_write_must_not_replace_the_value() {
    let mut cluster = Cluster::<GCounter>::new(1, |_| {});
    cluster.write(0, |counter| *counter = GCounter::new(ReplicaId(1)));
}

/// Both copies remove an element and add it again. Each then sees only the removal of the other.
#[test]
fn a_deletion_stays_until_all_have_seen_it() {
    let time = |seconds: u64| Timestamp::floor(Wall(seconds * 1_000_000_000));
    let [mut one, mut other] = [1, 2].map(|id| LwwMap::new(ReplicaId(id)));
    one.delete(&"color", time(9)).unwrap();
    one.collect(&[other.digest()]);
    other.put("color", "red", time(5)).unwrap();
    one.merge(&other);
    assert_eq!(one.get(&"color"), None);
}

/// Also if the log is written again, whose records come after those of the change.
#[test]
fn a_write_is_durable_at_its_delivery_and_not_before() {
    let now = Instant::default();
    let mut config = Config::new(NodeId(1), []);
    config.max_message_bytes = 100;
    let mut set: Replicator<OrSet<u64>> = Replicator::new(config, [], 1, now);
    for number in 0..100 {
        set.write(now, |set| set.add(number)).unwrap();
        let own_write = set.last_write();
        let mut is_delivered = false;
        let mut writes = std::collections::VecDeque::new();
        loop {
            match set.poll_output() {
                Some(Output::Persist { write, .. }) => writes.push_back(write),
                Some(Output::Deliver(_)) => is_delivered = true,
                Some(_) => {}
                None => {
                    assert_eq!(set.is_durable(own_write), is_delivered, "{number}");
                    let Some(write) = writes.pop_front() else { break };
                    set.handle_persisted(now, write);
                }
            }
        }
        assert!(is_delivered);
    }
    assert!(set.first_needed().0 > 0, "the log was written again");
}

#[test]
fn an_add_that_has_lost_stays_until_all_have_seen_it() {
    let mut sets = [1, 2].map(|id| RwSet::new(ReplicaId(id)));
    let removals = sets.each_mut().map(|set| {
        set.remove(&"tea");
        let removal = (set.diff(&Digest::default()), set.digest());
        set.add("tea");
        removal
    });
    for (set, (removal, digest)) in sets.iter_mut().rev().zip(removals) {
        assert!(set.apply(removal));
        assert!(!set.contains(&"tea"));
        set.collect(&[digest]);
    }
    let [mut one, other] = sets;
    one.merge(&other);
    assert!(one.contains(&"tea"), "each removal was followed by an add");
}

#[test]
fn transferred_rights_leave_the_sender() {
    let mut sender = BoundedCounter::new(ReplicaId(1));
    sender.add(10);
    assert_eq!(sender.transfer(ReplicaId(2), 4), Ok(()));
    assert_eq!(sender.rights(), 6);
    assert!(sender.subtract(7).is_err());

    let mut receiver = BoundedCounter::new(ReplicaId(2));
    receiver.merge(&sender);
    assert_eq!(receiver.rights(), 4);
    assert_eq!(receiver.value(), 10);
}
