//! Decodes the messages, entries and stored values of a sharded node from any bytes. It must not
//! panic, and each decoded value must read back.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| quorate_shards::simulated::check_forms(&Bytes::copy_from_slice(input)));
