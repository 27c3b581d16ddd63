//! A member with its own UDP socket and thread.

mod changes;
mod cores;
pub(crate) mod datagram;
mod events;
mod feed;
pub mod host;
mod joining;
mod lookups;
pub(crate) mod refusals;
mod route;
mod worker;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use thiserror::Error;

use crate::swim::LEAVE_WITHIN;
use crate::{Change, Config, ConfigError, Instant, Member, NodeId, Stats, TooLarge};
use cores::Cores;
use host::Driver;
use lookups::Seed;
use worker::{OwnThread, Worker};

pub use changes::Changes;
pub use events::Events;
pub use joining::NotJoined;

/// A member of a cluster: [`Swim`] and [`Gossip`] with a UDP socket and a thread. It needs no async
/// runtime, and threads can share it.
///
/// Dropping it ends the thread and closes the socket, after a running call of `on_change` has
/// returned. To the other members that is a crash, unless [`leave`](Self::leave) was called.
///
/// The thread runs this loop:
///
/// ```text
/// +-> take the datagrams that have arrived -> run deadlines -> send -> `on_change` -> wait -+
/// +------------------------------------------------------------------------------------------+
/// ```
///
/// A datagram has one [`Message`](crate::Message). With a [`Keyring`](crate::Keyring), it is
/// encrypted. The receiver tries each entry of its ring, so a datagram does not name its key.
///
/// ```text
/// content     u64 sender, little-endian | message
/// plain       16 bytes tag | content
///             SipHash-2-4 with 128 bits and `Config::key`, of: cluster name | u8 255 | content
/// encrypted   24 bytes random nonce | 16 bytes tag | encrypted content
///             XChaCha20-Poly1305, with the associated data "quorate-membership 2" | cluster name
/// refusal     "badkey" | u8 version = 1 | the first 16 bytes of the refused datagram
/// ```
///
/// A refusal answers an unreadable datagram of at least 512 bytes, at most 64 times a second. It
/// lets a joining member tell a wrong key from a dead seed, and has no other effect.
///
/// [`Gossip`]: crate::Gossip
/// [`Swim`]: crate::Swim
///
/// # Seeds on Kubernetes
///
/// Pass the IP address of the pod to [`Config::new`], and use a headless service as the seed, such
/// as `cache.shop.svc.cluster.local:7946`. Set `publishNotReadyAddresses: true` on that service so
/// that the first pods can find each other. Names are resolved again for as long as the member
/// runs, so seeds may move.
///
/// # Invariants
///
/// Neither a hanging name lookup nor a slow reader of a stream delays a probe.
///
/// # Examples
///
/// A member sets a key, and a member that joins later receives it.
///
/// ```
/// use std::net::UdpSocket;
/// use std::sync::mpsc;
/// use std::time::Duration;
///
/// use quorate_membership::{Change, Cluster, Config, NodeId};
///
/// let socket = UdpSocket::bind("127.0.0.1:0")?;
/// let mut config = Config::new(NodeId(1), socket.local_addr()?);
/// config.probe_interval = Duration::from_millis(200);
/// let first = Cluster::join("cache", config, socket, &[], |_| {})?;
/// first.set("zone", "west".into())?;
///
/// let (sender, keys) = mpsc::channel();
/// let socket = UdpSocket::bind("127.0.0.1:0")?;
/// let mut config = Config::new(NodeId(2), socket.local_addr()?);
/// config.probe_interval = Duration::from_millis(200);
/// let second = Cluster::join("cache", config, socket, &[first.address()], move |change| {
///     if matches!(change, Change::Key { .. }) {
///         _ = sender.send(change.to_string());
///     }
/// })?;
///
/// assert_eq!(keys.recv()?, "n1 has set zone=west");
/// assert_eq!(second.get(NodeId(1), "zone"), Some("west".into()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Cluster {
    shared: Arc<Shared>,
    driver: Box<dyn Driver>,
    address: SocketAddr,
}

