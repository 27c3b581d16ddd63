//! Metadata: the brokers, and the leader of each partition.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use quorate::NodeId;

use super::{NO_BROKER, broker_id, text, topics};
use crate::broker::Broker;
use crate::catalog::{Log, Topology, check_topic_name};
use crate::errors::{Error, Result, code_of};
use crate::partition::leader_epoch;

pub(super) async fn describe(
    broker: &Broker,
    request: MetadataRequest,
    version: i16,
) -> MetadataResponse {
    let is_current = broker.try_refresh().await;
    let named = request.topics.filter(|topics| version > 0 || !topics.is_empty());
    let may_create =
        named.is_some() && request.allow_auto_topic_creation && !broker.options.no_auto_create;
    let names: BTreeSet<TopicName> = match named {
        Some(topics) => topics.into_iter().map(|topic| topic.name.unwrap_or_default()).collect(),
        None => broker.topology().topics.keys().map(|name| text(name)).collect(),
    };
    let mut outcomes = Vec::new();
    let mut created = Vec::new();
    for name in &names {
        outcomes.push(match check_topic_name(name) {
            Err(refusal) => Err(refusal.into()),
            Ok(()) if broker.topology().topics.contains_key(name.as_str()) => Ok(()),
            // The topic may exist, so the client must ask again.
            Ok(()) if !is_current => Err(Error::LeaderNotAvailable),
            Ok(()) if may_create => {
                created.push(name.clone());
                create(broker, name).await
            }
            Ok(()) => Err(Error::UnknownTopicOrPartition),
        });
    }
    topics::wait_for_leaders(broker, &created, CREATION_WAIT_MILLIS).await;

    let topology = broker.topology();
    let mut response = describe_cluster(broker, &topology);
    for (name, outcome) in names.into_iter().zip(outcomes) {
        let outcome = outcome.and_then(|()| topology.last_log_of(&name));
        let partitions = topology.logs_of(&name).map(|log| describe_log(broker, &topology, log));
        let topic = MetadataResponseTopic::default()
            .with_error_code(code_of(&outcome))
            .with_partitions(partitions.collect())
            .with_name(Some(name));
        response.topics.push(topic);
    }
    response
}

async fn create(broker: &Broker, name: &TopicName) -> Result<()> {
    let topic = CreatableTopic::default()
        .with_name(name.clone())
        .with_num_partitions(-1)
        .with_replication_factor(-1);
    let change = topics::plan_topic(broker, &topic)?;
    match topics::execute(broker, change, false).await.map_err(Error::from) {
        Ok(()) | Err(Error::TopicAlreadyExists) => Ok(()),
        Err(Error::RequestTimedOut) => Err(Error::LeaderNotAvailable),
        Err(error) => Err(error),
    }
}

fn describe_cluster(broker: &Broker, topology: &Topology) -> MetadataResponse {
    // The controller must be a listed broker, and every broker accepts its requests.
    let controller = broker.node.summary().leader.filter(|leader| topology.is_up(*leader));
    let mut response = MetadataResponse::default()
        .with_cluster_id(Some(text(&broker.cluster_id())))
        .with_controller_id(broker_id(controller.unwrap_or(broker.id)));
    for (id, addresses) in &topology.brokers {
        if topology.is_up(*id) || *id == broker.id {
            let listed = MetadataResponseBroker::default()
                .with_node_id(broker_id(*id))
                .with_host(text(&addresses.clients.host))
                .with_rack(addresses.rack.as_deref().map(text))
                .with_port(addresses.clients.port.into());
            response.brokers.push(listed);
        }
    }
    response
}

fn describe_log(broker: &Broker, topology: &Topology, log: &Log) -> MetadataResponsePartition {
    let roles = broker.newest_roles(log);
    let has_leader = roles.generation.0 > 0 && topology.is_up(roles.primary);
    let replicas_that = |is_chosen: &dyn Fn(&NodeId) -> bool| {
        log.all_replicas().filter(is_chosen).map(broker_id).collect()
    };
    let in_sync = broker.in_sync_replicas(log);

    MetadataResponsePartition::default()
        .with_partition_index(log.partition)
        .with_error_code(if has_leader { 0 } else { Error::LeaderNotAvailable.code() })
        .with_leader_id(if has_leader { broker_id(roles.primary) } else { NO_BROKER })
        .with_leader_epoch(leader_epoch(roles.generation))
        .with_replica_nodes(replicas_that(&|_| true))
        .with_isr_nodes(replicas_that(&|id| in_sync.contains(id)))
        .with_offline_replicas(replicas_that(&|id| !topology.is_up(*id)))
}

/// Clients pause for up to a second if a new topic has no leaders.
const CREATION_WAIT_MILLIS: i32 = 2000;
