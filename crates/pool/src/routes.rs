//! Turns the changes of a cluster into clients, a placement and the endpoints of a balancer.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_core::Stream;
use parking_lot::Mutex;
use quorate_core::{NodeId, Runtime};
use quorate_membership::{Change, Member};
use quorate_partitioning::BuildError;
use quorate_resilience::balance::Rules;
use quorate_resilience::{CircuitBreaker, Endpoint, Endpoints, breaker};
use quorate_transport::rpc::{Cause, Client, RequestError};
use quorate_transport::tcp::AddressError;

use crate::config::Placed;
use crate::{CallError, Config};

/// The servers at one moment. Calls use it without a lock.
pub(crate) struct Routes {
    pub(crate) peers: BTreeMap<NodeId, Arc<Peer>>,
    pub(crate) placement: Placed,
    pub(crate) endpoints: Endpoints,
    /// The number of members, with or without a server.
    pub(crate) members: usize,
    pub(crate) invalid_addresses: usize,
}

/// The server of one process.
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    generation: u64,
    address: String,
    pub(crate) client: Client,
    pub(crate) breaker: CircuitBreaker,
    /// The reason for an open breaker.
    pub(crate) last_failure: Mutex<RequestError>,
}

/// Follows the cluster. Callers read the changes, so the pool needs no task.
pub(crate) struct Discovery {
    /// `None` once the stream has ended.
    changes: Option<Pin<Box<dyn Stream<Item = Change> + Send>>>,
    members: BTreeMap<NodeId, Member>,
    routes: Arc<Routes>,
    /// Whether `members` is newer than `routes`. It stays set if a function of the user panics.
    is_stale: bool,
}

impl Discovery {
    pub(crate) fn new(changes: impl Stream<Item = Change> + Send + 'static) -> Self {
        Self {
            changes: Some(Box::pin(changes)),
            members: BTreeMap::new(),
            routes: Arc::new(Routes::empty()),
            is_stale: false,
        }
    }

    /// Applies the changes that have arrived, and returns the present routes.
    pub(crate) fn refresh(
        &mut self,
        runtime: &impl Runtime,
        config: &Config,
    ) -> Result<Arc<Routes>, CallError> {
        let changes = self.changes.as_mut().ok_or(CallError::Stopped)?;
        let mut cx = Context::from_waker(Waker::noop());
        while let Poll::Ready(change) = changes.as_mut().poll_next(&mut cx) {
            match change {
                Some(Change::Up(member) | Change::Updated(member)) => {
                    self.members.insert(member.node, member);
                }
                Some(Change::Down { member, .. }) => {
                    self.members.remove(&member.node);
                }
                // Keys do not affect the routes.
                Some(_) => continue,
                None => {
                    self.changes = None;
                    self.routes = Arc::new(Routes::empty());
                    return Err(CallError::Stopped);
                }
            }
            self.is_stale = true;
        }
        if self.is_stale {
            self.routes = Arc::new(self.build(runtime, config));
            self.is_stale = false;
        }
        Ok(Arc::clone(&self.routes))
    }

    fn build(&self, runtime: &impl Runtime, config: &Config) -> Routes {
        let mut routes = Routes { members: self.members.len(), ..Routes::empty() };
        let mut servers = Vec::new();
        for member in self.members.values() {
            let Some(text) = (config.address)(member) else { continue };
            let Some(address) = dialable(&text, member) else {
                routes.invalid_addresses += 1;
                continue;
            };
            let peer = match self.routes.peers.get(&member.node) {
                Some(peer) if peer.generation == member.generation && peer.address == address => {
                    Arc::clone(peer)
                }
                // A new process inherits neither the open breaker nor the backoff of the old one.
                _ => Arc::new(Peer::new(runtime, config, member, address)),
            };
            routes.peers.insert(member.node, peer);
            servers.push(member.clone());
        }
        if !servers.is_empty() {
            routes.placement = (config.placement)(&servers);
        }
        let endpoints = servers.iter().map(|member| Endpoint::new(member.node));
        routes.endpoints =
            self.routes.endpoints.successor(runtime.now(), &Rules::default(), endpoints, |_| true);
        routes
    }
}

impl Routes {
    pub(crate) fn empty() -> Self {
        Self {
            peers: BTreeMap::new(),
            placement: Err(BuildError::NoCapacity),
            endpoints: Endpoints::default(),
            members: 0,
            invalid_addresses: 0,
        }
    }
}

impl Peer {
    fn new(runtime: &impl Runtime, config: &Config, member: &Member, address: String) -> Self {
        let breaker = breaker::Config { seed: config.seed ^ member.node.0, ..config.breaker };
        Self {
            node: member.node,
            generation: member.generation,
            client: Client::with_config(runtime.clone(), &address, config.rpc.clone()),
            address,
            breaker: CircuitBreaker::new(breaker, ()).expect("the pool has checked the settings"),
            // Only slow calls open a breaker without a failure.
            last_failure: Mutex::new(RequestError::Unknown(Cause::Deadline)),
        }
    }
}

/// Returns the address at which to call `member`, or `None` if `text` is not one `host:port`.
fn dialable(text: &str, member: &Member) -> Option<String> {
    if text.contains(',') || AddressError::check(text).is_err() {
        return None;
    }
    match text.trim().parse::<SocketAddr>() {
        // A connection to `0.0.0.0` would reach the machine of the caller.
        Ok(address) if address.ip().to_canonical().is_unspecified() => {
            Some(SocketAddr::new(member.address.ip(), address.port()).to_string())
        }
        _ => Some(text.to_owned()),
    }
}
