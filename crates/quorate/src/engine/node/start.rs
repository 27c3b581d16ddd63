//! Starts a node with the TCP transport and the log of this workspace.

mod environment;
mod on_disk;
mod room;

use std::sync::Arc;

use environment::TcpAndLog;
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::{StreamExt as _, future};
use quorate_consensus::{Index, LogId, Term};
use quorate_core::{Runtime as _, Storage as _, Timer as _};
use quorate_raft_store::RaftStore;
use quorate_wal::data_dir::Upkeep;
use quorate_wal::{Directory, Wal};
use room::Room;

use crate::engine::config::NodeConfig;
use crate::engine::error::StartError;
use crate::engine::node::{AnyNode, Node, Owner, Parts};
use crate::engine::protocol::directory_numbers::DirectoryNumbers;
use crate::engine::protocol::relay::{Contact, Notes, Relay, Setup};
use crate::engine::server::files::Files;
use crate::engine::server::part::start_private;
use crate::engine::server::{Driven, Server, directory};
use crate::engine::state::disk::OwnedStore;
use crate::engine::state::keeper::InitialState;
use crate::engine::state::machine::StateMachine;

impl<S: StateMachine> Node<S> {
    /// Starts a node as the part `main` of a [`Host`](crate::Host) of its own. Does not wait for a
    /// leader: requests do. [`status`](Self::status) says what the node waits for.
    ///
    /// The host runs on the present tokio runtime, which needs `net` and `time`. Under another
    /// executor, it runs on up to four threads that the process shares.
    ///
    /// A new cluster needs [`init`](crate::Host::init) or `quorate init`, unless it is on one
    /// machine. If a node has lost its data, start it in the same way with an empty directory. The
    /// others rebuild it before it votes. Repairing a corrupt end of the log needs a new file, so
    /// on a full disk the node may not start until there is room.
    ///
    /// A node whose directory was rolled back would forget its votes. At startup, it therefore asks
    /// its peers what they remember of the directory, which takes up to a second if one of them
    /// hangs. A rolled back node stays out of the cluster. Once the others work without it, its
    /// files are set aside and it is rebuilt, either in this call or after [`StopError::WentBack`].
    ///
    /// # Bootstrap
    ///
    /// A node that has lost its log has forgotten its votes. It could help to elect a leader that
    /// lacks acknowledged entries, or bootstrap a second cluster. An empty node therefore asks all
    /// its peers for their state before it takes part:
    ///
    /// ```text
    /// replies                                            consequence
    /// all founders and other peers are empty             the lowest founder draws the identity
    /// all are empty, or have one identity and no term    the other founders adopt it
    /// more than half of the members do not know it       it waits to be added
    /// all members answer, more than half with entries    it has lost its log, and catches up
    /// any other replies                                  it asks again
    /// ```
    ///
    /// The other voters then note that the node has a new directory. Its former one ends as
    /// [`StopError::Superseded`], and counts in no election meanwhile.
    ///
    /// [`StopError::WentBack`]: crate::StopError::WentBack
    /// [`StopError::Superseded`]: crate::StopError::Superseded
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    ///
    /// # Examples
    ///
    /// Each of three machines calls this function with its own number:
    ///
    /// ```
    /// use quorate::{Config, Node, NodeId, StartError, StateMachine};
    ///
    /// async fn start<S: StateMachine>(own: u64) -> Result<Node<S>, StartError> {
    ///     let peers = [1, 2, 3].map(|n| (NodeId(n), format!("db-{n}.internal:7100")));
    ///     let mut config = Config::new(NodeId(own), "data", peers);
    ///     config.trusts_network = true; // or else set `tls`
    ///     Node::start(config).await
    /// }
    /// ```
    pub async fn start(config: crate::Config) -> Result<Self, StartError> {
        start_private(config, |host, name| async move { Self::on(&host, name).await }).await
    }

    /// Starts the node of a part that is being opened.
    pub(crate) async fn launch(config: NodeConfig) -> Result<Self, StartError> {
        launch_in_memory(config, InitialState::in_memory::<S>()).await.map(Self::around)
    }
}

/// The start of a node. The box keeps the code of the future in this crate.
type Launch = BoxFuture<'static, Result<Owner, StartError>>;

/// Checks the directory for one kind of state, before the log is opened. Blocks.
type Prepare = Box<dyn FnOnce(&NodeConfig) -> Result<ReadLog, StartError> + Send>;

/// Reads a node from its open log. Blocks.
type ReadLog = Box<dyn FnOnce(&NodeConfig, Log) -> Result<Opened, StartError> + Send>;

fn launch_in_memory(config: NodeConfig, state: InitialState) -> Launch {
    let prepare = |config: &NodeConfig| -> Result<ReadLog, StartError> {
        if directory::has_store(config)? {
            return Err(StartError::OtherState { path: config.data.clone(), reason: ON_DISK });
        }
        Ok(Box::new(|config, log| read_log(config, log, state)))
    };
    Box::pin(launch(config, Box::new(prepare)))
}

