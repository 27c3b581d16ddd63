//! Checks that several fuzz targets use.

use bytes::{Bytes, BytesMut};
use quorate_core::Wire;

/// Decodes a value. If that succeeds, encoding the value must return the same bytes.
///
/// # Panics
///
/// If the bytes differ, or if decoding needs more memory than `factor` times the input and 1 KiB.
pub fn check_decoder<T: Wire>(input: &[u8], factor: usize) {
    let mut rest = Bytes::copy_from_slice(input);
    let used = allocation_counter::measure(|| drop(T::decode(&mut rest.clone())));
    assert!(used.bytes_max <= (factor * input.len() + 1_024) as u64, "{} bytes", used.bytes_max);
    let Ok(value) = T::decode(&mut rest) else { return };
    let mut encoded = BytesMut::new();
    value.encode(&mut encoded);
    assert_eq!(encoded, input[..input.len() - rest.len()]);
}

/// Runs `check` with limited memory: `factor` times the input, and a constant.
///
/// # Panics
///
/// If `check` needs more memory at any time, or panics.
pub fn with_memory_limit(input_bytes: usize, factor: usize, check: impl FnOnce()) {
    let used = allocation_counter::measure(check);
    let limit = CONSTANT_BYTES + factor * input_bytes;
    assert!(
        used.bytes_max <= limit as u64,
        "{} bytes for an input of {input_bytes}, expected at most {limit}",
        used.bytes_max
    );
}

/// The memory that does not depend on the input: names of files, and a log without records.
const CONSTANT_BYTES: usize = 16 << 10;
