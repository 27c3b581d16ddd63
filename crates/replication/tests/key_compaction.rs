//! Logs that are compacted by key.

use std::collections::BTreeMap;

use quorate_core::{BytesMut, Storage as _, Wire as _};
use quorate_replication::primary::{
    Answer, Delivery, Entries, Entry, Index, LogStore, Message, Problem, Replica,
};
use quorate_replication::{Copies, NodeId};
use quorate_wal::{Compaction, Wal};

use crate::cluster::{Authority, Cluster};
use crate::conformance::{from_hex, reread};
use crate::log_store::corrupt;
use crate::pairs::{Pairs, listing, pairs, without_delay};

pub(crate) type Table = BTreeMap<String, String>;

pub(crate) fn apply(table: &mut Table, data: &[u8]) {
    for pair in pairs(data) {
        match pair.split_once('=') {
            Some((key, value)) => table.insert(key.to_owned(), value.to_owned()),
            None => table.remove(pair),
        };
    }
}

pub(crate) fn table_of(entries: &[Entry]) -> Table {
    let mut table = Table::new();
    for entry in entries {
        apply(&mut table, &entry.data);
    }
    table
}

#[test]
fn entries_keep_their_indexes() {
    let mut cluster = Cluster::new(1);
    append(&mut cluster, 1, &["a=1", "b=1", "a=2,c=1", "a=3", "b"]);
    compact_with(&mut cluster, 1, Compaction::default());
    assert_eq!(listing(&stored(&cluster, 1)), "2@1: 3@1:c=1 4@1:a=3 5@1:b");

    compact(&mut cluster, 1);
    cluster.start(1);
    append(&mut cluster, 1, &["d=1"]);
    assert_eq!(listing(&stored(&cluster, 1)), "2@1: 3@1:c=1 4@1:a=3 5@1: 6@2:d=1");
    assert_eq!(stored(&cluster, 1).horizon(), Index(5));
    assert_table(&cluster, 1, "a=3,c=1,d=1");
}

#[test]
fn the_cost_of_a_copy_does_not_depend_on_the_removed_entries() {
    let costs = [3, 60].map(|count| {
        let mut cluster = Cluster::new(2);
        append(&mut cluster, 1, &vec!["a=1"; count]);
        cluster.start(1);
        append(&mut cluster, 1, &vec!["a=2"; count]);
        compact(&mut cluster, 1);

        cluster.wipe(2);
        cluster.sent.clear();
        cluster.start(2);
        let expected = format!("{count}@1: {}@2: {}@2:a=2", 2 * count - 1, 2 * count);
        assert_eq!(listing(&stored(&cluster, 2)), expected);

        let mut bytes = BytesMut::new();
        for sent in cluster.sent.iter().filter(|it| it.message.to_string().starts_with("Push")) {
            sent.message.encode(&mut bytes);
        }
        bytes.len()
    });
    assert_eq!(costs[0], costs[1]);
}

#[test]
fn the_chunks_of_an_entry_come_from_one_version() {
    let mut cluster = Cluster::with(3, |config| config.max_push_bytes = 1024);
    let long = format!("a={},b={}", "1".repeat(1500), "2".repeat(1500));
    cluster.crash(3);
    append(&mut cluster, 1, &[&long, "a=3"]);
    cluster.run(12);
    cluster.dropped_text = Some("bytes 1024..");
    cluster.start(3);
    cluster.last_sent(3, 1, "partial=1024");

    // The primary drops the entries that it has fetched for a silent backup.
    cluster.isolate(3);
    cluster.run(7);
    compact(&mut cluster, 1);
    assert_eq!(stored(&cluster, 1)[0].data.len(), 1502);

    heal(&mut cluster);
    assert_table(&cluster, 3, &format!("{long},a=3"));
}

#[test]
fn a_replica_that_has_missed_removed_tombstones_brings_no_key_back() {
    let mut cluster = with_n3_away();
    compact(&mut cluster, 1);
    cluster.start(3);
    heal(&mut cluster);

    assert_table(&cluster, 3, &history().join(","));
    assert_eq!(resets(&cluster, 3), 1);
    assert_eq!(cluster.store(3).inspect(), []);
    assert_eq!(cluster.in_sync(), [1, 2, 3]);
}

