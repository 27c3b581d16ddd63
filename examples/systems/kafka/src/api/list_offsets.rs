//! `ListOffsets`: the ends of a partition, and the offset for a time.

use std::ops::ControlFlow;
use std::sync::Arc;

use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use quorate_replication::primary::Index;

use crate::batch::TimedOffset;
use crate::broker::{Broker, Lookup};
use crate::errors::{Error, Result, code_of};
use crate::partition::{Isolation, Partition, settle};

pub(super) async fn list(broker: &Broker, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let isolation = Isolation::from_level(request.isolation_level);
    let mut lookup = Lookup::new(broker);
    let mut response = ListOffsetsResponse::default();
    for topic in request.topics {
        let mut answers = ListOffsetsTopicResponse::default();
        for wanted in topic.partitions {
            let found = match lookup.leader(&topic.name, wanted.partition_index).await {
                Ok(partition) => find(broker, &partition, wanted.timestamp, isolation).await,
                Err(error) => Err(error),
            };
            let TimedOffset { offset, time } = found.unwrap_or(NOT_FOUND);
            let answer = ListOffsetsPartitionResponse::default()
                .with_partition_index(wanted.partition_index)
                .with_error_code(code_of(&found))
                .with_offset(offset)
                .with_timestamp(time);
            answers.partitions.push(answer);
        }
        response.topics.push(answers.with_name(topic.name));
    }
    response
}

async fn find(
    broker: &Broker,
    partition: &Arc<Partition>,
    time: i64,
    isolation: Isolation,
) -> Result<TimedOffset> {
    // A stream processor restores its state up to this end, which must include its last commit.
    let has_open_transaction = partition.leader_view()?.first_open.is_some();
    if time != EARLIEST && isolation == Isolation::ReadCommitted && has_open_transaction {
        settle(broker, partition).await.map_err(|_| Error::LeaderNotAvailable)?;
    }

    let view = partition.leader_view()?;
    let end = view.end(isolation).offset;
    match time {
        EARLIEST => Ok(TimedOffset { offset: view.start_offset(), time: -1 }),
        LATEST => Ok(TimedOffset { offset: end, time: -1 }),
        // Later versions of the request give these numbers a meaning.
        ..EARLIEST => Err(Error::UnsupportedVersion),
        _ => {
            let found = find_time(broker, partition, time).await?;
            Ok(if found.offset < end { found } else { NOT_FOUND })
        }
    }
}

/// Searches in steps, so that a long search does not keep a thread from fetches.
async fn find_time(broker: &Broker, partition: &Arc<Partition>, time: i64) -> Result<TimedOffset> {
    let mut from = Index(0);
    loop {
        let view = partition.leader_view()?;
        let shared = Arc::clone(partition);
        match broker.offload(move || shared.reader.find_time(&view, from, time)).await? {
            Ok(ControlFlow::Break(found)) => return Ok(found.unwrap_or(NOT_FOUND)),
            Ok(ControlFlow::Continue(next)) => from = next,
            // Retention has overtaken the search.
            Err(Error::OffsetOutOfRange) if partition.view().first != view.first => {}
            Err(error) => return Err(error),
        }
    }
}

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
const NOT_FOUND: TimedOffset = TimedOffset { offset: -1, time: -1 };