/// Starts the node in the directory of `config`.
async fn launch(config: NodeConfig, prepare: Prepare) -> Result<Owner, StartError> {
    let (mut server, contacts) = Server::open(&config, PROTOCOL)?;
    server.sockets.tcp.set_leader(None);

    let own_config = config.clone();
    let prepare = move || {
        let read = prepare(&own_config)?;
        Ok(move |mut log: Log, upkeep: &Upkeep| {
            let (index, term) = upkeep.run().last_commit();
            log.known_commit = LogId { index: Index(index), term: Term(term) };
            read(&own_config, log)
        })
    };
    let Opened { relay, state, store, log: Log { storage, torn_bytes, .. } } =
        server.open_directory(prepare, open_log).await?;

    let files = Arc::clone(&server.files);
    let log = storage.records().wal().clone();
    let (due_numbers, numbers) = mpsc::unbounded();
    let environment = TcpAndLog {
        network: server.sockets.clone(),
        log: log.clone(),
        files: Arc::clone(&files),
        due_numbers,
        torn_bytes,
    };
    let Parts { owner, runner, ended } =
        AnyNode::assemble(&config, relay, state, Some(Box::new(environment)))?;
    if let Some(Closing(store)) = &store
        && config.has_threads()
    {
        runner.progress.full_disk.get_or_init(|| Arc::clone(&store.full_disk));
    }
    server.add_upkeep(keep_up(Arc::clone(&owner.node), contacts, numbers, files));

    let close = move || {
        drop(store);
        _ = log.close();
    };
    server.run(Arc::clone(&owner.node), Driven { runner, storage, ended }, close);
    Ok(owner)
}

/// Passes the reports of the gate to `node`, and stores its directory numbers.
async fn keep_up(
    node: Arc<AnyNode>,
    contacts: mpsc::Receiver<Contact>,
    mut due_numbers: mpsc::UnboundedReceiver<DirectoryNumbers>,
    files: Arc<Files>,
) {
    let handle = node.handle();
    let pass_contacts = contacts.for_each(|contact| {
        _ = handle.with(|relay, _, now| relay.handle_contact(now, contact));
        future::ready(())
    });
    let store_numbers = async {
        while let Some(numbers) = due_numbers.next().await {
            files.store(&numbers).await;
            _ = handle.with(|relay, _, _| relay.handle_directories_stored(numbers));
        }
    };
    future::join(pass_contacts, store_numbers).await;
}

/// A node whose log has been read.
struct Opened {
    relay: Relay,
    state: InitialState,
    /// Before the log, whose lock covers the store.
    store: Option<Closing>,
    log: Log,
}

struct Log {
    storage: RaftStore<Directory>,
    torn_bytes: u64,
    /// The last entry that an earlier run has known to be committed.
    known_commit: LogId,
    room: Room,
}

/// Closes the store when it is dropped, although threads and backups may still refer to it.
struct Closing(Arc<OwnedStore>);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Opens the log, which locks the directory.
fn open_log(config: &NodeConfig) -> Result<(Log, Wal), StartError> {
    directory::check_owner(config)?;
    let is_new = !directory::has_log(config)?;
    if is_new {
        directory::note_lost_log(config)?;
    }

    let room = Room::of(config);
    let (storage, recovered) =
        RaftStore::open_in(&config.place(), room.fit(log_config(config)), config.has_threads())
            .map_err(|source| StartError::Open { path: config.data.clone(), source })?;
    if is_new {
        directory::remove_notes(config)?;
    }

    let wal = storage.records().wal().clone();
    let torn_bytes = recovered.cut.map_or(0, |cut| cut.bytes);
    Ok((Log { storage, torn_bytes, known_commit: LogId::default(), room }, wal))
}

/// Reads the log. Blocks for a time that grows with its size.
fn read_log(config: &NodeConfig, log: Log, mut state: InitialState) -> Result<Opened, StartError> {
    let runtime = config.runtime();
    let storage = &log.storage;
    let setup = Setup {
        store: state.facts.take(),
        config: config.clone(),
        program: state.machine.program(config),
        generation: u128::from(runtime.random()) << 64 | u128::from(runtime.random()),
        seed: runtime.random(),
        limits: log.room.limits(),
        notes: Notes {
            is_in_doubt: storage.is_in_doubt(),
            is_replaced: directory::is_replaced(config)?,
            skips: directory::read_skips(config)?,
            directories: Some(directory::read_directory_numbers(config)?),
            start_millis: runtime.wall_millis(),
            known_commit: log.known_commit,
            has_lost_log: directory::has_lost_log(config)?,
        },
    };
    let relay = Relay::start(setup, storage.replay(), || runtime.now())?;
    directory::write_owner(config)?;
    Ok(Opened { relay, state, store: None, log })
}

/// Returns the settings of a log that fits the disk of the directory.
#[must_use]
#[doc(hidden)]
pub fn fitted_log_config(config: &NodeConfig) -> quorate_wal::Config {
    Room::of(config).fit(log_config(config))
}

pub(crate) fn log_config(node: &NodeConfig) -> quorate_wal::Config {
    let mut config = quorate_wal::Config::default();
    config.seed = node.runtime().simulated_random();
    // Raft keeps the newest entries in memory itself.
    config.tail_cache_bytes = 0;
    config
}

const ON_DISK: &str = "it is on disk, so correct `data`, or start the node with `Node::start_on`";

/// Every hello has this number, so that connections of other protocols are refused.
pub(crate) const PROTOCOL: u64 = u64::from_le_bytes(*b"quorate1");
pub(crate) const SHARDED_PROTOCOL: u64 = u64::from_le_bytes(*b"quorshd1");
