//! Decodes frames from any bytes. The result is an error or a frame. Encoding the frame must return
//! the same bytes.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::with_memory_limit;
use quorate_wal::fuzzing;

/// The salt of segment 1 of log 1, from which the seeds are.
const SALT: u32 = 0x7b1d_cdaf;

fuzz_target!(|input: &[u8]| with_memory_limit(input.len(), 4, || fuzzing::frames(input, SALT)));
