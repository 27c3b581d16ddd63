//! Checks and opens the ports that etcd's flags list, before the directory is touched.

use std::sync::Arc;

use quorate_systems::{Failure, bind, resolve};
use tokio::net::TcpListener;

use crate::Arguments;
use crate::arguments::Url;
use crate::wire::tls::Tls;
use crate::wire::{Port, Service};

/// The ports of a member, except for its first one for clients, which the `Layout` opens.
pub(super) struct Ports {
    first_tls: Option<Arc<Tls>>,
    further: Vec<Port>,
}

impl Ports {
    pub(super) fn open(arguments: &Arguments) -> Result<Self, Failure> {
        let tls = Tls::start(arguments)?;
        let tls_for = |url: &Url| match &tls {
            _ if !url.has_tls => Ok(None),
            Some(tls) => Ok(Some(Arc::clone(tls))),
            None => Err(format!("{url} needs --cert-file and --key-file")),
        };

        let placement = &arguments.placement;
        if let Some(url) = placement.listen_peer_urls.as_ref().filter(|url| !url.has_tls) {
            arguments.common.check_exposure(resolve(&url.address)?)?;
        }

        let mut client_urls = placement.listen_client_urls.iter();
        let first_tls = client_urls.next().map_or_else(|| Ok(tls.clone()), tls_for)?;
        let mut further = Vec::new();
        for url in client_urls {
            let address = resolve(&url.address)?;
            if !url.has_tls || arguments.trusted_ca_file.is_none() {
                arguments.common.check_exposure(address)?;
            }
            let tls = tls_for(url)?;
            further.push(Port { listener: bind(address)?, tls, service: Service::Clients });
        }

        for url in &placement.listen_metrics_urls {
            let listener = bind(resolve(&url.address)?)?;
            further.push(Port { listener, tls: tls_for(url)?, service: Service::Probes });
        }
        Ok(Self { first_tls, further })
    }

    /// Returns all ports of the member that listens at `first`. A process with further ports has
    /// only one member.
    pub(super) fn take(&mut self, first: TcpListener) -> Vec<Port> {
        let first =
            Port { listener: first, tls: self.first_tls.clone(), service: Service::Clients };
        [first].into_iter().chain(self.further.drain(..)).collect()
    }
}
