//! `Gossip`: scripts, limits, large states, and laws for any order of messages.
//!
//! ```text
//! nodes 3            starts n1 to n3          round 1        one exchange that n1 starts
//! set 1 zone west    n1 sets a key            rounds         many exchanges; prints only changes
//! remove 1 zone      n1 removes a key         wait 3600      seconds pass
//! member 2 1 7       n2 learns generation 7   isolate 3      only n3 is cut off
//! forget 2 1         n2 removes member n1     keys 1         the keys of n1 at every node
//! ```

mod format;
mod network;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_membership::quorate_core::{Protocol as _, SplitMix64, Wire as _, varint};
use quorate_membership::{Change, Gossip, Instant, NodeId};

use crate::conformance::Outcome;
use crate::story::check_folder;
use network::{Datagram, Network};

#[test]
fn scripts_have_the_expected_output() {
    check_folder("gossip", step);
}

fn step(network: &mut Network, verb: &str, words: &[&str]) -> Outcome<String> {
    let numbers: Vec<u64> = words.iter().map_while(|word| word.parse().ok()).collect();
    match (verb, &numbers[..], &words[numbers.len()..]) {
        ("nodes", &[count], []) => *network = Network::new(count),
        ("set", &[id], [key, value]) => network.set(id, key, value.to_string()),
        ("remove", &[id], [key]) => network.remove(id, key),
        ("member", &[id, peer, generation], []) => {
            network.call(id, |node, _| node.insert_member(NodeId(peer), generation));
        }
        ("forget", &[id, peer], []) => network.call(id, |node, _| node.remove_member(NodeId(peer))),
        ("round", &[id], []) => {
            network.tick(id);
            network.settle();
        }
        ("rounds", [], []) => {
            network.rounds(10);
            network.trace.retain(|line| line.contains("deliver"));
        }
        ("wait", &[seconds], []) => network.now = network.now + Duration::from_secs(seconds),
        ("isolate", ids, []) => network.isolated = ids.iter().copied().collect(),
        ("keys", &[owner], []) => {
            let mut text = String::new();
            for id in network.nodes.keys() {
                write!(text, "n{id}:")?;
                for (key, value) in network.keys(*id, owner) {
                    write!(text, " {key}={}", value.escape_ascii())?;
                }
                text.push('\n');
            }
            return Ok(text);
        }
        _ => return Err("unknown command".into()),
    }
    Ok(std::mem::take(&mut network.trace).join("\n"))
}

#[test]
fn invalid_settings_are_refused() {
    assert!(Gossip::new(NodeId(1), 1, Duration::ZERO, 1, Instant::default()).is_err());
    assert!(Gossip::new(NodeId(1), 1 << 63, HOUR, 1, Instant::default()).is_err());
}

#[test]
fn a_cluster_without_keys_is_silent() {
    let mut network = Network::new(3);
    network.remove(1, "a");
    network.rounds(3);
    assert!(network.trace.is_empty());
    network.set(1, "a", "x");
    network.rounds(5);
    network.remove(1, "a");
    network.rounds(5);
    network.now = network.now + HOUR;
    network.rounds(1);
    assert!(network.nodes.values().all(|node| node.poll_timeout().is_none()));
}

#[test]
fn writes_above_a_limit_change_nothing() {
    let mut network = full_network();
    let before = network.nodes[&1].clone();
    for (bytes, expected) in [(1024, (1025, 1024)), (0, (MIB + 17, MIB))] {
        let error = network.call(1, |node, now| node.set(now, "k", vec![0; bytes].into()));
        assert_eq!(error.map_err(|error| (error.bytes, error.max)), Err(expected));
    }
    assert!(network.nodes[&1] == before);
}

#[test]
fn a_round_ends_although_the_partner_keeps_writing() {
    let mut network = Network::new(2);
    network.set(1, "a", "1");
    network.tick(1);
    for count in 0.. {
        assert!(count < 200, "the round never ends");
        network.set(2, "hot", count.to_string());
        let Some(datagram) = network.in_flight.pop_front() else { break };
        network.deliver(datagram);
    }
}

#[test]
fn marks_make_room_for_new_keys() {
    let mut network = full_network();
    network.remove(1, "0500");
    network.set(1, "next", vec![1; 1004]);
    network.rounds(1);
    assert!(network.agrees_on(1));
}

#[test]
fn a_reset_of_many_packets_reports_only_the_removed_key() {
    let mut network = full_network();
    network.remove(1, "0500");
    network.now = network.now + HOUR;
    network.changes.clear();
    network.rounds(1);
    let removal = Change::Key { node: NodeId(1), key: "0500".into(), value: None };
    assert_eq!(network.changes, [(2, removal)]);
}

#[test]
fn a_copy_that_overflows_with_outdated_values_recovers() {
    let mut network = full_network();
    for key in ["0700", "0701", "0702"] {
        network.set(1, key, "");
        network.set(1, &format!("new {key}"), vec![1; 900]);
    }
    for key in ["0700", "0701", "0702"] {
        network.set(1, key, "short");
    }
    network.rounds(1);
    assert!(network.agrees_on(1));
}

