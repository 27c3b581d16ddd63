//! Decodes values of `quorate-clocks` from any bytes. The first byte selects the type.
//!
//! Decoding must not panic, and its memory is limited by the length of the input. Encoding a
//! decoded value must return the same bytes.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_clocks::lamport::LamportTime;
use quorate_clocks::{
    CausalContext, Dot, DottedVersion, DvvSet, Generation, IntervalTreeClock, NodeId, Revision,
    Stamp, Timestamp, VectorClock, VersionVector,
};
use quorate_core::Wire;
use quorate_fuzz::check_decoder;

fn check<T: Wire>(input: &[u8]) {
    check_decoder::<T>(input, 64);
}

fuzz_target!(|input: &[u8]| {
    let Some((kind, input)) = input.split_first() else { return };
    match kind % 13 {
        0 => check::<Timestamp>(input),
        1 => check::<Stamp>(input),
        2 => check::<LamportTime>(input),
        3 => check::<Generation>(input),
        4 => check::<Dot>(input),
        5 => check::<VersionVector>(input),
        6 => check::<VectorClock>(input),
        7 => check::<CausalContext>(input),
        8 => check::<DottedVersion<NodeId>>(input),
        9 => check::<DvvSet<LamportTime>>(input),
        10 => check::<Revision>(input),
        11 => check::<Stamp<NodeId, LamportTime>>(input),
        _ => check::<IntervalTreeClock>(input),
    }
});
