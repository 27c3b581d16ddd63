//! Laws that hold for any input.

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use quorate_crdt::delta::Digest;
use quorate_crdt::quorate_core::Wire;
use quorate_crdt::{CausalLog, Crdt as _, Delta, MvRegister, OrSet, PnCounter, ReplicaId};

/// Two programs have continued the same file under the same id, which is a mistake.
#[test]
fn copies_that_share_an_id_converge() {
    let write = |element| {
        let mut set = OrSet::new(ReplicaId(1));
        set.add(element);
        set
    };
    let (mut first, mut second) = (write("a"), write("b"));
    first.merge(&second);
    second.merge(&first);
    assert_eq!(first, second);

    let write = |value| {
        let mut register = MvRegister::new(ReplicaId(1));
        register.write(value);
        register
    };
    let (mut first, mut second) = (write("a"), write("b"));
    second.merge(&first);
    first.merge(&second);
    assert_eq!(first, second);
}

#[test]
fn a_change_that_changes_nothing_is_not_sent() {
    let mut set: OrSet<u64> = OrSet::new(ReplicaId(1));
    assert!(!set.remove(&1));
    set.clear();
    assert!(set.diff(&Digest::default()).is_empty());
    let mut counter = PnCounter::new(ReplicaId(1));
    counter.reset();
    assert!(counter.diff(&Digest::default()).is_empty());
}

#[test]
fn trimming_takes_only_operations_that_it_has_seen() {
    let mut first = CausalLog::new(ReplicaId(1));
    (1..=3).for_each(|operation| first.append(operation));
    let mut second = CausalLog::new(ReplicaId(2));
    second.append(9);
    second.merge(&first);
    first.trim(1);
    first.append(4);
    assert!(second.apply(first.diff(&second.digest())));
    first.merge(&second);
    assert_eq!(first, second);
    assert!(first.iter().eq(&[9, 3, 4]));
}

/// Returns the bytes of a set with some removals.
fn file() -> Bytes {
    let mut set = OrSet::new(ReplicaId(1));
    (0..20_u64).for_each(|element| set.add(element));
    (0..20).step_by(3).for_each(|element| _ = set.remove(&element));
    let mut bytes = BytesMut::new();
    set.diff(&Digest::default()).encode(&mut bytes);
    bytes.freeze()
}

#[test]
fn a_truncated_delta_is_an_error() {
    let mut file = file();
    for length in 0..file.len() {
        assert!(Delta::<OrSet<u64>>::decode(&mut file.slice(..length)).is_err(), "{length}");
    }
    // A delta of another kind of value.
    assert!(Delta::<MvRegister<u64>>::decode(&mut file).is_err());
}

proptest! {
    /// The two directions take different code. With the id 1, the copies also share dots.
    #[test]
    fn a_small_and_a_large_set_merge_to_the_same(
        id in 1..3_u64,
        changes in proptest::collection::vec((any::<bool>(), any::<bool>(), 0..5_u32), 0..12),
    ) {
        let mut large = OrSet::new(ReplicaId(1));
        large.extend(0..3);
        let mut small = OrSet::new(ReplicaId(id));
        small.merge(&large);
        for (is_small, is_added, element) in changes {
            let set = if is_small { &mut small } else { &mut large };
            if is_added { set.add(element) } else { _ = set.remove(&element) }
        }
        large.extend(100..200);

        let mut expected = small.fork();
        expected.merge(&large);
        large.merge(&small);
        prop_assert_eq!(large, expected);
    }

    /// A changed byte gives an error, or another valid delta with exactly these bytes.
    #[test]
    fn only_what_is_written_is_read(at in 0..100_usize, byte: u8) {
        let mut bytes = BytesMut::from(&file()[..]);
        let at = at % bytes.len();
        bytes[at] = byte;
        let bytes = bytes.freeze();
        let mut rest = bytes.clone();
        if let Ok(delta) = Delta::<OrSet<u64>>::decode(&mut rest) {
            let mut written = BytesMut::new();
            delta.encode(&mut written);
            prop_assert_eq!(&written[..], &bytes[..bytes.len() - rest.len()]);
        }
    }
}
