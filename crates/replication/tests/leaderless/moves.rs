//! Nodes join and leave, and keys move between them.

use quorate_core::{NodeId, Protocol as _, WriteId};
use quorate_replication::Copies::{All, One, Quorum};
use quorate_replication::leaderless::{
    Condition, Config, ConfigError, Context, Failed, Record, Refused, Store,
};

use super::cluster::{Cluster, bytes, ids, placement, ranges, text};

#[test]
fn a_new_node_receives_each_key_of_its_share_once() {
    let mut cluster = with_spares(1);
    cluster.fill(1, 1000, &"v".repeat(1000));
    cluster.run(30);
    cluster.sent.clear();

    cluster.move_to(1, placement(":123 3:124 5:134 7:234"));

    let keys: Vec<_> = cluster.stores().map(|store| store.status().keys).collect();
    assert_eq!(keys, [667, 778, 778, 777]);
    assert_eq!(cluster.store(4).stats().exchanged_keys, 777);
    assert!(cluster.sent_bytes() < 777 * 1100, "{}", cluster.sent_bytes());

    // Replicas compare only the keys that they share.
    cluster.sent.clear();
    cluster.run(40);
    assert!(cluster.sent.iter().all(|packet| !packet.message.to_string().contains("Sums")));
}

#[test]
fn a_request_in_a_move_needs_both_quorums() {
    for (down, coordinator) in [([4, 5], 1), ([1, 2], 4)] {
        let mut cluster = with_spares(2);
        cluster.begin_move(3, placement(":345"));
        cluster.crash(down[0]);
        cluster.put(coordinator, "k", "red", Quorum).unwrap();

        cluster.crash(down[1]);
        let too_few = Err(Failed::TooFew { answered: 1, needed: 2 });
        assert_eq!(cluster.get(coordinator, "k", Quorum), too_few);
        assert_eq!(cluster.replace(coordinator, "blue", &Context::default(), Quorum), too_few);
    }
}

#[test]
fn a_coordinator_with_an_old_layout_learns_the_new_one_before_its_write_counts() {
    let mut cluster = with_spares(1);
    cluster.crash(1);
    cluster.begin_move(2, placement(":4"));
    cluster.isolate(1);
    cluster.start(1);

    let now = cluster.now;
    let request = cluster.store(1).put(now, bytes("k"), bytes("red"), Quorum).unwrap();
    cluster.cut.clear();
    cluster.wait(1, request).unwrap();
    assert_eq!(text(&cluster.store(4).peek(b"k")), "red");
}

#[test]
fn a_write_counts_its_copies_again_under_a_new_layout() {
    let mut cluster = with_spares(1);
    cluster.crash(4);
    cluster.clog_at = Some((2, 1, "Stored"));
    let now = cluster.now;
    let request = cluster.store(1).put(now, bytes("k"), bytes("red"), All).unwrap();
    cluster.settle();

    cluster.begin_move(1, placement(":14"));
    cluster.clogged.clear();
    assert_eq!(cluster.wait(1, request), Err(Failed::TooFew { answered: 1, needed: 2 }));
}

#[test]
fn a_move_waits_for_the_only_copy_of_a_write() {
    let mut cluster = with_spares(1);
    cluster.begin_move(1, placement(":123 z:124"));
    cluster.isolate(3);
    cluster.put(3, "k", "red", One).unwrap();
    cluster.start(3);

    cluster.begin_move(1, placement(":124"));
    cluster.run(60);
    assert_eq!(cluster.store(1).copied_version(), None);
    assert_eq!(cluster.store(1).status().uncopied, ids("1234"));

    cluster.heal();
    cluster.finish_move(1);
    assert_eq!(text(&cluster.get(4, "k", One).unwrap()), "red");
    assert_eq!(cluster.get(3, "k", One), Err(Refused::NoMember.into()));
}

#[test]
fn a_move_waits_until_the_copies_are_durable() {
    let mut cluster = with_spares(1);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.clog_at = Some((1, 4, "Item"));
    cluster.begin_move(1, placement(":4"));
    cluster.node(4).is_stalled = true;
    cluster.heal();

    assert_eq!(text(&cluster.store(4).peek(b"k")), "red");
    for id in [1, 4] {
        assert_eq!(cluster.store(id).status().uncopied, ids("4"));
    }
}

#[test]
fn a_node_that_loses_its_copy_just_before_the_finish_is_rebuilt() {
    let mut cluster = with_spares(1);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.begin_move(1, placement(":124"));
    let copied = cluster.store(1).copied_version().unwrap();

    cluster.wipe(4);
    cluster.clog_at = Some((1, 4, "Sums"));
    cluster.start(4);
    cluster.commit(4, |_| {});
    assert_eq!(cluster.store(4).status().condition, Condition::Complete);

    cluster.commit(4, |layout| assert!(layout.finish_move(copied)));
    assert_eq!(cluster.get(4, "k", One), Err(Refused::Refilling.into()));
    cluster.heal();
    assert_eq!(text(&cluster.get(4, "k", One).unwrap()), "red");
}

