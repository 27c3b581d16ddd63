//! Runs a [`Cluster`] over the connections of a host, in place of its own UDP socket and thread.
//!
//! Most programs only call [`Cluster::on`] with a `quorate::Host`. The types here are for the
//! authors of hosts: implement [`ClusterHost`], and drive an [`Agent`] with your transport and your
//! timer.

use std::fmt;
use std::future::poll_fn;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use super::cores::{Cores, Outgoing};
use super::lookups::{SEEDS_MAX, Seed};
use super::worker::WAIT_MAX;
use super::{Cluster, JoinError, NotJoined, Shared};
use crate::config::{NODE_MAX, check_address};
use crate::swim::is_same;
use crate::{Config, ConfigError, Instant, NodeId};

pub use super::worker::BURST;
pub use crate::swim::LEAVE_WITHIN;

/// A process with connections to its peers, on which a [`Cluster`] can run.
///
/// `Marker` is any type of the implementing crate. It lets that crate implement this trait for a
/// host of another crate. The compiler infers it.
#[diagnostic::on_unimplemented(
    note = "pass a `&quorate::Host`, and turn on the feature `membership` of `quorate`"
)]
pub trait ClusterHost<Marker> {
    /// Why a member cannot start.
    type Error;

    /// Starts an [`Agent`], whose default settings `tune` may change, and returns its handle.
    fn start_member(
        &self,
        tune: impl FnOnce(&mut Config),
    ) -> impl Future<Output = Result<Cluster, Self::Error>>;
}

/// The thread or the task that runs the protocols of a member, as its [`Cluster`] sees it.
pub trait Driver: Send + Sync {
    /// Returns the time since the member has started.
    fn now(&self) -> Instant;

    /// Makes the driver take the outputs of the protocols soon. Called after each command.
    fn wake(&self);

    /// Returns whether the driver continues while the caller blocks. A command may then wait for
    /// it, as backpressure.
    fn may_block_caller(&self) -> bool;
}

/// The protocols of one member, without I/O. Cheap to clone.
///
/// A driver repeats these steps:
///
/// 1. Call [`handle_timeout`](Self::handle_timeout), and send its datagrams.
/// 2. Call [`notify`](Self::notify).
/// 3. Wait for a datagram, for [`Driver::wake`], or for the end of the pause.
/// 4. Pass up to [`BURST`] datagrams to [`handle_datagram`](Self::handle_datagram).
#[derive(Clone)]
pub struct Agent {
    shared: Arc<Shared>,
    address: SocketAddr,
}

/// A message to send. It may be lost, but should not wait for a connection: a late probe arrives as
/// stale news.
#[derive(Debug)]
#[non_exhaustive]
pub struct Datagram {
    /// The id of the receiver. `None` for a seed, whose id is not known yet.
    pub node: Option<NodeId>,
    /// The address of the receiver.
    pub to: SocketAddr,
    /// The content.
    pub bytes: Vec<u8>,
}

impl Cluster {
    /// Starts a member on `host`, such as a `quorate::Host`, where it is the part `members`. The
    /// other hosts are its only peers and seeds. It runs until the host stops, and then leaves.
    ///
    /// Gossip uses the connections of the host, with their TLS, and no UDP. Each host connects to
    /// each other one, so take [`start`](Self::start) for more than about 100 members.
    ///
    /// [`Member::address`](crate::Member::address) is the address of the host, if its settings have
    /// that as `IP:port`. Otherwise it is the unroutable `[100::ID]:1`, unless the table of the
    /// part has an `address`. That table may also have `probe_interval` and `forget_after`.
    ///
    /// # Errors
    ///
    /// The error of the host, if a setting is invalid or the part cannot be opened.
    pub async fn on<H: ClusterHost<Marker>, Marker>(host: &H) -> Result<Self, H::Error> {
        host.start_member(|_| {}).await
    }

    /// Like [`on`](Self::on), and lets `tune` change all defaults but the id. The table has
    /// priority.
    ///
    /// # Errors
    ///
    /// As for `on`.
    pub async fn on_with<H: ClusterHost<Marker>, Marker>(
        host: &H,
        tune: impl FnOnce(&mut Config),
    ) -> Result<Self, H::Error> {
        host.start_member(tune).await
    }
}

