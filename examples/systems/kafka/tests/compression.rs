//! Compressed batches.

use std::io::{Read as _, Write as _};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzEncoder;
use kafka_protocol::records::Record;
use lz4_flex::frame::FrameEncoder;
use mini_kafka::client::requests;

use crate::kit::{Kafka, TOPIC};

#[tokio::test]
async fn a_time_finds_its_record_inside_a_compressed_batch() {
    let kafka = Kafka::alone(&[]).await;
    for codec in 1..=4_u8 {
        let first = i64::from(codec - 1) * 100;
        let mut records = requests::records(-1, 0, &["a"; 100]);
        for record in &mut records {
            record.timestamp = (first + record.offset) * 1000;
        }
        let request = requests::produce(TOPIC, 0, compressed(&records, codec));
        assert_eq!(kafka.try_produce(&request).await, Ok(first));

        assert_eq!(kafka.offset_at((first + 70) * 1000).await, first + 70);
        assert_eq!(kafka.offset_at((first + 70) * 1000 + 1).await, first + 71);
        assert_eq!(kafka.offset_at((first + 100) * 1000).await, -1);
    }
}

#[tokio::test]
async fn a_compacted_topic_refuses_a_compressed_record_without_a_key() {
    let kafka = Kafka::alone(&[("cleanup.policy", "compact")]).await;
    for codec in 1..=4_u8 {
        let mut records = requests::records(-1, 0, &["a", "b"]);
        for (number, expected) in [(0_usize, Err(87)), (1, Ok(i64::from(codec - 1) * 2))] {
            records[number].key = Some("key".into());
            let request = requests::produce(TOPIC, 0, compressed(&records, codec));
            assert_eq!(kafka.try_produce(&request).await, expected, "codec {codec}");
        }
    }
}

pub(crate) fn compressed(records: &[Record], codec: u8) -> Bytes {
    let plain = requests::encode(records).unwrap();
    let (header, records) = plain.split_at(61);
    let mut batch = header.to_vec();
    match codec {
        1 => {
            GzEncoder::new(records, Compression::fast()).read_to_end(&mut batch).unwrap();
        }
        2 => batch.extend(snap::raw::Encoder::new().compress_vec(records).unwrap()),
        3 => {
            let mut encoder = FrameEncoder::new(&mut batch);
            encoder.write_all(records).unwrap();
            encoder.finish().unwrap();
        }
        _ => batch.extend(zstd::encode_all(records, 1).unwrap()),
    }

    batch[22] |= codec;
    let length = u32::try_from(batch.len() - 12).unwrap();
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}
