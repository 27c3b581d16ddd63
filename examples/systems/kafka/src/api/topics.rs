//! `CreateTopics`, `CreatePartitions` and `DeleteTopics`.

use std::time::Duration;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, TopicName,
};
use quorate::NodeId;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::placement;
use crate::broker::Broker;
use crate::catalog::{Log, Settings, Topology, TopologyChange, check_topic_name};
use crate::clock::millis;
use crate::errors::{Error, Refusal, code_of, message_of};

pub(super) async fn create(broker: &Broker, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let refreshed = broker.refresh().await;
    let mut response = CreateTopicsResponse::default();
    let mut created = Vec::new();
    for topic in request.topics {
        let outcome = match refreshed.clone().and_then(|()| plan_topic(broker, &topic)) {
            Ok(change) => execute(broker, change, request.validate_only).await,
            Err(refusal) => Err(refusal),
        };
        if outcome.is_ok() {
            created.push(topic.name.clone());
        }
        let result = CreatableTopicResult::default()
            .with_name(topic.name)
            .with_error_code(code_of(&outcome))
            .with_error_message(message_of(&outcome));
        response.topics.push(result);
    }
    wait_for_leaders(broker, &created, request.timeout_ms).await;
    response
}

pub(super) async fn add_partitions(
    broker: &Broker,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let refreshed = broker.refresh().await;
    let mut response = CreatePartitionsResponse::default();
    let mut grown = Vec::new();
    for topic in request.topics {
        let outcome = match refreshed.clone().and_then(|()| plan_partitions(broker, &topic)) {
            Ok(change) => execute(broker, change, request.validate_only).await,
            Err(refusal) => Err(refusal),
        };
        if outcome.is_ok() {
            grown.push(topic.name.clone());
        }
        let result = CreatePartitionsTopicResult::default()
            .with_name(topic.name)
            .with_error_code(code_of(&outcome))
            .with_error_message(message_of(&outcome));
        response.results.push(result);
    }
    wait_for_leaders(broker, &grown, request.timeout_ms).await;
    response
}

pub(super) async fn delete(broker: &Broker, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let refreshed = broker.refresh().await;
    let mut response = DeleteTopicsResponse::default();
    for name in request.topic_names {
        let change = TopologyChange::DeleteTopic { name: name.to_string() };
        let outcome = match refreshed.clone().and_then(|()| check_topic_name(&name)) {
            Ok(()) => execute(broker, change, false).await,
            Err(refusal) => Err(refusal),
        };
        let result = DeletableTopicResult::default().with_error_code(code_of(&outcome));
        response.responses.push(result.with_name(Some(name)));
    }
    response
}

pub(super) fn plan_topic(
    broker: &Broker,
    topic: &CreatableTopic,
) -> Result<TopologyChange, Refusal> {
    check_topic_name(&topic.name)?;
    let replicas = match (topic.assignments.first(), topic.replication_factor) {
        (Some(first), _) => first.broker_ids.len(),
        (None, -1) => broker.default_replicas(),
        (None, factor) => usize::try_from(factor).unwrap_or(0),
    };
    let mut settings = Settings::new(replicas);
    for setting in &topic.configs {
        settings.set(&setting.name, setting.value.as_deref().unwrap_or_default())?;
    }
    let placement = match topic.num_partitions {
        _ if !topic.assignments.is_empty() => check_assignments(broker, topic, replicas)?,
        -1 => placement::choose(broker, broker.options.partitions, replicas)?,
        partitions => placement::choose(broker, partitions, replicas)?,
    };
    Ok(TopologyChange::CreateTopic { name: topic.name.to_string(), settings, placement })
}

/// Tries `change` on a copy first, so that a refusal costs no entry in the log of Raft.
pub(super) async fn execute(
    broker: &Broker,
    change: TopologyChange,
    validate_only: bool,
) -> Result<(), Refusal> {
    // A request may name thousands of topics, and this thread also sends heartbeats.
    yield_now().await;
    Topology::clone(&broker.topology()).apply(change.clone())?;
    if validate_only { Ok(()) } else { broker.change_topology(change).await }
}

/// Gives new partitions time to elect leaders. The topics exist whether or not it suffices.
pub(super) async fn wait_for_leaders(broker: &Broker, topics: &[TopicName], timeout_millis: i32) {
    let waiting = async {
        for name in topics {
            broker.wait_until(|topology| topology.logs_of(name).all(Log::has_had_leader)).await;
        }
    };
    _ = timeout((millis(timeout_millis) / 2).min(LEADER_WAIT_MAX), waiting).await;
}

fn check_assignments(
    broker: &Broker,
    topic: &CreatableTopic,
    replicas: usize,
) -> Result<Vec<Vec<NodeId>>, Refusal> {
    if topic.num_partitions != -1 || topic.replication_factor != -1 {
        let rule = "with assignments, the partitions and the replication factor must be -1";
        return Err(Refusal::new(Error::InvalidRequest, rule));
    }
    let mut assignments: Vec<_> = topic.assignments.iter().collect();
    assignments.sort_by_key(|it| it.partition_index);
    if !assignments.iter().zip(0..).all(|(it, number)| it.partition_index == number) {
        let rule = "partitions are numbered from 0, without gaps";
        return Err(Refusal::new(Error::InvalidReplicaAssignment, rule));
    }
    assignments.iter().map(|it| placement::check(broker, &it.broker_ids, replicas)).collect()
}

fn plan_partitions(
    broker: &Broker,
    topic: &CreatePartitionsTopic,
) -> Result<TopologyChange, Refusal> {
    check_topic_name(&topic.name)?;
    let topology = broker.topology();
    let last = topology.last_log_of(&topic.name)?;
    let present = last.partition + 1;
    if topic.count <= present {
        let message = format!("the topic has {present} partitions, and can only grow");
        return Err(Refusal::new(Error::InvalidPartitions, message));
    }
    let added = topic.count - present;
    let replicas = last.replicas.len();
    let placement = match topic.assignments.as_deref().unwrap_or_default() {
        [] => placement::choose(broker, added, replicas)?,
        chosen if usize::try_from(added) == Ok(chosen.len()) => {
            let checked =
                chosen.iter().map(|it| placement::check(broker, &it.broker_ids, replicas));
            checked.collect::<Result<_, _>>()?
        }
        _ => {
            let rule = "each new partition needs one assignment";
            return Err(Refusal::new(Error::InvalidReplicaAssignment, rule));
        }
    };
    Ok(TopologyChange::AddPartitions { name: topic.name.to_string(), after: last.id, placement })
}

const LEADER_WAIT_MAX: Duration = Duration::from_secs(10);
