//! A node without threads, for the simulator and the fuzzer. No part of the API.
//!
//! Source: see `relay.rs`, whose protocol this is.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use quorate::internal::{Buffered, Commits, NodeConfig, Table, decode_result, encode_request};
use quorate::store::Store;
use quorate::{ClientError, Machine, Query, StartError, Status, StopError};
use quorate_consensus::groups::{self, Groups, OfReplica};
use quorate_consensus::raft;
use quorate_core::{Disk, FetchId, Instant, NodeId, OutputOf, Protocol, SplitMix64, Wire, WriteId};
use quorate_raft_store::GroupStore;

use crate::backup::{Header, PageRequest, PageResponse, Record};
use crate::catalog::{Edit, Listing, Row};
use crate::command::Command;
use crate::recovery::{Choice, Progress, RecoveryPlan};
use crate::relay::{Action, Setup};
use crate::request::{Extent, Read, Request};
use crate::state::{ReplicaMeta, Report, State, Work};
use crate::{KeyRange, Layout, RangeInfo};

pub use crate::message::Message;
pub use crate::relay::{Delivery, Limits, Relay};

#[derive(Clone, Debug)]
pub struct Options {
    pub config: NodeConfig,
    pub layout: Layout,
    pub limits: Limits,
    pub seed: u64,
    /// The longest pause of the state's thread.
    pub max_lag: Duration,
}

/// The relay, and a state that works at random times.
pub struct Core<S: Machine> {
    relay: Relay,
    state: State<S>,
    options: Options,
    random: SplitMix64,
    works: VecDeque<Vec<Work>>,
    reports: Vec<Report>,
    step_at: Option<Instant>,
    /// Whether the state stands still, as during a long commit.
    pub is_state_paused: bool,
    /// Runs before the state works, so that a test can give each node its own program.
    pub before_step: fn(&NodeConfig),
    pub has_doubt_ended: bool,
    pub failure: Option<StopError>,
    /// The lines of its log.
    pub changes: Vec<String>,
}

/// A replica as the state of its node has it.
#[derive(Clone, Debug)]
pub struct Replica {
    pub number: u32,
    /// 0 if it is empty, and 1 for the catalog.
    pub range: u32,
    pub keys: KeyRange,
    pub applied: u64,
    /// The child and the index of a split that has not ended.
    pub split: Option<(u32, u64)>,
    pub epoch: u64,
    pub is_frozen: bool,
    pub is_absorbing: bool,
    pub has_halted: bool,
    pub has_diverged: bool,
    pub skips: usize,
}

impl<S: Machine> Core<S> {
    pub fn start(
        options: Options,
        store: impl Store,
        log: &GroupStore<impl Disk>,
        now: Instant,
    ) -> Result<Self, StartError> {
        let setup = Setup {
            limits: options.limits,
            ..Setup::new(options.config.clone(), options.layout, 0)?
        };
        let store = Buffered::open(store, Path::new(""), Commits::Deferred)?;
        let mut random = SplitMix64::new(options.seed);
        let (relay, state) = Relay::start(setup, store, log, random.next_u64(), now)?;
        Ok(Self {
            relay,
            state,
            options,
            random,
            works: VecDeque::new(),
            reports: Vec::new(),
            step_at: Some(now),
            is_state_paused: false,
            has_doubt_ended: false,
            failure: None,
            before_step: |_| {},
            changes: Vec::new(),
        })
    }

    pub fn serve<Q: Query<S>>(&self) {
        self.state.queries.serve::<Q>();
    }

    pub fn write(
        &mut self,
        now: Instant,
        key: &[u8],
        command: &S::Command,
    ) -> Result<u64, ClientError> {
        Ok(self.relay.write(now, self.options.layout.place(key)?, encode_request(command)?, None))
    }

