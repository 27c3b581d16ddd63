//! Compares batches with those of `kafka-protocol`, and codecs with those of a client.

use bytes::Bytes;
use kafka_protocol::ResponseError as Error;
use kafka_protocol::records::{Record, RecordBatchDecoder};

use super::codec::{Codec, DECOMPRESSED_BYTES_MAX};
use super::{ATTRIBUTES, Batch, CRC, LAST_OFFSET_DELTA, LEADER_EPOCH, LENGTH, RECORDS};
use crate::client::requests;

#[test]
fn the_output_of_kafka_python_is_decompressed() {
    // The gzip data has two members, and the xerial framing has two blocks.
    let cases: [(Codec, &[u8]); 5] = [
        (
            Codec::Gzip,
            b"\x1f\x8b\x08\x00\xf5\x2b\x39\x6b\x02\xff\x4b\x4c\x4a\xc4\x80\x00\x3e\x85\x7c\x37\
              \x14\x00\x00\x00\x1f\x8b\x08\x00\xf5\x2b\x39\x6b\x02\xff\x4b\x4c\x4a\x24\x0a\x02\
              \x00\x13\x5a\xd4\xbc\x28\x00\x00\x00",
        ),
        (Codec::Snappy, b"\x3c\x04\x61\x62\xe6\x02\x00"),
        (
            Codec::Snappy,
            b"\x82\x53\x4e\x41\x50\x50\x59\x00\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00\x07\
              \x20\x04\x61\x62\x76\x02\x00\x00\x00\x00\x07\x1c\x04\x61\x62\x66\x02\x00",
        ),
        (
            Codec::Lz4,
            b"\x04\x22\x4d\x18\x68\x40\x3c\x00\x00\x00\x00\x00\x00\x00\x33\x0c\x00\x00\x00\x2f\
              \x61\x62\x02\x00\x22\x50\x62\x61\x62\x61\x62\x00\x00\x00\x00",
        ),
        (Codec::Zstd, b"\x28\xb5\x2f\xfd\x20\x3c\x45\x00\x00\x10\x61\x62\x01\x00\xef\x74\x58"),
    ];
    for (codec, bytes) in cases {
        assert_eq!(codec.decompress(bytes).unwrap().into_owned(), b"ab".repeat(30), "{codec:?}");
        let truncated = &bytes[..bytes.len() - 1];
        assert_eq!(codec.decompress(truncated).err(), Some(Error::InvalidRecord), "{codec:?}");
    }
}

#[test]
fn decompression_stops_at_its_limit() {
    let frame = Codec::Zstd.compress(&vec![0; 1 << 20]).unwrap();
    let length = |frames: usize| Codec::Zstd.decompress(&frame.repeat(frames)).map(|it| it.len());
    assert_eq!(length(32), Ok(DECOMPRESSED_BYTES_MAX));
    assert_eq!(length(33), Err(Error::MessageTooLarge));

    // One block has a byte, and the next one states 32 MiB.
    let xerial = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01\0\0\0\x03\x01\0a\0\0\0\x04\x80\x80\x80\x10";
    assert_eq!(Codec::Snappy.decompress(xerial).err(), Some(Error::MessageTooLarge));
}

#[test]
fn retained_records_keep_their_offsets_times_and_producer() {
    let records = keyed();
    for codec in 0..=4 {
        let whole = pack(&encode(&records), codec);
        let batch = whole.retain(&[false, true, false, true, false]).unwrap();
        assert_eq!(batch.attributes(), whole.attributes());
        assert_eq!(decode(&batch), [records[1].clone(), records[3].clone()]);
        assert_eq!(batch.sequence().unwrap().count, 5);

        let found =
            [0, 5000, 5001, 15_001].map(|time| batch.find_time(time, 0).map(|it| it.offset));
        assert_eq!(found, [Some(71), Some(71), Some(73), None]);

        assert_eq!(decode(&batch.retain(&[false, true]).unwrap()), [records[3].clone()]);
        assert!(batch.retain(&[true]).is_none());
        assert_eq!(batch.check_keys(), Err(Error::InvalidRecord));

        let emptied = batch.retain(&[false, false]).unwrap();
        assert!(decode(&emptied).is_empty());
        assert!(!emptied.is_compressed());
        assert_eq!(emptied.offsets(), 5);
    }
}

#[test]
fn null_keys_and_values_differ_from_empty_ones() {
    let mut records = keyed();
    records[1].key = Some(Bytes::new());
    records[2].value = Some(Bytes::new());
    records[3].value = None;
    assert_eq!(pack(&encode(&records), 1).check_keys(), Ok(()));

    records[4].key = None;
    let batch = pack(&encode(&records), 1);
    assert_eq!(batch.check_keys(), Err(Error::InvalidRecord));

    let mut seen = Vec::new();
    batch.each_key(|key, is_null| seen.push((key.map(Bytes::copy_from_slice), is_null))).unwrap();
    let expected: Vec<_> = records.iter().map(|it| (it.key.clone(), it.value.is_none())).collect();
    assert_eq!(seen, expected);
}

