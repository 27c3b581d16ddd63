//! Decodes any bytes as each object of a bucket, without a panic.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_core::Wire as _;
use quorate_fuzz::check_decoder;
use quorate_object_store::internal::{Fence, Format as _, Lease, Manifest, Records, Segment};

fuzz_target!(|input: &[u8]| {
    check_decoder::<Lease>(input, 8);
    check_decoder::<Manifest>(input, 8);
    check_decoder::<Segment>(input, 8);
    check_decoder::<Fence>(input, 8);

    if let Ok(records) = Records::decode(&mut Bytes::copy_from_slice(input)) {
        assert!(records.count() < input.len());
    }

    // The fuzzer would not find a checksum by itself.
    let object = [input, &crc32fast::hash(input).to_le_bytes()].concat();
    if let Ok(manifest) = Manifest::from_object("manifest", object.into()) {
        assert_eq!(Manifest::from_object("manifest", manifest.to_object()), Ok(manifest));
    }
});
