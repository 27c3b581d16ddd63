//! Reads any bytes as certificate revocation lists. That must not panic.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|file: &[u8]| quorate_transport::fuzz_revocations(file, AUTHORITY));

/// The issuer of the lists among the seeds, so that their signatures are checked.
const AUTHORITY: &[u8] = include_bytes!("../seeds/transport_revocations/authority");
