//! Nodes with a real log and a real store on one simulated disk.

use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt as _;
use futures::channel::oneshot::Receiver;
use parking_lot::Mutex;
use quorate::quorate_consensus::raft::{Answer, Query, Raft, ReadPolicy, Record, Role};
use quorate::simulated::{
    Application, Delivery, Event, Limits, Message, NodeConfig, Notes, OpenStore, Options, Relay,
    Written,
};
use quorate::{OnDisk, ReadError, StopError};
use quorate_core::{Certainty as _, SplitMix64, Storage, StorageError, Wire as _, WriteId};
use quorate_raft_store::RaftStore;
use quorate_redb::Redb;
use quorate_sim::{Badge, Boot, Disk, Done, Invoked, Node, OpId, Refused, System};

use super::ring::{Operation, Ring, checked_count};

pub(super) struct Cluster;

/// The log and the state. After a failure of the store, the log fails too, which restarts the node.
pub(super) struct Directory {
    log: RaftStore<Disk>,
    pub(super) state: Mutex<Application<OnDisk<Ring>>>,
    pub(super) failure: Option<StopError>,
}

#[derive(Default)]
pub(super) struct Callers {
    writes: Vec<(OpId, Written<u64>)>,
    reads: Vec<(OpId, Receiver<Result<u64, ReadError>>)>,
}

impl System for Cluster {
    type Core = Relay;
    type Storage = Directory;
    type Application = Callers;
    type Operation = Operation;
    type Return = u64;

    fn boot(&self, boot: &Boot<'_, Relay>) -> Result<(Relay, Directory), Refused> {
        let mut config =
            NodeConfig::new(boot.id(), "", boot.ids().iter().map(|node| (*node, node)));
        config.election_timeout = Duration::from_millis(200)..Duration::from_millis(400);
        config.heartbeat_interval = Duration::from_millis(50);
        config.request_timeout = Duration::from_millis(400 << (boot.tuning_number() % 3));
        config.check_interval = Duration::from_secs(1);
        let mut random = SplitMix64::new(boot.seed());
        let mut pick = |choices: [usize; 3]| choices[usize::try_from(random.below(3)).unwrap()];
        config.copy_bytes_per_second = pick([2000, 1 << 20, usize::MAX]);
        let limits = Limits {
            min_log_bytes: pick([500, 2000, 20_000]),
            kept_bytes: pick([0, 0, 2000]),
            piece_bytes: pick([30, 100, 256 << 10]),
            ..Limits::default()
        };
        let mut log = quorate_wal::Config::default();
        log.seed = Some(boot.seed());
        log.segment_bytes = 64 << 10;
        let open = || RaftStore::inline_marked(boot.disk(), log.clone());
        // A log with a torn tail needs room for its note of doubt, which the operator then frees.
        let opened = open().or_else(|_| {
            boot.disk().clear_capacity();
            open()
        });
        let (log, _) = opened.map_err(Refused::new)?;
        let store = Redb::on(boot.disk()).with_cache_bytes(pick([0, 64 << 10, 1 << 20]));
        let options =
            Options { limits, notes: Notes { is_in_doubt: log.is_in_doubt(), ..Notes::default() } };
        let (relay, state) = OpenStore::new(config, store, pick([2500, 80_000, 8 << 20]))
            .and_then(|store| store.start(options, boot.seed(), log.replay(), boot.now()))
            .map_err(|error| Refused(format!("{error:?}")))?;
        Ok((relay, Directory { log, state: Mutex::new(state), failure: None }))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        done: &mut Done<u64>,
    ) -> Invoked {
        let now = node.now();
        let state = node.storage.state.get_mut();
        let Callers { writes, reads } = &mut node.application;
        match operation {
            Operation::Write => writes.push((id, state.write(&mut node.core, now, &()))),
            Operation::Read => reads
                .push((id, state.read_with(&mut node.core, now, ReadPolicy::Lease, checked_count))),
        }
        answer(node, done);
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<u64>) {
        let now = node.now();
        let state = node.storage.state.get_mut();
        let (before, _) = state.state();
        state.deliver(&mut node.core, now, delivery);
        // The table of requests would hide most entries that are applied again.
        assert!(state.state().0 >= before, "{} has gone back from entry {before}", node.id);
        answer(node, done);
    }

    fn event(&self, node: &mut Node<Self>, event: Event, done: &mut Done<u64>) {
        if event == Event::DoubtEnded {
            node.storage.log.end_doubt();
            _ = node.storage.log.save_mark().now_or_never();
        }
        node.storage.state.get_mut().event(event);
        answer(node, done);
    }

    fn badge(&self, core: &Relay) -> Badge {
        let Some(status) = core.raft().map(Raft::status) else { return Badge::default() };
        Badge {
            role: if status.role == Role::Leader { "leader" } else { "follower" },
            number: status.term.0,
        }
    }

    fn bytes(&self, message: &Message) -> u64 {
        let mut out = BytesMut::new();
        message.encode(&mut out);
        assert_eq!(Message::decode(&mut out.clone().freeze()).as_ref(), Ok(message));
        out.len() as u64
    }
}

fn answer(node: &mut Node<Cluster>, done: &mut Done<u64>) {
    node.application.writes.retain_mut(|(id, result)| {
        match result.now_or_never() {
            None => return true,
            Some(Ok(Ok(count))) => done.ok(*id, count),
            Some(Ok(Err(error))) if error.is_definite() => done.fail(*id),
            Some(_) => done.info(*id),
        }
        false
    });
    node.application.reads.retain_mut(|(id, result)| {
        match result.now_or_never() {
            None => return true,
            Some(Ok(Ok(count))) => done.ok(*id, count),
            Some(_) => done.fail(*id),
        }
        false
    });
    if let Some(Err(error)) = node.storage.state.get_mut().ended() {
        node.storage.failure = Some(error);
    }
}

impl Storage<Record> for Directory {
    type Query = Query;
    type Answer = Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.log.replay()
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        match &self.failure {
            Some(error) => Err(StorageError::failed(error.clone())),
            None => self.log.append(write, record),
        }
    }

    fn sync(&self) -> impl Future<Output = Result<WriteId, StorageError>> + Send {
        self.log.sync()
    }

    fn fetch(&self, query: Query) -> impl Future<Output = Result<Answer, StorageError>> + Send {
        self.log.fetch(query)
    }

    fn compact(&self, before: WriteId) -> impl Future<Output = Result<(), StorageError>> + Send {
        self.log.compact(before)
    }
}
