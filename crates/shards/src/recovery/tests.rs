//! Choices among replicas that disagree, and the stored bytes of the formats.

use bytes::Bytes;
use quorate_consensus::{Index, Term};
use quorate_core::Wire;

use super::*;
use crate::Layout;
use crate::admin::AdminRequest;
use crate::message::Body;

#[test]
fn each_key_continues_from_its_newest_range() {
    let frozen = |replica| Survivor { merge_epoch: Some(4), ..replica };
    let cases = [
        (
            "a parent that has missed its split",
            vec![replica(2, "..", 1), replica(3, "m..", 2)],
            "n1? n2",
        ),
        ("a child without a survivor", vec![replica(2, "..m", 2)], "n1? lost"),
        (
            "an old parent around a child",
            vec![replica(2, "..", 1), replica(3, "g..m", 4)],
            "n1? n2 n1?",
        ),
        (
            "a finished merge",
            vec![frozen(replica(3, "m..", 5)), frozen(replica(3, "m..", 5)), replica(2, "..", 6)],
            "n3?",
        ),
        (
            "a merge that may have finished",
            vec![frozen(replica(3, "m..", 5)), frozen(replica(3, "m..", 5)), replica(2, "..m", 4)],
            "n3? n2?",
        ),
        (
            "an uncommitted entry against a quorum",
            vec![replica(3, "m..", 5), replica(3, "m..", 5), replica(2, "..", 6)],
            "n3? n2",
        ),
    ];

    for (case, replicas, expected) in cases {
        let survey = (1..).zip(replicas.into_iter().map(inventory)).collect();
        let choice = Choice::new(&survey, Layout::ordered());
        let sources = choice.spans.iter().map(|span| match span.source {
            Some(id) => format!("n{}{}", id.node, if span.may_lose_writes { "?" } else { "" }),
            None => "lost".to_owned(),
        });
        assert_eq!(Vec::from_iter(sources).join(" "), expected, "{case}");
        assert!(choice.assignment(100, 0, &[]).is_valid(), "{case}");
    }
}

#[test]
fn a_confirmed_plan_covers_only_smaller_losses() {
    let plan = |keys, survivors| {
        let survey = (1..=survivors).map(|node| (node, inventory(replica(2, keys, 1)))).collect();
        Choice::new(&survey, Layout::ordered()).plan()
    };
    let rising = [plan("..", 2), plan("..", 1), plan("..m", 1), plan("..g", 1)];

    for (at, confirmed) in rising.iter().enumerate() {
        for (later_at, later) in rising.iter().enumerate() {
            assert_eq!(confirmed.covers(later), later_at <= at, "{confirmed}\n{later}");
        }
    }
}

#[test]
fn a_recovery_keeps_its_formats() {
    let sources = vec![ReplicaId { node: 1, number: 2 }];
    let ranges = vec![NewRange { keys: KeyRange::default(), sources, may_lose_writes: true }];
    let members = vec![(1, Member::default())];
    let assignment = Arc::new(Assignment { generation: 9, epoch: 8, millis: 7, members, ranges });
    let member = [0, 0, 0, 0, 1];
    let stored = [&[9, 8, 7, 1, 1][..], &member, &[1, 0, 0, 1, 1, 2, 1]].concat();
    check(&Progress::Frozen { generation: 9 }, &[&[1, 9]]);
    check(&Progress::Installing { assignment: Arc::clone(&assignment) }, &[&[2], &stored]);
    check(&Progress::Installed { assignment: Arc::clone(&assignment) }, &[&[3], &stored]);

    let inventory = inventory(replica(2, "..m", 4));
    let survivor = [2, 2, 0, 1, 1, b'm', 4, 0, 0, 4, 1, 1, 3, 1, 2, 2, 2, 3, 2, 1, 0, 0, 0, 0];
    let answer = RecoveryMessage::Inventory { round: 5, inventory: Box::new(inventory.clone()) };
    check(&RecoveryMessage::Survey { round: 5 }, &[&[1, 5]]);
    check(
        &RecoveryMessage::Freeze { generation: 9, replay: vec![2], skip: vec![3] },
        &[&[2, 9, 1, 2, 1, 3]],
    );
    check(&answer, &[&[3, 5], &member, &[0, 0, 6, 0], &[0; 15], &[1], &survivor]);
    check(&Body::Recovery { message: RecoveryMessage::Fetch }, &[&[30, 4]]);
    check(&RecoveryMessage::Install { assignment }, &[&[5], &stored]);
    check(&RecoveryMessage::Fenced { generation: 9 }, &[&[6, 9]]);

    let plan = Choice::new(&[(1, inventory)].into(), Layout::ordered()).plan();
    let keys = [1, 0, 1, 1, b'm', 1, 1, b'm', 0];
    check(&RecoveryPlan { code: 7, ..plan }, &[&[1, 1, 0], &keys, &[7, 0, 2, 0, 3, 0]]);
    check(&AdminRequest::PlanRecovery, &[&[30]]);
    check(&AdminRequest::Recover { code: 7 }, &[&[31, 7]]);
}

#[track_caller]
fn check<T: Wire + PartialEq + fmt::Debug>(value: &T, parts: &[&[u8]]) {
    let stored = Bytes::from(parts.concat());
    assert_eq!(value.to_bytes(), stored);
    assert_eq!(T::from_bytes(stored).as_ref(), Ok(value));
}

#[test]
fn a_quorum_of_a_former_generation_loses_against_one_later_replica() {
    let mut recovered = inventory(replica(101, "..", 50));
    recovered.catalog.descriptor.id = 100;
    let former = || inventory(replica(2, "..", 1));
    let survey = Survey::from([(1, former()), (2, former()), (3, recovered)]);

    let assignment = Choice::new(&survey, Layout::ordered()).assignment(200, 0, &[]);
    assert_eq!(assignment.ranges[0].sources, [ReplicaId { node: 3, number: 101 }]);
}

#[test]
fn keys_whose_risk_was_confirmed_learn_of_the_recovery() {
    let survey = Survey::from([1, 2].map(|node| (node, inventory(replica(2, "..", 1)))));
    let choice = Choice::new(&survey, Layout::ordered());
    assert!(!choice.assignment(100, 0, &[]).ranges[0].may_lose_writes);
    assert!(choice.assignment(100, 0, &[KeyRange::default()]).ranges[0].may_lose_writes);
}

/// Returns a replica whose voters are on nodes 1 to 3.
fn replica(id: u32, keys: &'static str, epoch: u64) -> Survivor {
    let (start, end) = keys.split_once("..").unwrap();
    let keys = KeyRange { start: start.into(), end: (!end.is_empty()).then(|| end.into()) };
    Survivor {
        number: id,
        descriptor: Descriptor { id, keys, epoch, ..Descriptor::default() },
        last: LogId { index: Index(epoch), term: Term(1) },
        voter_sets: vec![(1..=3).map(|node| ReplicaId { node, number: id }).collect()],
        is_replayed: true,
        ..Survivor::default()
    }
}

fn inventory(replica: Survivor) -> Inventory {
    Inventory {
        own: Member::default(),
        frozen_for: None,
        is_active: false,
        last_number: 6,
        members: Vec::new(),
        catalog: Survivor::default(),
        replicas: vec![replica],
    }
}
