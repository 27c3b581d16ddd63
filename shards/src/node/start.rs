//! Opens the ports and the directory of a node, and starts its task and the thread of its state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use futures::channel::oneshot;
use parking_lot::Mutex;
use quorate::internal::{self, Buffered, Running, Server, Sharded};
use quorate::store::Store;
use quorate::{Config, Machine, StartError, StopError};
use quorate_core::Timer as _;
use quorate_raft_store::GroupStore;
use quorate_transport::{Handle, Host, Tokio};
use quorate_wal::Wal;
use quorate_wal::data_dir::Upkeep;

use super::{Dispatcher, Node, Remote};
use crate::layout::Layout;
use crate::relay::{Relay, Setup};
use crate::state::{Queries, State, Work};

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
    config: Config,
    layout: Layout,
    store: impl Store,
) -> Result<(Running<Remote>, Arc<Queries<S>>), StartError> {
    let millis = u64::try_from(internal::time_since_1970().as_millis()).unwrap_or(0);
    let setup = Setup::new(config, layout, millis)?;
    let (mut server, resources) = Server::open_sharded(&setup.config).await?;
    let own_setup = setup.clone();
    let own_resources = Arc::clone(&resources);
    let read = move |log, _: &Upkeep| {
        let store = Buffered::open(store, &own_setup.config.data, true)?;
        own_resources.watch_store(&store);
        read_log(own_setup, store, log)
    };
    let Opened { relay, state, log, torn_bytes } =
        server.open_directory(|| Ok(read), open_log).await?;

    let queries = Arc::clone(&state.queries);
    let (works, queue) = mpsc::channel();
    let (end, ended) = oneshot::channel();
    let open = Arc::default();
    let dispatcher = Dispatcher {
        works,
        callers: BTreeMap::new(),
        open: Arc::clone(&open),
        resources: Arc::clone(&resources),
        end: Some(end),
        bad_frames: 0,
    };
    // Requests and the work of the state have their own limits, and no report may be lost.
    let (host, handle) = Host::new(relay, dispatcher, usize::MAX);
    let reporter = handle.clone();
    let work = move || {
        if let Err(error) = run_state(state, &queue, &reporter) {
            _ = reporter.with(|_, dispatcher, _| dispatcher.stop(Err(error)));
        }
    };
    let builder = thread::Builder::new().name("quorate-state".to_owned());
    let thread = builder
        .stack_size(quorate_codec::node::STACK_BYTES)
        .spawn(work)
        .map_err(StartError::Thread)?;
    let wal = log.wal().clone();
    let node = Node {
        setup,
        handle,
        log: wal.clone(),
        torn_bytes,
        admit: internal::admit_command::<S>,
        open,
        slow_writes: Mutex::default(),
    };
    // The log locks the directory, so it closes last.
    let close = move || {
        _ = thread.join();
        _ = wal.close();
    };
    let backend = Sharded { ranges: Remote(Arc::new(node)), resources };
    Ok((server.run_sharded(backend, (host, log), ended, close), queries))
}

fn open_log(config: &Config) -> Result<(Log, Wal), StartError> {
    internal::check_sharded(config)?;
    let mut settings = internal::fitted_log_config(config);
    settings.initial_state = internal::random().max(1).to_le_bytes().to_vec().into();
    let (storage, recovered) = GroupStore::open(&config.data, settings)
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
    let has_lost_log = internal::has_lost_log(&setup.config)?;

    let (mut relay, state) = Relay::start(setup, store, &log, internal::random(), Tokio.now())?;
    if has_lost_log {
        // The node has been a member of a cluster, so it founds no other one.
        relay.note_cluster();
    }
    Ok(Opened { relay, state, log, torn_bytes })
}

/// Returns when the driver has ended.
fn run_state<S: Machine>(
    mut state: State<S>,
    queue: &mpsc::Receiver<Vec<Work>>,
    driver: &Handle<Relay, Dispatcher>,
) -> Result<(), StopError> {
    let mut upkeep_at = Tokio.now();
    loop {
        let wait = if state.has_upkeep() { UPKEEP_PAUSE } else { Duration::MAX };
        let mut reports = match queue.recv_timeout(wait) {
            Ok(works) => state.perform(works)?,
            Err(RecvTimeoutError::Timeout) => Vec::new(),
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        };
        if upkeep_at <= Tokio.now() {
            reports.extend(state.keep_up()?);
            upkeep_at = Tokio.now() + UPKEEP_PAUSE;
        }
        if !reports.is_empty()
            && driver.with(|relay, _, now| relay.handle_reports(now, reports)).is_err()
        {
            return Ok(());
        }
    }
}

/// Leaves most of the thread to requests.
const UPKEEP_PAUSE: Duration = Duration::from_millis(4);
