//! Produce.

mod admission;
mod refused_starts;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName};
use quorate_replication::Copies;
use tokio::time::{Instant, timeout_at};

use self::admission::Admission;
pub(crate) use self::refused_starts::RefusedStarts;
use super::text;
use super::transactions::Receipts;
use crate::batch::{Batch, Checked, Sequence};
use crate::broker::{Broker, Lookup};
use crate::clock::millis;
use crate::errors::{Error, Result, code_of};
use crate::partition::{Appended, Appending, Partition};
use crate::wire::{Close, Response};

/// A request whose batches are on their way into the logs.
pub(crate) struct Started {
    acks: i16,
    deadline: Instant,
    topics: Vec<StartedTopic>,
}

struct StartedTopic {
    name: TopicName,
    partitions: Vec<StartedBatch>,
}

struct StartedBatch {
    index: i32,
    sequence: Option<Sequence>,
    appending: Result<Appending>,
}

/// Queues the batches, which fixes their order. Waits while too many bytes are under way.
pub(crate) async fn start(
    broker: &Broker,
    request: ProduceRequest,
    receipts: &Receipts,
) -> Started {
    let name = request.transactional_id.filter(|name| !name.is_empty());
    let copies = match request.acks {
        // A failover must not lose a part of a committed transaction.
        0 | 1 if name.is_none() => Ok(Copies::One),
        -1 => Ok(Copies::All),
        _ => Err(Error::InvalidRequiredAcks),
    };

    let mut admission = Admission::new(broker, receipts, name);
    let mut lookup = Lookup::new(broker);
    let mut topics = Vec::new();
    for topic in request.topic_data {
        let mut partitions = Vec::new();
        for PartitionProduceData { index, records, .. } in topic.partition_data {
            let sequence = records.clone().and_then(Batch::new).and_then(|batch| batch.sequence());
            let appending = async {
                let copies = copies?;
                let partition = lookup.leader(&topic.name, index).await?;
                let checked = check(broker, &partition, records.unwrap_or_default()).await?;
                let serial = admission.admit(partition.log.id, &checked.batch).await?;
                partition.append(checked, copies, serial, &broker.appending_bytes).await
            };
            partitions.push(StartedBatch { index, sequence, appending: appending.await });
        }
        // The original name would keep the whole frame in memory.
        topics.push(StartedTopic { name: text(&topic.name), partitions });
    }
    Started { acks: request.acks, deadline: Instant::now() + millis(request.timeout_ms), topics }
}

impl Started {
    pub(crate) fn name_bytes(&self) -> usize {
        self.topics.iter().map(|topic| topic.name.len()).sum()
    }

    pub(crate) async fn finish(
        self,
        broker: &Broker,
        version: i16,
    ) -> Result<Option<Response>, Close> {
        // As in Kafka, the timeout only limits the wait for other replicas.
        let deadline = (self.acks == -1).then_some(self.deadline);
        let mut response = ProduceResponse::default();
        for topic in self.topics {
            let mut answers = TopicProduceResponse::default().with_name(topic.name);
            for StartedBatch { index, sequence, appending } in topic.partitions {
                let mut outcome = outcome_of(appending, deadline).await;
                if let Some(sequence) = sequence {
                    outcome = broker.refused_starts.review(&answers.name, index, sequence, outcome);
                }
                if self.acks == 0 && outcome.is_err() {
                    // Nothing else makes this producer read the metadata again.
                    return Err(Close);
                }
                let answer = PartitionProduceResponse::default()
                    .with_index(index)
                    .with_error_code(code_of(&outcome))
                    .with_base_offset(outcome.map_or(-1, |it| it.offset))
                    .with_log_start_offset(outcome.map_or(-1, |it| it.start_offset));
                answers.partition_responses.push(answer);
            }
            response.responses.push(answers);
        }
        if self.acks == 0 { Ok(None) } else { Response::encode(&response, version).map(Some) }
    }
}

async fn outcome_of(appending: Result<Appending>, deadline: Option<Instant>) -> Result<Appended> {
    let outcome = match deadline {
        Some(at) => timeout_at(at, appending?).await.map_err(|_| Error::RequestTimedOut)?,
        None => appending?.await,
    };
    // The replica was closed, and the batch may have survived at another one.
    outcome.unwrap_or(Err(Error::NotLeaderOrFollower))
}

/// Checks a batch against the settings of its topic.
async fn check(broker: &Broker, partition: &Partition, records: Bytes) -> Result<Checked> {
    let settings = partition.settings(broker);
    if records.len() > settings.max_batch_bytes {
        return Err(Error::MessageTooLarge);
    }

    let checked = Batch::check(records)?;
    if settings.is_compacted() {
        let batch = checked.batch.clone();
        if batch.is_compressed() {
            broker.offload(move || batch.check_keys()).await??;
        } else {
            batch.check_keys()?;
        }
    }
    Ok(checked)
}
