//! `InitProducerId`, `AddPartitionsToTxn`, `AddOffsetsToTxn`, `TxnOffsetCommit` and `EndTxn`.
//! Each is one command of the catalog.

mod receipts;

use std::collections::BTreeMap;

use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, InitProducerIdRequest,
    InitProducerIdResponse, ProducerId, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use quorate::WriteError;
use quorate_transactions::Decision;
use quorate_transactions::streams::{Call, CallError, Producer};
use tokio::time::timeout;

use self::receipts::Lane;
pub(crate) use self::receipts::Receipts;
use super::membership::caller;
use super::offsets::find_log;
use crate::broker::{Broker, Lookup};
use crate::catalog::{Command, Commit, LogId, Offset, Outcome, TransactionChange};
use crate::clock::{millis, wall_millis};
use crate::coordinator::check_group_name;
use crate::errors::{Error, Result, code_of};

/// The producer of a request, and the connection on which the request has arrived.
struct Sender<'a> {
    broker: &'a Broker,
    receipts: &'a Receipts,
    name: &'a str,
    producer: Option<Producer>,
}

pub(super) async fn init_producer(
    broker: &Broker,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let producer = begin_epoch(broker, &request).await;
    InitProducerIdResponse::default()
        .with_error_code(code_of(&producer))
        .with_producer_id(producer.map_or(-1, |it| it.id.cast_signed()).into())
        .with_producer_epoch(producer.map_or(-1, |it| it.epoch.cast_signed()))
}

pub(super) async fn add_partitions(
    broker: &Broker,
    request: AddPartitionsToTxnRequest,
    receipts: &Receipts,
) -> AddPartitionsToTxnResponse {
    let mut lookup = Lookup::new(broker);
    let mut topics = Vec::new();
    let mut logs = Vec::new();
    for topic in request.v3_and_below_topics {
        let mut answers = AddPartitionsToTxnTopicResult::default();
        for number in topic.partitions {
            let log = find_log(&mut lookup, &topic.name, number, "").await;
            let answer = AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(number)
                .with_partition_error_code(code_of(&log));
            answers.results_by_partition.push(answer);
            logs.push(log);
        }
        topics.push(answers.with_name(topic.name));
    }

    // As in Kafka, one unknown partition fails all of them.
    let name = &request.v3_and_below_transactional_id;
    let producer = producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
    let outcome = match logs.into_iter().collect() {
        Ok(logs) => Sender { broker, receipts, name, producer }.enlist(logs).await,
        Err(_) => Err(Error::OperationNotAttempted),
    };

    for answer in topics.iter_mut().flat_map(|topic| &mut topic.results_by_partition) {
        if answer.partition_error_code == 0 {
            answer.partition_error_code = code_of(&outcome);
        }
    }
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics)
}

/// Only opens the transaction: offsets need no marker, because they are in the catalog.
pub(super) async fn add_offsets(
    broker: &Broker,
    request: AddOffsetsToTxnRequest,
    receipts: &Receipts,
) -> AddOffsetsToTxnResponse {
    let producer = producer(request.producer_id, request.producer_epoch);
    let sender = Sender { broker, receipts, name: &request.transactional_id, producer };
    let outcome = sender.enlist(Vec::new()).await;
    if let Ok(Outcome::Enlisted(serial)) = outcome {
        receipts.awaited_offsets.send_replace(Some(serial));
    }
    AddOffsetsToTxnResponse::default().with_error_code(code_of(&outcome))
}

/// Returns if the client has announced offsets, and sends none. Close its connection then.
///
/// After the group coordinator has died, librdkafka may look for the new one only when one of its
/// connections changes (its issue 5511). A stream processor would hang without any error.
pub(crate) async fn wait_for_stall(broker: &Broker, receipts: &Receipts) {
    let mut awaited = receipts.awaited_offsets.subscribe();
    while awaited.changed().await.is_ok() {
        let Some(serial) = *awaited.borrow_and_update() else { continue };
        if timeout(broker.options.failure_timeout(), awaited.changed()).await.is_ok() {
            awaited.mark_changed();
            continue;
        }

        let reading = broker.node.read(move |catalog| catalog.transactions.has_offsets(serial));
        let lacks_offsets = matches!(Box::pin(reading).await, Ok(false));
        if lacks_offsets && *awaited.borrow() == Some(serial) {
            return;
        }
    }
}

