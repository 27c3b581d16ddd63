//! Idempotency keys, and the replicated clock by which they expire.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::quorate_consensus::Payload;
use quorate::quorate_consensus::raft::Record;
use quorate::quorate_core::Wall;
use quorate::simulated::{Limits, Options};
use quorate::{Node, NodeId, RequestKey, StateMachine, WriteError};
use serde::{Deserialize, Serialize};

use crate::hosts::simulate;
use crate::lockstep::Cluster;
use crate::site::{Words, sum};

/// Returns three nodes at the time [`START`], whose table has room for two keys.
fn small_table() -> Cluster<Words> {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    set_clocks(&mut cluster, [START; 3]);
    let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it runs");
    drop(application.set_key_limits(relay, cluster.now, HOUR, 256));
    cluster.run();
    cluster
}

/// Sets the wall clocks of the running nodes, and lets ten seconds pass.
fn set_clocks(cluster: &mut Cluster<Words>, times: [Duration; 3]) {
    for ((relay, _), time) in cluster.nodes.values_mut().zip(times) {
        relay.handle_wall_time(cluster.now, Wall::from(std::time::UNIX_EPOCH + time));
    }
    cluster.run();
}

fn once<S: StateMachine>(
    cluster: &mut Cluster<S>,
    id: u64,
    key: impl Into<RequestKey>,
    command: impl Into<S::Command>,
) -> Result<S::Answer, WriteError> {
    let (relay, application) = cluster.nodes.get_mut(&NodeId(id)).expect("it runs");
    let mut answer = application.write_once(relay, cluster.now, key, &command.into());
    for _ in 0..300 {
        cluster.run_once();
    }
    answer.try_recv().expect("the node runs").expect("the write has ended")
}

#[test]
fn any_text_but_the_empty_one_is_a_key_and_another_command_is_a_mismatch() {
    simulate(async |_, [first, second]| {
        let start = |host| Node::<Words>::on(host, "words");
        let (first, second) =
            futures::try_join!(start(&first), start(&second)).expect("they start");
        assert_eq!(first.write_once("", "pay".to_owned()).await, Err(WriteError::EmptyKey));

        let keys = ["\0".into(), "a".into(), "a\0".into(), "\u{e4}".into(), "x".repeat(2 << 20)];
        for (count, key) in (1..).zip(&keys) {
            assert_eq!(first.write_once(key, "pay".to_owned()).await, Ok(count));
            assert_eq!(second.write_once(key, "pay".to_owned()).await, Ok(count));
            assert_eq!(second.write_once(key, "other".to_owned()).await, Err(WriteError::Mismatch));
        }

        let repeats = [(); 3].map(|()| first.write_once("concurrent", "pay".to_owned()));
        assert_eq!(futures::future::join_all(repeats).await, [Ok(6), Ok(6), Ok(6)]);
        assert_eq!(first.read(|words| words.0.len()).await, Ok(6));
    });
}

#[test]
fn a_repeat_after_130_000_other_keys_is_not_applied() {
    sum!(Total, u64, |amount| amount);
    let mut cluster = Cluster::<Total>::of(&[1]);
    let key = |client| RequestKey { client, number: 1 };
    for client in 0..=130_000 {
        let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it runs");
        drop(application.write_once(relay, cluster.now, key(client), &1));
        if client % 1000 == 0 {
            cluster.run_once();
        }
    }
    assert_eq!(once(&mut cluster, 1, key(0), 1_u64), Ok(1));
    assert_eq!(cluster.state(1).0, 130_001);
}

