//! Decodes the start of a segment from any bytes. The result is an error or a header. Encoding the
//! header must return the same bytes.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::with_memory_limit;
use quorate_wal::fuzzing;

fuzz_target!(|input: &[u8]| with_memory_limit(input.len(), 6, || fuzzing::header(input)));
