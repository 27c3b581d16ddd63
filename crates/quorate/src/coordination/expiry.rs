//! Ends the leases that are not renewed. Each node does this, so none has to know the leader.

mod ages;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::Timer;

use crate::quorate_consensus::Term;
use crate::{Node, ReadError, StateMachine, WriteError};

pub(crate) use self::ages::Ages;
use crate::coordination::cut_off::AGE_MAX;
use crate::coordination::leases::{Checkpoints, Step};
use crate::coordination::working_clock::WorkingClock;
use crate::coordination::{Due, Leases};

/// The task that ends the [`Leases`] of a state `S`. Run it at every node. [`Leases`] has an
/// example.
///
/// It reads the counter of the leases once a second. If it was 9 ten seconds ago, a lease with a
/// number of at most 9 has not been renewed for ten seconds. A lease therefore ends after its ttl,
/// and up to two seconds later for each minute of it. Each read scans all leases, and leads to at
/// most one command.
///
/// Renewals are writes, so only time in which the cluster can commit counts: it has a leader, and a
/// majority with working disks. After an election or an outage, holders get 3 s to connect again.
/// After an outage of 5 s or more, and after a restart, they get their whole ttl, up to a minute.
/// However often this happens, a lease ends once twice its ttl has counted. Nodes that restart
/// continue the count from the log, but the first restart of all of them loses up to a minute.
pub struct Expiry<S: StateMachine> {
    table: Arc<dyn Table<S>>,
    restarts_at_elections: bool,
    ages: SharedAges,
}

impl<S: StateMachine> Expiry<S> {
    /// Makes the task for the table that `leases` finds in the state.
    ///
    /// `command` makes the command for up to 10,000 leases, or for fewer if that one is too large.
    /// `apply` must pass each of them to [`Leases::expire`].
    pub fn new<K: Clone + Ord + Send + 'static, V: Clone + 'static>(
        leases: fn(&S) -> &Leases<K, V>,
        command: fn(Vec<Due<K>>) -> S::Command,
    ) -> Self {
        let table = Arc::new(Access { leases, command });
        Self { table, restarts_at_elections: false, ages: SharedAges::default() }
    }

    /// Also gives holders their whole ttl after each change of the leader, as ZooKeeper does.
    ///
    /// This suits clients that take long to find another server. In exchange, elections prolong the
    /// leases of failed holders by up to their ttl.
    #[must_use]
    pub fn restart_at_elections(self) -> Self {
        Self { restarts_at_elections: true, ..self }
    }

    /// Runs until `node` stops. As every clone does, `node` keeps the node running.
    pub async fn run(self, node: Node<S>) {
        let runtime = node.runtime().clone();
        self.run_with(node, &runtime).await;
    }

    /// Like [`run`](Self::run), on any runtime or in virtual time.
    pub async fn run_with(self, node: Node<S>, timer: &impl Timer) {
        let mut observer = Observer {
            clock: WorkingClock::new(timer.now()),
            ages: Ages::default(),
            outage: Duration::ZERO,
            term: node.summary().term,
        };
        let mut max_leases = LEASES_MAX;
        observer.update(&node, timer).await;
        loop {
            self.ages.lock().clone_from(&observer.ages);
            timer.sleep_until(timer.now() + INTERVAL).await;
            observer.update(&node, timer).await;
            observer.check_outage(node.summary().term, self.restarts_at_elections);

            let query = Query { ages: observer.ages.clone(), max_leases };
            let table = Arc::clone(&self.table);
            let scan = match node.read_stale(AGE_MAX, move |state| table.scan(state, &query)).await
            {
                Ok(scan) => scan,
                Err(ReadError::Stopped) => return,
                // Overload is no outage, so no grace period begins.
                Err(ReadError::Full { .. }) => continue,
                Err(_) => {
                    observer.ages.begin_full_grace();
                    continue;
                }
            };

            // The time is taken after the read, so that all renewals in the sample are older.
            observer.update(&node, timer).await;
            let is_known_table = observer.ages.record(scan.last_number, &scan.checkpoints);
            let Some(command) = scan.command.filter(|_| is_known_table) else {
                max_leases = LEASES_MAX;
                continue;
            };

            // After an error, the next round finds the same leases.
            if let Err(WriteError::TooLarge { bytes, max }) = node.write(command).await {
                // Ids differ in their length, so the next command aims at half of the limit.
                max_leases = (scan.leases.saturating_mul(max / 2) / bytes).max(1);
            }
        }
    }

