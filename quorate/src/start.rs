//! Starts a node with the TCP transport and the log of this workspace, on tokio.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_core::{NodeId, Timer as _};
use quorate_raft_store::RaftStore;
use quorate_transport::TokioTimer;
use quorate_transport::tcp::{self, Tcp};
use quorate_wal::Wal;
use tokio::net::lookup_host;

use crate::config::Config;
use crate::error::StartError;
use crate::folder;
use crate::front::Surroundings;
use crate::machine::StateMachine;
use crate::node::{Made, Node, run};
use crate::status::Status;

impl<S: StateMachine> Node<S> {
    /// Starts a node on the present tokio runtime, which needs `net` and `time`. Does not wait for
    /// a leader: requests do.
    ///
    /// At the first start, all [founders](Config::founders) must run once. After the data of a node
    /// were lost, start it in the same way with an empty folder: the others fill it, before it
    /// votes. Never restore the folder from a copy, because the node would forget its votes.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start(config: Config) -> Result<Self, StartError> {
        let node = config.node;
        let address = config.listen.as_ref().or_else(|| config.peers.get(&node));
        let address = address.ok_or(StartError::NotAPeer { node })?.clone();
        // The sockets are opened first, so that a node without them changes nothing on the disk.
        let (tcp, sockets) = listen(&config, &address)
            .await
            .map_err(|source| StartError::Listen { address, source })?;
        folder::check(&config)?;
        let mut log = quorate_wal::Config::default();
        log.seed = None;
        // Raft keeps the newest entries in memory itself.
        log.tail_cache_bytes = 0;
        let path = || config.data.clone();
        let (storage, recovered) = RaftStore::open(&config.data, log)
            .map_err(|source| StartError::Open { path: path(), source })?;
        let torn_bytes = recovered.cut.map_or(0, |cut| cut.bytes);

        let log = storage.records().wal().clone();
        let peers = config.peers.clone();
        let machine = Machine { peers, network: tcp.clone(), log: log.clone(), torn_bytes };
        let timer = TokioTimer::new();
        let sender = u128::from(random()) << 64 | u128::from(random());
        let made =
            Self::make(&config, sender, random(), &storage, timer.now(), Some(Box::new(machine)))?;
        folder::write(&config)?;
        let Made { node, host, end, dropped, ended } = made;
        tokio::spawn(async move {
            let running = run(host, (end, dropped), storage, tcp, timer);
            let result = tokio::select! {
                result = running => result,
                () = sockets => Ok(()),
            };
            // After a failure of the disk, this fails again.
            _ = log.close();
            _ = ended.send(result);
        });
        Ok(node)
    }
}

async fn listen(
    config: &Config,
    address: &str,
) -> io::Result<(Tcp, impl Future<Output = ()> + Send + use<>)> {
    let found = lookup_host(address).await?.next();
    let listen = found.ok_or_else(|| io::Error::other("the name has no address"))?;
    let mut settings = tcp::Config::new(config.node, listen, BTreeMap::new(), epoch());
    settings.cluster = PROGRAM;
    let (tcp, sockets) = tcp::tcp(settings).map_err(|error| error.source)?;
    for (node, address) in &config.peers {
        tcp.set_peer(*node, address);
    }
    Ok((tcp, sockets))
}

/// The network and the disk of a node.
struct Machine {
    /// The addresses in the configuration.
    peers: BTreeMap<NodeId, String>,
    network: Tcp,
    log: Wal,
    torn_bytes: u64,
}

impl Surroundings for Machine {
    fn set_address(&self, node: NodeId, address: &str) {
        match self.peers.get(&node) {
            // The cluster may have moved while this node was down.
            Some(other) if other != address => {
                self.network.set_peer(node, format!("{address},{other}"));
            }
            _ => self.network.set_peer(node, address),
        }
    }

    fn measure(&self, status: &mut Status) {
        status.syncs = self.log.stats().syncs;
        status.torn_bytes = self.torn_bytes;
        let network = self.network.stats();
        status.bad_frames += network.bad_frames;
        status.dropped_frames = network.dropped;
    }
}

/// Returns a number that rises with every start of the process.
fn epoch() -> u64 {
    #[expect(clippy::disallowed_methods, reason = "the epoch is the time of the start")]
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX) << 16
}

/// Returns a random number. The keys of the hash are random numbers of the system.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(0_u64)
}

/// Connections of other programs are refused.
const PROGRAM: u64 = u64::from_le_bytes(*b"quorate1");
