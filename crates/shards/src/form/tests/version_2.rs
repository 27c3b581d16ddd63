//! The stored bytes of merges, halts and vitals.

use super::*;
use crate::admin::AdminRequest;
use crate::halt::{
    Cause, Consent, Fingerprint, Halt, Position, ReplicaProgress, ReplicaWrite, Skip,
};
use crate::merge::{Cursor, MergePiece, MergeState, MergeTarget, Rest};
use crate::vitals::{Condition, Lag, RangeHalt, RangeUsage, Vitals};
use crate::{HaltedReplica, RangeStatus};

#[test]
fn merges_keep_their_format() {
    let target = || MergeTarget { start: "t".into(), epoch: 7 };
    let cursor = || Cursor { key: "c".into(), offset: 9 };
    check(&Edit::UseVersion2, &[&[9]]);
    check(&Row::Version2, &[&[4]]);
    assert_eq!(Row::Version2.key(), [4]);
    check(&Edit::Merge { target: target(), source_epoch: 5 }, &[&[10, 1, b't', 7, 5]]);
    check(&Operation::Freeze { target: target() }, &[&[5, 1, b't', 7]]);
    check(&Operation::Absorb, &[&[6]]);
    check(&Command::Freeze { epoch: 5, target: target() }, &[&[5, 5, 1, b't', 7]]);
    check(&MergeState::Frozen { target: target() }, &[&[1, 1, b't', 7]]);
    check(&MergeState::Absorbing { end: None, next: cursor() }, &[&[2, 0, 1, b'c', 9]]);
    check(&Rest::More { next: cursor() }, &[&[1, 1, b'c', 9]]);

    let piece = Box::new(MergePiece {
        target: target(),
        source: descriptor(),
        first: cursor(),
        pairs: vec![("k".into(), "v".into())],
        rest: Rest::End { time: 100, horizon: 50, table: Table::default() },
    });
    let stored = [&[1, b't', 7], DESCRIPTOR, b"\x01c\x09\x01\x01k\x01v", &[2, 100, 50, 0]].concat();
    check(&Request::Absorb { piece: piece.clone() }, &[&[3], &stored]);
    check(
        &Command::Absorb { requester: Requester { node: 3, id: 4 }, piece },
        &[&[6, 3, 4], &stored],
    );
}

#[test]
fn a_merged_table_applies_no_write_again_however_much_it_has_shrunk() {
    let ticket = |sender, number| Ticket { sender, number, oldest: 0, stamp: 9 };
    let answer = Bytes::from(vec![7; 100]);
    for (max_bytes, repeated) in [(1000, Some(answer.clone())), (100, None), (0, None)] {
        let mut tables = [Table::default(), Table::default()];
        let writes = [(0, ticket(1, 1)), (1, ticket(1, 1)), (1, ticket(1, 2)), (1, ticket(2, 1))];
        for (side, ticket) in writes {
            tables[side].apply_once(ticket, 20, || Ok::<_, ()>(Some(answer.clone()))).unwrap();
        }

        let [mut target, mut source] = tables;
        source.shrink_to(max_bytes);
        target.absorb(Table::from_bytes(source.to_bytes()).unwrap());
        assert_eq!(Table::from_bytes(target.to_bytes()).as_ref(), Ok(&target));
        for ticket in [ticket(1, 2), ticket(2, 1)] {
            assert_eq!(
                target.apply_once(ticket, 21, || Err("applied again")),
                Ok(repeated.clone())
            );
        }
    }
}

