//! The resources that all parts of a host share: settings, runtime, network and disks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::NodeId;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StartError;
use quorate_transport::rpc;
use quorate_wal::data_dir::{HOST_DIRECTORY, PART, Place};

use super::HostConfig;
use super::builder::OpenDisk;
use super::catalog::Catalog;
use super::main_part::MainPartHosts;
use super::router::Router;
use crate::server::security::Security;

pub(super) struct Context {
    pub(super) config: HostConfig,
    pub(super) runtime: AnyRuntime,
    /// The runtime for connections to other hosts. The same as `runtime`, unless the user has
    /// supplied a transport.
    pub(super) peer_runtime: AnyRuntime,
    /// The transport of `HostBuilder::transport` uses node ids as addresses.
    pub(super) has_user_transport: bool,
    /// The address of the port, if the host has one.
    pub(super) address: Option<SocketAddr>,
    pub(super) security: Security,
    pub(super) router: Arc<Router>,
    pub(super) disks: Disks,
    /// The catalog as it is on disk. A change appears here only after it has been saved.
    pub(super) catalog: Mutex<Catalog>,
    /// Empty unless the host has a main part.
    pub(super) main_part_hosts: Mutex<MainPartHosts>,
    /// The problems of the host itself, by their topics.
    pub(super) warnings: Mutex<BTreeMap<&'static str, String>>,
}

/// The directories of a host and of its parts.
pub(super) struct Disks {
    data: PathBuf,
    /// The parts whose settings name a directory.
    custom_paths: BTreeMap<String, PathBuf>,
    runtime: AnyRuntime,
    /// `None` if the host uses the file system.
    user_disks: Option<Mutex<UserDisks>>,
}

/// The user's function for opening disks, and its results. Each disk is opened only once.
struct UserDisks {
    open: OpenDisk,
    opened: BTreeMap<String, Place>,
}

impl Context {
    /// Returns the members of the main part, if there is one. Otherwise returns the hosts in the
    /// settings and those that were added, without the removed ones.
    pub(super) fn hosts(&self) -> BTreeSet<NodeId> {
        if self.config.main_part.is_some() {
            let MainPartHosts { members, joining } = &*self.main_part_hosts.lock();
            let known = if members.is_empty() { &self.config.peers } else { members };
            return known.keys().chain(joining.keys()).copied().collect();
        }

        let catalog = self.catalog.lock();
        let all = self.config.peers.keys().chain(catalog.hosts.keys()).copied();
        all.filter(|node| !catalog.hosts.get(node).is_some_and(|entry| entry.is_removed)).collect()
    }

    /// Returns whether the catalog lists this host as removed.
    pub(super) fn is_removed(&self) -> bool {
        self.catalog.lock().hosts.get(&self.config.node).is_some_and(|entry| entry.is_removed)
    }

    /// Returns the addresses of `node`. A removed host still has them, because it may still run a
    /// part with fixed members.
    pub(super) fn addresses_of(&self, node: NodeId) -> Vec<String> {
        if self.has_user_transport {
            return vec![node.to_string()];
        }

        let added = if self.config.main_part.is_some() {
            let MainPartHosts { members, joining } = &*self.main_part_hosts.lock();
            joining.get(&node).or_else(|| members.get(&node)).cloned()
        } else {
            self.catalog.lock().hosts.get(&node).map(|entry| entry.address.clone())
        };

        // Either the cluster or the settings may be out of date, so return both addresses.
        let configured = self.config.peers.get(&node).map(|address| address.trim().to_owned());
        let mut addresses: Vec<String> = added.into_iter().chain(configured).collect();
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

impl Disks {
    pub(super) fn new(config: &HostConfig, runtime: &AnyRuntime, open: Option<OpenDisk>) -> Self {
        let parts = config.parts.iter();
        let custom_paths =
            parts.filter_map(|(name, part)| Some((name.clone(), part.data.clone()?)));
        Self {
            data: config.data.clone(),
            custom_paths: custom_paths.collect(),
            runtime: runtime.clone(),
            user_disks: open.map(|open| Mutex::new(UserDisks { open, opened: BTreeMap::new() })),
        }
    }

    /// Returns the directory of the host itself. May block.
    pub(super) fn of_host(&self) -> Result<Place, StartError> {
        self.open(HOST_DIRECTORY, self.data.clone())
    }

    /// Returns the directory of the part `name`. May block.
    pub(super) fn of_part(&self, name: &str) -> Result<Place, StartError> {
        match self.custom_paths.get(name) {
            Some(path) => Ok(path.into()),
            None => self.open(name, self.data.join(name)),
        }
    }

    /// Returns whether the part has a directory here. An unreadable one counts as present. May
    /// block.
    pub(super) fn has_part(&self, name: &str) -> bool {
        let Ok(place) = self.of_part(name) else { return true };
        place.has(PART).unwrap_or(true)
    }

    fn open(&self, name: &str, path: PathBuf) -> Result<Place, StartError> {
        let Some(user_disks) = &self.user_disks else { return Ok(Place::from(&path)) };
        let UserDisks { open, opened } = &mut *user_disks.lock();
        if let Some(place) = opened.get(name) {
            return Ok(place.clone());
        }

        let place = open(name, path.clone(), &self.runtime).map_err(failed(&Place::from(&path)))?;
        opened.insert(name.to_owned(), place.clone());
        Ok(place)
    }
}

/// Returns a function for `map_err` that wraps an error in `StartError::Open`.
pub(super) fn failed(place: &Place) -> impl FnOnce(io::Error) -> StartError {
    |error| StartError::Open { path: place.path().to_owned(), source: error.into() }
}
