//! Replays any records of a journal, and reads the files. It must not panic.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_wal::fuzzing;

fuzz_target!(|input: &[u8]| fuzzing::journal(input));
