//! Restores an executor from its records, and writes them anew when most are obsolete.
//!
//! Each change has its position in its saga, and counts only directly after the one before it. So
//! records may be repeated, and the log may begin anywhere before the last complete rewrite.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_core::{Instant, Outputs};

use super::definition::Graph;
use super::instance::Instance;
use super::record::{Change, Entry, Finished};
use super::{Config, ConfigError, Definition, Delivery, Executor, Record, SagaId};
use crate::journal::Journal;
use crate::retry::Deadlines;

/// What the records say about the newest saga with an id.
#[derive(Default)]
struct Stored {
    number: u64,
    history: Vec<Change>,
    finished: Option<Finished>,
}

impl Executor {
    /// Starts an executor from all `records` of its log, which are none at the first start. Open
    /// sagas continue. A saga whose definition is missing, or does not fit its records, is parked.
    /// Takes O(records) time.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting or a definition is invalid, or the owner was replaced.
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        if config.min_pause.min(config.attempt_timeout).is_zero() {
            return Err(ConfigError::ZeroTime);
        }
        let graph = |definition: &Definition| match definition.graph(config.max_steps) {
            Ok(graph) => Ok(Arc::new(graph)),
            Err(error) => Err(ConfigError::Definition(definition.name.clone(), error)),
        };
        let mut executor = Self {
            graphs: config.definitions.iter().map(graph).collect::<Result<_, _>>()?,
            config,
            open: BTreeMap::new(),
            known: BTreeMap::new(),
            by_age: VecDeque::new(),
            last_number: 0,
            bytes: 0,
            change_count: 0,
            deadlines: Deadlines::new(),
            journal: Journal::new(),
            outputs: Outputs::default(),
            uptime: Instant::default(),
            now,
        };
        let (sagas, newest) = executor.read(records.into_iter());
        (newest <= executor.config.owner).then_some(()).ok_or(ConfigError::Replaced(newest))?;
        let (open, mut known): (Vec<_>, _) =
            sagas.into_iter().partition(|it| it.1.finished.is_none());
        known.sort_by_key(|(_, saga)| saga.finished.as_ref().map(|it| it.at));
        for (id, saga) in known {
            saga.finished.into_iter().for_each(|it| executor.remember(id, saga.number, it));
        }
        // No task runs before this record is durable, so a replaced owner runs none.
        executor.persist(SagaId(0), executor.last_number, Entry::Owner);
        open.into_iter().for_each(|(id, saga)| _ = executor.restore(id, &saga));
        executor.advance(now);
        Ok(executor)
    }

    /// Writes all sagas anew if most records are obsolete, so that a parked one does not keep the
    /// log.
    pub(super) fn rewrite_if_due(&mut self) {
        let needed = self.change_count + self.known.len();
        if self.journal.record_count <= self.config.rewrite_after.max(2 * needed + 1) {
            return;
        }
        let last = self.journal.last_write;
        self.journal.record_count = 0;
        self.persist(SagaId(0), self.last_number, Entry::Owner);
        for (id, Instance { number, history, .. }) in self.open.clone() {
            let entries = history.into_iter().enumerate().map(|(at, it)| Entry::Change(at, it));
            entries.for_each(|entry| self.persist(id, number, entry));
        }
        for (id, (finished, number, _)) in self.known.clone() {
            self.persist(id, number, Entry::Finished(finished));
        }
        self.journal.cut_after(last);
    }

    /// Returns the newest saga of each id in `records`, and the newest owner.
    fn read(&mut self, records: impl Iterator<Item = Record>) -> (BTreeMap<SagaId, Stored>, u64) {
        let mut sagas = BTreeMap::<SagaId, Stored>::new();
        let mut newest = 0;
        for Record(owner, id, number, entry) in records {
            self.journal.record_count += 1;
            self.last_number = self.last_number.max(number);
            newest = newest.max(owner);
            if owner < newest || entry == Entry::Owner {
                continue;
            }
            let saga = sagas.entry(id).or_default();
            if saga.number < number {
                *saga = Stored { number, ..Stored::default() };
            }
            match entry {
                _ if number < saga.number || saga.finished.is_some() => {}
                Entry::Change(at, change) if at == saga.history.len() => saga.history.push(change),
                Entry::Finished(finished) => {
                    self.uptime = self.uptime.max(finished.at);
                    *saga = Stored { number, history: Vec::new(), finished: Some(finished) };
                }
                _ => {}
            }
        }
        (sagas, newest)
    }

    /// Continues an open saga. Returns `None` if the log has only the rest of a forgotten one.
    fn restore(&mut self, id: SagaId, Stored { number, history, .. }: &Stored) -> Option<()> {
        let Change::Started(name, hash, _) = history.first()? else { return None };
        let replay = |graph: Arc<Graph>| {
            let mut saga = Instance::new(*number, graph);
            history.iter().all(|change| saga.apply(change.clone()).is_some()).then_some(saga)
        };
        let missing = Graph { name: name.clone(), hash: *hash, ..Graph::default() };
        let graph = self.graphs.iter().find(|graph| graph.hash == *hash);
        let mut saga = graph.cloned().and_then(replay).or_else(|| replay(missing.into()))?;
        let ready = Vec::from_iter((0..saga.steps.len()).filter(|it| saga.steps[*it].is_active));
        // These steps may have run, so they run again even if the saga turns back.
        ready.iter().for_each(|index| saga.steps[*index].is_restored = true);
        if saga.is_parked() {
            let index = (0..saga.steps.len()).find(|index| saga.is_parked_at(*index));
            let step = index.map(|index| saga.graph.steps[index].name.clone());
            self.outputs.deliver(Delivery::Parked { id, step });
        }
        self.bytes += history.iter().map(Change::bytes).sum::<usize>();
        self.change_count += history.len();
        self.open.insert(id, saga);
        self.continue_saga(id, ready);
        Some(())
    }
}
