//! Published test vectors, and binary formats that must never change.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use quorate_clocks::lamport::LamportTime;
use quorate_clocks::{
    CausalContext, DecodeError, Dot, DottedVersion, DvvSet, Generation, IntervalTreeClock,
    ManualSource, NodeId, Revision, SnowflakeIds, Stamp, Timestamp, VectorClock, VersionVector,
    VersionedStore, Wall,
};
use quorate_core::Wire;

fn dot(by: u64, counter: u64) -> Dot {
    Dot { by: NodeId(by), counter }
}

fn vector(counters: &[(u64, u64)]) -> VersionVector {
    counters.iter().map(|(id, counter)| (NodeId(*id), *counter)).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Checks the encoding of a value. Truncated bytes must be an error. With a flipped bit, the bytes
/// must be an error or another value.
fn check<T: Wire + PartialEq + Debug>(value: &T, golden: &str) {
    let mut bytes = BytesMut::new();
    value.encode(&mut bytes);
    assert_eq!(hex(&bytes), golden, "{value:?}");
    let bytes = bytes.freeze();
    let mut input = bytes.clone();
    assert_eq!(T::decode(&mut input).as_ref(), Ok(value));
    assert!(input.is_empty(), "{} bytes are left of {value:?}", input.len());
    for end in 0..bytes.len() {
        let cut = T::decode(&mut bytes.slice(..end));
        assert!(cut.is_err(), "{end} bytes of {value:?} are {cut:?}");
    }
    for bit in 0..8 * bytes.len() {
        let mut flipped = bytes.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let mut input = Bytes::from(flipped.clone());
        if let Ok(other) = T::decode(&mut input) {
            let mut again = BytesMut::new();
            other.encode(&mut again);
            assert_ne!(again, bytes, "bit {bit} has no effect");
            assert_eq!(again, flipped[..flipped.len() - input.len()], "two encodings of {other:?}");
        }
    }
}

#[test]
fn binary_formats_never_change() {
    let time = Timestamp::from_parts(1_469_918_176_385, 7).expect("the value is in its range");
    check(&time, "01563df364810007");
    check(&Stamp { time, by: NodeId(3) }, "01563df3648100070000000000000003");
    check(&LamportTime(258), "0000000000000102");
    check(&Revision(6), "0000000000000006");
    check(&Stamp { time: LamportTime(1), by: NodeId(2) }, "00000000000000010000000000000002");
    check(&Generation(5), "0000000000000005");
    check(&dot(1, 300), "0100000000000000ac02");
    let both = vector(&[(1, 2), (3, 128)]);
    check(&both, "020100000000000000020300000000000000 8001".replace(' ', "").as_str());
    let mut clock = VectorClock::default();
    clock.tick(NodeId(2)).expect("this is the first call");
    check(&clock, "01020000000000000001");
    let context: CausalContext = [(1, 1), (1, 2), (1, 3), (1, 5), (2, 1), (2, 2)]
        .map(|(id, it)| dot(id, it))
        .into_iter()
        .collect();
    check(
        &context,
        "020100000000000000020003010102000000000000000100 02".replace(' ', "").as_str(),
    );
    check(
        &DottedVersion::new(dot(1, 3), vector(&[(2, 1)])),
        "01000000000000000301020000000000000001",
    );
    let mut siblings = DvvSet::default();
    let nothing = VersionVector::default();
    for time in [7, 9] {
        siblings.update(&nothing, LamportTime(time), NodeId(1)).expect("it is one of the first");
    }
    check(&siblings, "010100000000000000020200000000000000090000000000000007");
    let mut tree = IntervalTreeClock::seed();
    drop(tree.fork());
    tree.event().expect("this is the first call");
    check(&tree, "020100010000010000");
    check(&IntervalTreeClock::seed(), "010000");
}

#[test]
fn encodings_that_are_not_in_normal_form_are_rejected() {
    let refused = |bytes: &'static [u8]| {
        assert!(matches!(
            VersionVector::<NodeId>::decode(&mut Bytes::from_static(bytes)),
            Err(DecodeError::OutOfRange { .. })
        ));
    };
    refused(&[2, 2, 0, 0, 0, 0, 0, 0, 0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 1]); // ids descend
    refused(&[2, 1, 0, 0, 0, 0, 0, 0, 0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 1]); // an id twice
    refused(&[1, 1, 0, 0, 0, 0, 0, 0, 0, 0]); // a counter of 0
    refused(&[0xff, 0xff, 0xff, 0xff, 0xf, 0]); // more than there is
    let trees: [&'static [u8]; 5] = [
        &[2, 1, 1, 0, 0],       // (1,1) is 1
        &[1, 1, 0, 0, 1, 0, 1], // (0,1,1) is 1
        &[1, 1, 0, 0, 1, 0, 2], // (0,1,2) is (1,0,1)
        &[1, 0, 0x80, 0],       // 0 in two bytes
        // the count below a split overflows
        &[1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0, 1, 0, 0],
    ];
    for bytes in trees {
        let found = IntervalTreeClock::decode(&mut Bytes::from_static(bytes));
        assert!(matches!(found, Err(DecodeError::OutOfRange { .. })), "{bytes:?}: {found:?}");
    }
}