#[test]
fn malformed_records_are_neither_visited_nor_skipped() {
    let sound = encode(&keyed());
    let mut beyond_the_last_offset = sound.clone();
    beyond_the_last_offset[LAST_OFFSET_DELTA + 3] = 3;
    let mut repeated = keyed();
    repeated[2] = repeated[1].clone();
    let truncated = sound[..sound.len() - 1].to_vec();
    let extended = [sound, vec![0]].concat();

    for bytes in [beyond_the_last_offset, encode(&repeated), truncated, extended] {
        assert_eq!(Batch::check(pack(&bytes, 0).bytes).err(), Some(Error::CorruptMessage));
        let batch = pack(&bytes, 2);
        assert_eq!(batch.each_key(|_, _| panic!("a visit")), Err(Error::InvalidRecord));
        assert_eq!(batch.check_keys(), Err(Error::InvalidRecord));
        assert!(batch.retain(&[true; 5]).is_none());
        assert_eq!(batch.find_time(20_000, 0).unwrap().offset, 70);
    }
}

#[test]
fn a_transaction_needs_a_producer_id() {
    for (producer, expected) in [(7, Ok(true)), (-1, Err(Error::InvalidRecord))] {
        let mut records = requests::records(producer, 0, &["a"]);
        records[0].transactional = true;
        let checked = Batch::check(encode(&records).into());
        assert_eq!(checked.map(|it| it.batch.is_transactional()), expected);
    }
}

#[test]
fn a_marker_is_a_control_batch_that_no_producer_may_send() {
    for (is_commit, key) in [(false, "\0\0\0\0"), (true, "\0\0\0\x01")] {
        let expected = Record {
            transactional: true,
            control: true,
            partition_leader_epoch: 0,
            producer_epoch: 3,
            timestamp: 99,
            key: Some(key.into()),
            ..requests::records(7, -1, &["\0\0\0\0\0\0"]).remove(0)
        };
        let marker = Batch::marker(7, 3, is_commit, 99);
        assert_eq!(marker.bytes, encode(&[expected]));
        assert_eq!(Batch::check(marker.bytes).err(), Some(Error::InvalidRecord));
    }
}

#[test]
fn a_filler_is_a_control_batch_at_its_offset() {
    let mut batch = Batch::filler(41, 3);
    assert_eq!(batch.offsets(), 1);

    let header = RecordBatchDecoder::decode_batch_info(&mut batch.bytes).unwrap().remove(0);
    assert_eq!(header.min_offset, 41);
    assert_eq!(header.partition_leader_epoch, 3);
    assert_eq!(header.record_count, 1);
    assert!(header.control);
}

/// Returns five records from the offset 70. Their time deltas have one to three bytes.
fn keyed() -> Vec<Record> {
    let value = "x".repeat(200);
    let mut records = requests::records(7, 20, &[value.as_str(); 5]);
    for record in &mut records {
        record.transactional = true;
        record.timestamp = record.offset * 5000;
        record.offset += 70;
        record.key = Some(record.offset.to_string().into());
        record.headers.insert("name".into(), Some("value".into()));
    }
    records
}

fn encode(records: &[Record]) -> Vec<u8> {
    requests::encode(records).unwrap().into()
}

/// Compresses a batch, and corrects its length and its CRC.
fn pack(plain: &[u8], codec: u8) -> Batch {
    let (header, records) = plain.split_at(RECORDS);
    let compressed = Codec::from_number(codec.into()).unwrap().compress(records);
    let mut bytes = [header, compressed.as_deref().unwrap_or(records)].concat();
    bytes[ATTRIBUTES + 1] |= codec;

    let length = u32::try_from(bytes.len() - LEADER_EPOCH).unwrap();
    bytes[LENGTH..LEADER_EPOCH].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c::crc32c(&bytes[ATTRIBUTES..]);
    bytes[CRC..ATTRIBUTES].copy_from_slice(&crc.to_be_bytes());
    Batch::new(bytes.into()).unwrap()
}

fn decode(batch: &Batch) -> Vec<Record> {
    let decompress = |_: &mut Bytes, _| Ok(Bytes::from(batch.records().unwrap().into_owned()));
    let mut bytes = batch.bytes.clone();
    let decoded = RecordBatchDecoder::decode_with_custom_compression(&mut bytes, Some(decompress));
    assert!(bytes.is_empty());
    decoded.unwrap().records
}
