//! `DeleteRecords`: moves the start of partitions. Retention then frees the space.

use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use tokio::time::{Instant, timeout_at};

use crate::broker::{Broker, Lookup};
use crate::clock::millis;
use crate::errors::{Error, Result, code_of};
use crate::partition::Partition;

pub(super) async fn delete(
    broker: &Broker,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let deadline =
        Instant::now() + millis(request.timeout_ms).max(broker.options.failure_timeout());
    let mut lookup = Lookup::new(broker);
    let mut response = DeleteRecordsResponse::default();
    for topic in request.topics {
        let mut answers = DeleteRecordsTopicResult::default();
        for wanted in topic.partitions {
            let deleting = timeout_at(deadline, async {
                let partition = lookup.leader(&topic.name, wanted.partition_index).await?;
                delete_before(broker, &partition, wanted.offset).await
            });
            let start = deleting.await.unwrap_or(Err(Error::RequestTimedOut));

            let answer = DeleteRecordsPartitionResult::default()
                .with_partition_index(wanted.partition_index)
                .with_error_code(code_of(&start))
                .with_low_watermark(start.unwrap_or(-1));
            answers.partitions.push(answer);
        }
        response.topics.push(answers.with_name(topic.name));
    }
    response
}

async fn delete_before(broker: &Broker, partition: &Partition, offset: i64) -> Result<i64> {
    if !partition.settings(broker).is_deleted_by_retention() {
        return Err(Error::PolicyViolation);
    }

    let end = partition.leader_view()?.high_water_mark();
    match offset {
        ALL => partition.delete_before(end).await,
        _ if (0..=end).contains(&offset) => partition.delete_before(offset).await,
        _ => Err(Error::OffsetOutOfRange),
    }
}

const ALL: i64 = -1;