/// The tree is as deep as it has bytes. With recursion, the stack would overflow.
#[test]
fn a_deep_tree_is_decoded() {
    const DEPTH: usize = 200_000;
    let mut bytes = vec![2; DEPTH];
    bytes.push(1);
    bytes.resize(2 * DEPTH + 1, 0);
    bytes.extend([0, 0]);
    let mut deep =
        IntervalTreeClock::decode(&mut Bytes::from(bytes)).expect("it is in normal form");
    deep.event().expect("this is the first call");
    let mut other = deep.fork();
    other.event().expect("it is the second");
    deep.join(&other);
    assert_eq!(deep.compare(&other), Some(std::cmp::Ordering::Equal));
    assert!(DEPTH < deep.to_string().len());
}

/// Timestamps last until the year 10889, and their text format is read back.
#[test]
fn timestamps_have_a_maximum_and_a_text_format() {
    let last = Timestamp::from_parts((1 << 48) - 1, u16::MAX).expect("it is the last");
    assert_eq!((last, last.next()), (Timestamp::MAX, None));
    assert_eq!(Timestamp::from_parts(1 << 48, 0), None);
    assert_eq!(Timestamp::MIN.previous(), None);
    let carried = Timestamp::from_parts(5, u16::MAX).and_then(Timestamp::next);
    assert_eq!(carried, Timestamp::from_parts(6, 0));
    for text in ["0.0", "1469918176385.7", "281474976710655.65535"] {
        assert_eq!(text.parse::<Timestamp>().expect("the text is a timestamp").to_string(), text);
    }
    for text in
        ["", "1", "1.", ".1", "1.65536", "281474976710656.0", "-1.0", "+1.0", "1.0 ", "1.0.0"]
    {
        assert!(text.parse::<Timestamp>().is_err(), "{text}");
    }
}

/// A Tweet whose timestamp, worker and sequence are published.
#[test]
fn a_snowflake_id_has_the_format_of_twitter() {
    const EPOCH: u64 = 1_288_834_974_657;
    let clock = ManualSource::new(Wall(1_656_432_460_105 * 1_000_000));
    let ids = SnowflakeIds::new(&clock, EPOCH, 378).expect("there is such a worker");
    assert_eq!(ids.next_id(), Ok(1_541_815_603_606_036_480));
    assert_eq!(ids.next_id(), Ok(1_541_815_603_606_036_481));
    assert!(SnowflakeIds::new(&clock, EPOCH, 1024).is_err());
}

#[test]
fn a_merged_vector_has_the_greatest_counter_of_each_id() {
    let mut one = vector(&[(1, 1), (2, 2), (4, 4)]);
    one.merge(&vector(&[(3, 3), (4, 3)]));
    assert_eq!(one, vector(&[(1, 1), (2, 2), (3, 3), (4, 4)]));
}

#[test]
fn a_collection_keeps_all_readable_versions() {
    let at = |millis| Timestamp::from_parts(millis, 0).expect("the value is in its range");
    let left = |mark| {
        let mut store = VersionedStore::default();
        store
            .put_at("k", at(2), 2)
            .and_then(|()| store.put_at("k", at(4), 4))
            .expect("the times are in order");
        store.delete_at("k", at(6)).expect("the times are in order");
        store.collect(at(mark));
        store.history("k").map(|(time, _)| time.millis()).collect::<Vec<_>>()
    };
    assert_eq!(left(4), [4, 6]);
    assert_eq!(left(6), [6]);
    assert!(left(7).is_empty());
}
