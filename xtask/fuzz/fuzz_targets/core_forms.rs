//! Decodes plain values from any bytes. The first byte selects the type.
//!
//! Decoding must not panic, and its memory is limited by the length of the input. Encoding a
//! decoded value must return the same bytes.

#![no_main]

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_core::Wire;
use quorate_core::witness::Claim;
use quorate_fuzz::check_decoder;

fn check<T: Wire>(input: &[u8]) {
    check_decoder::<T>(input, 2);
}

fuzz_target!(|input: &[u8]| {
    let Some((kind, input)) = input.split_first() else { return };
    match kind % 10 {
        0 => check::<()>(input),
        1 => check::<u64>(input),
        2 => check::<Bytes>(input),
        3 => check::<String>(input),
        4 => check::<Claim>(input),
        5 => check::<(i16, u32, char, i64)>(input),
        6 => check_decoder::<Vec<bool>>(input, COLLECTION_FACTOR),
        7 => check_decoder::<BTreeSet<u32>>(input, COLLECTION_FACTOR),
        8 => check_decoder::<BTreeMap<u16, [u8; 2]>>(input, COLLECTION_FACTOR),
        _ => check::<Infallible>(input),
    }
});

/// A node of a tree has room for eleven entries, however few it holds.
const COLLECTION_FACTOR: usize = 32;
