//! The decoders of mini-kafka. A request that has passed its check takes memory in proportion to
//! its length, and a sound batch stays sound in the log and in compaction.

#![no_main]
#![expect(dead_code, reason = "only the broker reads some fields of its modules")]

#[path = "../../../examples/systems/kafka/src"]
mod mini_kafka {
    pub(crate) mod batch;
}
#[path = "../../../examples/systems/kafka/src/partition/entry.rs"]
mod entry;
#[path = "../../../examples/systems/kafka/src/wire/request.rs"]
mod request;

use batch::{Batch, Checked};
use bytes::Bytes;
use entry::{Content, Entry, Mark};
use kafka_protocol::messages::{self, ApiKey};
use libfuzzer_sys::fuzz_target;
use mini_kafka::batch;
use quorate_replication::primary::Index;
use request::{Parsed, Request};

fuzz_target!(|input: &[u8]| {
    let bytes = Bytes::copy_from_slice(input);
    if let Some(Parsed::Offered(request)) = Request::parse(bytes.clone()) {
        assert!(request.elements <= input.len());
        let memory = allocation_counter::measure(|| decode(&request));
        assert!(memory.bytes_max <= (16 << 10) + 256 * request.elements as u64);
    }
    _ = Batch::check(bytes.clone());
    if let Some(batch) = Batch::new(bytes.clone()) {
        // A growing vector holds up to three times the limit of 32 MiB, and lz4 has buffers.
        let memory = allocation_counter::measure(|| _ = batch.check_keys());
        assert!(memory.bytes_max <= 128 << 20);
        compact(&batch, crc32c::crc32c(input));
    }
    if let Some(Entry { content: Content::Batch(batch), mark }) = Entry::decode(Index(1), bytes) {
        batch.find_time(mark.greatest_time, 0);
    }
    if let Ok(checked) = Batch::check(with_length_and_crc(input)) {
        store(checked);
    }
});

fn decode(request: &Request) {
    match request.key {
        ApiKey::Produce => drop(request.body::<messages::ProduceRequest>()),
        ApiKey::Fetch => drop(request.body::<messages::FetchRequest>()),
        ApiKey::ListOffsets => drop(request.body::<messages::ListOffsetsRequest>()),
        ApiKey::Metadata => drop(request.body::<messages::MetadataRequest>()),
        ApiKey::OffsetCommit => drop(request.body::<messages::OffsetCommitRequest>()),
        ApiKey::OffsetFetch => drop(request.body::<messages::OffsetFetchRequest>()),
        ApiKey::FindCoordinator => drop(request.body::<messages::FindCoordinatorRequest>()),
        ApiKey::JoinGroup => drop(request.body::<messages::JoinGroupRequest>()),
        ApiKey::Heartbeat => drop(request.body::<messages::HeartbeatRequest>()),
        ApiKey::LeaveGroup => drop(request.body::<messages::LeaveGroupRequest>()),
        ApiKey::SyncGroup => drop(request.body::<messages::SyncGroupRequest>()),
        ApiKey::DescribeGroups => drop(request.body::<messages::DescribeGroupsRequest>()),
        ApiKey::DeleteGroups => drop(request.body::<messages::DeleteGroupsRequest>()),
        ApiKey::CreateTopics => drop(request.body::<messages::CreateTopicsRequest>()),
        ApiKey::DeleteTopics => drop(request.body::<messages::DeleteTopicsRequest>()),
        ApiKey::CreatePartitions => drop(request.body::<messages::CreatePartitionsRequest>()),
        ApiKey::InitProducerId => drop(request.body::<messages::InitProducerIdRequest>()),
        ApiKey::DescribeConfigs => drop(request.body::<messages::DescribeConfigsRequest>()),
        ApiKey::AlterConfigs => drop(request.body::<messages::AlterConfigsRequest>()),
        ApiKey::IncrementalAlterConfigs => {
            drop(request.body::<messages::IncrementalAlterConfigsRequest>())
        }
        ApiKey::DeleteRecords => drop(request.body::<messages::DeleteRecordsRequest>()),
        ApiKey::AddPartitionsToTxn => drop(request.body::<messages::AddPartitionsToTxnRequest>()),
        ApiKey::AddOffsetsToTxn => drop(request.body::<messages::AddOffsetsToTxnRequest>()),
        ApiKey::EndTxn => drop(request.body::<messages::EndTxnRequest>()),
        ApiKey::TxnOffsetCommit => drop(request.body::<messages::TxnOffsetCommitRequest>()),
        ApiKey::UnregisterBroker => drop(request.body::<messages::UnregisterBrokerRequest>()),
        ApiKey::AddRaftVoter => drop(request.body::<messages::AddRaftVoterRequest>()),
        // The broker does not decode these bodies.
        ApiKey::ApiVersions | ApiKey::ConsumerGroupHeartbeat | ApiKey::ListGroups => {}
        key => panic!("add {key:?} to this target"),
    }
}

fn with_length_and_crc(input: &[u8]) -> Bytes {
    let mut batch = input.to_vec();
    if input.len() >= 21 {
        batch[8..12].copy_from_slice(&(input.len() as u32 - 12).to_be_bytes());
        batch[17..21].copy_from_slice(&crc32c::crc32c(&input[21..]).to_be_bytes());
    }
    batch.into()
}

fn store(Checked { batch, greatest_time }: Checked) {
    let end_offset = 7 + i64::from(batch.count());
    let mark = Mark { offset: 7, end_offset, greatest_time, ..Mark::default() };
    let data = Entry { mark, content: Content::Batch(batch) }.encode(3);
    let stored = Entry::decode(mark.index, data).unwrap();
    assert_eq!(stored.mark, mark);
    let Content::Batch(batch) = stored.content else { panic!("the kind has changed") };
    assert!(Batch::check(batch.bytes().clone()).is_ok());
    match batch.find_time(greatest_time, 0) {
        Some(found) => assert!((7..end_offset).contains(&found.offset)),
        // The header may state a time that no compressed record has.
        None => assert!(batch.is_compressed()),
    }
    assert!(greatest_time.checked_add(1).and_then(|later| batch.find_time(later, 0)).is_none());
}

/// Keeps the records that the bits of `choice` select.
fn compact(batch: &Batch, choice: u32) {
    let Some(keys) = keys_of(batch).filter(|keys| !keys.is_empty()) else { return };
    let kept: Vec<_> = (0..keys.len()).map(|number| (choice >> (number % 32)) & 1 == 1).collect();
    let compacted = batch.retain(&kept).unwrap();
    assert_eq!(compacted.offsets(), batch.offsets());

    let expected = keys.into_iter().zip(kept).filter_map(|(key, is_kept)| is_kept.then_some(key));
    assert_eq!(keys_of(&compacted).unwrap(), expected.collect::<Vec<_>>());
}

fn keys_of(batch: &Batch) -> Option<Vec<(Option<Bytes>, bool)>> {
    let mut keys = Vec::new();
    let read = batch.each_key(|key, is_null| keys.push((key.map(Bytes::copy_from_slice), is_null)));
    assert!(read.is_ok() || keys.is_empty());
    read.is_ok().then_some(keys)
}
