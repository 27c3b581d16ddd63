//! Decodes a ring from any bytes, and finds the hash tag of a key.
//!
//! Decoding must not panic, and may need twice as much memory as the input. Encoding a decoded ring
//! must return the same bytes.

#![no_main]

use bytes::{BufMut as _, Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use quorate_core::Wire as _;
use quorate_fuzz::with_memory_limit;
use quorate_partitioning::hash::{KeyHash as _, Xxh64};
use quorate_partitioning::{RedisSlots, Ring};

fuzz_target!(|input: &[u8]| {
    assert!(RedisSlots::slot(input) < 16_384);
    let tag = RedisSlots::tag(input);
    assert!(tag == input || !tag.is_empty() && !tag.contains(&b'}'));

    check(input);
    // Random bytes rarely have the right checksum, so the same input is also decoded with one.
    let mut signed = BytesMut::from(input);
    signed.put_u64(Xxh64 { seed: 0 }.hash(input));
    check(&signed);
});

fn check(input: &[u8]) {
    let mut rest = Bytes::copy_from_slice(input);
    with_memory_limit(input.len(), 2, || {
        drop(Ring::<quorate_partitioning::Xxh3>::decode(&mut rest.clone()))
    });
    let Ok(ring) = Ring::<quorate_partitioning::Xxh3>::decode(&mut rest) else { return };
    let mut encoded = BytesMut::new();
    ring.encode(&mut encoded);
    assert_eq!(encoded, input[..input.len() - rest.len()]);
    assert_eq!(ring.ownership().map(|(_, owned)| owned).sum::<u128>(), 1 << 64);
}
