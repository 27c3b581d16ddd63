//! Opens the ports and the directory of a node, and starts its task and the thread of its state.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Buf as _;
use futures::channel::{mpsc, oneshot};
use parking_lot::Mutex;
use quorate::internal::{self, Buffered, Commits, NodeConfig, Running, Server, Sharded};
use quorate::store::Store;
use quorate::{Machine, StartError};
use quorate_core::Timer as _;
use quorate_raft_store::GroupStore;
use quorate_transport::Driver;
use quorate_wal::Wal;
use quorate_wal::data_dir::Upkeep;

use super::worker::{self, Inbox, Worker};
use super::{Dispatcher, Node, Remote};
use crate::halt::ReplicaWrite;
use crate::layout::Layout;
use crate::relay::{Relay, Setup};
use crate::state::{Queries, State};

struct Opened<S: Machine> {
    relay: Relay,
    state: State<S>,
    log: GroupStore,
    torn_bytes: u64,
}

struct Log {
    storage: GroupStore,
    torn_bytes: u64,
}

pub(crate) async fn start<S: Machine>(
    config: NodeConfig,
    layout: Layout,
    store: impl Store,
) -> Result<(Running<Remote>, Arc<Queries<S>>), StartError> {
    let millis = config.runtime().wall_millis();
    let setup = Setup::new(config, layout, millis)?;
    let (mut server, resources) = Server::open_sharded(&setup.config)?;
    let own_setup = setup.clone();
    let own_resources = Arc::clone(&resources);
    let read = move |log, _: &Upkeep| {
        let config = &own_setup.config;
        let store = Buffered::open(store, config.place(), Commits::of(config))?;
        own_resources.watch_store(&store);
        read_log(own_setup, store, log)
    };
    let Opened { relay, state, log, torn_bytes } =
        server.open_directory(|| Ok(read), open_log).await?;

    let queries = Arc::clone(&state.queries);
    let (works, inbox) = worker::queue(&setup.config);
    let (end, ended) = oneshot::channel();
    let open = Arc::default();
    let (skip_notes, notes) = mpsc::channel(0);
    let dispatcher = Dispatcher {
        works,
        callers: BTreeMap::new(),
        open: Arc::clone(&open),
        skip_notes,
        resources: Arc::clone(&resources),
        end: Some(end),
        bad_frames: 0,
    };
    // Requests and the work of the state have their own limits, and no report may be lost.
    let (driver, handle) = Driver::new(relay, dispatcher, usize::MAX);
    server.add_upkeep(super::skips::write_notes(setup.config.clone(), handle.clone(), notes));

    let worker =
        Worker::new(state, handle.clone(), setup.config.runtime().clone(), Arc::clone(&resources));
    let mut thread = None;
    match inbox {
        Inbox::Thread(inbox) => thread = Some(worker.spawn(inbox)?),
        Inbox::Task(inbox) => server.add_upkeep(worker.run_inline(inbox)),
    }

    let wal = log.wal().clone();
    let node = Node {
        setup,
        handle,
        log: wal.clone(),
        #[cfg(feature = "transactions")]
        transactions: Default::default(),
        torn_bytes,
        admit: internal::admit_command::<S>,
        open,
        slow_writes: Mutex::default(),
    };
    // The log locks the directory, so it closes last.
    let close = move || {
        if let Some(thread) = thread {
            _ = thread.join();
        }
        _ = wal.close();
    };
    let backend = Sharded { ranges: Remote(Arc::new(node)), resources };
    let running = server.run_sharded(backend, (driver, log), ended, close);
    super::recovery::finish_offline(&running).await?;
    Ok((running, queries))
}

fn open_log(config: &NodeConfig) -> Result<(Log, Wal), StartError> {
    internal::check_sharded(config)?;
    let mut settings = internal::fitted_log_config(config);
    settings.initial_state = config.runtime().random().max(1).to_le_bytes().to_vec().into();
    let (storage, recovered) = GroupStore::open_in(&config.place(), settings, config.has_threads())
        .map_err(|source| StartError::Open { path: config.data.clone(), source })?;
    internal::write_sharded(config)?;

    let wal = storage.wal().clone();
    Ok((Log { storage, torn_bytes: recovered.cut.map_or(0, |cut| cut.bytes) }, wal))
}

fn read_log<S: Machine>(
    mut setup: Setup,
    store: Buffered,
    Log { storage: log, torn_bytes }: Log,
) -> Result<Opened<S>, StartError> {
    setup.config.program = Some(internal::program::<S>(&setup.config));
    let segment_bytes = internal::fitted_log_config(&setup.config).segment_bytes;
    if segment_bytes < quorate_wal::Config::default().segment_bytes {
        // Three such amounts may lack a marker. The log keeps two segments without copying them.
        setup.limits.commit_bytes = segment_bytes as usize / 2;
        setup.limits.work_bytes = setup.limits.commit_bytes;
    }

    if let Some(note) = internal::read_skip_note(&setup.config)?
        && let Ok(directory_id) = log.wal().state().try_get_u64_le()
    {
        setup.write_to_skip = ReplicaWrite::from_note(&note, directory_id);
    }
    let has_lost_log = internal::has_lost_log(&setup.config)?;

    let store = State::<S>::finish_restore(&setup, store, log.wal().state())?;

    let runtime = setup.config.runtime().clone();
    let (mut relay, state) = Relay::start(setup, store, &log, runtime.random(), runtime.now())?;
    if has_lost_log {
        // The node has been a member of a cluster, so it bootstraps no other one.
        relay.note_cluster();
    }
    Ok(Opened { relay, state, log, torn_bytes })
}