#[test]
fn a_full_table_refuses_new_keys_until_the_oldest_has_expired() {
    let mut cluster = small_table();
    assert_eq!(once(&mut cluster, 1, "a", "a"), Ok(1));
    assert_eq!(once(&mut cluster, 2, "b", "b"), Ok(2));

    set_clocks(&mut cluster, [START + HOUR - MINUTE; 3]);
    assert_eq!(once(&mut cluster, 3, "c", "c"), FULL);
    assert_eq!(once(&mut cluster, 3, "a", "a"), Ok(1));

    set_clocks(&mut cluster, [START + HOUR + MINUTE; 3]);
    assert_eq!(once(&mut cluster, 1, "a", "a"), Ok(1), "no new key has needed its room");
    assert_eq!(once(&mut cluster, 3, "c", "c"), Ok(3));
    assert_eq!(once(&mut cluster, 2, "b", "b"), Ok(2));
}

#[test]
fn keys_that_were_written_before_an_idle_time_expire_during_it() {
    let mut cluster = small_table();
    assert_eq!(once(&mut cluster, 1, "a", "a"), Ok(1));
    assert_eq!(once(&mut cluster, 1, "b", "b"), Ok(2));
    set_clocks(&mut cluster, [START + 2 * HOUR; 3]);
    assert_eq!(once(&mut cluster, 1, "c", "c"), Ok(3));
    assert_eq!(once(&mut cluster, 1, "d", "d"), Ok(4));
    assert_eq!(once(&mut cluster, 1, "e", "e"), FULL, "the idle time does not count for `c`");
}

#[test]
fn one_wrong_clock_neither_expires_keys_nor_keeps_them() {
    for wrong_time in [START + YEAR, START - YEAR] {
        for wrong in 0..3 {
            let mut cluster = small_table();
            let mut times = [START; 3];
            times[wrong] = wrong_time;
            assert_eq!(once(&mut cluster, 1, "a", "a"), Ok(1));
            set_clocks(&mut cluster, times);
            assert_eq!(once(&mut cluster, 1, "b", "b"), Ok(2));
            assert_eq!(once(&mut cluster, 1, "c", "c"), FULL, "{times:?}");

            set_clocks(&mut cluster, times.map(|time| time + 2 * HOUR));
            assert_eq!(once(&mut cluster, 1, "c", "c"), Ok(3), "{times:?}");
        }
    }
}

#[test]
fn a_clock_that_is_ahead_expires_nothing_while_another_voter_is_down() {
    let mut cluster = small_table();
    assert_eq!(once(&mut cluster, 1, "a", "a"), Ok(1));
    assert_eq!(once(&mut cluster, 1, "b", "b"), Ok(2));
    cluster.nodes.remove(&NodeId(3));
    for times in [[START + YEAR, START, START], [START, START + YEAR, START]] {
        set_clocks(&mut cluster, [START; 3]);
        set_clocks(&mut cluster, times);
        assert_eq!(once(&mut cluster, 1, "c", "c"), FULL);
    }
}

#[test]
fn clocks_that_go_back_do_not_take_the_replicated_time_back() {
    let mut cluster = small_table();
    let numbered = |number| RequestKey { client: 7, number };
    assert_eq!(once(&mut cluster, 1, numbered(1), "a"), Ok(1));
    set_clocks(&mut cluster, [START - YEAR; 3]);
    assert_eq!(once(&mut cluster, 1, numbered(2), "a"), Ok(2));
    assert_eq!(once(&mut cluster, 1, "b", "b"), Ok(3));

    set_clocks(&mut cluster, [START + MINUTE; 3]);
    assert_eq!(once(&mut cluster, 1, "c", "c"), FULL, "no key is a year old");
}

#[test]
fn a_sole_voter_expires_keys_by_the_clock_of_its_host() {
    simulate(async |_, [host]| {
        let node = Node::<Words>::on(&host, "words").await.expect("the name is free");
        let retention = Duration::from_secs(10);
        assert_eq!(node.set_key_limits(retention, 1).await, Ok(()));
        assert_eq!(node.write_once("a", String::new()).await, Ok(1));
        node.runtime().sleep(retention / 2).await;
        let full = WriteError::TooManyKeys { max_bytes: 1, retention };
        assert_eq!(node.write_once("b", String::new()).await, Err(full));
        node.runtime().sleep(retention).await;
        assert_eq!(node.write_once("b", String::new()).await, Ok(2));
    });
}

