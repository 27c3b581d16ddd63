//! Reads any bytes as a datagram of a `Cluster`, and as the text of a keyring. Nothing may panic.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_membership::{Keyring, fuzzing};

fuzz_target!(|input: &[u8]| {
    fuzzing::datagrams(input);
    _ = String::from_utf8_lossy(input).parse::<Keyring>();
});
