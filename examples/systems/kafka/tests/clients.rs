//! A transactional producer, and a consumer that passes gaps.
//!
//! A record is written as `key=value`, as `key=` for a tombstone, or as `value` without a key.
//! Consumers put the offset in front, and show markers as `commit` and `abort`.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DeleteRecordsRequest, EndTxnRequest,
    FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest, ProducerId,
    TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::Request;
use kafka_protocol::records::{Record, RecordBatchDecoder};
use mini_kafka::client::{Connection, requests};

use crate::groups::GROUP;
use crate::kit::{Kafka, LATEST, QUICK, TOPIC, bounded, eventually, list_offsets, outcome, text};

/// Like a real client, it keeps its connections, and retries on them.
pub(crate) struct Producer {
    name: &'static str,
    pub(crate) id: ProducerId,
    pub(crate) epoch: i16,
    sequence: i32,
    connections: BTreeMap<u64, Connection>,
}

impl Producer {
    pub(crate) async fn new(kafka: &Kafka, name: &'static str) -> Self {
        Self::init(kafka, name, initializing()).await.unwrap()
    }

    pub(crate) async fn init(
        kafka: &Kafka,
        name: &'static str,
        request: InitProducerIdRequest,
    ) -> Result<Self, i16> {
        let request = request.with_transactional_id(Some(text(name)));
        let response = kafka.until(&request, |it| !is_retriable(it.error_code)).await;
        if response.error_code != 0 {
            return Err(response.error_code);
        }
        let (id, epoch) = (response.producer_id, response.producer_epoch);
        Ok(Self { name, id, epoch, sequence: 0, connections: BTreeMap::new() })
    }

    /// Asks for the next epoch of the same process.
    pub(crate) async fn renew(&self, kafka: &Kafka) -> Result<Self, i16> {
        let request = initializing().with_producer_id(self.id).with_producer_epoch(self.epoch);
        Self::init(kafka, self.name, request).await
    }

    pub(crate) async fn enlist(&mut self, kafka: &Kafka) -> i16 {
        let topic = AddPartitionsToTxnTopic::default().with_name(text(TOPIC));
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(self.name))
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic.with_partitions(vec![0])]);
        let calling = self.call(kafka, &request, |it| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        calling.await
    }

    /// Adds the partition and one batch to the transaction.
    pub(crate) async fn send(&mut self, kafka: &Kafka, items: &[&str]) {
        assert_eq!(self.enlist(kafka).await, 0);
        assert_eq!(self.write(kafka, items).await, 0);
    }

    pub(crate) async fn write(&mut self, kafka: &Kafka, items: &[&str]) -> i16 {
        let request = self.writing(self.sequence, items);
        let code = self.call(kafka, &request, |it| outcome(it).err().unwrap_or(0)).await;
        if code == 0 {
            self.sequence += i32::try_from(items.len()).unwrap();
        }
        code
    }

    /// Adds the group and its offset to the transaction.
    pub(crate) async fn attach(&mut self, kafka: &Kafka, request: &TxnOffsetCommitRequest) -> i16 {
        self.announce_offsets(kafka).await;
        self.call(kafka, request, |it| it.topics[0].partitions[0].error_code).await
    }

    pub(crate) async fn announce_offsets(&mut self, kafka: &Kafka) {
        let adding = AddOffsetsToTxnRequest::default()
            .with_transactional_id(text(self.name))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(text(GROUP));
        assert_eq!(self.call(kafka, &adding, |it| it.error_code).await, 0);
    }

    pub(crate) async fn end(&mut self, kafka: &Kafka, commits: bool) -> i16 {
        let request = self.ending(commits);
        self.call(kafka, &request, |it| it.error_code).await
    }

    /// Ends the transaction, and waits for its marker, so that later offsets are predictable.
    pub(crate) async fn finish(&mut self, kafka: &Kafka, commits: bool) {
        assert_eq!(self.end(kafka, commits).await, 0);
        stable_offset(kafka).await;
    }

    /// Gives up the connection to broker 1, as after a timeout.
    pub(crate) fn abandon_connection(&mut self) -> Connection {
        self.connections.remove(&1).unwrap()
    }

    pub(crate) fn writing(&self, sequence: i32, items: &[&str]) -> ProduceRequest {
        let mut records = records(self.id.0, sequence, items);
        for record in &mut records {
            record.transactional = true;
            record.producer_epoch = self.epoch;
        }
        requests::produce(TOPIC, 0, requests::encode(&records).unwrap())
            .with_transactional_id(Some(text(self.name)))
    }

    pub(crate) fn attaching(&self, offset: i64) -> TxnOffsetCommitRequest {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default().with_name(text(TOPIC));
        TxnOffsetCommitRequest::default()
            .with_transactional_id(text(self.name))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(text(GROUP))
            .with_topics(vec![topic.with_partitions(vec![partition])])
    }

    pub(crate) fn ending(&self, commits: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(text(self.name))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commits)
    }

    async fn call<R: Request>(
        &mut self,
        kafka: &Kafka,
        request: &R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> i16 {
        eventually(async || {
            let broker = find_broker(kafka, R::KEY).await?;
            let mut connection = match self.connections.remove(&broker) {
                Some(connection) => connection,
                None => Connection::open(kafka.cluster.address(broker)).await.ok()?,
            };

            let code = code_of(&connection.call(request).await.ok()?);
            self.connections.insert(broker, connection);
            (!is_retriable(code)).then_some(code)
        })
        .await
    }
}

