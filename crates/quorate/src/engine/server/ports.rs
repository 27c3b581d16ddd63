//! The ports for clients and for HTTP, which open only if the configuration names them.

use std::sync::{Arc, OnceLock};

use crate::engine::admin::status::Status;
use crate::engine::config::Config;
use crate::engine::error::StartError;
#[cfg(feature = "http")]
use crate::engine::server::probes::ProbePort;
use crate::engine::server::service::{Backend, ClientPort};
use crate::server::Security;

/// The open ports. Clones share them.
#[derive(Clone)]
pub(crate) struct Ports {
    clients: Vec<ClientPort>,
    #[cfg(feature = "http")]
    http: Option<ProbePort>,
}

impl Ports {
    /// Listens at the addresses in `config`. Requests are refused until `node` is set.
    pub(crate) async fn open<B: Backend>(
        config: &Config,
        security: &Security,
        node: &Arc<OnceLock<Arc<B>>>,
    ) -> Result<Self, StartError> {
        if cfg!(not(feature = "http")) && config.http_address.is_some() {
            let reason = "this binary was built without the feature `http` of quorate".to_owned();
            return Err(crate::ConfigError::Invalid { key: "http_address", reason }.into());
        }
        Ok(Self {
            clients: ClientPort::open_all(config, security, node).await?,
            #[cfg(feature = "http")]
            http: ProbePort::open(config, Arc::clone(node)).await?,
        })
    }

    pub(crate) async fn close(self) {
        for port in self.clients {
            port.close().await;
        }
        #[cfg(feature = "http")]
        if let Some(port) = self.http {
            port.close().await;
        }
    }

    pub(crate) fn measure(&self, status: &mut Status) {
        for port in &self.clients {
            port.measure(status);
        }
        #[cfg(feature = "http")]
        {
            status.http_address = self.http.as_ref().map(ProbePort::address);
        }
    }
}
