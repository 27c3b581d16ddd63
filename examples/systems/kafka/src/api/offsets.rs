//! `OffsetCommit` and `OffsetFetch`. Both go to the catalog, so every broker can answer them.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, TopicName,
};

use super::membership::caller;
use super::text;
use crate::broker::{Broker, Lookup};
use crate::catalog::{Commit, GroupChange, LogId, Offset};
use crate::clock::wall_millis;
use crate::coordinator::check_group_name;
use crate::errors::{Error, Result, code_of};

pub(super) async fn commit(broker: &Broker, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let mut lookup = Lookup::new(broker);
    let mut response = OffsetCommitResponse::default();
    let mut offsets = BTreeMap::new();
    for topic in request.topics {
        let mut answers = OffsetCommitResponseTopic::default();
        for given in topic.partitions {
            let metadata = given.committed_metadata.unwrap_or_default().to_string();
            let log = find_log(&mut lookup, &topic.name, given.partition_index, &metadata).await;
            if let Ok(log) = log {
                offsets.insert(log, Offset { offset: given.committed_offset, metadata });
            }
            let answer = OffsetCommitResponsePartition::default().with_error_code(code_of(&log));
            answers.partitions.push(answer.with_partition_index(given.partition_index));
        }
        response.topics.push(answers.with_name(topic.name));
    }
    let generation = request.generation_id_or_member_epoch;
    let caller = caller(&request.member_id, request.group_instance_id, generation);
    let commit = Commit { group: request.group_id.to_string(), caller, offsets, at: wall_millis() };
    let mut outcome = check_group_name(&commit.group);
    if outcome.is_ok() && !commit.offsets.is_empty() {
        outcome = broker.change_group(GroupChange::Commit(commit)).await;
    }
    for answer in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if answer.error_code == 0 {
            answer.error_code = code_of(&outcome);
        }
    }
    response
}

pub(super) async fn fetch(broker: &Broker, request: OffsetFetchRequest) -> OffsetFetchResponse {
    // In this order, a transaction that commits between the two reads counts as unstable.
    let unstable = unstable_logs(broker, &request).await;
    let outcome = match unstable {
        Ok(_) => broker.stored_group(&request.group_id).await,
        Err(error) => Err(error),
    };
    let code = code_of(&outcome);
    let unstable = unstable.unwrap_or_default();
    let group = outcome.ok().flatten().unwrap_or_default();
    let topology = broker.topology();

    let mut wanted: BTreeMap<TopicName, BTreeSet<i32>> = BTreeMap::new();
    if let Some(topics) = request.topics {
        for topic in topics {
            wanted.entry(topic.name).or_default().extend(topic.partition_indexes);
        }
    } else {
        for log in group.offsets.keys().chain(&unstable).filter_map(|id| topology.logs.get(id)) {
            wanted.entry(text(&log.topic)).or_default().insert(log.partition);
        }
    }

    let mut response = OffsetFetchResponse::default().with_error_code(code);
    for (name, partitions) in wanted {
        let mut answers = OffsetFetchResponseTopic::default();
        for number in partitions {
            let log = topology.log(&name, number).ok().map(|log| log.id);
            let is_unstable = log.is_some_and(|log| unstable.contains(&log));
            let found = log.filter(|_| !is_unstable).and_then(|log| group.offsets.get(&log));
            let answer = OffsetFetchResponsePartition::default()
                .with_partition_index(number)
                .with_error_code(if is_unstable {
                    Error::UnstableOffsetCommit.code()
                } else {
                    code
                })
                .with_committed_offset(found.map_or(-1, |it| it.offset))
                .with_metadata(Some(text(found.map_or("", |it| &it.metadata))));
            answers.partitions.push(answer);
        }
        response.topics.push(answers.with_name(name));
    }
    response
}

/// Finds a partition for a request to a coordinator, and checks the `metadata` of its offset.
pub(super) async fn find_log(
    lookup: &mut Lookup<'_>,
    topic: &str,
    partition: i32,
    metadata: &str,
) -> Result<LogId> {
    match lookup.log(topic, partition).await {
        _ if metadata.len() > METADATA_BYTES_MAX => Err(Error::OffsetMetadataTooLarge),
        Err(Error::NotLeaderOrFollower) => Err(Error::NotCoordinator),
        found => found,
    }
}

/// The new owner of a partition must wait while its former owner can still commit an offset.
async fn unstable_logs(broker: &Broker, request: &OffsetFetchRequest) -> Result<BTreeSet<LogId>> {
    if !request.require_stable {
        return Ok(BTreeSet::new());
    }
    let group = request.group_id.to_string();
    let reading = broker.node.read(move |catalog| catalog.transactions.unstable_logs(&group));
    reading.await.map_err(|_| Error::NotCoordinator)
}

const METADATA_BYTES_MAX: usize = 4 << 10;
