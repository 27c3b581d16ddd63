//! Starts a run on a file `HISTORY` with any content and correct checksums. It must not panic.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_wal::fuzzing;

fuzz_target!(|input: &[u8]| fuzzing::history(input));
