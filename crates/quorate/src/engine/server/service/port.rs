//! The port at which a node answers clients.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::rpc;

use super::{Backend, ClientService, response};
use crate::engine::admin::status::Status;
use crate::engine::client::ClientError;
use crate::engine::config::Config;
use crate::engine::error::StartError;
use crate::engine::protocol::calls::{BODY_BYTES_MAX, Reply};
use crate::engine::server::sockets::AT_HOST;
use crate::server::Security;

/// The server for clients. Clones share it.
#[derive(Clone)]
pub(crate) struct ClientPort {
    address: SocketAddr,
    /// `None` once the port is closed.
    server: Arc<Mutex<Option<rpc::Server>>>,
}

impl ClientPort {
    /// Listens at the host and at the address in `config`, as far as the node has them. Calls are
    /// refused until `node` is set.
    pub(crate) async fn open_all<B: Backend>(
        config: &Config,
        security: &Security,
        node: &Arc<OnceLock<Arc<B>>>,
    ) -> Result<Vec<Self>, StartError> {
        let open = |runtime, listen| {
            Self::open(config, runtime, listen, security.rpc_config(), Arc::clone(node))
        };
        let mut ports = Vec::new();
        if let Some(part) = &config.part {
            let failed = |source| StartError::Listen { address: "the host".to_owned(), source };
            ports.push(open(part.client_runtime(), AT_HOST).map_err(failed)?);
        }

        let Some(address) = &config.client_address else { return Ok(ports) };
        let failed = |source| StartError::Listen { address: address.clone(), source };
        let listen = config.runtime().resolve(address).await.map_err(failed)?;
        let is_protected = config.trusts_network || config.access().requires_tls();
        if !listen.ip().to_canonical().is_loopback() && !is_protected {
            return Err(StartError::Exposed { address: address.clone() });
        }
        ports.push(open(config.runtime().clone(), listen).map_err(failed)?);
        Ok(ports)
    }

    fn open<B: Backend>(
        config: &Config,
        runtime: AnyRuntime,
        listen: SocketAddr,
        mut rpc: rpc::Config,
        node: Arc<OnceLock<Arc<B>>>,
    ) -> io::Result<Self> {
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
        let server = rpc::Server::with_config(runtime, listen, service, rpc)
            .map_err(|error| error.source)?;
        Ok(Self { address: server.address(), server: Arc::new(Mutex::new(Some(server))) })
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
        // A host may have no port.
        status.client_address = (self.address.port() != 0).then_some(self.address);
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
