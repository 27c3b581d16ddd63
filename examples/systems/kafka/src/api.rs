//! Passes each request to the module that answers it.

pub(crate) mod brokers;
mod configs;
mod delete_records;
mod fetch;
mod group_admin;
mod list_offsets;
mod membership;
mod metadata;
mod offsets;
mod placement;
pub(crate) mod produce;
mod relay;
mod topics;
pub(crate) mod transactions;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf as _;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, BrokerId, ConsumerGroupHeartbeatResponse,
};
use kafka_protocol::protocol::{self, StrBytes};
use parking_lot::Mutex;
use quorate::NodeId;
use tokio::time::Instant;

use self::transactions::Receipts;
use crate::broker::Broker;
use crate::errors::Error;
use crate::wire::{APIS, Close, Request, Response};

/// Answers any request but Produce, which has [two steps](produce::start).
pub(crate) async fn answer(
    broker: &Arc<Broker>,
    request: &Request,
    client_host: IpAddr,
    receipts: &Receipts,
) -> Result<Response, Close> {
    if relay::is_eligible(request)
        && let Some(response) = Box::pin(relay::try_relay(broker, request)).await
    {
        return Ok(response);
    }
    let version = request.version;
    match request.key {
        ApiKey::ApiVersions => Response::encode(&api_versions(), version),
        ApiKey::Fetch => Ok(fetch::fetch(broker, request.body().ok_or(Close)?, version).await),
        ApiKey::ListOffsets => run(request, |it| list_offsets::list(broker, it)).await,
        ApiKey::Metadata => run(request, |it| metadata::describe(broker, it, version)).await,
        ApiKey::InitProducerId => run(request, |it| transactions::init_producer(broker, it)).await,
        ApiKey::AddPartitionsToTxn => {
            run(request, |it| transactions::add_partitions(broker, it, receipts)).await
        }
        ApiKey::AddOffsetsToTxn => {
            run(request, |it| transactions::add_offsets(broker, it, receipts)).await
        }
        ApiKey::TxnOffsetCommit => {
            run(request, |it| transactions::commit_offsets(broker, it, receipts)).await
        }
        ApiKey::EndTxn => run(request, |it| transactions::end(broker, it, receipts)).await,
        ApiKey::OffsetCommit => run(request, |it| offsets::commit(broker, it)).await,
        ApiKey::OffsetFetch => run(request, |it| offsets::fetch(broker, it)).await,
        ApiKey::FindCoordinator => run(request, |it| membership::find(broker, it)).await,
        ApiKey::JoinGroup => {
            run(request, |it| membership::join(broker, it, request, client_host)).await
        }
        ApiKey::SyncGroup => run(request, |it| membership::sync(broker, it)).await,
        ApiKey::Heartbeat => run(request, |it| membership::heartbeat(broker, it)).await,
        ApiKey::LeaveGroup => run(request, |it| membership::leave(broker, it)).await,
        ApiKey::DescribeGroups => run(request, |it| group_admin::describe(broker, it)).await,
        ApiKey::ListGroups => Response::encode(&group_admin::list(broker).await, version),
        ApiKey::DeleteGroups => run(request, |it| group_admin::delete(broker, it)).await,
        ApiKey::ConsumerGroupHeartbeat => refuse_consumer_protocol(broker, version, client_host),
        ApiKey::DeleteRecords => run(request, |it| delete_records::delete(broker, it)).await,
        ApiKey::AlterConfigs => run(request, |it| configs::alter::replace(broker, it)).await,
        ApiKey::IncrementalAlterConfigs => {
            run(request, |it| configs::alter::edit(broker, it)).await
        }
        ApiKey::CreateTopics if version == 1 => create_topics_in_version_1(broker, request).await,
        ApiKey::AddRaftVoter => run(request, |it| brokers::add(broker, it)).await,
        ApiKey::UnregisterBroker => run(request, |it| brokers::remove(broker, it)).await,
        ApiKey::CreateTopics => run(request, |it| topics::create(broker, it)).await,
        ApiKey::DeleteTopics => run(request, |it| topics::delete(broker, it)).await,
        ApiKey::CreatePartitions => run(request, |it| topics::add_partitions(broker, it)).await,
        ApiKey::DescribeConfigs => run(request, |it| configs::describe(broker, it)).await,
        _ => Err(Close),
    }
}

/// Returns error 35 and the offered versions, in the one form that every client reads.
pub(crate) fn unsupported_version() -> Result<Response, Close> {
    Response::encode(&api_versions().with_error_code(Error::UnsupportedVersion.code()), 0)
}

async fn run<R: protocol::Request, F: Future<Output = R::Response>>(
    request: &Request,
    answer: impl FnOnce(R) -> F,
) -> Result<Response, Close> {
    // Boxed, so that rare requests do not enlarge the future of every fetch.
    let response = Box::pin(answer(request.body().ok_or(Close)?)).await;
    Response::encode(&response, request.version)
}

/// Unless the request is offered, librdkafka looks for another coordinator forever, in silence.
/// This error stops it, and makes franz-go fall back to the classic protocol.
fn refuse_consumer_protocol(
    broker: &Broker,
    version: i16,
    client_host: IpAddr,
) -> Result<Response, Close> {
    static REPORTED_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let advice = "group.protocol=consumer is not supported: set group.protocol=classic";

    // librdkafka does not show the message of the response.
    let mut reported_at = REPORTED_AT.lock();
    if reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
        *reported_at = Some(Instant::now());
        broker.report(format_args!("refused a consumer at {client_host}, because {advice}"));
    }

    let response = ConsumerGroupHeartbeatResponse::default()
        .with_error_code(Error::UnsupportedVersion.code())
        .with_error_message(Some(text(advice)));
    Response::encode(&response, version)
}

/// Faust always sends this version with aiokafka before 0.13, but `kafka-protocol` lacks it.
/// Version 2 differs only by the throttle time at the start of its response.
async fn create_topics_in_version_1(broker: &Broker, request: &Request) -> Result<Response, Close> {
    let request = Request { version: 2, ..request.clone() };
    let mut response = run(&request, |it| topics::create(broker, it)).await?;
    response.tail.advance(size_of::<i32>());
    Ok(response)
}

fn api_versions() -> ApiVersionsResponse {
    let mut response = ApiVersionsResponse::default();
    for api in APIS {
        // librdkafka 2.0 sends gzip, snappy and lz4 only to a broker that lists Produce 0.
        let first = if api.key == ApiKey::Produce { 0 } else { *api.versions.start() };
        let versions = ApiVersion::default()
            .with_api_key(api.key as i16)
            .with_min_version(first)
            .with_max_version(*api.versions.end());
        response.api_keys.push(versions);
    }
    response
}

/// Copies `text` into a string of the protocol.
pub(crate) fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

fn broker_id(node: NodeId) -> BrokerId {
    i32::try_from(node.0).map_or(NO_BROKER, BrokerId)
}

const NO_BROKER: BrokerId = BrokerId(-1);

/// A client that retries must not flood the log of this process.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
