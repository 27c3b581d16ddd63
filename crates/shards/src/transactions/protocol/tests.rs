//! Compares the requests of transactions with stored bytes.

use std::fmt::Debug;

use quorate_core::Wire;
use quorate_transactions::percolator::ClientId;

use super::*;

#[test]
fn requests_to_a_leader_keep_their_bytes() {
    assert_eq!(LeaderRequest::NAME, "quorate-transactions");
    let keys = KeySet::of_keys([&KEY]);

    let lock = Lock { owner: OWNER, primary: None, expires: AT };
    let reserve = LeaderRequest::Reserve { lock, keys: vec![KEY] };
    check(reserve, b"\x01\0\0\0\0\0\0\0\x05\x06\0\0\0\0\0\0\0\0\x09\x01\x01k");

    let validation = Some(Validation { owner: OWNER, keys: vec![KEY] });
    let writer = Writer { claim: Some(4), keys: keys.clone(), validation };
    check(
        LeaderRequest::Timestamp { wall_nanos: 7, writer },
        b"\x02\x07\x01\x04\x01\x01k\x01\x02k\0\x01\0\0\0\0\0\0\0\x05\x06\x01\x01k",
    );

    let keys = Footprint { reads: KeySet::default(), writes: keys };
    check(
        LeaderRequest::Claim { id: 4, life_millis: 8, keys },
        b"\x03\x04\x08\0\x01\x01k\x01\x02k\0",
    );
    check(LeaderRequest::Release { id: 4 }, b"\x04\x04");
    check(LeaderRequest::Snapshot { keys: vec![KEY] }, b"\x05\x01\x01k");
}

#[test]
fn responses_of_a_leader_keep_their_bytes() {
    check(LeaderResponse::Reserved(FENCE), b"\x01\x01\x02\x03");
    check(LeaderResponse::Declined, b"\x02");
    check(LeaderResponse::ManyRanges { boundary: KEY, is_hashed: false }, b"\x03\x01k\0");
    check(
        LeaderResponse::Timestamp { at: AT, rows: vec![(KEY, Response::Nothing)] },
        b"\x04\0\0\0\0\0\0\0\x09\x01\x01k\x01\x01",
    );
    check(LeaderResponse::NoTimestamp { has_claims: true }, b"\x05\x01");
    check(LeaderResponse::Blocked { key: KEY }, b"\x06\x01k");
    check(LeaderResponse::Queued { ahead: 2 }, b"\x07\x02");
    check(LeaderResponse::Released, b"\x08");
}

#[test]
fn commands_and_decisions_keep_their_bytes() {
    let writes = vec![(KEY, Some("v".into()))];
    check(
        RangeCommand::Commit(OnePhaseCommit { fence: FENCE, owner: OWNER, at: AT, writes }),
        b"\x14\x01\x02\x03\0\0\0\0\0\0\0\x05\x06\0\0\0\0\0\0\0\x09\x01\x01k\x01\x01v",
    );
    check(RangeCommand::RaiseCeiling { ceiling: AT }, b"\x15\0\0\0\0\0\0\0\x09");

    check(Decision::Status(Response::RolledBack), b"\x01\x01\x09");
    check(Decision::Conflict { key: KEY }, b"\x02\x01k");
    check(Decision::Fenced, b"\x03");
}

#[track_caller]
fn check<T: Wire + Debug + PartialEq>(value: T, stored: &'static [u8]) {
    assert_eq!(value.to_bytes(), stored);
    assert_eq!(T::from_bytes(Bytes::from_static(stored)), Ok(value));
}

const KEY: Bytes = Bytes::from_static(b"k");
const AT: Timestamp = Timestamp::from_u64(9);
const OWNER: Owner = Owner { start: Timestamp::from_u64(5), client: ClientId(6) };
const FENCE: Fence = Fence { range: 1, epoch: 2, term: Term(3) };
