//! Builds batches, and requests for one partition.

use bytes::{Bytes, BytesMut};
use kafka_protocol::indexmap::IndexMap;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, MetadataRequest, ProduceRequest};
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use quorate_systems::Failure;

use crate::api::text;

/// Returns the records of one batch. A `producer` of -1 is not idempotent.
#[must_use]
pub fn records(producer: i64, sequence: i32, values: &[&str]) -> Vec<Record> {
    let record = |(value, number): (&&str, i32)| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: producer,
        producer_epoch: 0,
        timestamp_type: TimestampType::Creation,
        offset: number.into(),
        sequence: sequence + number,
        timestamp: 0,
        key: None,
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
        headers: IndexMap::new(),
    };
    values.iter().zip(0..).map(record).collect()
}

/// Encodes a batch.
pub fn encode(records: &[Record]) -> Result<Bytes, Failure> {
    let mut batch = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut batch, records, &options)?;
    Ok(batch.freeze())
}

/// Returns the offset and the value of each record in the batches of a fetch.
pub fn decode(batches: Option<Bytes>) -> Result<Vec<(i64, String)>, Failure> {
    let mut values = Vec::new();
    for batch in RecordBatchDecoder::decode_all(&mut batches.unwrap_or_default())? {
        for Record { offset, value, .. } in batch.records {
            values.push((offset, String::from_utf8(value.unwrap_or_default().into())?));
        }
    }
    Ok(values)
}

/// Returns a Produce with acks -1.
#[must_use]
pub fn produce(topic: &str, partition: i32, batch: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(text(topic)).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![topic])
}

/// Returns a Fetch that has no limit, and does not wait.
#[must_use]
pub fn fetch(topic: &str, partition: i32, offset: i64) -> FetchRequest {
    let wanted = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(i32::MAX);
    let topic = FetchTopic::default().with_topic(text(topic)).with_partitions(vec![wanted]);
    FetchRequest::default().with_min_bytes(1).with_topics(vec![topic])
}

/// Returns a Metadata request that creates the topic if it is missing.
#[must_use]
pub fn metadata(topic: &str) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(text(topic)));
    MetadataRequest::default().with_topics(Some(vec![topic]))
}