#[test]
fn only_keys_make_the_leader_stamp_the_time() {
    let mut cluster = Cluster::<Words>::of(&[1, 2, 3]);
    let stamps = |cluster: &Cluster<Words>| {
        let entries = cluster.disks[&NodeId(1)].records.iter().flat_map(|record| match record {
            Record::Entries(entries) => &entries[..],
            _ => &[],
        });
        entries.filter(|it| matches!(&it.payload, Payload::Data(data) if data[0] == 136)).count()
    };
    cluster.write(1, &"plain".to_owned());
    cluster.run();
    assert_eq!(stamps(&cluster), 0);

    assert_eq!(once(&mut cluster, 2, "a", "a"), Ok(2));
    cluster.run();
    cluster.run();
    assert_eq!(stamps(&cluster), 2, "one before the key, and one after it");
}

#[test]
fn a_snapshot_has_the_keys_with_their_ages_and_limits() {
    let mut cluster = small_table();
    let limits = Limits { min_log_bytes: 0, kept_bytes: 0, ..Limits::default() };
    let restart = |cluster: &mut Cluster<Words>, time| {
        for id in 1..=3 {
            cluster.restart_with(id, Options { limits, ..Options::default() });
        }
        set_clocks(cluster, [time; 3]);
    };
    restart(&mut cluster, START);
    assert_eq!(once(&mut cluster, 1, "a", "a"), Ok(1));
    assert_eq!(once(&mut cluster, 1, "b", "b"), Ok(2));
    let last_index = cluster.relay(1).status().raft.last_index;
    cluster.write(1, &"x".repeat(10_000));
    cluster.run();
    assert!(cluster.relay(1).status().raft.snapshot_index > last_index);

    restart(&mut cluster, START + HOUR / 2);
    assert_eq!(once(&mut cluster, 1, "a", "a"), Ok(1));
    assert_eq!(once(&mut cluster, 1, "a", "other"), Err(WriteError::Mismatch));
    assert_eq!(once(&mut cluster, 1, "c", "c"), FULL);
    restart(&mut cluster, START + HOUR + MINUTE);
    assert_eq!(once(&mut cluster, 1, "c", "c"), Ok(4));
}

#[test]
#[expect(clippy::disallowed_types, reason = "the order of this set is the subject")]
fn a_repeat_matches_across_an_upgrade_and_in_any_order_of_a_set() {
    #[derive(Deserialize, Serialize)]
    struct Order {
        items: std::collections::HashSet<u64>,
        route: Vec<u64>,
    }
    #[derive(Deserialize, Serialize)]
    struct Purchase {
        items: BTreeSet<u64>,
        route: Vec<u64>,
        #[serde(default)]
        discount: Option<u64>,
    }
    sum!(Old, Order, |_| 1);
    sum!(New, Purchase, |_| 1);

    let mut cluster = Cluster::<Old>::of(&[1]);
    let order = Order { items: (0..50).collect(), route: vec![1, 2] };
    assert_eq!(once(&mut cluster, 1, "a", order), Ok(1));
    let mut cluster = cluster.restart_as::<New>();
    cluster.run();
    let cases = [
        ([1, 2], None, Ok(1)),
        ([2, 1], None, Err(WriteError::Mismatch)),
        ([1, 2], Some(0), Err(WriteError::Mismatch)),
    ];
    for (route, discount, expected) in cases {
        let purchase = Purchase { items: (0..50).collect(), route: route.into(), discount };
        assert_eq!(once(&mut cluster, 1, "a", purchase), expected, "{route:?} {discount:?}");
    }
}

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const YEAR: Duration = Duration::from_hours(365 * 24);
const START: Duration = Duration::from_hours(50 * 365 * 24);

const FULL: Result<usize, WriteError> =
    Err(WriteError::TooManyKeys { max_bytes: 256, retention: HOUR });
