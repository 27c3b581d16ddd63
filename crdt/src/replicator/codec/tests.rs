//! The bytes of the messages and records of a replicator, and the hashes that peers compare.

use std::fmt::Debug;

use quorate_core::Instant;

use super::*;
use crate::delta::Digest;
use crate::dots::{Context, Dot};
use crate::replicator::Replicator;
use crate::replicator::record::{Record, Stored};
use crate::{Config, Crdt as _, OrSet};

#[test]
fn messages_keep_their_bytes() {
    let stamp = Stamp { number: 7, fingerprint: 8 };
    let report = Report { replica: ReplicaId(5), dots: dots(1), is_whole: false, stamp };
    let ask = |wants_whole, wants_live| {
        Body::Ask(Ask { report: report.clone(), question: 6, wants_whole, wants_live })
    };
    let changes = |part| Body::Changes { report: report.clone(), part };
    let sample = Some(Sample { fresh: dots(2), fingerprint: 11 });
    let spread = Spread { dots: dots(2), except: vec![NodeId(12)], holders_hash: 13 };
    let whole = Report { is_whole: true, ..report.clone() };
    let cases = [
        (ask(true, false), "01", "REPORT 06 01"),
        (ask(false, true), "01", "REPORT 06 02"),
        (Body::Have(have(&whole)), "02", "5 07 8 01 01 1 010002 06 00"),
        (
            Body::Have(Have { live: Some(dots(2)), ..have(&report) }),
            "02",
            "REPORT 06 01 01 2 010002",
        ),
        (Body::Have(Have { deferred: Some(9), ..have(&report) }), "02", "REPORT 06 02 9"),
        (Body::Have(Have { has_diverged: true, ..have(&report) }), "02", "REPORT 06 04"),
        (Body::Have(Have { sample, ..have(&report) }), "02", "REPORT 06 08 01 2 010002 b"),
        (changes(Part { is_last: true, ..part() }), "03", "REPORT 9 0a 01 0164"),
        (changes(Part { is_for_repair: true, ..part() }), "03", "REPORT 9 0a 02 0164"),
        (Body::Next { transfer: 9, part: 10 }, "04", "9 0a"),
        (Body::Spread(spread), "05", "01 2 010002 01 c d"),
    ];
    for (body, kind, stored) in cases {
        let stored = stored.replace("REPORT", "5 07 8 00 01 1 010002");
        let message = Message { sender: generation(3), receiver: Some(generation(4)), body };
        check(&message, &format!("03 {kind} 03000000 04000000 {stored}"));
        let first = Message { receiver: None, ..message };
        check(&first, &format!("03 {kind} 03000000 00000000 {stored}"));
    }
}

#[test]
fn messages_of_another_version_are_refused() {
    for found in [1, 2, 4] {
        let error = DecodeError::UnknownKind { field: "version", found };
        assert_eq!(Message::decode(&mut vec![found, ASK].into()), Err(error));
    }
}

#[test]
fn records_keep_their_bytes() {
    let replica = Stored::Replica { ids: vec![ReplicaId(5), ReplicaId(6)], node: NodeId(4) };
    let change = Stored::Change { part: 3, is_last: true, delta: set().diff(&Digest::default()) };
    let cases = [
        (replica, "01 01 4 02 5 6"),
        (change, "01 02 03 01 0101 00 01 1 010002 02 01610001 01620002"),
    ];
    for (content, stored) in cases {
        check(&Record::<OrSet<String>> { content }, stored);
    }
}

#[test]
fn the_hashes_that_peers_compare_never_change() {
    assert_eq!(set().fingerprint(), 0xd8cc_153c_0eb1_c74a);

    let config = Config::new(NodeId(1), [2, 3].map(NodeId));
    let mut replicator = Replicator::<OrSet<String>>::new(config, [], 0, Instant::default());
    replicator.generation = generation(7);
    assert_eq!(replicator.hash_holders(&[NodeId(3)].into()), 0x6cb9_a286_76d6_b30a);
}

fn generation(number: u32) -> Generation {
    Generation(NonZeroU32::new(number).expect("the number is not 0"))
}

fn have(report: &Report) -> Have {
    let report = report.clone();
    Have { report, question: 6, live: None, deferred: None, has_diverged: false, sample: None }
}

fn part() -> Part {
    Part { transfer: 9, number: 10, is_last: false, is_for_repair: false, bytes: "d".into() }
}

/// Returns the first two dots of `replica`.
fn dots(replica: u64) -> Context {
    (1..=2).map(|counter| Dot { by: ReplicaId(replica), counter }).collect()
}

fn set() -> OrSet<String> {
    let mut set = OrSet::new(ReplicaId(1));
    set.add("a".to_owned());
    set.add("b".to_owned());
    set
}

/// In `hex`, a single digit stands for a little-endian `u64`.
#[track_caller]
fn check<T: Wire + PartialEq + Debug>(value: &T, hex: &str) {
    let widen = |word: &str| match word.len() {
        1 => format!("0{word}00000000000000"),
        _ => word.to_owned(),
    };
    let mut out = BytesMut::new();
    value.encode(&mut out);
    let mut stored = out.freeze();
    assert_eq!(format!("{stored:x}"), hex.split(' ').map(widen).collect::<String>(), "{value:?}");
    assert_eq!(T::decode(&mut stored).as_ref(), Ok(value));
}