/// Starts one broker whose periodic work runs often, and creates the topic.
pub(crate) async fn quick_broker(settings: &[(&str, &str)]) -> Kafka {
    let kafka = Kafka::start(1, QUICK);
    kafka.create(&[1], settings).await;
    kafka
}

pub(crate) fn initializing() -> InitProducerIdRequest {
    InitProducerIdRequest::default().with_transaction_timeout_ms(600_000)
}

/// Sends a batch of the usual producer, outside any transaction.
pub(crate) async fn put(kafka: &Kafka, sequence: i32, items: &[&str]) -> Result<i64, i16> {
    let batch = requests::encode(&records(7, sequence, items)).unwrap();
    let request = requests::produce(TOPIC, 0, batch);
    outcome(&kafka.until(&request, |it| !outcome(it).is_err_and(is_retriable)).await)
}

/// Returns the new start of the partition.
pub(crate) async fn delete_before(kafka: &Kafka, offset: i64) -> Result<i64, i16> {
    let wanted = DeleteRecordsPartition::default().with_offset(offset);
    let topic = DeleteRecordsTopic::default().with_name(text(TOPIC)).with_partitions(vec![wanted]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);

    let deleting = kafka.until(&request, |it| !is_retriable(it.topics[0].partitions[0].error_code));
    let answer = deleting.await.topics[0].partitions.remove(0);
    if answer.error_code == 0 { Ok(answer.low_watermark) } else { Err(answer.error_code) }
}

/// Returns the last stable offset, which reflects all earlier decisions.
pub(crate) async fn stable_offset(kafka: &Kafka) -> i64 {
    let request = list_offsets(LATEST).with_isolation_level(COMMITTED);
    let response = kafka.until(&request, |it| it.topics[0].partitions[0].error_code == 0).await;
    response.topics[0].partitions[0].offset
}

/// Reads from the leader, from `offset` up to the end for `isolation`.
pub(crate) async fn consume(kafka: &Kafka, offset: i64, isolation: i8) -> Vec<String> {
    consume_with(offset, isolation, async |request| kafka.fetch(&request).await).await
}

pub(crate) async fn consume_with(
    mut offset: i64,
    isolation: i8,
    fetch: impl AsyncFn(FetchRequest) -> PartitionData,
) -> Vec<String> {
    let mut items = Vec::new();
    loop {
        let request = requests::fetch(TOPIC, 0, offset).with_isolation_level(isolation);
        let fetched = bounded(fetch(request)).await;
        assert_eq!(fetched.error_code, 0);

        let mut batches = fetched.records.unwrap_or_default();
        if batches.is_empty() {
            let is_isolated = isolation == COMMITTED;
            let end = if is_isolated { fetched.last_stable_offset } else { fetched.high_watermark };
            assert_eq!(offset, end, "the consumer has stopped after {items:?}");
            return items;
        }

        while !batches.is_empty() {
            // The header has the last offset, even if its record is gone.
            let last = batches.slice(..8).get_i64() + i64::from(batches.slice(23..).get_i32());
            assert!(last >= offset, "a batch ends at {last}, before the offset {offset}");

            let mut records = RecordBatchDecoder::decode(&mut batches).unwrap().records;
            // A marker without a time is not in the log, and only fills a gap.
            records.retain(|record| !record.control || record.timestamp != 0);
            items.extend(records.iter().filter(|record| record.offset >= offset).map(describe));
            offset = last + 1;
        }
    }
}

fn records(producer: i64, sequence: i32, items: &[&str]) -> Vec<Record> {
    let mut records = requests::records(producer, sequence, items);
    for (record, item) in records.iter_mut().zip(items) {
        if let Some((key, value)) = item.split_once('=') {
            record.key = Some(Bytes::from(key.to_owned()));
            record.value = (!value.is_empty()).then(|| Bytes::from(value.to_owned()));
        }
    }
    records
}

fn describe(record: &Record) -> String {
    let offset = record.offset;
    let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
    match record.key.as_deref() {
        Some([0, 0, 0, 0]) if record.control => format!("{offset}:abort"),
        Some([0, 0, 0, 1]) if record.control => format!("{offset}:commit"),
        Some(key) => format!("{offset}:{}={value}", String::from_utf8_lossy(key)),
        None => format!("{offset}:{value}"),
    }
}

/// Returns the leader for a Produce, and the coordinator for other requests.
async fn find_broker(kafka: &Kafka, key: i16) -> Option<u64> {
    let id = if key == ProduceRequest::KEY {
        let request = requests::metadata(TOPIC).with_allow_auto_topic_creation(false);
        let response = kafka.until(&request, |it| !it.topics[0].partitions.is_empty()).await;
        response.topics[0].partitions[0].leader_id
    } else {
        let request = FindCoordinatorRequest::default().with_key_type(1);
        kafka.until(&request, |it| it.error_code == 0).await.node_id
    };
    u64::try_from(id.0).ok()
}

const fn is_retriable(code: i16) -> bool {
    matches!(code, 3 | 5..=7 | 14..=16 | 19 | 20)
}

pub(crate) const COMMIT: bool = true;
pub(crate) const ABORT: bool = false;

// The isolation levels.
pub(crate) const UNCOMMITTED: i8 = 0;
pub(crate) const COMMITTED: i8 = 1;
