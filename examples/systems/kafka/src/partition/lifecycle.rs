//! Opens a replica, connects it with the catalog, and opens it again after a failure.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::quorate_core::Storage as _;
use quorate_replication::primary::{Config, Index, LogStore, Replica, Roles};
use quorate_replication::quorate_wal::Directory;
use quorate_systems::{Failure, Guarded, with_causes};
use quorate_transport::{ChannelId, Driver, Timer as _, Tokio, drive};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::reader::Reader;
use super::sequencer::{Halt, Links, Sequencer};
use super::{
    APPENDING_BYTES_MAX, COMMANDS_MAX, Partition, View, compaction, markers, moving, take_over,
    upkeep,
};
use crate::broker::{Broker, Problem, random};
use crate::catalog::{Log, LogId, TopologyChange};
use crate::errors::Error;

/// A replica that does not run yet.
struct Opened {
    partition: Arc<Partition>,
    driver: Driver<Replica, Sequencer>,
    transactions: watch::Receiver<View>,
    proposal: watch::Receiver<Option<Roles>>,
    halt: mpsc::Receiver<Halt>,
}

/// The facts that outlast one run of a replica.
struct Past {
    may_take_over: bool,
    /// Whether the last run has ended because it could not commit the markers after a take-over.
    has_held_markers: bool,
    /// A log that opens again may still be corrupt, so its failure stays reported.
    failure: Option<String>,
}

/// Runs the replica of a log until it moves away, its topic is deleted, or the broker stops.
pub(crate) async fn keep_running(broker: Arc<Broker>, mut log: Arc<Log>) {
    let id = log.id;
    let mut past = Past {
        may_take_over: broker.take_overs.lock().remove(&id),
        has_held_markers: false,
        failure: None,
    };
    let mut reported = None;
    loop {
        let outcome = run(&broker, Arc::clone(&log), &mut past).await;
        let directory = broker.directory_of(id);
        let describe = |it: Failure| {
            format!("{}: {}; {}", directory.display(), with_causes(&*it), upkeep::REFILL)
        };
        let problem = outcome.err().map(describe);
        if let Some(text) = problem.as_ref().filter(|_| problem != reported) {
            broker.report(format_args!("{log}: offline: {text}"));
        }
        broker.note_problem(id, problem.clone().map(Problem::Outage));
        let pausing = async {
            if problem.is_some() {
                // Meanwhile another replica takes over, and this one leaves the in-sync set.
                sleep(broker.options.settling_time()).await;
            }
            // The former run may have changed the roles.
            while broker.refresh().await.is_err() {
                broker.next_tick().await;
            }
        };
        tokio::select! {
            biased;
            () = wait_for_end(&broker, id) => break,
            () = pausing => reported = problem,
        }
        let Some(current) = broker.topology().logs.get(&id).cloned() else { break };
        log = current;
    }
    broker.note_problem(id, None);
}

async fn run(broker: &Arc<Broker>, mut log: Arc<Log>, past: &mut Past) -> Result<(), Failure> {
    let id = log.id;
    let has_held_markers = std::mem::take(&mut past.has_held_markers);
    let is_survivor = has_held_markers || broker.topology().take_overs.contains(&id);
    if is_survivor && log.roles.in_sync.len() < log.settings.min_in_sync {
        // The only replica left must commit markers alone, or its consumers would stop early.
        Arc::make_mut(&mut log).settings.holds_commits = false;
    }

    let shared = Arc::clone(broker);
    let Opened { partition, driver, transactions, proposal, mut halt } =
        broker.offload_files(move || open(&shared, log)).await??;
    let store = partition.reader.store.clone();
    let mut driver =
        tokio::spawn(drive(driver, broker.network.open(ChannelId(id.0)), store.clone(), Tokio));
    broker.partitions.write().insert(id, Arc::clone(&partition));
    broker.note_problem(id, past.failure.clone().map(Problem::Warning));
    partition.reader.set_failure(past.failure.clone());

    let outcome: Result<(), Failure> = tokio::select! {
        ended = &mut driver => ended.map_err(Failure::from).and_then(|result| Ok(result?)),
        Some(reason) = halt.recv() => match reason {
            Halt::Rewound => Ok(()),
            Halt::Unreadable(index) => Err(format!("entry {index} has an unknown format").into()),
        },
        () = wait_for_end(broker, id) => Ok(()),
        () = wait_for_new_settings(broker, &partition.log) => Ok(()),
        () = take_over::finish_all(broker, &partition, transactions.clone()) => {
            past.has_held_markers = true;
            Ok(())
        }
        never = markers::write_all(broker, &partition, transactions) => match never {},
        never = compaction::run(broker, &partition) => match never {},
        never = assign_roles(broker, &partition) => match never {},
        never = propose_roles(broker, id, proposal) => match never {},
        never = moving::run(broker, &partition) => match never {},
        never = upkeep::run(broker, &partition, &mut past.may_take_over) => match never {},
    };

    broker.partitions.write().remove(&id);
    if !driver.is_finished() {
        driver.abort();
        _ = driver.await;
    }
    if let Err(failure) = &outcome {
        past.failure = Some(with_causes(failure.source().unwrap_or(&**failure)));
    } else {
        // Otherwise a cut would be lost, and rewind the next run too. Nothing else depends on it.
        _ = store.sync().await;
    }
    spawn_blocking(move || store.close()).await?;
    outcome
}