    /// Lets the task show its samples in `ages`.
    pub(crate) fn with_ages(self, ages: SharedAges) -> Self {
        Self { ages, ..self }
    }
}

impl<S: StateMachine> fmt::Debug for Expiry<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Expiry")
            .field("restarts_at_elections", &self.restarts_at_elections)
            .finish_non_exhaustive()
    }
}

/// The ages as of the last read, from which a member tells the time that a lease has left.
pub(crate) type SharedAges = Arc<Mutex<Ages>>;

/// Keeps the ages current.
struct Observer {
    clock: WorkingClock,
    ages: Ages,
    /// The length of the present outage, or zero.
    outage: Duration,
    term: Term,
}

impl Observer {
    async fn update<S: StateMachine>(&mut self, node: &Node<S>, timer: &impl Timer) {
        self.ages.pass(self.clock.update(node, timer).await);
    }

    /// Begins the grace periods after an outage or an election.
    fn check_outage(&mut self, term: Term, restarts_at_elections: bool) {
        let lost = self.clock.take_lost();
        self.outage = if lost > JITTER_MAX { self.outage + lost } else { Duration::ZERO };
        let has_election = term != self.term;
        self.term = term;

        if self.outage >= LONG_OUTAGE || (has_election && restarts_at_elections) {
            self.ages.begin_full_grace();
        } else if has_election || !self.outage.is_zero() {
            self.ages.begin_reconnect_grace();
        }
    }
}

/// The leases of a state. It keeps the types of their ids and values out of [`Expiry`].
trait Table<S: StateMachine>: Send + Sync {
    /// Finds the leases that have had their number for their whole step.
    fn scan(&self, state: &S, query: &Query) -> Scan<S::Command>;
}

struct Query {
    ages: Ages,
    max_leases: usize,
}

/// The result of one read of the state.
struct Scan<C> {
    last_number: u64,
    checkpoints: Checkpoints,
    /// The number of leases in `command`.
    leases: usize,
    command: Option<C>,
}

struct Access<L, C> {
    leases: L,
    command: C,
}

impl<S: StateMachine, K: Clone + Ord, V: Clone> Table<S>
    for Access<fn(&S) -> &Leases<K, V>, fn(Vec<Due<K>>) -> S::Command>
{
    fn scan(&self, state: &S, Query { ages, max_leases }: &Query) -> Scan<S::Command> {
        let leases = (self.leases)(state);
        let mut due = Vec::new();
        // The checkpoint of a number covers the lower ones, so one lease of each age is enough.
        let mut newest_by_age: BTreeMap<Duration, Step<'_, K>> = BTreeMap::new();
        for step in leases.steps() {
            let Some(age) = ages.of(step.number) else { continue };
            if ages.due_in(step.number, step.duration).is_zero() {
                due.push(Due { id: step.id.clone(), number: step.number });
            } else if ages.is_inherited(step.number)
                && newest_by_age.get(&age).is_none_or(|newest| newest.number < step.number)
            {
                // Only leases from before this task get checkpoints, so a stable cluster has none.
                newest_by_age.insert(age, step);
            }
            if due.len() == *max_leases {
                break;
            }
        }

        for (age, Step { id, number, .. }) in newest_by_age {
            if age >= leases.checkpoints.age_of(number) + CHECKPOINT_INTERVAL {
                due.push(Due { id: id.clone(), number: Checkpoints::encode(number, age) });
            }
        }
        due.truncate(*max_leases);

        Scan {
            last_number: leases.last_number,
            checkpoints: leases.checkpoints.clone(),
            leases: due.len(),
            command: (!due.is_empty()).then(|| (self.command)(due)),
        }
    }
}

/// The time between two reads.
const INTERVAL: Duration = Duration::from_secs(1);

/// A restart loses up to this much of the age of a lease.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(2);

/// Longer than an election.
const LONG_OUTAGE: Duration = Duration::from_secs(5);

/// The clock may lose this much in an interval without an outage.
const JITTER_MAX: Duration = Duration::from_millis(250);

/// The number of leases in one command. With numbers as ids, it stays below 1 MiB.
const LEASES_MAX: usize = 10_000;
