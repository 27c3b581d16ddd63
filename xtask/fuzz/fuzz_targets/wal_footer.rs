//! Decodes the end of a sealed segment from any bytes. The result is an error or a footer. Encoding
//! the footer must return the same bytes, and its records must be found.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::with_memory_limit;
use quorate_wal::fuzzing;

/// The salt of segment 1 of log 1, from which the seeds are.
const SALT: u32 = 0x7b1d_cdaf;

/// The offset of the Seal in the seeds.
const OFFSET: u32 = 128;

// A run of one record has 20 bytes in the input. Decoded, it has 40, and an allocation of 4 for its
// offset.
fuzz_target!(|input: &[u8]| with_memory_limit(input.len(), 64, || fuzzing::footer(
    input, OFFSET, SALT
)));
