//! The requests of the tools and of a joining node.
//!
//! A caller without a certificate uses the port for clients:
//!
//! ```text
//! request    0xAD | packed `Request` | end of the stream
//! response   packed `Result<Overview>` | end of the stream
//! ```
//!
//! A caller with a certificate asks that port only for the address of the peer port, and sends its
//! request there as a [`Message`]. A forged address is harmless, because TLS verifies the node.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate::{CustomPart, TlsConfig, TlsStage};
use quorate_core::NodeId;
use quorate_systems::Failure;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::directory::ROWS;
use crate::error::{Result, invalid};
use crate::message::{Message, tune_calls};
use crate::metadata::{Applicant, Metadata, Removal};
use crate::packed::{pack, unpack};

/// Sends requests, with a certificate if it has one.
pub(crate) struct Caller(Option<TlsConfig>);

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Request {
    Status,
    /// Checks that a node may join, and changes nothing.
    Introduce {
        cluster_name: String,
        applicant: Applicant,
    },
    Decommission(NodeId),
    Remove(Removal),
    Cancel,
    /// Returns the node's own entry in `--peers`, in place of an [`Overview`].
    Locate,
}

/// The cluster after a request, as one node sees it.
#[derive(Deserialize, Serialize)]
pub(crate) struct Overview {
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) up: BTreeSet<NodeId>,
    /// The progress of a move, and the problems of the node.
    pub(crate) remarks: Vec<String>,
}

impl Caller {
    pub(crate) fn new(tls: Option<&TlsConfig>) -> Result<Self, Failure> {
        // In the first stage of a rollout, the other nodes may have no certificates yet.
        let tls = tls.filter(|tls| tls.stage != TlsStage::Accept);

        // Reports unusable certificates now. This client is never called, so it needs no address.
        CustomPart::remote(ROWS, "", tls, tune_calls)?;
        Ok(Self(tls.cloned()))
    }

    /// `host` is an address for clients. The outer error says why it gave no answer.
    pub(crate) async fn ask(
        &self,
        host: &str,
        request: &Request,
    ) -> Result<Result<Overview>, String> {
        let Some(tls) = &self.0 else { return ask_client_port(host, request).await };
        match ask_client_port::<String>(host, &Request::Locate).await? {
            Ok(address) => ask_peer_port(&address, tls, request).await,
            Err(error) => Ok(Err(error)),
        }
    }
}

async fn ask_peer_port(
    address: &str,
    tls: &TlsConfig,
    request: &Request,
) -> Result<Result<Overview>, String> {
    let client = CustomPart::remote(ROWS, address, Some(tls), tune_calls);
    let client = client.map_err(|error| error.to_string())?;

    let message = pack(&Message::Tool(Box::new(request.clone())));
    let response = client.call(message, ANSWERING_MAX).await.map_err(|error| {
        format!("no answer from the peer port {address} ({error}): check --tls-dir")
    })?;
    if response.status == CustomPart::FORBIDDEN {
        return Ok(Err(invalid(String::from_utf8_lossy(&response.body))));
    }
    unpack(&response.body).ok_or_else(|| format!("{address} has another version"))
}

async fn ask_client_port<T: DeserializeOwned>(
    host: &str,
    request: &Request,
) -> Result<Result<T>, String> {
    let exchange = async {
        let mut stream = timeout(CONNECTING_MAX, TcpStream::connect(host)).await??;
        stream.write_u8(MAGIC).await?;
        send(&mut stream, request).await?;
        timeout(ANSWERING_MAX, receive(&mut stream, RESPONSE_BYTES_MAX)).await?
    };
    exchange.await.map_err(|error: io::Error| {
        format!("no answer from {host} ({error}): pass the --listen address of a running node")
    })
}

pub(crate) async fn send(stream: &mut TcpStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&pack(message)).await?;
    stream.shutdown().await
}

pub(crate) async fn receive<T: DeserializeOwned>(
    stream: &mut TcpStream,
    max_bytes: u64,
) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(max_bytes).read_to_end(&mut bytes).await?;
    unpack(&bytes).ok_or_else(|| io::Error::other("the port has another protocol or version"))
}

/// No request of a driver has the high bit in its first byte.
pub(crate) const MAGIC: u8 = 0xAD;
pub(crate) const REQUEST_BYTES_MAX: u64 = 8 << 10;
pub(crate) const CONNECTING_MAX: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: u64 = 8 << 20;
const ANSWERING_MAX: Duration = Duration::from_secs(60);
