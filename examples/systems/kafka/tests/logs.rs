//! Batches on their way into a log, and out of it.

use bytes::Bytes;
use kafka_protocol::messages::FetchResponse;
use mini_kafka::client::requests;

use crate::kit::{EARLIEST, Kafka, LATEST, TOPIC, batch, bounded, produce};

#[tokio::test]
async fn a_bad_batch_is_refused_and_nothing_is_appended() {
    let kafka = Kafka::alone(&[]).await;
    let sound = batch(-1, 0, &["a", "b"]);
    let edited = |edits: &[(usize, u8)]| {
        let mut bytes = sound.to_vec();
        for (position, byte) in edits {
            bytes[*position] = *byte;
        }
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        Bytes::from(bytes)
    };
    let mut flipped = sound.to_vec();
    flipped[17] ^= 1;
    let cases = [
        ("a wrong CRC", flipped.into(), 2),
        ("a wrong count", edited(&[(60, 3)]), 2),
        ("a wrong count, compressed", edited(&[(22, 1), (60, 3)]), 2),
        ("fewer records than both counts", edited(&[(26, 2), (60, 3)]), 2),
        ("more records than both counts", edited(&[(26, 0), (60, 1)]), 2),
        ("a wrong length", edited(&[(11, 0)]), 2),
        ("half a header", sound.slice(..30), 2),
        ("no bytes", Bytes::new(), 2),
        ("above 1 MiB", batch(-1, 0, &[&"x".repeat(1 << 20)]), 10),
        ("an old magic", edited(&[(16, 1)]), 43),
        ("an unknown codec", edited(&[(22, 7)]), 76),
        ("a transaction", edited(&[(22, 0x10)]), 87),
    ];
    for (case, bytes, code) in cases {
        assert_eq!(
            kafka.try_produce(&requests::produce(TOPIC, 0, bytes)).await,
            Err(code),
            "{case}"
        );
    }
    assert_eq!(kafka.try_produce(&produce(0, &["a"]).with_acks(2)).await, Err(21));
    assert_eq!(kafka.try_produce(&requests::produce(TOPIC, 0, edited(&[]))).await, Ok(0));
    assert_eq!(kafka.read(0).await, ["a", "b"]);
}

#[tokio::test]
async fn unknown_partitions_and_offsets_have_their_errors() {
    let kafka = Kafka::alone(&[]).await;
    for (topic, partition) in [("unknown", 0), (TOPIC, 1), (TOPIC, -1)] {
        assert_eq!(kafka.fetch(&requests::fetch(topic, partition, 0)).await.error_code, 3);
        let request = requests::produce(topic, partition, batch(-1, 0, &["a"]));
        assert_eq!(kafka.try_produce(&request).await, Err(3));
    }
    for offset in [i64::MIN, -1, 1, i64::MAX] {
        assert_eq!(kafka.fetch(&requests::fetch(TOPIC, 0, offset)).await.error_code, 1);
    }
}

#[tokio::test]
async fn a_fetch_returns_the_whole_batch_of_its_offset_whatever_the_limit() {
    let mut kafka = Kafka::alone(&[]).await;
    for sequence in (0..30).step_by(3) {
        kafka.produce(sequence, &["a", "b", "c"]).await;
        // The repeat leaves an entry without records.
        kafka.produce(sequence, &["a", "b", "c"]).await;
    }
    kafka.restart(1);
    for offset in (0..30).map(|step| step * 7 % 30) {
        for max_bytes in [-1, 0, 1, 100] {
            let request = requests::fetch(TOPIC, 0, offset).with_max_bytes(max_bytes);
            let records = requests::decode(kafka.fetch(&request).await.records).unwrap();
            let offsets: Vec<i64> = records.iter().map(|(offset, _)| *offset).collect();
            let first = offset / 3 * 3;
            assert_eq!(offsets, [first, first + 1, first + 2]);
        }
    }
}

#[tokio::test]
async fn a_long_poll_ends_with_enough_bytes_or_at_its_deadline() {
    let kafka = Kafka::alone(&[]).await;
    let request = requests::fetch(TOPIC, 0, 0).with_min_bytes(1000);
    let mut consumer = kafka.connect(1).await;
    let id = consumer.send(&request.clone().with_max_wait_ms(i32::MAX), 11).await.unwrap();

    kafka.produce(0, &["short"]).await;
    let expired = kafka.fetch(&request.with_max_wait_ms(50)).await;
    assert_eq!(requests::decode(expired.records).unwrap().len(), 1);

    kafka.produce(1, &[&"x".repeat(1000)]).await;
    let mut response: FetchResponse = bounded(consumer.receive(id, 11)).await.unwrap();
    let records = response.responses[0].partitions[0].records.take();
    assert_eq!(requests::decode(records).unwrap().len(), 2);
}

#[tokio::test]
async fn a_time_finds_the_first_retained_record_that_is_not_older() {
    // Retention removes the first batch, whose times lie after all others.
    let times = [900, 901, 10, 30, 20, 25, 50, 40, 60, 60];
    for (retention, start) in [("-1", 0), ("8000", 2)] {
        let kafka = Kafka::alone(&[("retention.bytes", retention)]).await;
        assert_eq!(kafka.offset_at(0).await, -1);
        let times = if start == 0 { &times[2..] } else { &times[..] };
        let value = "x".repeat(1000);
        for pair in times.chunks(2) {
            let mut records = requests::records(-1, 0, &[&value, &value]);
            records[0].timestamp = pair[0];
            records[1].timestamp = pair[1];
            let request = requests::produce(TOPIC, 0, requests::encode(&records).unwrap());
            kafka.try_produce(&request).await.unwrap();
        }
        kafka.wait_for_start(start).await;
        for time in (0..70).step_by(5) {
            let expected = (0..).zip(times).find(|(at, it)| *at >= start && **it >= time);
            assert_eq!(kafka.offset_at(time).await, expected.map_or(-1, |(at, _)| at), "{time}");
        }
    }
}

#[tokio::test]
async fn a_restart_reads_only_the_end_of_a_log_and_knows_its_first_producer() {
    let mut kafka = Kafka::alone(&[("segment.bytes", "2000000")]).await;
    kafka.restart(1);
    let early = requests::produce(TOPIC, 0, batch(8, 0, &["early"]));
    assert_eq!(kafka.try_produce(&early).await, Ok(0));
    let with_empty_log = kafka.cluster.read_bytes(1);
    kafka.fill(60).await;

    kafka.restart(1);
    assert_eq!(kafka.try_produce(&early).await, Ok(0));
    assert_eq!(kafka.offset_at(EARLIEST).await, 0);
    assert_eq!(kafka.offset_at(LATEST).await, 61);
    if let Some((base, read)) = with_empty_log.zip(kafka.cluster.read_bytes(1)) {
        assert!(read < base + 30_000_000, "{read} bytes, and {base} with an empty log");
    }
}
