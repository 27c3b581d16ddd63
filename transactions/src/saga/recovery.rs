//! Restores an executor from its records, and writes them anew when most are obsolete.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::{Deadlines, Instant, Outputs, WriteId};

use super::definition::Graph;
use super::flow::Clock;
use super::instance::Instance;
use super::record::{Change, Entry, Failures, Finished};
use super::suspects::{Crashes, Suspects};
use super::writers::{Verdict, Writers};
use super::{Config, ConfigError, Delivery, Executor, Record, SagaId};
use crate::journal::Journal;

impl Executor {
    /// Starts an executor from all `records` of its log, which are none at the first start. Open
    /// sagas continue. A saga whose definition is missing, or does not fit its records, is parked.
    /// Takes O(records) time.
    ///
    /// Each change has its position in its saga, and counts only directly after the one before it.
    /// So records may be repeated, and the log may begin anywhere before the last complete rewrite.
    ///
    /// | defect of the log | result |
    /// |---|---|
    /// | a sequence number is missing | an error, because any saga may have lost a change |
    /// | a saga lacks a position, or has two changes at one | that saga is parked as corrupt |
    /// | a replaced executor has continued | the open sagas in its late records are parked |
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting or a definition is invalid, the owner was replaced, or a record
    /// is missing.
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        Self::with_writer(config, None, records, Clock { now, wall: now })
    }

    /// Starts an executor whose generation has the id `writer`. The default is its first sequence
    /// number, which is equal for two executors that start at the same time.
    ///
    /// Only our own drivers pass a `writer`. Crashes are counted only for them, because another
    /// driver may keep a task for days.
    #[doc(hidden)]
    pub fn with_writer(
        config: Config,
        writer: Option<u64>,
        records: impl IntoIterator<Item = Record>,
        clock: Clock,
    ) -> Result<Self, ConfigError> {
        let mut executor = Self::empty(config, clock)?;
        let (sagas, claim_count) = executor.read(records.into_iter())?;
        executor.writer = writer.unwrap_or_else(|| executor.journal.sequence_of(WriteId(1)));
        executor.written_uptime = executor.uptime;
        let mut known = Vec::new();
        let mut open = Vec::new();
        for (id, mut saga) in sagas {
            match saga.finished.take() {
                Some(finished) => known.push(StoredOutcome { id, saga, finished }),
                None => open.push((id, saga)),
            }
        }
        known.sort_by_key(|saga| saga.finished.at);
        for StoredOutcome { id, saga, finished } in known {
            executor.remember(id, saga.number, finished, saga.history);
        }
        // No task runs before this record is durable, so a replaced owner runs none.
        executor.persist(SagaId(0), executor.last_number, Entry::Owner);
        for (id, saga) in open {
            let crashes = match saga.written_crashes {
                0 => Crashes::Inferred(claim_count.saturating_add(1) - saga.earlier_claims),
                count => Crashes::Written(count),
            };
            executor.restore(id, saga);
            if writer.is_some() {
                executor.screen(id, crashes);
            }
        }
        executor.admit_suspects();
        executor.advance(clock.now);
        if executor.journal.missing().is_some() {
            // `salvage` has accepted a gap. After a rewrite, the next start needs no older record.
            executor.rewrite();
        }
        Ok(executor)
    }

    /// Rewrites the log if most records are obsolete. Otherwise one parked saga would prevent the
    /// compaction of all later records.
    pub(super) fn rewrite_if_due(&mut self) {
        let needed = self.change_count + self.known.len() + self.failing.len();
        if self.journal.record_count > self.config.rewrite_after.max(2 * needed + REWRITE_RECORDS) {
            self.rewrite();
        }
    }

    /// Writes all sagas anew, and declares the older records obsolete.
    fn rewrite(&mut self) {
        let last = self.journal.last_write;
        self.journal.record_count = 0;
        self.persist_uptime();
        // Each map is taken out while it is written, because `persist` borrows the executor.
        let open = std::mem::take(&mut self.open);
        for (id, saga) in &open {
            self.persist_history(*id, saga.number, &saga.history);
        }
        self.open = open;
        for (id, count) in self.suspects.crashes.clone() {
            self.persist_crashes(id, count);
        }
        for step in Vec::from_iter(self.failing.keys().copied()) {
            self.persist_failures(step);
        }

        let known = std::mem::take(&mut self.known);
        for (id, saga) in &known {
            self.persist(*id, saga.number, Entry::Finished(saga.finished.clone()));
            self.persist_history(*id, saga.number, &saga.history);
        }
        self.known = known;
        self.journal.cut_with_next_write(last);
        self.persist_uptime();
    }

    fn persist_history(&mut self, id: SagaId, number: u64, history: &[Change]) {
        for (position, change) in history.iter().cloned().enumerate() {
            self.persist(id, number, Entry::Change { position, change });
        }
    }

    fn empty(config: Config, clock: Clock) -> Result<Self, ConfigError> {
        let mut graphs = BTreeMap::new();
        let mut newest_graphs = BTreeMap::new();
        for graph in config.graphs()? {
            newest_graphs.insert(graph.name.clone(), Arc::clone(&graph));
            graphs.insert(graph.hash, graph);
        }
        Ok(Self {
            config,
            writer: 0,
            graphs,
            newest_graphs,
            open: BTreeMap::new(),
            parked: BTreeSet::new(),
            known: BTreeMap::new(),
            by_age: VecDeque::new(),
            last_number: 0,
            is_leaving: false,
            bytes: 0,
            change_count: 0,
            deadlines: Deadlines::new(),
            failing: BTreeMap::new(),
            timers: Deadlines::new(),
            turn_limits: Deadlines::new(),
            clock,
            suspects: Suspects::default(),
            journal: Journal::new(),
            outputs: Outputs::default(),
            uptime: Instant::default(),
            written_uptime: Instant::default(),
            now: clock.now,
        })
    }

    /// Returns the newest saga of each id in `records`, and the number of claims.
    fn read(
        &mut self,
        records: impl Iterator<Item = Record>,
    ) -> Result<(StoredSagas, u32), ConfigError> {
        let mut claim_count = 0_u32;
        let mut sagas = StoredSagas::new();
        let mut writers = Writers::default();
        let mut replaced_writers = BTreeMap::<u64, ReplacedWriter>::new();
        for record in records {
            self.last_number = self.last_number.max(record.number);
            match writers.judge(&record) {
                Verdict::Counts => {
                    self.journal.note_replayed(record.header.map(|header| header.position));
                    if let Entry::Uptime(at) | Entry::Finished(Finished { at, .. }) = record.entry {
                        self.uptime = self.uptime.max(at);
                    }
                    if record.entry == Entry::Owner {
                        claim_count = claim_count.saturating_add(1);
                    }
                    store(&mut sagas, record, claim_count);
                }
                // A lower owner has written this record after a takeover.
                Verdict::Fenced => self.journal.note_replayed(None),
                // Another process of the same owner has written it after losing the log. If that
                // process has continued, services may have seen its tasks.
                Verdict::Late { writer, has_acted } => {
                    self.journal.note_replayed(None);
                    let replaced = replaced_writers.entry(writer).or_default();
                    replaced.has_acted |= has_acted;
                    replaced.wrote_after = writers.last_sequence;
                    store(&mut replaced.sagas, record, claim_count);
                }
            }
        }
        if writers.owner > self.config.owner {
            return Err(ConfigError::Replaced(writers.owner));
        }
        if let Some(sequence) = self.journal.missing()
            && !self.config.salvage
        {
            return Err(ConfigError::Incomplete(sequence));
        }
        if self.journal.missing().is_some() || self.config.may_be_old_copy {
            for saga in sagas.values_mut() {
                saga.is_disputed = true;
            }
        }
        for replaced in replaced_writers.into_values() {
            // A conflict before the last rewrite is settled. Its records may be compacted at any
            // time, so they must not matter.
            if replaced.has_acted && replaced.wrote_after >= writers.first_needed {
                self.merge(replaced, &mut sagas);
            }
        }
        Ok((sagas, claim_count))
    }

    /// Adds the sagas of a replaced writer that has continued. The open ones will be parked.
    fn merge(&mut self, replaced: ReplacedWriter, sagas: &mut StoredSagas) {
        for (id, mut theirs) in replaced.sagas {
            if let Some(finished) = &mut theirs.finished {
                finished.at = finished.at.min(self.uptime);
            }
            let saga = sagas.entry(id).or_insert(theirs);
            saga.is_disputed = true;
        }
        // A huge count forces a rewrite, which stores the merged sagas and ends the conflict.
        self.journal.record_count = usize::MAX / 2;
    }

    /// Continues an open saga.
    fn restore(&mut self, id: SagaId, mut stored: Stored) {
        let is_corrupt = stored.is_disputed || stored.end > stored.history.len();
        if !matches!(stored.history.first(), Some(Change::Started { .. })) {
            // The start is lost, so only the id is known. No definition has an empty graph.
            stored.history =
                vec![Change::Started { name: String::new(), hash: 0, input: Bytes::new() }];
        }
        if is_corrupt {
            stored.history.push(Change::Corrupt);
            // Under a new number, the saga replaces its contradictory records.
            self.last_number = self.last_number.saturating_add(1);
            stored.number = self.last_number;
        }
        let Some(mut saga) = self.replay(&stored) else { return };
        if is_corrupt {
            self.persist_history(id, saga.number, &saga.history);
        }
        let mut ready =
            Vec::from_iter((0..saga.steps.len()).filter(|it| saga.steps[*it].is_active));
        for index in &ready {
            // The step may have run, so it runs again even if the saga turns back.
            saga.steps[*index].is_restored = true;
        }
        if saga.is_corrupt {
            ready.clear();
        }
        if saga.is_parked() {
            self.parked.insert(id);
            let step = saga.parked_name(0..saga.steps.len()).filter(|_| !saga.is_corrupt);
            self.outputs.deliver(Delivery::Parked { id, step });
        }
        saga.written = saga.history.len();
        self.bytes += saga.history_bytes;
        self.change_count += saga.history.len();
        let failing = Vec::from_iter(ready.iter().filter(|it| saga.steps[**it].attempts > 0));
        self.open.insert(id, saga);
        for index in failing {
            self.note_failures(id, *index);
        }
        self.continue_saga(id, ready);
    }

    /// Applies the changes of a saga, without its definition if that is missing or does not fit.
    fn replay(&self, stored: &Stored) -> Option<Instance> {
        let Change::Started { name, hash, .. } = stored.history.first()? else { return None };
        let replay_with = |graph: Arc<Graph>| {
            let mut saga = Instance::new(stored.number, graph);
            let mut failures = Vec::from_iter(stored.failures.values());
            failures.sort_unstable();
            let mut failures = failures.into_iter().peekable();
            for change in &stored.history {
                saga.apply(change.clone()).ok()?;
                while let Some(next) = failures.next_if(|it| it.position <= saga.history.len()) {
                    saga.restore_failures(next);
                }
            }
            Some(saga)
        };
        if let Some(graph) = self.graphs.get(hash)
            && let Some(saga) = replay_with(Arc::clone(graph))
        {
            return Some(saga);
        }
        // The rules of a function need no code. Its next turn reports that the code is missing.
        if stored.history[0].starts_function()
            && let Some(saga) = replay_with(Arc::new(Graph::of_function(name)))
        {
            return Some(saga);
        }
        // A graph without steps parks the saga, and keeps its changes for a later start.
        replay_with(Arc::new(Graph { name: name.clone(), hash: *hash, ..Graph::default() }))
    }
}