/// The reason why a member was not started, or its seeds were not replaced. Nothing was sent.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum JoinError {
    /// A setting or a seed is invalid, or there are more than 256 seeds.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// `UdpSocket::connect` was called, so the socket would hear only one member.
    #[error("the socket is connected to {0}: pass a socket that is only bound")]
    Connected(SocketAddr),
    /// The socket can send to none of the seeds. Bind it to an address of their IP version, or to
    /// `[::]`. A link-local seed needs its interface, as in `[fe80::1%2]:7946`.
    #[error("a socket at {local} cannot send to the seed {seed}: check the IP version and scope")]
    Unreachable {
        /// The address of the socket.
        local: SocketAddr,
        /// The first seed.
        seed: SocketAddr,
    },
    /// The system refused to start a thread, or to name the address of the socket.
    #[error("cannot use the socket or start the thread")]
    Io(#[from] io::Error),
    /// A seed is not `host:port`. The error does not quote it, because it may be a misplaced key.
    #[error("seed number {position} is malformed: write name:port, 10.0.0.7:port or [::7]:port")]
    MalformedSeed {
        /// The place of the seed in the list, from 1.
        position: usize,
    },
    /// The address is in use, or belongs to another machine. Behind NAT, bind a socket yourself,
    /// and pass it to [`Cluster::join`].
    #[error("cannot bind a UDP socket to {address}: choose a free port at an IP of this machine")]
    Bind {
        /// `Config::address`.
        address: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
}

struct Shared {
    cores: Mutex<Cores>,
    /// Notified whenever the thread has taken the outputs of the cores.
    drained: Condvar,
}

impl Cluster {
    /// Starts a member that listens at `config.address`, and returns at once. Port 0 takes a free
    /// port. [`joined`](Self::joined) waits for the list of members.
    ///
    /// `cluster` is the name of the cluster. Datagrams of members with another name are ignored and
    /// counted, so two clusters stay apart even if one reuses an address of the other. Beyond
    /// loopback, `config` needs a [`keyring`](Config::keyring), a [`key`](Config::key) or
    /// [`trusts_network`](Config::trusts_network).
    ///
    /// `seeds` has up to 256 addresses or names of members, with commas or white space between
    /// them: `10.0.0.7:7946,cache.shop.svc:7946`. It may include this member, and may be empty.
    ///
    /// Names are resolved again as often as seeds are asked: after 1, 2, 4, .. and then every 30 s,
    /// and sooner with a shorter `probe_interval`. Each lookup yields up to 16 random addresses,
    /// and new ones are asked at once. A lookup that hangs delays no probe.
    ///
    /// # Errors
    ///
    /// See [`JoinError`]. Names without an address and seeds that do not answer are no error.
    pub fn start(cluster: &str, mut config: Config, seeds: &str) -> Result<Self, JoinError> {
        let seeds = Seed::parse_list(seeds)?;
        let address = config.address;
        let socket =
            UdpSocket::bind(address).map_err(|source| JoinError::Bind { address, source })?;
        config.address.set_port(socket.local_addr()?.port());
        Self::spawn(cluster, config, socket, seeds, |_| {})
    }

    /// Like [`start`](Self::start), on your `socket`. The member asks `seeds`, the addresses of any
    /// other members, until one answers.
    /// The own address may be among them. For names, call
    /// [`set_seeds`](Self::set_seeds) afterwards.
    ///
    /// The thread of the member calls `on_change` with each change in order, and holds no lock
    /// meanwhile. It answers no probes during the call, so pass slow work on to a channel. A panic
    /// in `on_change` is counted, and the member continues.
    ///
    /// # Errors
    ///
    /// See [`JoinError`]. Seeds that do not answer are no error: see [`joined`](Self::joined).
    pub fn join(
        cluster: &str,
        config: Config,
        socket: UdpSocket,
        seeds: &[SocketAddr],
        on_change: impl FnMut(Change) + Send + 'static,
    ) -> Result<Self, JoinError> {
        Self::spawn(
            cluster,
            config,
            socket,
            seeds.iter().copied().map(Seed::at).collect(),
            on_change,
        )
    }

    #[expect(clippy::disallowed_methods, reason = "this driver gives the time to the cores")]
    fn spawn(
        cluster: &str,
        mut config: Config,
        socket: UdpSocket,
        seeds: Vec<Seed>,
        on_change: impl FnMut(Change) + Send + 'static,
    ) -> Result<Self, JoinError> {
        if let Ok(peer) = socket.peer_addr() {
            return Err(JoinError::Connected(peer));
        }
        let local = socket.local_addr()?;
        if config.generation == 0 {
            let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            config.generation = u64::try_from(time.as_millis()).unwrap_or_default();
        }
        if !(1..=255).contains(&cluster.trim().len()) {
            return Err(ConfigError::ClusterName.into());
        }
        // A name from a file or a variable often ends with a line break.
        cluster.trim().clone_into(&mut config.cluster);
        config.check()?;
        config.check_protected(local)?;

        let Config { address, probe_interval, .. } = config;
        let mut cores = Cores::new(config, local, quorate_core::system::random)?;
        cores.set_seeds(Instant::default(), seeds)?;

        socket.set_write_timeout(Some(probe_interval / 100))?;
        let wake_address = reachable(local);
        let shared = Shared::new(cores);
        let socket = Arc::new(socket);
        let started_at = std::time::Instant::now();
        let worker = Worker {
            shared: shared.clone(),
            socket: Arc::clone(&socket),
            started_at,
            awake_at: SystemTime::now(),
        };
        let builder = thread::Builder::new().name("quorate-members".to_owned());
        let thread = Some(builder.spawn(move || worker.run(on_change))?);
        let driver = Box::new(OwnThread { thread, socket, wake_address, started_at });
        Ok(Self { shared, driver, address })
    }

    /// Returns the members that are up, by id. The local node is one of them until it leaves.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.shared.cores.lock().swim.members().cloned().collect()
    }

    /// Returns a stream of the present members and their keys, and then of all changes. Each call
    /// makes an independent stream.
    ///
    /// # Examples
    ///
    /// Two members encrypt their datagrams, and one sees the other leave. Any executor can replace
    /// that of the crate `futures`.
    ///
    /// ```rust
    /// use std::time::Duration;
    ///
    /// use quorate_membership::{Cluster, Config, Keyring, NodeId};
    ///
    /// fn main() -> Result<(), Box<dyn std::error::Error>> {
    ///     // A real key comes from `openssl rand -hex 32`, and a real member has a fixed port.
    ///     let keyring: Keyring = "5f".repeat(32).parse()?;
    ///     let start = |id, seeds: &str| {
    ///         let mut config = Config::new(NodeId(id), ([127, 0, 0, 1], 0).into());
    ///         config.keyring = Some(keyring.clone());
    ///         Cluster::start("cache", config, seeds)
    ///     };
    ///     let first = start(1, "")?;
    ///     // The seeds are names or addresses of other members, separated by commas.
    ///     let second = start(2, &format!("localhost:{}", first.address().port()))?;
    ///
    ///     futures::executor::block_on(async {
    ///         second.joined(Duration::from_secs(30)).await?;
    ///         assert_eq!(second.members().len(), 2);
    ///
    ///         let mut changes = second.changes();
    ///         first.leave();
    ///         for expected in ["n2 is up", "n1 is up", "n1 is down: left"] {
    ///             assert_eq!(changes.next().await.ok_or("it has ended")?.to_string(), expected);
    ///         }
    ///         Ok(())
    ///     })
    /// }
    /// ```
    #[doc(alias = "watch", alias = "subscribe")]
    pub fn changes(&self) -> Changes {
        self.shared.cores.lock().subscribe()
    }

    /// Returns a stream of events for logs and alerts, such as suspicions and wrong keys. Each call
    /// makes an independent stream.
    pub fn events(&self) -> Events {
        self.shared.cores.lock().subscribe_to_events()
    }

    /// Returns the member with the least generation, and among equal ones with the least id.
    ///
    /// Members with equal lists name the same one, so it can do work that one member should do.
    /// This is advice, not a lock: each side of a partition has an oldest member, and so has a node
    /// that has not joined yet.
    ///
    /// By default, the generation is the time of the start on the member's own clock. A newcomer
    /// whose clock is ten minutes slow therefore displaces every member that has run for less than
    /// that. If clocks differ so much, set [`Config::generation`] from a common source.
    #[must_use]
    #[doc(alias = "leader", alias = "emergent leader")]
    pub fn oldest(&self) -> Member {
        self.shared.cores.lock().swim.oldest().clone()
    }

    /// Replaces the metadata of the local node. Every member gets [`Change::Updated`].
    ///
    /// # Errors
    ///
    /// [`TooLarge`] above 512 bytes, or if the record would not fit a packet.
    pub fn set_metadata(&self, metadata: Bytes) -> Result<(), TooLarge> {
        self.command(|cores, now| cores.swim.set_metadata(now, metadata))
    }

    /// Leaves the cluster for good. Blocks until three members know, or all if there are fewer, but
    /// for at most a second. Within `on_change`, it returns at once. Later changes reach no member.
    pub fn leave(&self) {
        self.command(|cores, now| cores.swim.leave(now));
        self.wait_while(LEAVE_WITHIN, |cores| !cores.swim.has_left());
    }

    /// Sets a key of the local node. Every member gets [`Change::Key`], but may skip values that
    /// are replaced soon.
    ///
    /// # Errors
    ///
    /// See [`Gossip::set`](crate::Gossip::set).
    pub fn set(&self, key: &str, value: Bytes) -> Result<(), TooLarge> {
        self.command(|cores, now| cores.gossip.set(now, key, value))
    }

    /// Removes a key of the local node, if it exists.
    pub fn remove(&self, key: &str) {
        self.command(|cores, now| cores.gossip.remove(now, key));
    }

    /// Returns the value of a key of `node`, if that member is up and the key has arrived.
    #[must_use]
    pub fn get(&self, node: NodeId, key: &str) -> Option<Bytes> {
        self.shared.cores.lock().gossip.get(node, key).cloned()
    }

    /// Returns the keys of `node` in ascending order, with their values.
    #[must_use]
    pub fn keys(&self, node: NodeId) -> Vec<(String, Bytes)> {
        let cores = self.shared.cores.lock();
        cores.gossip.keys(node).map(|(key, value)| (key.to_owned(), value.clone())).collect()
    }

    /// Returns the address at which other members reach this one.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the time since the start of this member, for a `Resolver` or a `FailureDetector`.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.driver.now()
    }

    /// Returns the counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let cores = self.shared.cores.lock();
        let stats = *cores.swim.stats();
        Stats { ignored: stats.ignored + cores.gossip.ignored, ..stats }
    }

    /// Runs `command` on the cores, and wakes the thread, which carries out the outputs.
    fn command<T>(&self, command: impl FnOnce(&mut Cores, Instant) -> T) -> T {
        // Callers that are faster than `on_change` would fill the memory with changes.
        self.wait_while(COMMAND_WITHIN, |cores| cores.commands >= COMMANDS_MAX);
        let mut cores = self.shared.cores.lock();
        let result = command(&mut cores, self.now());
        cores.commands += 1;
        // For later commands, the thread has been woken already.
        if cores.commands == 1 {
            self.driver.wake();
        }
        result
    }

    /// Waits for the thread. The time is limited, because `on_change` may wait for the caller.
    fn wait_while(&self, time: Duration, condition: impl FnMut(&mut Cores) -> bool) {
        if self.driver.may_block_caller() {
            self.shared.drained.wait_while_for(&mut self.shared.cores.lock(), condition, time);
        }
    }
}

impl Shared {
    fn new(cores: Cores) -> Arc<Self> {
        Arc::new(Self { cores: Mutex::new(cores), drained: Condvar::new() })
    }

    fn wake_readers(&self) {
        let mut cores = self.cores.lock();
        let mut wakers = std::mem::take(&mut cores.change_feed.to_wake);
        wakers.append(&mut cores.event_feed.to_wake);
        wakers.append(&mut cores.turn_feed.to_wake);
        drop(cores);
        for waker in wakers {
            waker.wake();
        }
    }

    fn end_streams(&self) {
        let mut cores = self.cores.lock();
        cores.change_feed.close();
        cores.event_feed.close();
        cores.turn_feed.close();
        drop(cores);
        self.wake_readers();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.shared.cores.lock().is_dropped = true;
        self.driver.wake();
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Returns the loopback address for a socket that listens at all addresses.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    address
}

/// Backpressure: callers block while this many commands are queued.
const COMMANDS_MAX: usize = 4096;

/// The longest time for which a caller blocks.
const COMMAND_WITHIN: Duration = Duration::from_secs(1);