#[test]
fn halts_keep_their_format() {
    let causes = [
        Cause::Panic,
        Cause::UnreadableCommand,
        Cause::UnreadableState,
        Cause::Hang,
        Cause::Diverged,
    ];
    check(&List(causes.to_vec()), &[&[5, 1, 2, 3, 4, 5]]);
    check(&Command::Check { skip_count: 3 }, &[&[2, 0, 1, 3, 0]]);
    check(&Note::Skip { to: 8, at: AT }, &[&[17, 8, 20, 3]]);
    check(&AdminRequest::Skip { range: 2, index: 20, is_forced: true }, &[&[1, 2, 20, 1]]);

    let skips = vec![Skip { at: AT, is_refusal: true }];
    let meta = ReplicaMeta {
        halt: Some(halt()),
        skips: skips.clone(),
        copied_until: AT,
        skip_count: 7,
        checked_skip_count: 6,
        ..ReplicaMeta::default()
    };
    let mut extension = BytesMut::new();
    meta.write_extension(&mut extension);
    assert_eq!(extension, [&[0, 1], HALT, &[1, 20, 3, 1, 20, 3, 7, 6]].concat());

    let progress = ReplicaProgress {
        program: 5,
        next: AT,
        consent: Some(Consent::Automatic),
        has_diverged: false,
        skips,
        skip_count: 7,
        fingerprint: Some(Fingerprint { index: Index(19), hash: 77 }),
    };
    check(
        &Note::Progress { from: 4, to: 8, wants_reply: true, progress },
        &[&[16, 4, 8, 1], &[5, 20, 3, 1, 1, 0], &[1, 20, 3, 1, 7], &[1, 19, 77]],
    );

    let write = ReplicaWrite { number: 8, at: AT };
    assert_eq!(write.to_note(6), "6 8 20 3\n");
    assert_eq!([6, 7].map(|id| ReplicaWrite::from_note("6 8 20 3\r\n", id)), [Some(write), None]);
}

#[test]
fn vitals_trials_and_statuses_keep_their_format() {
    let vitals = Box::new(Vitals {
        start: 11,
        receiver_start: 12,
        program: 5,
        condition: Condition::Stalled,
        has_unreadable_states: false,
        hears: vec![4],
        load: 60,
        lags: vec![Lag { replica: VOTER, entries: 9 }],
        halts: vec![RangeHalt { range: 2, halt: halt() }],
        ranges: vec![RangeUsage { range: 2, epoch: 5, bytes: 70, load: 60 }],
    });
    check(
        &Note::Vitals { vitals },
        &[&[12, 11, 12, 5, 2, 0, 1, 4, 60], &[1, 1, 2, 9], &[1, 2], HALT, &[1, 2, 5, 70, 60]],
    );
    check(&List(vec![Condition::Working, Condition::Stopping]), &[&[2, 1, 3]]);
    check(&Note::Forward { from: 4, to: 6, notes: "n".into() }, &[&[13, 4, 6, 1, b'n']]);
    check(
        &Note::Trial { id: 9, key: "k".into(), command: "c".into() },
        &[&[14, 9, 1, b'k', 1, b'c']],
    );
    check(
        &Note::TrialReply { id: 9, program: 5, result: TrialResult::Accepted },
        &[&[15, 9, 5, 0]],
    );

    let range = Listing { descriptor: descriptor(), operation: None }.info();
    let halted =
        vec![HaltedReplica { node: NodeId(1), index: Index(20), key: None, reason: "r".into() }];
    let stored_range = range.to_bytes();
    let status = RangeStatus {
        range,
        leader: Some(NodeId(4)),
        bytes: Some(70),
        load: 60,
        lag: 9,
        degraded: vec![NodeId(6)],
        halted,
    };
    check(&Extent::Statuses, &[&[6]]);
    check(&status, &[&stored_range, &[1, 4, 1, 70, 60, 9, 1, 6], &[1, 1, 20, 0, 1, b'r']]);
}

fn halt() -> Halt {
    Halt { consent: Some(Consent::Operator), ..Halt::new(AT, b"k", Cause::Panic, "m") }
}

const AT: Position = Position { index: Index(20), write: 3 };
const HALT: &[u8] = &[20, 3, 1, b'k', 1, 1, b'm', 0, 1, 2];