#[test]
fn a_replica_at_the_horizon_continues_its_log() {
    let mut cluster = Cluster::new(3);
    append(&mut cluster, 1, &["a=1,b=1", "a"]);
    compact(&mut cluster, 1);
    cluster.crash(3);
    append(&mut cluster, 1, &["c=1", "b,c=2"]);
    cluster.run(12);
    compact_with(&mut cluster, 1, Compaction::default());

    cluster.start(3);
    assert_eq!(listing(&stored(&cluster, 3)), "1@1:a=1,b=1 2@1:a 3@1: 4@1:b,c=2");
    assert_table(&cluster, 3, "c=2");
}

#[test]
fn a_copy_continues_after_a_restart() {
    let mut cluster = with_n3_copying();
    cluster.start(3);
    heal(&mut cluster);
    assert_table(&cluster, 3, &history().join(","));
    assert_eq!(resets(&cluster, 3), 1);
}

#[test]
fn a_copy_from_two_primaries_needs_the_tombstones_of_the_less_compacted_one() {
    let mut cluster = with_n3_copying();
    cluster.crash(1);
    cluster.dropped_text = Some("entries=4@1");
    cluster.run(20);
    assert!(table_of(&stored(&cluster, 3)).contains_key("b"));
    assert_eq!(resets(&cluster, 3), 1);

    cluster.crash(3);
    cluster.start(1);
    cluster.run(7);
    compact(&mut cluster, 2);
    cluster.start(3);
    heal(&mut cluster);
    assert_table(&cluster, 3, &history().join(","));
    assert_eq!(resets(&cluster, 3), 2);
}

#[test]
fn an_application_starts_over_only_if_it_resumes_before_the_horizon() {
    for (applied, expected) in [(1, "reset to 1, 1@1:b=1 2@1: 3@1:c=1"), (2, "3@1:c=1")] {
        let mut cluster = Cluster::new(2);
        append(&mut cluster, 1, &["a=1,b=1", "a", "c=1"]);
        compact(&mut cluster, 2);

        // This run writes nothing, so its store can serve another replica.
        cluster.start(2);
        let earlier = cluster.deliveries(2).len();
        let records: Vec<_> = cluster.store(2).replay().map(Result::unwrap).collect();
        let config = cluster.config;
        let roles = cluster.roles.clone();
        cluster.command(2, |replica, now| {
            *replica = Replica::new(config, records, Index(applied), 99, now).unwrap();
            replica.assign(now, roles);
        });

        let found = cluster.deliveries(2)[earlier..].iter().map(|delivery| match delivery {
            Delivery::Reset { first } => format!("reset to {first}"),
            Delivery::Committed(entries) => listing(entries),
            other => other.to_string(),
        });
        assert_eq!(found.collect::<Vec<_>>().join(", "), expected);
    }
}

#[test]
fn an_uncommitted_entry_replaces_nothing() {
    let mut cluster = Cluster::new(2);
    append(&mut cluster, 1, &["a=1", "a=2"]);
    cluster.isolate(1);
    append(&mut cluster, 1, &["a=3"]);
    compact(&mut cluster, 1);
    assert_eq!(listing(&stored(&cluster, 1)), "1@1: 2@1:a=2 3@1:a=3");

    cluster.run(20);
    append(&mut cluster, 2, &["b=1"]);
    heal(&mut cluster);
    assert_table(&cluster, 1, "a=2,b=1");
}

#[test]
fn the_horizon_waits_for_a_running_backup() {
    let mut cluster = with_n3_away();
    cluster.dropped_text = Some("entries=3@1");
    cluster.start(3);
    compact(&mut cluster, 1);
    heal(&mut cluster);
    assert_table(&cluster, 3, &history().join(","));
    assert_eq!(resets(&cluster, 3), 0);

    compact(&mut cluster, 1);
    assert_eq!(stored(&cluster, 1).horizon(), Index(5));
}

#[test]
fn the_horizon_waits_while_too_few_replicas_are_in_sync() {
    let mut cluster = Cluster::without_hold(2);
    cluster.crash(2);
    append(&mut cluster, 1, &["a=1", "a"]);
    cluster.run(12);
    compact(&mut cluster, 1);
    assert_eq!(listing(&stored(&cluster, 1)), "1@1: 2@1:a");

    cluster.start(2);
    heal(&mut cluster);
    compact(&mut cluster, 1);
    assert_eq!(listing(&stored(&cluster, 1)), "2@1:");
}

