//! Decodes digests and deltas of `quorate-crdt` from any bytes. The first byte selects the type.
//!
//! Decoding must not panic, and its memory is limited by the length of the input. Encoding a
//! decoded value must return the same bytes. A value must survive any valid delta.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_core::Wire;
use quorate_crdt::delta::Digest;
use quorate_crdt::{
    BoundedCounter, CausalLog, Crdt, Delta, GCounter, LwwMap, LwwRegister, Message, MvRegister,
    OrMap, OrSet, PnCounter, Record, ReplicaId, RwSet,
};
use quorate_fuzz::check_decoder;

fn check<T: Crdt>(input: &[u8])
where
    Delta<T>: Wire + PartialEq,
{
    check_decoder::<Delta<T>>(input, 64);
    if let Ok(value) = T::load(ReplicaId(1), input) {
        assert!(T::load(ReplicaId(1), &value.save()).is_ok());
    }
    if let Ok(delta) = Delta::decode(&mut Bytes::copy_from_slice(input)) {
        let mut value = T::new(ReplicaId(1));
        value.apply(delta);
        value.collect(&[value.digest()]);
        let mut copy = T::new(ReplicaId(2));
        assert!(copy.apply(value.diff(&Digest::default())));
        copy.merge(&value);
        assert_eq!(copy.digest(), value.digest());
    }
}

fuzz_target!(|input: &[u8]| {
    let Some((kind, input)) = input.split_first() else { return };
    match kind % 13 {
        0 => check::<OrSet<u64>>(input),
        1 => check::<RwSet<u64>>(input),
        2 => check::<GCounter>(input),
        3 => check::<PnCounter>(input),
        4 => check::<BoundedCounter>(input),
        5 => check::<LwwRegister<u64>>(input),
        6 => check::<LwwMap<u64, u64>>(input),
        7 => check::<MvRegister<String>>(input),
        8 => check::<OrMap>(input),
        9 => check::<CausalLog<Bytes>>(input),
        10 => check_decoder::<Message>(input, 64),
        11 => check_decoder::<Record<LwwMap<u64, u64>>>(input, 64),
        _ => check_decoder::<Digest>(input, 64),
    }
});
