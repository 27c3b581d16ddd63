//! Reads any bytes as a preamble, a request, an answer, a file or a backup of a host.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| quorate::internal::decode_all(input));