    /// A stale read without any age must be linearizable too.
    pub fn read(
        &mut self,
        now: Instant,
        key: &[u8],
        query: &impl Query<S>,
        is_stale: bool,
    ) -> Result<u64, ClientError> {
        let extent = if is_stale { Extent::stale(Duration::ZERO) } else { Extent::Key };
        let request = Request::Read { read: Read::of(query, extent)? };
        Ok(self.relay.ask(
            now,
            self.options.layout.place(key)?,
            request,
            self.options.config.request_timeout,
        ))
    }

    /// Makes one attempt.
    pub fn add(&mut self, node: u32) {
        if !self.relay.catalog.members.contains_key(&node) {
            self.relay.propose_edit(Edit::Add {
                node,
                address: format!("n{node}"),
                former: String::new(),
            });
        }
    }

    /// Makes one attempt.
    pub fn remove(&mut self, node: u32) {
        self.relay.propose_edit(Edit::Leave { node });
    }

    /// Makes one attempt to merge the range of `key` with the next one.
    pub fn merge(&mut self, key: &[u8]) {
        self.relay.force_merge(key);
    }

    /// Orders a skip for each known halt that has `message`.
    pub fn skip(&mut self, message: &str) {
        let halts = self.relay.reported_halts().filter(|(_, it)| it.halt.message == message);
        for it in Vec::from_iter(halts.map(|(_, it)| it.clone())) {
            self.relay.order_skip(it.range, it.halt.at);
        }
    }

    pub fn begin_survey(&mut self) -> u64 {
        self.relay.begin_survey()
    }

    /// Begins a recovery if the survey `round` is complete and shows the need. Returns the plan.
    pub fn recover(&mut self, round: u64) -> Option<RecoveryPlan> {
        let survey = self.relay.finished_survey(round).ok()?;
        let plan = Choice::new(&survey, self.options.layout).plan();
        _ = self.relay.begin_recovery(&survey, plan.code);
        Some(plan)
    }

    /// Returns the id and the encoded answer of a request that has ended.
    pub fn deliver(
        &mut self,
        now: Instant,
        Delivery(action): Delivery,
    ) -> Option<(u64, Result<Bytes, ClientError>)> {
        match action {
            Action::Answer { id, result } => return Some((id, result.and_then(decode_result))),
            Action::Work(works) => self.works.push_back(works),
            Action::EndDoubt => self.has_doubt_ended = true,
            Action::Stop(error) => self.failure = Some(error),
            Action::Log(change) => self.changes.push(change),
            // These concern the sockets, the files and the handles of a real node.
            Action::Identify { .. }
            | Action::Dial { .. }
            | Action::WriteSkipNote(_)
            | Action::Finish => {}
        }
        self.schedule(now);
        None
    }

    pub const fn groups_mut(&mut self) -> &mut Groups {
        &mut self.relay.groups
    }

    #[must_use]
    pub const fn groups(&self) -> &Groups {
        &self.relay.groups
    }

    #[must_use]
    pub fn status(&self) -> Status {
        self.relay.status()
    }

    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.relay.is_settled()
    }

    #[must_use]
    pub fn directory_id(&self) -> Option<u64> {
        self.state.identity.as_ref().map(|identity| identity.directory_id)
    }

    #[must_use]
    pub fn cluster(&self) -> Option<u64> {
        self.state.identity.as_ref().map(|identity| identity.cluster)
    }

    /// Returns the number of spaces that this node has ever made. Each copy begins a new one.
    #[must_use]
    pub const fn spaces(&self) -> u32 {
        self.state.last_space
    }

    /// Returns the number of copies for which this node keeps a view of its store.
    #[must_use]
    pub fn exports(&self) -> usize {
        self.state.export_count()
    }

    pub fn ranges(&self) -> impl Iterator<Item = RangeInfo> {
        self.relay.catalog.ranges.values().map(Listing::info)
    }

    pub fn replicas(&self) -> impl Iterator<Item = Replica> {
        let catalog = self.state.identity.as_ref().map(|identity| identity.number);
        self.state.metas.values().map(move |meta| Replica {
            number: meta.number,
            range: if Some(meta.number) == catalog {
                meta.descriptor.id.min(1)
            } else {
                meta.descriptor.id
            },
            keys: meta.descriptor.keys.clone(),
            applied: meta.applied.index.0,
            split: meta.split.map(|split| (split.child, split.index.0)),
            epoch: meta.descriptor.epoch,
            is_frozen: meta.is_frozen(),
            is_absorbing: meta.merge.is_some() && !meta.is_frozen(),
            has_halted: meta.halt.is_some(),
            has_diverged: meta.has_diverged(),
            skips: meta.skips.len(),
        })
    }

    fn schedule(&mut self, now: Instant) {
        let has_work =
            !self.works.is_empty() || !self.reports.is_empty() || self.state.has_upkeep();
        if has_work && self.step_at.is_none() {
            // Most pauses are short.
            self.step_at = Some(now + self.options.max_lag / (1 << self.random.below(8)));
        }
    }

    fn step(&mut self, now: Instant) -> Result<(), StopError> {
        self.relay.handle_reports(now, std::mem::take(&mut self.reports));
        (self.before_step)(&self.options.config);
        while let Some(works) = self.works.pop_front() {
            self.reports.extend(self.state.perform(works)?);
        }
        if self.random.below(2) == 0 {
            self.reports.extend(self.state.keep_up()?);
        }
        Ok(())
    }
}