/// Returns two nodes that both hold exactly 1 MiB of keys of n1.
fn full_network() -> Network {
    let mut network = Network::new(2);
    (0..1024).for_each(|key| network.set(1, &format!("{key:04}"), vec![0; 1004]));
    network.rounds(1);
    assert!(network.agrees_on(1));
    network
}

#[test]
fn a_peer_cannot_make_a_copy_exceed_the_limit() {
    let mut network = Network::new(2);
    for version in 1..1200 {
        network.deliver(Datagram { from: 1, to: 2, bytes: delta(1, version, 1020) });
    }
    assert!((1000..=1024).contains(&network.keys(2, 1).len()));
}

#[test]
fn a_member_with_many_writes_does_not_delay_the_others() {
    let mut network = Network::new(4);
    network.isolated.insert(4);
    for id in 1..=3 {
        (0..100).for_each(|key| network.set(id, &key.to_string(), vec![0; 50]));
    }
    network.rounds(10);
    network.isolated.clear();
    network.deliver(Datagram { from: 4, to: 1, bytes: Bytes::from_static(EMPTY_DIGEST) });
    network.settle();
    assert!((1..=3).all(|owner| (7..=9).contains(&network.keys(4, owner).len())));
}

#[test]
fn one_exchange_finds_one_change_among_16384_members() {
    let mut network = Network::default();
    for id in [1, 2] {
        network.start(id, 16_384);
        for owner in 3..=16_384 {
            network.deliver(Datagram { from: owner, to: id, bytes: delta(owner, 1, 1) });
        }
    }
    for (id, owner) in [(1, 3), (2, 9000), (1, 16_384)] {
        network.deliver(Datagram { from: owner, to: id, bytes: delta(owner, 2, 1) });
        network.tick(1);
        network.in_flight[0].to = 2;
        assert!(network.settle().len() <= 6);
        assert_eq!(network.keys(3 - id, owner).len(), 2);
    }
}

/// Returns a `Delta` with one write of `owner`, whose key is its version.
fn delta(owner: u64, version: u64, value_bytes: usize) -> Bytes {
    let mut out = BytesMut::new();
    for number in [1, 18, 1, owner, 1, version - 1, version, version, version, 0, 1, version] {
        varint::put(number, &mut out);
    }
    version.to_string().encode(&mut out);
    varint::put(1, &mut out);
    Bytes::from(vec![0; value_bytes]).encode(&mut out);
    out.freeze()
}

#[test]
fn an_owner_replaces_copies_that_are_ahead_of_it() {
    let mut network = Network::new(3);
    network.set(1, "a", "old");
    network.set(1, "b", "old");
    network.rounds(5);
    network.start(1, 3);
    network.set(1, "a", "new");
    network.rounds(10);
    assert!(network.agrees_on(1));
}

#[test]
fn copies_follow_the_owner_in_any_order_of_messages() {
    for seed in 0..200 {
        let mut network = Network::new(5);
        let mut random = SplitMix64::new(seed);
        (0..1500).for_each(|number| random_step(&mut network, &mut random, number));
        network.isolated.clear();
        network.rounds(20);
        assert!(network.agrees_on(1), "seed {seed}");
        let mut histories: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (reader, change) in network.changes {
            let Change::Key { key, value, .. } = change else { panic!("{change}") };
            histories.entry((reader, key)).or_default().push(value.map(|mut it| it.get_u64()));
        }
        for ((reader, key), history) in &histories {
            let mut written = histories[&(1, key.clone())].iter();
            let is_in_order = history.iter().all(|value| written.any(|it| it == value));
            assert!(is_in_order, "seed {seed}: n{reader} saw {key} as {history:?}");
        }
    }
}

/// Makes a write of n1 with the unique value `number`, a fault, or a delivery.
fn random_step(network: &mut Network, random: &mut SplitMix64, number: u64) {
    let key = random.below(12).to_string();
    let id = 1 + random.below(5);
    match random.below(100) {
        0..4 => network.set(1, &key, number.to_be_bytes().repeat(80)),
        4..6 => network.remove(1, &key),
        6 => network.now = network.now + HOUR,
        7 => network.isolated = [id].into(),
        8..25 => network.tick(id),
        _ if network.in_flight.is_empty() => {}
        fate => {
            let index = random.below(network.in_flight.len() as u64);
            let index = usize::try_from(index).expect("the queue is short");
            let datagram = network.in_flight[index].clone();
            let is_repeated = fate < 30;
            let is_lost = 90 <= fate;
            if !is_repeated {
                network.in_flight.remove(index);
            }
            if !is_lost {
                network.deliver(datagram);
            }
        }
    }
}

const EMPTY_DIGEST: &[u8] = &[1, 17, 1, 0, 0, 0];
const HOUR: Duration = Duration::from_secs(3600);
const MIB: usize = 1 << 20;
