//! Decodes the first messages of a connection from any bytes. It must not panic. A decoded message
//! must be the same after it is encoded and decoded again.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_transport::Hello;
use quorate_transport::tcp::fuzz_claims;

fuzz_target!(|input: &[u8]| {
    if let Ok(hello) = Hello::decode(Bytes::copy_from_slice(input)) {
        assert_eq!(Hello::decode(hello.encode()), Ok(hello));
    }
    fuzz_claims(input);
});
