//! Sharded nodes with a real log on a simulated disk.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BytesMut;
use quorate::simulated::NodeConfig;
use quorate::{ClientError, OnDisk, StopError};
use quorate_consensus::groups::{OfReplica, Record};
use quorate_consensus::raft::{Answer, Query};
use quorate_core::{
    Certainty as _, Instant, SplitMix64, Storage, StorageError, Wire as _, WriteId,
};
use quorate_raft_store::GroupStore;
use quorate_redb::Redb;
use quorate_shards::Layout;
use quorate_shards::simulated::{Core, Delivery, Limits, Message, Options};
use quorate_sim::{Boot, Disk, Done, Invoked, Node, OpId, Refused, Remedy, System, ready};

use super::claims;
use super::counter::{Counter, Flaw, IS_OLD, NewField, Operation, POISON};
use super::memory::Memory;

pub(super) struct Cluster {
    pub(super) layout: Layout,
    /// The other nodes are added while the clients work.
    pub(super) founders: usize,
    pub(super) has_redb: bool,
    /// Whether the nodes exchange claims about their directories.
    pub(super) has_claims: bool,
    /// Whether each start draws one of two programs, and some writes fail in one or both.
    pub(super) has_upgrades: bool,
    /// Changes the options that the seed has chosen.
    pub(super) tune: fn(&mut Options),
}

/// The requests of one node, by their ids.
#[derive(Default)]
pub(super) struct Requests {
    of_clients: BTreeMap<u64, OpId>,
    /// The next time at which the operator looks at this node, and the halts seen in a row.
    next_visit_at: Instant,
    visits_with_halt: u32,
    /// The results of those that a test has made by hand.
    pub(super) results: BTreeMap<u64, Result<usize, ClientError>>,
}

pub(super) struct Log {
    pub(super) store: GroupStore<Disk>,
    nodes: u32,
    is_old: bool,
}

impl Cluster {
    pub(super) fn of(layout: Layout) -> Self {
        Self {
            layout,
            founders: 3,
            has_redb: false,
            has_claims: false,
            has_upgrades: false,
            tune: |_| {},
        }
    }

    fn options(&self, boot: &Boot<'_, Core<OnDisk<Counter>>>) -> Options {
        let mut random = SplitMix64::new(boot.tuning_number());
        let mut pick = |choices: [usize; 3]| choices[usize::try_from(random.below(3)).unwrap()];
        let millis = |count: usize| Duration::from_millis(count as u64);
        let mut config =
            NodeConfig::new(boot.id(), "", boot.ids().iter().map(|node| (*node, node)));
        config.founders = boot.ids().iter().copied().take(self.founders).collect();
        config.election_timeout = millis(300)..millis(600);
        config.heartbeat_interval = millis(75);
        config.request_timeout = millis(1800);
        config.lease_reads = pick([0, 0, 1]) == 1;
        config.replace_after = millis(pick([1000, 3000, 10_000]));
        config.max_range_bytes = pick([40, 80, 150]);
        config.zone = Some(format!("zone {}", boot.id().0 % 3));
        let limits = Limits {
            buffer_bytes: pick([5000, 50_000, 1 << 20]),
            work_bytes: pick([4000, 1 << 20, 1 << 20]),
            piece_bytes: pick([150, 500, 1 << 20]),
            trailing_entries: pick([0, 3, 1000]) as u64,
            memory_millis: pick([200, 3000, 300_000]) as u64,
            marker_bytes: pick([0, 0, 2000]),
            commit_bytes: pick([usize::MAX, usize::MAX, 4000]),
            ..Limits::default()
        };
        let mut options = Options {
            config,
            layout: self.layout,
            limits,
            seed: boot.seed(),
            max_lag: millis(pick([2, 20, 100])),
        };
        options.config.check_interval = millis(pick([2000, 3_600_000, 3_600_000]));
        if self.has_upgrades {
            options.config.program = Some(SplitMix64::new(boot.seed()).below(2) + OLD_PROGRAM);
        }
        (self.tune)(&mut options);
        options
    }
}

impl System for Cluster {
    type Core = Core<OnDisk<Counter>>;
    type Storage = Log;
    type Application = Requests;
    type Operation = Operation;
    type Return = usize;