impl<S: Machine> Protocol for Core<S> {
    type Message = Message;
    type Record = groups::Record;
    type Query = OfReplica<raft::Query>;
    type Answer = raft::Answer;
    type Delivery = Delivery;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        if self.failure.is_none() {
            self.relay.handle_message(now, from, message);
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.relay.handle_persisted(now, write);
    }

    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: raft::Answer) {
        self.relay.handle_fetched(now, fetch, answer);
    }

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        self.relay.handle_storage_full(now, is_full);
    }

    fn handle_timeout(&mut self, now: Instant) {
        if self.failure.is_none() && self.step_at.is_some_and(|at| at <= now) {
            self.step_at = None;
            if !self.is_state_paused {
                self.failure = self.step(now).err();
            }
            self.schedule(now);
        }
        self.relay.handle_timeout(now);
    }

    /// After a failure of the store, the node asks for the write 0, at which its storage must fail.
    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        match &self.failure {
            None => self.relay.poll_output(),
            Some(StopError::Store(_)) => {
                let record = groups::Record::Removed(groups::ReplicaId::of(NodeId(0)));
                Some(quorate_core::Output::Persist { write: WriteId(0), record })
            }
            Some(_) => None,
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.relay
            .poll_timeout()
            .into_iter()
            .chain(self.step_at)
            .min()
            .filter(|_| self.failure.is_none())
    }
}

impl<S: Machine> fmt::Debug for Core<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.relay.catalog.fmt(f)
    }
}

/// Reads `bytes` as each stored or sent value, and panics if one does not round-trip.
pub fn check_forms(bytes: &Bytes) {
    fn check<T: Wire + PartialEq + fmt::Debug>(bytes: &Bytes) {
        if let Ok(value) = T::decode(&mut bytes.clone()) {
            assert_eq!(T::from_bytes(value.to_bytes()), Ok(value));
        }
    }
    check::<Message>(bytes);
    check::<Command>(bytes);
    #[cfg(feature = "transactions")]
    {
        use crate::transactions::protocol::{
            Decision, LeaderRequest, LeaderResponse, RangeCommand,
        };
        check::<LeaderRequest>(bytes);
        check::<LeaderResponse>(bytes);
        check::<RangeCommand>(bytes);
        check::<Decision>(bytes);
    }
    check::<Row>(bytes);
    check::<crate::RangeStatus>(bytes);
    check::<crate::admin::AdminRequest>(bytes);
    check::<crate::merge::MergeState>(bytes);
    check::<Header>(bytes);
    check::<Record>(bytes);
    check::<PageRequest>(bytes);
    check::<PageResponse>(bytes);
    check::<Progress>(bytes);
    check::<RecoveryPlan>(bytes);
    check::<ReplicaMeta>(bytes);
    _ = Table::from_bytes(bytes.clone());
}