#[test]
fn a_take_over_restores_the_value_that_a_lost_entry_had_replaced() {
    let mut cluster = Cluster::new(2);
    append(&mut cluster, 1, &["a=1"]);
    cluster.crash(2);
    append(&mut cluster, 1, &["a=2"]);
    cluster.run(12);
    compact(&mut cluster, 1);
    cluster.crash(1);

    cluster.start(2);
    cluster.command(2, Replica::take_over);
    cluster.start(1);
    heal(&mut cluster);
    assert_table(&cluster, 1, "a=1");

    let problems = cluster.store(1).inspect();
    let [Problem::Cut { file }] = &problems[..] else { panic!("{problems:?}") };
    assert!(cluster.disks[&1].content(file).unwrap().ends_with(b"2@1 3\na=2\n"));
}

#[test]
fn replicas_agree_after_a_take_over_in_the_middle_of_a_copy() {
    let mut cluster = after_take_over_during_copy();
    // n2 has never compacted, so it has a value where n3 has a gap.
    cluster.start(2);
    append(&mut cluster, 3, &["c=1"]);
    heal(&mut cluster);
    assert_eq!(table_of(&stored(&cluster, 2)), table_of(&stored(&cluster, 3)));
}

#[test]
fn the_horizon_of_a_lost_history_brings_no_key_back() {
    let mut cluster = after_take_over_during_copy();
    append(&mut cluster, 3, &["c=1"]);
    for id in [1, 2] {
        cluster.wipe(id);
        cluster.start(id);
    }

    cluster.crash(2);
    append(&mut cluster, 3, &["c"]);
    cluster.run(12);
    compact(&mut cluster, 3);
    cluster.start(2);
    heal(&mut cluster);
    assert_table(&cluster, 2, &history()[1]);
}

#[test]
fn a_replica_does_not_empty_its_log_because_of_its_own_take_over() {
    let mut cluster = Cluster::without_hold(2);
    append(&mut cluster, 1, &["a=1"]);
    compact(&mut cluster, 2);
    cluster.crash(1);
    cluster.command(2, Replica::take_over);
    cluster.start(1);
    heal(&mut cluster);
    cluster.command(2, |replica, now| replica.transfer(now, NodeId(1))).unwrap();

    // n2 leaves the in-sync set, and does not learn that it has joined again.
    cluster.stalled.insert(2);
    append(&mut cluster, 1, &["b=1"]);
    cluster.run(13);
    assert_eq!(cluster.in_sync(), [1]);
    cluster.authority = Authority::Mute;
    cluster.stalled.clear();
    cluster.settle();
    assert_eq!(cluster.in_sync(), [1, 2]);

    cluster.crash(1);
    cluster.inject(cluster.last_sent(1, 2, "Opened"));
    cluster.authority = Authority::Working;
    cluster.run(30);
    assert_eq!(cluster.primaries(), [2]);
    assert_table(&cluster, 2, "a=1,b=1");
}

#[test]
fn a_rewritten_entry_is_repaired_only_from_an_equal_copy() {
    let mut cluster = Cluster::new(2);
    append(&mut cluster, 1, &["a=1,b=kept", "a"]);
    compact(&mut cluster, 1);
    corrupt(&cluster.disks[&1], b"b=kept");

    let inspect = |cluster: &mut Cluster| {
        for _ in 0..15 {
            _ = cluster.store(1).scrub();
            _ = cluster.store(1).inspect();
            cluster.run(1);
        }
        cluster.store(1).inspect()
    };
    assert_eq!(inspect(&mut cluster), [Problem::NoEqualCopy { index: Index(1) }]);

    compact(&mut cluster, 2);
    assert_eq!(inspect(&mut cluster), [Problem::Mended { entries: 1 }]);
    assert_table(&cluster, 1, "b=kept");
}

#[test]
fn the_state_of_a_compacted_log_has_the_documented_bytes() {
    let mut cluster = Cluster::new(1);
    append(&mut cluster, 1, &["a=1", "a", "b=1"]);
    compact(&mut cluster, 1);
    cluster.crash(1);

    let state = Wal::open_on(cluster.snapshot(1), LogStore::config()).unwrap().0.state();
    // The random id of the log is between these parts.
    assert_eq!(state[..8], b"PRIMARY\x02"[..]);
    assert_eq!(state.slice(16..), from_hex("01 0000000000000000 0000 01 0103 0102"));
}