pub(super) async fn commit_offsets(
    broker: &Broker,
    request: TxnOffsetCommitRequest,
    receipts: &Receipts,
) -> TxnOffsetCommitResponse {
    let mut lookup = Lookup::new(broker);
    let mut response = TxnOffsetCommitResponse::default();
    let mut offsets = BTreeMap::new();
    for topic in request.topics {
        let mut answers = TxnOffsetCommitResponseTopic::default();
        for given in topic.partitions {
            let metadata = given.committed_metadata.unwrap_or_default().to_string();
            let log = find_log(&mut lookup, &topic.name, given.partition_index, &metadata).await;
            if let Ok(log) = log {
                offsets.insert(log, Offset { offset: given.committed_offset, metadata });
            }
            let answer = TxnOffsetCommitResponsePartition::default().with_error_code(code_of(&log));
            answers.partitions.push(answer.with_partition_index(given.partition_index));
        }
        response.topics.push(answers.with_name(topic.name));
    }

    let producer = producer(request.producer_id, request.producer_epoch);
    let sender = Sender { broker, receipts, name: &request.transactional_id, producer };
    let caller = caller(
        &request.member_id,
        request.group_instance_id,
        request.generation_id_or_member_epoch,
    );
    let commit = Commit { group: request.group_id.to_string(), caller, offsets, at: wall_millis() };
    let mut outcome = check_group_name(&commit.group);
    if outcome.is_ok() && !commit.offsets.is_empty() {
        let change = |call| TransactionChange::Attach { call, commit };
        outcome = sender.call(Lane::Offsets, change).await.map(drop);
    }

    for answer in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if answer.error_code == 0 {
            answer.error_code = code_of(&outcome);
        }
    }
    response
}

pub(super) async fn end(
    broker: &Broker,
    request: EndTxnRequest,
    receipts: &Receipts,
) -> EndTxnResponse {
    let producer = producer(request.producer_id, request.producer_epoch);
    let sender = Sender { broker, receipts, name: &request.transactional_id, producer };
    let decision = if request.committed { Decision::Commit } else { Decision::Abort };
    let ending = sender.call(Lane::Coordinator, |call| TransactionChange::End { call, decision });
    EndTxnResponse::default().with_error_code(code_of(&ending.await))
}

pub(super) const fn error_of(refusal: CallError) -> Error {
    match refusal {
        CallError::Unknown => Error::InvalidProducerIdMapping,
        // Clients of all versions take this error to mean that they are fenced.
        CallError::Fenced => Error::InvalidProducerEpoch,
        CallError::NotEnlisted | CallError::Ended => Error::InvalidTxnState,
        CallError::Full => Error::CoordinatorLoadInProgress,
        _ => Error::InvalidRequest,
    }
}

impl Sender<'_> {
    async fn enlist(&self, logs: Vec<LogId>) -> Result<Outcome> {
        let at = wall_millis().cast_unsigned();
        self.call(Lane::Coordinator, |call| TransactionChange::Enlist { call, logs, at }).await
    }

    async fn call(
        &self,
        lane: Lane,
        change: impl FnOnce(Call) -> TransactionChange,
    ) -> Result<Outcome> {
        let producer = self.producer.ok_or(Error::InvalidProducerIdMapping)?;
        let number = self.receipts.next_number(producer, lane).ok_or_else(|| lane.retry())?;
        let call = Call { name: self.name.to_owned(), producer, number };

        match write(self.broker, change(call)).await? {
            Outcome::Refused(CallError::OutOfOrder { expected }) => {
                self.receipts.note_refusal(producer, lane, expected);
                Err(lane.retry())
            }
            Outcome::Refused(refusal) => Err(error_of(refusal)),
            outcome => {
                self.receipts.note_success(producer, lane, number);
                Ok(outcome)
            }
        }
    }
}

async fn begin_epoch(broker: &Broker, request: &InitProducerIdRequest) -> Result<Producer> {
    let unused_id = broker.take_producer_id().await?.cast_unsigned();
    let Some(name) = &request.transactional_id else {
        return Ok(Producer { id: unused_id, epoch: 0 });
    };
    if name.is_empty() {
        return Err(Error::InvalidRequest);
    }
    if !(1..=TIMEOUT_MILLIS_MAX).contains(&request.transaction_timeout_ms) {
        return Err(Error::InvalidTransactionTimeout);
    }

    // A request that has waited at a paused broker would fence the retry that has replaced it.
    if broker.refresh().await.is_err() || broker.controller_term().is_none() {
        return Err(Error::NotCoordinator);
    }

    let change = TransactionChange::Init {
        name: name.to_string(),
        former: producer(request.producer_id, request.producer_epoch),
        timeout: millis(request.transaction_timeout_ms),
        unused_id,
    };
    match write(broker, change).await? {
        Outcome::Producer(producer) => Ok(producer),
        Outcome::Refused(refusal) => Err(error_of(refusal)),
        _ => Err(Error::UnknownServerError),
    }
}

async fn write(broker: &Broker, change: TransactionChange) -> Result<Outcome> {
    match broker.node.write(Command::Transaction(change)).await {
        Ok(answer) => Ok(answer?),
        Err(WriteError::TooLarge { .. }) => Err(Error::InvalidCommitOffsetSize),
        // The change may have been applied, so the error must be one that clients retry.
        Err(_) => Err(Error::NotCoordinator),
    }
}

fn producer(id: ProducerId, epoch: i16) -> Option<Producer> {
    Some(Producer { id: id.0.try_into().ok()?, epoch: epoch.try_into().ok()? })
}

/// Kafka's default. A dead producer blocks `read_committed` consumers for its timeout.
const TIMEOUT_MILLIS_MAX: i32 = 15 * 60_000;