type StoredSagas = BTreeMap<SagaId, Stored>;

/// The replayed state of the newest saga with an id.
#[derive(Default)]
struct Stored {
    number: u64,
    history: Vec<Change>,
    /// The position after the greatest one in any record.
    end: usize,
    /// Whether records contradict each other, or one may be missing.
    is_disputed: bool,
    finished: Option<Finished>,
    /// The latest failures of each step.
    failures: BTreeMap<usize, Failures>,
    /// The number of claims before its last record.
    earlier_claims: u32,
    /// The count in its last record, or 0.
    written_crashes: u32,
}

/// A finished saga from the log.
struct StoredOutcome {
    id: SagaId,
    saga: Stored,
    finished: Finished,
}

/// The late records of one replaced writer.
#[derive(Default)]
struct ReplacedWriter {
    sagas: StoredSagas,
    /// Whether the writer has continued after a late record, and so may have run tasks.
    has_acted: bool,
    /// The last sequence number that counted before its last record.
    wrote_after: u64,
}

/// Adds a record to its saga.
fn store(sagas: &mut StoredSagas, record: Record, earlier_claims: u32) {
    let Record { id, number, entry, .. } = record;
    if matches!(entry, Entry::Owner | Entry::Uptime(_)) {
        return;
    }
    let saga = sagas.entry(id).or_default();
    if number > saga.number {
        // The id is used again after its retention.
        *saga = Stored { number, ..Stored::default() };
    }
    // Skip the records of an earlier saga with this id.
    if number < saga.number {
        return;
    }

    // Neither a signal nor the failure of one step shows that the other steps survive.
    if !matches!(entry, Entry::Change { change: Change::Signal(_), .. } | Entry::Failures(_)) {
        saga.earlier_claims = earlier_claims;
        saga.written_crashes = 0;
    }
    match entry {
        Entry::Crashes(count) => saga.written_crashes = count,
        Entry::Failures(failures) => {
            let latest = saga.failures.entry(failures.index).or_insert(failures);
            *latest = failures.max(*latest);
        }
        Entry::Change { position, change } => {
            saga.end = saga.end.max(position.saturating_add(1));
            if position == saga.history.len() {
                saga.history.push(change);
            } else if saga.history.get(position).is_some_and(|first| *first != change) {
                // Two different changes have one position. An equal one is only a repeat.
                saga.is_disputed = true;
            }
        }
        Entry::Finished(finished) => {
            saga.finished.get_or_insert(finished);
        }
        Entry::Owner | Entry::Uptime(_) => {}
    }

    // Only a function keeps its history. A rewrite puts it after the outcome.
    if saga.finished.is_some() && !saga.history.first().is_some_and(Change::starts_function) {
        saga.history = Vec::new();
    }
}

/// The records of a rewrite that belong to no saga.
const REWRITE_RECORDS: usize = 2;
