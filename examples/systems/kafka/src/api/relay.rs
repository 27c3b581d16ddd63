//! Passes requests to the controller while the catalog has a full disk at this broker.
//!
//! The local catalog falls behind then. Clients keep asking a broker that answers, so they would
//! never learn of new topics, or get a producer id.

use std::time::Duration;

use bytes::BufMut as _;
use kafka_protocol::messages::ApiKey;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::catalog::Endpoint;
use crate::errors::Error;
use crate::wire::{Request, Response};

/// Returns whether clients send such a request to any broker, and no broker has relayed it yet.
pub(super) fn is_eligible(request: &Request) -> bool {
    use ApiKey::{DescribeConfigs, InitProducerId, Metadata};
    matches!(request.key, DescribeConfigs | InitProducerId | Metadata) && request.client_id != RELAY
}

/// Returns the response of the controller, or `None` if this broker must answer.
pub(super) async fn try_relay(broker: &Broker, request: &Request) -> Option<Response> {
    let controller = broker.node.summary().leader.filter(|id| *id != broker.id)?;
    if !broker.node.status().await.ok()?.is_disk_full {
        return None;
    }
    let topology = broker.topology();
    timeout(RELAY_MAX, exchange(&topology.brokers.get(&controller)?.clients, request)).await.ok()?
}

async fn exchange(controller: &Endpoint, request: &Request) -> Option<Response> {
    let mut header = Vec::new();
    header.put_i16(request.key as i16);
    header.put_i16(request.version);
    header.put_i32(request.correlation_id);
    header.put_uint(RELAY.len() as u64, 2);
    header.put_slice(RELAY);
    if request.is_flexible() {
        header.put_u8(0); // no tagged fields
    }
    let length = u32::try_from(header.len() + request.body.len()).ok()?;

    let mut stream = TcpStream::connect((controller.host.as_str(), controller.port)).await.ok()?;
    stream.write_all(&[&length.to_be_bytes()[..], &header, &request.body].concat()).await.ok()?;
    let length = (stream.read_u32().await.ok()? as usize).checked_sub(size_of::<i32>())?;
    if length > RESPONSE_BYTES_MAX || stream.read_i32().await.ok()? != request.correlation_id {
        return None;
    }
    let mut response = Response::default();
    response.tail.resize(length, 0);
    stream.read_exact(&mut response.tail).await.ok()?;

    // An older controller may lack the version. No relayed response begins like its refusal.
    if response.tail.starts_with(&Error::UnsupportedVersion.code().to_be_bytes()) {
        return None;
    }
    Some(response)
}

/// The client id of a relayed request.
const RELAY: &[u8] = b"mini-kafka relay";

const RELAY_MAX: Duration = Duration::from_secs(3);
const RESPONSE_BYTES_MAX: usize = 4 << 20;
