//! A member with its own UDP socket and thread.

mod changes;
mod cores;
mod datagram;
mod feed;
mod route;
mod worker;

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use thiserror::Error;

use crate::config::{NODE_MAX, check_address, check_number};
use crate::swim::{LEAVE_WITHIN, Seed};
use crate::{Change, Config, ConfigError, Gossip, Instant, Member, NodeId, Stats, Swim, TooLarge};
use cores::Cores;
use feed::Feed;
use route::Route;
use worker::Worker;

pub use changes::Changes;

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
/// Each datagram has one [`Message`](crate::Message), and a tag that only members can make:
///
/// ```text
/// datagram   16 bytes tag | u64 sender, little-endian | message
/// tag        SipHash-2-4 with 128 bits of all that follows, with `Config::key`
/// ```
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
/// let first = Cluster::join(config, socket, &[], |_| {})?;
/// first.set("zone", "west".into())?;
///
/// let (sender, keys) = mpsc::channel();
/// let socket = UdpSocket::bind("127.0.0.1:0")?;
/// let mut config = Config::new(NodeId(2), socket.local_addr()?);
/// config.probe_interval = Duration::from_millis(200);
/// let second = Cluster::join(config, socket, &[first.address()], move |change| {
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
    thread: Option<JoinHandle<()>>,
    address: SocketAddr,
    /// The address at which the socket receives its own datagrams.
    wake_address: SocketAddr,
}

/// The reason why a member was not started. Nothing was sent, and the socket is closed.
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
}

struct Shared {
    cores: Mutex<Cores>,
    /// Notified whenever the thread has taken the outputs of the cores.
    drained: Condvar,
    socket: UdpSocket,
    started_at: std::time::Instant,
}

impl Cluster {
    /// Starts a member, and returns at once. The member asks `seeds`, the addresses of any other
    /// members, until one answers. The own address may be among them.
    ///
    /// The thread of the member calls `on_change` with each change in order, and holds no lock
    /// meanwhile. It answers no probes during the call, so pass slow work on to a channel. A panic
    /// in `on_change` is counted, and the member continues.
    ///
    /// # Errors
    ///
    /// See [`JoinError`]. Seeds that do not answer are no error: see [`Stats::unanswered_joins`].
    #[expect(clippy::disallowed_methods, reason = "this driver gives the time to the cores")]
    pub fn join(
        mut config: Config,
        socket: UdpSocket,
        seeds: &[SocketAddr],
        on_change: impl FnMut(Change) + Send + 'static,
    ) -> Result<Self, JoinError> {
        check_number("the number of seeds", seeds.len() as u64, 0..=u64::MAX - NODE_MAX)?;
        for seed in seeds {
            check_address(*seed)?;
        }
        if let Ok(peer) = socket.peer_addr() {
            return Err(JoinError::Connected(peer));
        }
        let local = socket.local_addr()?;
        let route = Route::new(local, [config.address].into_iter().chain(seeds.iter().copied()));
        // A name often has addresses of both versions, so one usable seed is enough.
        if let Some(&seed) = seeds.first()
            && seeds.iter().all(|seed| route.to(*seed).is_none())
        {
            return Err(JoinError::Unreachable { local, seed });
        }
        if config.generation == 0 {
            let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            config.generation = u64::try_from(time.as_millis()).unwrap_or_default();
        }
        // The standard library takes the keys of its hashers from the system.
        let random = || RandomState::new().hash_one(config.node);
        let now = Instant::default();
        let mut swim = Swim::new(config.clone(), random(), now)?;
        // Seeds are known only by their addresses, so each one gets a reserved id.
        let reserved_ids = (NODE_MAX + 1..=u64::MAX).map(NodeId);
        let seeds: BTreeMap<NodeId, SocketAddr> = reserved_ids.zip(seeds.iter().copied()).collect();
        let to_ask = seeds.iter().map(|(&node, &address)| Seed { node, address: Some(address) });
        swim.join_at(now, to_ask.collect());
        let interval = config.probe_interval / 2;
        let mut gossip = Gossip::new(config.node, config.generation, interval, random(), now)?;
        gossip.max_packet_bytes = config.max_packet_bytes;

        socket.set_write_timeout(Some(config.probe_interval / 100))?;
        let wake_address = reachable(local);
        let shared = Arc::new(Shared {
            cores: Mutex::new(Cores {
                node: config.node,
                swim,
                gossip,
                seeds,
                messages: Vec::new(),
                changes: Vec::new(),
                change_feed: Feed::default(),
                commands: 0,
                is_dropped: false,
            }),
            drained: Condvar::new(),
            socket,
            started_at: std::time::Instant::now(),
        });
        let address = config.address;
        let worker = Worker { shared: shared.clone(), config, route, awake_at: SystemTime::now() };
        let builder = thread::Builder::new().name("quorate-members".to_owned());
        let thread = Some(builder.spawn(move || worker.run(on_change))?);
        Ok(Self { shared, thread, address, wake_address })
    }

    /// Returns the members that are up, by id. The local node is one of them until it leaves.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.shared.cores.lock().swim.members().cloned().collect()
    }

    /// Returns a stream of the present members and their keys, and then of all changes. Each call
    /// makes an independent stream.
    #[doc(alias = "watch", alias = "subscribe")]
    pub fn changes(&self) -> Changes {
        self.shared.cores.lock().subscribe()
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
    /// See [`Gossip::set`].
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
        self.shared.now()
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
            self.wake();
        }
        result
    }

    /// Waits for the thread. The time is limited, because `on_change` may wait for the caller.
    fn wait_while(&self, time: Duration, condition: impl FnMut(&mut Cores) -> bool) {
        if !self.is_own_thread() {
            self.shared.drained.wait_while_for(&mut self.shared.cores.lock(), condition, time);
        }
    }

    fn wake(&self) {
        // Without this datagram, the thread wakes up at its next deadline.
        _ = self.shared.socket.send_to(&[], self.wake_address);
    }

    fn is_own_thread(&self) -> bool {
        self.thread.as_ref().is_some_and(|it| it.thread().id() == thread::current().id())
    }
}

impl Shared {
    fn now(&self) -> Instant {
        Instant::default() + self.started_at.elapsed()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.shared.cores.lock().is_dropped = true;
        self.wake();
        if !self.is_own_thread()
            && let Some(thread) = self.thread.take()
        {
            // A panic of the thread was printed already.
            _ = thread.join();
        }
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