#[test]
fn a_dead_node_is_replaced_and_brings_no_deleted_value_back_when_it_joins_again() {
    let mut cluster = with_spares(1);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.put(1, "l", "kept", All).unwrap();
    cluster.crash(3);
    cluster.commit(1, |layout| layout.expel(NodeId(3)));
    cluster.move_to(1, placement(":124"));

    cluster.delete(1, "k", All).unwrap();
    cluster.run(30);
    assert_eq!(cluster.tombstones(), [0, 0, 0]);

    // n3 sees none of the layouts without it. An unneeded flag must not save its keys.
    cluster.begin_move(1, placement(":1234"));
    cluster.config.has_lost_records = true;
    cluster.start(3);
    cluster.config.has_lost_records = false;
    cluster.finish_move(1);
    cluster.start(3);
    cluster.run(40);
    assert_eq!(cluster.copies("k"), [""; 4]);
    assert_eq!(cluster.copies("l"), ["kept"; 4]);
    assert!(cluster.stores().all(|store| store.stats().rollbacks == 0));
}

#[test]
fn full_disks_keep_serving_reads_and_adopt_the_layout_later() {
    let mut cluster = with_spares(1);
    cluster.put(1, "k", "red", All).unwrap();
    let set_full = |cluster: &mut Cluster, is_full| {
        let now = cluster.now;
        for id in 1..=3 {
            cluster.node(id).is_stalled = is_full;
            cluster.store(id).handle_storage_full(now, is_full);
        }
    };

    set_full(&mut cluster, true);
    cluster.begin_move(1, placement(":124"));
    assert_eq!(text(&cluster.get(1, "k", Quorum).unwrap()), "red");

    set_full(&mut cluster, false);
    cluster.finish_move(1);
}

#[test]
fn a_source_with_a_stalled_disk_is_named_and_delays_no_other_exchange() {
    let mut cluster = with_spares(1);
    cluster.clog_at = Some((4, 1, "Compare"));
    cluster.begin_move(1, placement(":124"));
    cluster.node(1).is_stalled = true;
    cluster.put(1, "k", "red", One).unwrap_err();

    cluster.heal();
    cluster.run(30);
    assert_eq!(cluster.store(4).status().awaited, ids("1"));
}

#[test]
fn a_key_that_leaves_and_returns_reuses_no_version() {
    let mut cluster = Cluster::new(3);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.move_to(1, placement(":23 z:1"));

    // n1 writes before it has copied its old version.
    cluster.isolate(1);
    cluster.begin_move(1, placement(":123"));
    cluster.replace(1, "blue", &Context::default(), One).unwrap_err();
    cluster.heal();
    assert_eq!(text(&cluster.get(2, "k", All).unwrap()), "blue red");
}

#[test]
fn each_range_has_its_own_remover_of_tombstones() {
    let mut cluster = with_spares(1);
    cluster.move_to(1, placement(":12 l:234 m:34 n:4"));
    for (id, key) in [(1, "k"), (3, "l"), (4, "m"), (4, "n")] {
        cluster.put(id, key, "red", All).unwrap();
        cluster.delete(id, key, All).unwrap();
    }
    assert_eq!(cluster.tombstones(), [1, 2, 2, 3]);

    cluster.run(20);
    assert_eq!(cluster.tombstones(), [0; 4]);
}

#[test]
fn spaces_are_created_and_dropped_while_a_member_is_down() {
    let mut cluster = Cluster::new(3);
    cluster.commit(1, |layout| {
        layout.drop_space(b"");
        layout.create_space(bytes("a/"), ranges(":123")).unwrap();
    });
    cluster.put(1, "a/old", "red", All).unwrap();
    assert_eq!(cluster.get(1, "b/k", One), Err(Refused::NotReplica.into()));

    cluster.crash(3);
    cluster.commit(1, |layout| layout.drop_space(b"a/"));
    cluster.commit(1, |layout| layout.create_space(bytes("a/"), ranges(":123")).unwrap());
    cluster.put(2, "a/new", "blue", Quorum).unwrap();

    for id in [3, 1, 2, 3] {
        cluster.start(id);
        cluster.run(30);
    }
    assert_eq!(cluster.copies("a/old"), [""; 3]);
    assert_eq!(cluster.copies("a/new"), ["blue"; 3]);
}

#[test]
fn a_compacted_log_keeps_the_layout_and_the_keys_of_a_move() {
    let mut cluster = Cluster::with(3, |config| config.log_slack_bytes = 0);
    cluster.add_node();
    cluster.fill(1, 10, "red");
    cluster.begin_move(1, placement(":124"));

    for round in 0..60 {
        cluster.put(1, "k", &round.to_string(), All).unwrap();
        let mut restarted = cluster.clone();
        restarted.isolate(4);
        restarted.start(4);
        assert_eq!(restarted.store(4).status().keys, 11);
        assert_eq!(restarted.store(4).layout(), &cluster.layout);
    }
    assert!(cluster.node(4).log[0].0 > WriteId(40));
}