#[test]
fn the_session_of_a_compacted_log_keeps_its_meaning() {
    let message = reread::<Message>("01 0302 0e 05 06 09");
    assert_eq!(message.to_string(), "Opened session=6 last=9");
    assert!(format!("{message:?}").contains("is_compacted: true"), "{message:?}");
}

#[test]
fn the_pushes_of_a_compacted_log_keep_their_meaning() {
    let push = |payload: &str| format!("01 0302 05 0102 0101 09 {payload}");
    for (payload, text) in [
        ("03 0204 02 000003 010161", "entries=5@1..6@2"),
        ("04 0204 01 07 04 02 6162", "bytes 4..6 of 7"),
    ] {
        let message = reread::<Message>(&push(payload));
        assert_eq!(message.to_string(), format!("Push previous=1@1 commit=9 {text}"));
    }

    // A horizon without a generation, and a gap whose end would overflow.
    for payload in ["03 0004 01 000161", "03 0204 01 0000 ffffffffffffffffff01"] {
        assert!(Message::decode(&mut from_hex(&push(payload))).is_err(), "{payload}");
    }
}

/// The entries 2, 3 and 4 need one push each.
fn history() -> [String; 5] {
    ["a=1", "x=*", "b=1,y=*", "z=*", "a,b"].map(|text| text.replace('*', &"7".repeat(900)))
}

/// n1 and n2 have committed the `history`. n3 is down, and has only its first entry.
fn with_n3_away() -> Cluster {
    let mut cluster = Cluster::with(3, |config| config.max_push_bytes = 1024);
    for text in history() {
        cluster.append(1, &text, Copies::One);
        cluster.crash(3);
    }
    cluster.run(12);
    cluster
}

/// Only n1 has compacted the `history`. n3 has emptied its log, and copied up to entry 2.
fn with_n3_copying() -> Cluster {
    let mut cluster = with_n3_away();
    compact(&mut cluster, 1);
    cluster.dropped_text = Some("entries=3@1");
    cluster.start(3);
    assert_eq!(cluster.status(3).durable, Index(2));
    cluster
}

fn after_take_over_during_copy() -> Cluster {
    let mut cluster = with_n3_copying();
    cluster.crash(1);
    cluster.crash(2);
    cluster.command(3, Replica::take_over);
    cluster
}

fn append(cluster: &mut Cluster, id: u64, texts: &[&str]) {
    for text in texts {
        cluster.append(id, text, Copies::One);
    }
}

fn heal(cluster: &mut Cluster) {
    cluster.cut.clear();
    cluster.dropped_text = None;
    cluster.run(5);
}

fn compact(cluster: &mut Cluster, id: u64) {
    compact_with(cluster, id, without_delay());
}

fn compact_with(cluster: &mut Cluster, id: u64, policy: Compaction) {
    let store = cluster.store(id).clone();
    store.roll().unwrap();
    let end = Index(u64::MAX);
    let compaction = cluster.command(id, |replica, _| store.compaction_by_key(replica, end));
    compaction.unwrap().run(&policy, 1, &mut Pairs).unwrap();
}

/// Checks that the stored log and the deliveries both have the effect of the entry `text`.
#[track_caller]
fn assert_table(cluster: &Cluster, id: u64, text: &str) {
    let mut expected = Table::new();
    apply(&mut expected, text.as_bytes());
    assert_eq!(table_of(&stored(cluster, id)), expected, "the stored log");

    let mut delivered: Vec<Entry> = Vec::new();
    for delivery in cluster.deliveries(id) {
        match delivery {
            Delivery::Committed(entries) => delivered.extend_from_slice(entries),
            Delivery::Reset { .. } => delivered.clear(),
            Delivery::Rewound { first } => delivered.retain(|entry| entry.index < *first),
            _ => {}
        }
    }
    assert_eq!(table_of(&delivered), expected, "the deliveries");
}

fn stored(cluster: &Cluster, id: u64) -> Entries {
    let store = cluster.store(id);
    match store.read(store.range(), usize::MAX) {
        Ok(Answer::Entries(entries)) => entries,
        other => panic!("the log of n{id} is unreadable: {other:?}"),
    }
}

/// Returns how often a node has emptied its log.
fn resets(cluster: &Cluster, id: u64) -> usize {
    let prefix = format!("n{id}: persist");
    cluster.trace.lines().filter(|it| it.starts_with(&prefix) && it.contains("reset to")).count()
}