async fn wait_for_end(broker: &Broker, id: LogId) {
    tokio::select! {
        () = broker.wait_until(|topology| topology.log_at(broker.id, id).is_none()) => {}
        () = broker.stopping() => {}
    }
}

async fn assign_roles(broker: &Broker, partition: &Partition) -> Infallible {
    let id = partition.log.id;
    let mut version = partition.log.roles.version;
    loop {
        let is_newer = |log: &Arc<Log>| log.roles.version > version;
        broker.wait_until(|topology| topology.logs.get(&id).is_some_and(is_newer)).await;
        if let Some(roles) = broker.topology().logs.get(&id).map(|log| log.roles.clone()) {
            version = roles.version;
            partition.call(move |replica, _, now| replica.assign(now, roles)).await;
        }
    }
}

async fn propose_roles(
    broker: &Broker,
    log: LogId,
    mut proposal: watch::Receiver<Option<Roles>>,
) -> Infallible {
    while proposal.changed().await.is_ok() {
        let Some(roles) = proposal.borrow_and_update().clone() else { continue };
        if roles.version == 0 {
            // The replica only asks for the roles, and `assign_roles` passes each change on.
            continue;
        }
        // The replica repeats its proposal until newer roles are assigned.
        _ = broker.change_topology(TopologyChange::Propose { log, roles }).await;
    }
    pending().await
}

/// Waits for a change of the settings that a replica reads only when it is opened.
async fn wait_for_new_settings(broker: &Broker, opened: &Log) {
    let has_changed = |log: &Arc<Log>| {
        let is_recovered = log.settings.holds_commits != opened.settings.holds_commits
            && log.roles.in_sync.len() >= log.settings.min_in_sync;
        is_recovered
            || log.settings.segment_bytes != opened.settings.segment_bytes
            || log.settings.min_in_sync != opened.settings.min_in_sync
    };
    broker.wait_until(|topology| topology.logs.get(&opened.id).is_some_and(has_changed)).await;
}

/// Reads only the ends of the log. Deliveries then begin at a checkpoint.
fn open(broker: &Broker, log: Arc<Log>) -> Result<Opened, Failure> {
    let mut files = LogStore::config();
    files.segment_bytes = log.settings.segment_bytes;
    let disk = || {
        let directory = Directory::new(broker.directory_of(log.id))?;
        Ok(Guarded::new(directory, &broker.data, broker.options.disk_faults))
    };
    let reader = Arc::new(Reader::new(LogStore::open_for_mending(disk, files)?));
    let view = first_view(&reader, &log).map_err(|_| reader.failure().unwrap_or_default())?;

    let records: Vec<_> = reader.store.replay().collect::<Result<_, _>>()?;
    let config = replica_config(broker, &log);
    let mut replica = Replica::new(config, records, view.committed.index, random(), Tokio.now())?;
    reader.store.protect(&mut replica);
    replica.assign(Tokio.now(), log.roles.clone());

    let (halt_sender, halt) = mpsc::channel(1);
    let links = Links {
        reader: Arc::clone(&reader),
        view: watch::Sender::new(view),
        transactions: watch::Sender::new(view),
        roles: watch::Sender::new(log.roles.clone()),
        proposal: watch::Sender::new(None),
        halt: halt_sender,
    };
    let view = links.view.subscribe();
    let transactions = links.transactions.subscribe();
    let roles = links.roles.subscribe();
    let proposal = links.proposal.subscribe();
    let follows_recovery = broker.topology().take_overs.contains(&log.id);
    let sequencer = Sequencer::new(broker.id, links, follows_recovery);
    let (driver, handle) = Driver::new(replica, sequencer, COMMANDS_MAX);
    let appending_bytes = Arc::new(Semaphore::new(APPENDING_BYTES_MAX));
    let findings = Mutex::default();
    let partition = Arc::new(Partition {
        log,
        reader,
        handle,
        view,
        roles,
        appending_bytes,
        findings,
        compaction_failure: Mutex::default(),
    });
    Ok(Opened { partition, driver, transactions, proposal, halt })
}

fn first_view(reader: &Reader, log: &Log) -> Result<View, Error> {
    let stored = reader.store.range();
    let mut first = None;
    let mut resume_at = stored.start;
    if !stored.is_empty() {
        first = Some(reader.start_at(stored.start, 0)?);
        // A refill may have been interrupted just after a lost entry.
        if let Some(last) = reader.first_readable(Index(stored.end.0 - 1)..stored.end)? {
            resume_at = resume_at.max(last.resume_at);
        }
    }

    // Resuming before the horizon would deliver the whole log. A checkpoint follows the horizon.
    resume_at = resume_at.max(reader.horizon().next().min(stored.end));
    // Without its checkpoint, a replica would forget which transactions were aborted.
    if reader.is_unreadable(resume_at) {
        resume_at = stored.start;
    }
    Ok(View::new(log.roles.generation, first, resume_at))
}

fn replica_config(broker: &Broker, log: &Log) -> Config {
    let timeout = broker.options.failure_timeout();
    let mut config = Config::new(broker.id);
    config.min_in_sync = log.settings.min_in_sync;
    config.holds_commits = log.settings.holds_commits;
    config.heartbeat_interval = HEARTBEAT_INTERVAL_MAX.min(timeout / 4);
    config.primary_timeout = timeout;
    config.max_lag = timeout * 2;
    config.append_timeout = config.append_timeout.max(broker.options.settling_time());
    config
}

/// A lost message is repeated with the next heartbeat.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(2);