    fn boot(&self, boot: &Boot<'_, Self::Core>) -> Result<(Self::Core, Log), Refused> {
        if boot.incarnation() == 1 {
            Memory::clear(boot.id());
        }
        let mut config = quorate_wal::Config::default();
        config.seed = Some(boot.seed());
        config.segment_bytes = 64 << 10;
        config.initial_state = boot.seed().to_le_bytes().to_vec().into();
        let open = || GroupStore::open_inline(boot.disk(), config.clone());
        // A log with a torn tail needs room for its note of doubt, which the operator then frees.
        let opened = open().or_else(|_| {
            boot.disk().clear_capacity();
            open()
        });
        let (store, _) = opened.map_err(Refused::new)?;
        if self.has_claims {
            let run = claims::guard(boot, boot.disk(), vec![store.wal().clone()], Remedy::Rebuild)?;
            run.stand_back_after_forks("choose a history");
        }

        let options = self.options(boot);
        let is_old = options.config.program == Some(OLD_PROGRAM);
        let core = if self.has_redb {
            Core::start(options, Redb::on(boot.disk()), &store, boot.now())
        } else {
            let mut memory = Memory::of(boot.id(), store.wal().state());
            if self.has_claims {
                memory.follow(boot.disk());
            }
            Core::start(options, memory, &store, boot.now())
        };
        let mut core = core.map_err(|error| Refused(format!("{error:?}")))?;
        core.serve::<Counter>();
        core.before_step = |config| IS_OLD.set(config.program == Some(OLD_PROGRAM));
        Ok((core, Log { store, is_old, nodes: boot.ids().len().try_into().unwrap() }))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        _: &mut Done<usize>,
    ) -> Invoked {
        let now = node.now();
        if node.core.directory_id().is_none() || node.core.failure.is_some() {
            return Invoked::BUSY;
        }
        node.core.add(u32::try_from(id.number() / 4).unwrap() % node.storage.nodes + 1);
        // Counters only grow, so a merged range soon splits again.
        if id.number().is_multiple_of(7) && self.layout == Layout::ordered() {
            node.core.merge(operation.key);
        }

        IS_OLD.set(false);
        let flaw = match id.number() % 40 {
            _ if !self.has_upgrades => None,
            1..=8 if !node.storage.is_old => Some(Flaw::New(NewField(1))),
            19 => Some(Flaw::PanicsInOldProgram),
            39 => Some(Flaw::Panics),
            _ => None,
        };
        let request = if operation.is_write {
            node.core.write(now, operation.key, &flaw)
        } else {
            node.core.read(now, operation.key, &Counter, id.number().is_multiple_of(2))
        };
        node.application.of_clients.insert(request.unwrap(), id);
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<usize>) {
        let now = node.now();
        let ended = node.core.deliver(now, delivery);
        if std::mem::take(&mut node.core.has_doubt_ended) {
            node.storage.store.end_doubt();
            _ = ready(node.storage.store.save_mark());
        }
        if self.has_upgrades && now >= node.application.next_visit_at {
            visit(node);
        }

        let Some((request, result)) = ended else { return };
        let result = result.map(|answer| quorate_codec::decode(&answer).unwrap());
        let Some(id) = node.application.of_clients.remove(&request) else {
            let former = node.application.results.insert(request, result);
            return assert!(former.is_none(), "the request has ended twice");
        };
        match result {
            Ok(count) => done.ok(id, count),
            Err(error) if error.is_definite() => done.fail(id),
            Err(_) => done.info(id),
        }
    }

    fn bytes(&self, message: &Message) -> u64 {
        let mut out = BytesMut::new();
        message.encode(&mut out);
        assert_eq!(Message::decode(&mut out.clone().freeze()).as_ref(), Ok(message));
        out.len() as u64
    }

    fn reconfigure(&self, node: &mut Node<Self>, random: &mut SplitMix64) -> Option<String> {
        let leaving = u32::try_from(random.below(node.storage.nodes.into())).unwrap() + 1;
        node.core.remove(leaving);
        Some(format!("removes n{leaving}"))
    }
}

/// The operator skips what fails in both programs, and restarts an old node that stays halted.
fn visit(node: &mut Node<Cluster>) {
    node.application.next_visit_at = node.now() + Duration::from_millis(200);
    node.core.skip(POISON);

    let has_halt = node.core.replicas().any(|replica| replica.has_halted);
    let visits = &mut node.application.visits_with_halt;
    *visits = if has_halt { *visits + 1 } else { 0 };
    if node.storage.is_old && *visits > 3 && node.core.failure.is_none() {
        node.core.failure = Some(StopError::Store(std::io::Error::other("upgrade").into()));
    }
}

impl Storage<Record> for Log {
    type Query = OfReplica<Query>;
    type Answer = Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.store.replay()
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        if write.0 == 0 {
            return Err(StorageError::failed("the store has failed"));
        }
        self.store.append(write, record)
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        self.store.sync().await
    }

    async fn fetch(&self, query: OfReplica<Query>) -> Result<Answer, StorageError> {
        self.store.fetch(query).await
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        self.store.compact(before).await
    }
}

const OLD_PROGRAM: u64 = 1;
