//! The things that all parts of a host share.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::NodeId;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_wal::data_dir::{PART, Place};

use super::HostConfig;
use super::builder::OpenDisk;
use super::catalog::Catalog;
use super::router::Router;
use crate::StartError;
use crate::security::Security;

pub(super) struct Context {
    pub(super) config: HostConfig,
    pub(super) runtime: AnyRuntime,
    /// Reaches the other hosts. It differs from `runtime` with a transport of the user.
    pub(super) peer_runtime: AnyRuntime,
    pub(super) network: Network,
    /// The address of the port, if the host has one.
    pub(super) address: Option<SocketAddr>,
    pub(super) security: Security,
    pub(super) router: Arc<Router>,
    pub(super) disks: Disks,
    /// Only durable changes appear here.
    pub(super) catalog: Mutex<Catalog>,
    /// The problems of the host itself, by their topics.
    pub(super) warnings: Mutex<BTreeMap<&'static str, String>>,
}

/// The source of the connections of a host.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Network {
    System,
    UserRuntime,
    /// Its addresses are the ids of the nodes.
    UserTransport,
}

/// The directories of a host and of its parts.
pub(super) struct Disks {
    data: PathBuf,
    /// The parts whose settings name a directory.
    elsewhere: BTreeMap<String, PathBuf>,
    runtime: AnyRuntime,
    of_user: Option<Mutex<UserDisks>>,
}

struct UserDisks {
    open: OpenDisk,
    opened: BTreeMap<String, Place>,
}

impl Context {
    /// Returns the hosts in the settings and those that were added, without the removed ones.
    pub(super) fn hosts(&self) -> BTreeSet<NodeId> {
        let catalog = self.catalog.lock();
        let all = self.config.peers.keys().chain(catalog.hosts.keys()).copied();
        all.filter(|node| !catalog.hosts.get(node).is_some_and(|it| it.is_removed)).collect()
    }

    /// Returns the addresses of `node`. A removed host keeps its own, for parts with fixed members.
    pub(super) fn addresses_of(&self, node: NodeId) -> Vec<String> {
        if self.network == Network::UserTransport {
            return vec![node.to_string()];
        }

        // Either of the two may be the newer one.
        let added = self.catalog.lock().hosts.get(&node).map(|it| it.address.clone());
        let configured = self.config.peers.get(&node).map(|it| it.trim().to_owned());
        let mut addresses: Vec<String> = added.into_iter().chain(configured).collect();
        addresses.retain(|address| !address.is_empty());
        addresses.dedup();
        addresses
    }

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
        let elsewhere = parts.filter_map(|(name, part)| Some((name.clone(), part.data.clone()?)));
        Self {
            data: config.data.clone(),
            elsewhere: elsewhere.collect(),
            runtime: runtime.clone(),
            of_user: open.map(|open| Mutex::new(UserDisks { open, opened: BTreeMap::new() })),
        }
    }

    /// Blocks.
    pub(super) fn of_host(&self) -> Result<Place, StartError> {
        self.open(HOST_DISK, self.data.clone())
    }

    /// Blocks.
    pub(super) fn of_part(&self, name: &str) -> Result<Place, StartError> {
        match self.elsewhere.get(name) {
            Some(path) => Ok(path.into()),
            None => self.open(name, self.data.join(name)),
        }
    }

    /// A directory that cannot be read counts as present. Blocks.
    pub(super) fn has_part(&self, name: &str) -> bool {
        !matches!(self.of_part(name).map(|place| place.has(PART)), Ok(Ok(false)))
    }

    fn open(&self, name: &str, path: PathBuf) -> Result<Place, StartError> {
        let Some(of_user) = &self.of_user else { return Ok(Place::from(&path)) };
        let UserDisks { open, opened } = &mut *of_user.lock();
        if let Some(place) = opened.get(name) {
            return Ok(place.clone());
        }

        let place = open(name, path.clone(), &self.runtime).map_err(failed(&Place::from(&path)))?;
        opened.insert(name.to_owned(), place.clone());
        Ok(place)
    }
}

pub(super) fn failed(place: &Place) -> impl FnOnce(io::Error) -> StartError {
    |error| StartError::Open { path: place.path().to_owned(), source: error.into() }
}

/// No part has this name.
const HOST_DISK: &str = "_host";
