//! The requests of the tools and of a joining node, on the port for clients.
//!
//! ```text
//! request    0xAD | packed `Request` | end of the stream
//! response   packed `Result<Overview>` | end of the stream
//! ```

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::error::Result;
use crate::metadata::{Applicant, Metadata, Removal};
use crate::packed::{pack, unpack};

#[derive(Deserialize, Serialize)]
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
}

/// The cluster after a request, as one node sees it.
#[derive(Deserialize, Serialize)]
pub(crate) struct Overview {
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) up: BTreeSet<NodeId>,
    /// The progress of a move, and the problems of the node.
    pub(crate) remarks: Vec<String>,
}

/// The outer error says why `host` gave no answer.
pub(crate) async fn ask(host: &str, request: &Request) -> Result<Result<Overview>, String> {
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
