//! The resources that all parts of a host share: settings, runtime, network and disks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use quorate_core::NodeId;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StartError;
use quorate_transport::rpc;
use quorate_wal::data_dir::Place;

use super::catalog::Catalog;
use super::config::split_addresses;
use super::disks::Disks;
use super::founding::OldData;
use super::router::Router;
use super::{Config, Shared};
use crate::server::security::Security;

pub(super) struct Context {
    pub(super) config: Config,
    pub(super) runtime: AnyRuntime,
    /// The runtime for connections to other hosts. The same as `runtime`, unless the user has
    /// supplied a transport.
    pub(super) peer_runtime: AnyRuntime,
    /// The transport of `HostBuilder::transport` uses node ids as addresses.
    pub(super) has_user_transport: bool,
    /// The address of the port, if the host has one.
    pub(super) address: Option<SocketAddr>,
    /// The addresses of the ports for clients and for HTTP, if the settings name them.
    pub(super) client_address: Option<SocketAddr>,
    pub(super) http_address: Option<SocketAddr>,
    pub(super) security: Security,
    pub(super) router: Arc<Router>,
    pub(super) disks: Disks,
    /// The catalog as it is on disk. A change appears here only after it has been saved.
    pub(super) catalog: Mutex<Catalog>,
    /// The declared number of hosts, as the settings of this host have it now.
    pub(super) replicas: Mutex<Option<u64>>,
    /// Set if the host had data, but was not established, when it started or opened a part.
    pub(super) old_data: Mutex<Option<OldData>>,
    /// Whether most hosts belong to another cluster. The parts then serve nothing.
    pub(super) is_refused: AtomicBool,
    /// Weak, because the host owns its parts, which own this context.
    pub(super) host: OnceLock<Weak<Shared>>,
    /// The problems of the host itself, by their topics.
    pub(super) warnings: Mutex<BTreeMap<&'static str, String>>,
}

impl Context {
    pub(super) fn set_catalog(&self, catalog: Catalog) {
        self.router.set_cluster(catalog.identity, catalog.record().clone());
        *self.catalog.lock() = catalog;
    }

    pub(super) fn identity(&self) -> Option<u64> {
        self.catalog.lock().identity
    }

    /// Returns the hosts of the cluster. Until this host is established, these are the ones that
    /// its settings and its old data name.
    pub(super) fn hosts(&self) -> BTreeSet<NodeId> {
        let catalog = self.catalog.lock();
        let mut hosts: BTreeSet<NodeId> = catalog.record().listed();
        if catalog.identity.is_none() {
            hosts.extend(self.config.peers.keys());
            hosts.extend(self.old_data.lock().iter().flat_map(|old| old.members.keys()));
        }
        hosts.retain(|node| !catalog.record().has_removed(*node));
        hosts
    }

    /// Returns the peers in the settings that the record does not mention. If the catalog is an old
    /// copy, they may be members that have joined since.
    pub(super) fn unlisted_peers(&self) -> BTreeSet<NodeId> {
        let catalog = self.catalog.lock();
        let peers = self.config.peers.keys().copied();
        peers.filter(|node| !catalog.record().hosts.contains_key(node)).collect()
    }

    /// Returns the hosts that the cluster should have, if their number is declared.
    pub(super) fn declared_hosts(&self) -> Option<BTreeSet<NodeId>> {
        let declared = self.config.declared.as_ref()?;
        let recorded = self.catalog.lock().record().replicas;
        let own = *self.replicas.lock();
        let replicas = recorded.filter(|it| declared.check(*it).is_ok()).or(own)?;
        Some(declared.ids(replicas).map(NodeId).collect())
    }

    /// Returns the `peers` of the settings, with the addresses that this host dials.
    pub(super) fn configured_hosts(&self) -> BTreeMap<NodeId, String> {
        let mut hosts = self.config.peers.clone();
        if self.has_user_transport {
            for (node, address) in &mut hosts {
                *address = node.to_string();
            }
        }
        hosts
    }

    /// Returns whether this host must take no work of which it would have the only copy.
    pub(super) fn is_draining(&self) -> bool {
        let node = self.config.node;
        let is_surplus = self.declared_hosts().is_some_and(|hosts| !hosts.contains(&node));
        let catalog = self.catalog.lock();
        catalog.record().is_draining(node) || (is_surplus && !catalog.record().lists(node))
    }

    /// Returns the addresses of `node`. A removed host still has them, because it may still run a
    /// part with fixed members.
    pub(super) fn addresses_of(&self, node: NodeId) -> Vec<String> {
        if self.has_user_transport {
            return vec![node.to_string()];
        }

        if let Some(declared) = &self.config.declared {
            return vec![declared.address_of(node)];
        }

        // The settings replace the first address of a host. Otherwise a copy of the volumes, with
        // new settings, would dial the original cluster. After an `add`, either may be out of date.
        let configured = self.config.peers.get(&node).cloned();
        let entry = self.catalog.lock().record().hosts.get(&node).cloned();
        let listed = entry.filter(|entry| entry.changes > 0 || configured.is_none());
        let mut lists = Vec::from_iter(listed.map(|entry| entry.address));
        lists.extend(configured);
        if lists.is_empty() {
            lists.extend(
                self.old_data.lock().iter().filter_map(|old| old.members.get(&node)).cloned(),
            );
        }

        let mut addresses: Vec<String> =
            lists.iter().flat_map(|list| split_addresses(list)).map(str::to_owned).collect();
        addresses.retain(|address| !address.is_empty());
        addresses.dedup();
        addresses
    }

    /// Counts and logs a call that is invalid or not allowed.
    pub(super) fn refuse_call(&self, call: &rpc::Request, reason: &str) {
        self.router.count_refusal();
        #[cfg(feature = "tracing")]
        {
            let node = self.config.node.0;
            tracing::warn!(node, peer = %call.from, names = ?call.names, reason, "call refused");
        }
        _ = (call, reason); // unused without the feature `tracing`
    }

    /// Sets or clears the warning for `topic`, and logs it if it is new.
    pub(super) fn set_warning(&self, topic: &'static str, warning: Option<String>) {
        let Some(warning) = warning else {
            self.warnings.lock().remove(topic);
            return;
        };
        let former = self.warnings.lock().insert(topic, warning.clone());
        if former.as_ref() != Some(&warning) {
            #[cfg(feature = "tracing")]
            tracing::warn!(node = self.config.node.0, problem = warning, "problem found");
        }
    }
}

/// Returns a function for `map_err` that wraps an error in `StartError::Open`.
pub(super) fn failed(place: &Place) -> impl FnOnce(io::Error) -> StartError {
    |error| StartError::Open { path: place.path().to_owned(), source: error.into() }
}
