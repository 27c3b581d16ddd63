//! The port at which a node answers clients.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use quorate_transport::rpc;

use super::{Backend, ClientService, response};
use crate::engine::admin::status::Status;
use crate::engine::client::ClientError;
use crate::engine::config::NodeConfig;
use crate::engine::protocol::calls::{BODY_BYTES_MAX, Reply};
use crate::engine::server::sockets::AT_HOST;

/// The server for clients. Clones share it.
#[derive(Clone)]
pub(crate) struct ClientPort {
    /// `None` once the port is closed.
    server: Arc<Mutex<Option<rpc::Server>>>,
}

impl ClientPort {
    /// Takes the calls that the host routes to the part. They are refused until `node` is set.
    pub(crate) fn open<B: Backend>(
        config: &NodeConfig,
        node: Arc<OnceLock<Arc<B>>>,
    ) -> io::Result<Self> {
        let mut rpc = config.part().security().rpc_config();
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
        let server =
            rpc::Server::with_config(config.part().client_runtime(), AT_HOST, service, rpc)
                .map_err(|error| error.source)?;
        Ok(Self { server: Arc::new(Mutex::new(Some(server))) })
    }

    /// Frees the port, after the last replies have left.
    pub(crate) async fn close(self) {
        let server = self.server().take();
        if let Some(server) = server {
            server.close(LAST_REPLIES_WITHIN).await;
        }
    }

    /// Adds the counters of the port.
    pub(crate) fn measure(&self, status: &mut Status) {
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
