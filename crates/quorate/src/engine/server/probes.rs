//! The pages `/metrics`, `/livez` and `/readyz` of a single node.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use futures::StreamExt as _;
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, FutureExt as _, Shared, select};
use quorate_core::Runtime as _;

use crate::engine::node::metrics::{prometheus_text_of, text_of};
use crate::engine::server::service::{Backend, ClientService};
use crate::server::{HttpPort, Page, Pages};
use crate::{Config, Health, StartError};

/// The task that serves the pages. It ends with its last clone.
#[derive(Clone)]
pub(crate) struct ProbePort {
    address: SocketAddr,
    alive: mpsc::UnboundedSender<()>,
    ended: Shared<oneshot::Receiver<()>>,
}

/// Empty while the node reads its log.
struct NodePages<B>(Arc<OnceLock<Arc<B>>>);

impl ProbePort {
    /// Listens at the address in `config`, if it has one.
    pub(crate) async fn open<B: Backend>(
        config: &Config,
        node: Arc<OnceLock<Arc<B>>>,
    ) -> Result<Option<Self>, StartError> {
        let Some(address) = &config.http_address else { return Ok(None) };
        let failed = |source| StartError::Listen { address: address.clone(), source };
        let port = HttpPort::open(config.runtime(), address).await.map_err(failed)?;
        let address = port.address;

        let (alive, mut closed) = mpsc::unbounded();
        let (running, ended) = oneshot::channel();
        config.runtime().spawn(async move {
            select(closed.next(), port.serve(Arc::new(NodePages(node)))).await;
            drop(running);
        });
        Ok(Some(Self { address, alive, ended: ended.shared() }))
    }

    /// Frees the port.
    pub(crate) async fn close(self) {
        self.alive.close_channel();
        _ = self.ended.await;
    }

    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }
}

impl<B: Backend> Pages for NodePages<B> {
    fn page<'a>(&'a self, path: &'a str, accepts_open_metrics: bool) -> BoxFuture<'a, Page> {
        Box::pin(async move {
            let problem = match (path, self.0.get().map(|node| ClientService(&**node))) {
                // A long log must not make a supervisor restart the node.
                ("/livez", None) => None,
                ("/livez", Some(node)) => node.check_liveness().await.err().map(str::to_owned),
                ("/readyz", Some(node)) => match node.health().await {
                    Health { is_ready: true, reason: Some(remark), .. } => {
                        return Page::Passed(format!("ok, but {remark}"));
                    }
                    health => health.reason,
                },
                ("/metrics", Some(node)) => match node.registry().await {
                    Ok(all) if accepts_open_metrics => return Page::OpenMetrics(text_of(&all)),
                    Ok(all) => return Page::PrometheusText(prometheus_text_of(&all)),
                    Err(error) => Some(error.to_string()),
                },
                ("/readyz" | "/metrics", None) => Some("the node reads its log".to_owned()),
                _ => return Page::NotFound,
            };
            problem.map_or_else(|| Page::Passed("ok".to_owned()), Page::Failed)
        })
    }
}
