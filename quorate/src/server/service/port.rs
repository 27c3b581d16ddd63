//! The port at which a node answers clients.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use quorate_transport::{Tokio, rpc};
use tokio::net::lookup_host;

use super::{Backend, ClientService, response};
use crate::admin::status::Status;
use crate::client::ClientError;
use crate::config::Config;
use crate::error::StartError;
use crate::protocol::calls::{BODY_BYTES_MAX, Reply};
use crate::server::security::Access;

/// The server for clients. Clones share it.
#[derive(Clone)]
pub(crate) struct ClientPort {
    address: SocketAddr,
    /// `None` once the port is closed.
    server: Arc<Mutex<Option<rpc::Server>>>,
}

impl ClientPort {
    /// Listens at the address in `config`, if it has one. Calls are refused until `node` is set.
    pub(crate) async fn open<B: Backend>(
        config: &Config,
        mut rpc: rpc::Config,
        node: Arc<OnceLock<Arc<B>>>,
    ) -> Result<Option<Self>, StartError> {
        let Some(address) = &config.client_address else { return Ok(None) };
        let failed = |source| StartError::Listen { address: address.clone(), source };
        let found = lookup_host(address.trim()).await.map_err(failed)?.next();
        let listen = found.ok_or_else(|| failed(io::Error::other("the name has no address")))?;
        let is_protected = config.trusts_network || Access::new(config).requires_tls();
        if !listen.ip().to_canonical().is_loopback() && !is_protected {
            return Err(StartError::Exposed { address: address.clone() });
        }
        rpc.max_body_bytes = BODY_BYTES_MAX;
        // Waiting queries have a limit of their own, and must leave room for all other calls.
        rpc.max_requests = config.max_requests.saturating_mul(2);
        let id = config.node;
        let service = move |request| {
            let node = node.get().cloned();
            async move {
                match node {
                    Some(node) => ClientService(&*node).answer(request).await,
                    None => {
                        let result = Err(ClientError::Full);
                        response(&Reply { node: id, cluster: 0, leader: None, result })
                    }
                }
            }
        };
        let server = rpc::Server::with_config(Tokio, listen, service, rpc)
            .map_err(|error| failed(error.source))?;
        Ok(Some(Self { address: server.address(), server: Arc::new(Mutex::new(Some(server))) }))
    }

    /// Frees the port, after the last replies have left.
    pub(crate) async fn close(self) {
        let server = self.server().take();
        if let Some(server) = server {
            server.close(LAST_REPLIES_WITHIN).await;
        }
    }

    /// Adds the address and the counters of the port.
    pub(crate) fn measure(&self, status: &mut Status) {
        status.client_address = Some(self.address);
        let Some(stats) = self.server().as_ref().map(rpc::Server::stats) else { return };
        status.bad_frames += stats.bad_frames;
        status.refused_connections += stats.refused;
        status.accept_errors += stats.accept_errors;
    }

    fn server(&self) -> MutexGuard<'_, Option<rpc::Server>> {
        self.server.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The node has ended all requests by then, so only their replies are awaited.
const LAST_REPLIES_WITHIN: Duration = Duration::from_millis(500);