#[test]
fn a_log_that_has_lost_its_layout_keeps_its_keys() {
    let mut cluster = with_spares(1);
    cluster.move_to(1, placement(":4 z:123"));
    cluster.put(4, "k", "red", All).unwrap();

    cluster.node(4).log.retain(|(_, record)| !record.to_string().starts_with("layout"));
    cluster.start(4);
    assert_eq!(cluster.store(4).status().condition, Condition::Refilling);
    cluster.run(40);
    assert_eq!(text(&cluster.get(4, "k", All).unwrap()), "red");
}

#[test]
fn an_old_copy_from_before_a_move_undoes_no_deletion_and_sets_its_new_writes_aside() {
    let mut cluster = with_spares(1);
    for key in ["a", "b", "k", "l"] {
        cluster.put(1, key, "red", All).unwrap();
    }
    let backup = cluster.clone();
    cluster.move_to(1, placement(":13 k:23 z:14"));
    for key in ["a", "k"] {
        cluster.delete(3, key, All).unwrap();
    }
    cluster.run(30);

    write_to_old_copy(&mut cluster, &backup);

    let values = ["a", "b", "k", "l"].map(|key| text(&cluster.get(3, key, All).unwrap()));
    assert_eq!(values, ["", "red", "", "red"]);
    let mut set_aside: Vec<_> = cluster.store(3).set_aside().map(|(key, _)| key).collect();
    set_aside.sort();
    assert_eq!(set_aside, ["a", "k", "z"]);
}

#[test]
fn an_old_copy_of_a_former_member_sets_its_new_writes_aside() {
    let mut cluster = with_spares(0);
    cluster.put(1, "k", "red", All).unwrap();
    let backup = cluster.clone();
    cluster.move_to(1, placement(":12"));
    cluster.run(30);

    write_to_old_copy(&mut cluster, &backup);

    assert_eq!(cluster.store(3).status().condition, Condition::NoMember);
    assert!(cluster.store(3).set_aside().map(|(key, _)| key).eq(["z"]));
}

#[test]
fn an_old_copy_of_a_node_that_was_alone_waits_for_the_layout_across_restarts() {
    let mut cluster = Cluster::new(1);
    cluster.put(1, "k", "red", All).unwrap();
    let backup = cluster.clone();
    cluster.add_node();
    cluster.move_to(1, placement(":12"));
    cluster.delete(1, "k", All).unwrap();
    cluster.run(30);

    cluster.restore(1, &backup);
    cluster.node(1).log.push_back((WriteId(0), Record::went_back(NodeId(2))));
    cluster.isolate(1);
    for _ in 0..2 {
        cluster.start(1);
        assert_eq!(cluster.get(1, "k", Quorum), Err(Refused::Refilling.into()));
    }

    cluster.heal();
    cluster.run(30);
    assert_eq!(text(&cluster.get(1, "k", All).unwrap()), "");
}

#[test]
fn an_emptied_founder_is_rebuilt_after_all_other_founders_have_left() {
    let mut cluster = with_spares(2);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.move_to(1, placement(":145"));
    for id in 1..=3 {
        cluster.wipe(id);
    }

    cluster.start(1);
    cluster.run(30);
    assert_eq!(text(&cluster.get(1, "k", One).unwrap()), "red");
}

#[test]
fn layouts_of_two_authorities_form_no_quorum() {
    let mut cluster = Cluster::new(3);
    let first = cluster.layout.clone();
    cluster.isolate(1);
    cluster.begin_move(1, placement(":123 z:1"));
    cluster.layout = first;
    cluster.begin_move(2, placement(":123 z:2"));
    cluster.heal();

    assert!(cluster.get(1, "k", Quorum).is_err());
    assert!(cluster.store(1).stats().ignored_messages > 0);
}

#[test]
fn a_log_with_a_layout_is_refused_under_other_founders() {
    let mut cluster = with_spares(1);
    cluster.move_to(1, placement(":124"));
    let records = cluster.nodes[&1].log.iter().map(|(_, record)| record.clone());
    let compacted = records.skip_while(|record| !record.to_string().starts_with("layout"));

    let started = Store::new(Config::new(NodeId(1), ids("124")), compacted, 0, cluster.now);
    assert_eq!(
        started.err(),
        Some(ConfigError::OtherOwner { id: NodeId(1), replicas: ids("123") })
    );
}

/// Restores n3, and lets it write `z` before it reaches any peer.
fn write_to_old_copy(cluster: &mut Cluster, backup: &Cluster) {
    cluster.restore(3, backup);
    cluster.isolate(3);
    cluster.start(3);
    cluster.put(3, "z", "new", One).unwrap();
    cluster.heal();
    cluster.run(40);
}

/// Returns three founders, and `count` nodes that wait to join.
fn with_spares(count: u64) -> Cluster {
    let mut cluster = Cluster::new(3);
    for _ in 0..count {
        cluster.add_node();
    }
    cluster
}
