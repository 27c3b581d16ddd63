//! The fuzzer's entry point to the private decoders of a host.

use std::path::PathBuf;

use futures::FutureExt as _;
use quorate_core::{Bytes, BytesMut, Wire};
use quorate_wal::Memory;
use quorate_wal::data_dir::{DataDir, Place};

use super::admin::{Request, Statuses};
use super::backup::{CaptureReply, verify_backup};
use super::bootstrap::Survey;
use super::catalog::Catalog;
use super::check_address;
use super::part_file::PartFile;
use super::preamble::Preamble;

/// Reads `input` in each format. Nothing may panic, and each accepted value must round-trip.
pub fn decode_all(input: &[u8]) {
    if let Some(Some(preamble)) = Preamble::read(&mut &*input).now_or_never() {
        assert!(input.starts_with(&preamble.encode()));
    }
    round_trip::<Request>(input);
    round_trip::<Survey>(input);
    round_trip::<super::changes::Statement>(input);
    round_trip::<Statuses>(input);
    round_trip::<CaptureReply>(input);

    let text = String::from_utf8_lossy(input);
    _ = check_address(&text);
    if let Some(catalog) = Catalog::parse(&format!("quorate-catalog 1\n{text}\nend")) {
        assert_eq!(Catalog::parse(&catalog.to_string()), Some(catalog));
    }
    if let Some(file) = PartFile::parse(&text) {
        assert_eq!(PartFile::parse(&file.to_string()), Some(file));
    }

    _ = verify_backup(input);
    _ = verify_backup(&*with_checksums(input));
    let directory = DataDir::create(Place::on(Memory::new(), PathBuf::new()));
    _ = directory.and_then(|directory| directory.import(input));
}

fn round_trip<T: Wire>(input: &[u8]) {
    let encode = |value: T| {
        let mut out = BytesMut::new();
        value.encode(&mut out);
        out.freeze()
    };
    if let Ok(bytes) = T::decode(&mut Bytes::copy_from_slice(input)).map(encode) {
        assert_eq!(T::decode(&mut bytes.clone()).map(encode), Ok(bytes));
    }
}

/// Builds a backup with valid checksums, which the fuzzer could not guess. The byte 254 separates
/// the blocks in `input`.
fn with_checksums(input: &[u8]) -> Vec<u8> {
    let mut file = b"QRTHBAK\x01".to_vec();
    let mut checksum = crc32fast::Hasher::new();
    for (kind, body) in input.split(|byte| *byte == 254).filter_map(<[u8]>::split_first) {
        let length = u32::try_from(body.len()).unwrap_or(0).to_le_bytes();
        let block = [&[*kind], &length[..], body].concat();
        checksum.update(&block);
        file.extend(block);
        file.extend(checksum.clone().finalize().to_le_bytes());
    }
    file
}