impl Agent {
    /// Makes a member without seeds. Call [`set_seeds`](Self::set_seeds) before the first timeout,
    /// because a member without seeds counts as joined.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is invalid.
    pub fn new(config: Config, random: impl Fn() -> u64) -> Result<Self, ConfigError> {
        let address = config.address;
        Ok(Self { shared: Shared::new(Cores::new(config, ANY_ADDRESS, random)?), address })
    }

    /// Returns the handle for the user.
    pub fn into_cluster(self, driver: impl Driver + 'static) -> Cluster {
        Cluster { shared: self.shared, driver: Box::new(driver), address: self.address }
    }

    /// Replaces the seeds with the first 256 of `addresses`, which come from [`address_of`].
    ///
    /// # Errors
    ///
    /// [`JoinError`] if an address is invalid. The seeds then stay as they were.
    pub fn set_seeds(
        &self,
        now: Instant,
        addresses: impl Iterator<Item = SocketAddr>,
    ) -> Result<(), JoinError> {
        let seeds = addresses.take(SEEDS_MAX).map(Seed::at).collect();
        self.shared.cores.lock().set_seeds(now, seeds)
    }

    /// Handles a datagram from the address `source`. An invalid one is ignored and counted.
    pub fn handle_datagram(&self, now: Instant, bytes: &mut [u8], source: SocketAddr) {
        self.shared.cores.lock().handle_datagram(now, bytes, source);
    }

    /// Runs the deadlines. Returns all datagrams to send, and the pause until the next call.
    #[must_use]
    pub fn handle_timeout(&self, now: Instant) -> (Vec<Datagram>, Duration) {
        let mut cores = self.shared.cores.lock();
        let deadline = cores.handle_timeout(now);
        let pause = deadline.map_or(WAIT_MAX, |at| at.saturating_duration_since(now).min(WAIT_MAX));

        // The outputs of all commands are taken, which ends their backpressure.
        cores.commands = 0;
        // An agent has no callback for changes, and the streams have their own copies.
        cores.changes.clear();
        (cores.datagrams.drain(..).map(Datagram::of).collect(), pause)
    }

    /// Wakes the readers of changes, and the callers that wait for the driver.
    pub fn notify(&self) {
        self.shared.drained.notify_all();
        self.shared.wake_readers();
    }

    /// Begins to leave. Wake the driver, and then await the returned future, with a timeout of
    /// [`LEAVE_WITHIN`].
    pub fn leave(&self, now: Instant) -> impl Future<Output = ()> {
        let turns = self.shared.cores.lock().turn_feed.subscribe(None);
        self.shared.cores.lock().swim.leave(now);
        async move {
            while poll_fn(|cx| turns.poll(cx, Option::take)).await.is_some() {
                if self.has_left() {
                    return;
                }
            }
        }
    }

    /// Ends the streams of changes and events. Call it when the driver ends.
    pub fn close(&self) {
        self.shared.end_streams();
    }

    /// Returns the number of members that are alive or suspect.
    #[must_use]
    pub fn member_count(&self) -> usize {
        self.shared.cores.lock().swim.members().count()
    }

    /// Returns whether the member has left the cluster.
    #[must_use]
    pub fn has_left(&self) -> bool {
        self.shared.cores.lock().swim.has_left()
    }

    /// Checks whether the member has joined.
    ///
    /// # Errors
    ///
    /// [`NotJoined`] with the reason.
    pub fn check_joined(&self) -> Result<(), NotJoined> {
        self.shared.cores.lock().join_outcome()
    }
}

impl fmt::Debug for Agent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Agent").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Datagram {
    fn of(Outgoing { to, node, bytes }: Outgoing) -> Self {
        // A seed has one of the reserved ids.
        Self { node: node.filter(|node| node.0 <= NODE_MAX), to, bytes }
    }

    /// Returns whether the datagram goes to `address`, in any of its forms.
    #[must_use]
    pub fn is_for(&self, address: SocketAddr) -> bool {
        is_same(address, self.to)
    }
}

/// Returns the address by which members know `node`. That is `host_address` if it has the form
/// `IP:port`, and otherwise that of [`Config::without_address`].
#[must_use]
pub fn address_of(node: NodeId, host_address: Option<&str>) -> SocketAddr {
    match host_address.and_then(|address| address.parse().ok()) {
        Some(address) if check_address(address).is_ok() => address,
        _ => Config::without_address(node).address,
    }
}

/// Stands for a socket that reaches both versions of IP.
const ANY_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0);
