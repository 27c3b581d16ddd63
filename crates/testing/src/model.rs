//! The model: a copy of the user's state that applies the log, and never fails.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::{StateMachine, internal};
use quorate_sim::Draw;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::finding::{DETERMINISTIC, Finding, READ_BACK, SNAPSHOTS, guarded};
use crate::tree::{Tree, Unwritable};

/// The correct results of one run.
pub(crate) struct Model<S: StateMachine> {
    pub(crate) rules: Arc<Rules<S>>,
    pub(crate) totals: Arc<Mutex<Totals>>,
    state: S,
    /// The commands in the order of the log.
    pub(crate) log: Vec<Entry>,
    /// The view at each position, from 0.
    pub(crate) views: Vec<View>,
    /// Covers all commands in `log`.
    log_hash: DefaultHasher,
}

/// The closures of the user.
pub(crate) struct Rules<S: StateMachine> {
    pub(crate) command: DrawCommand<S>,
    pub(crate) invariants: Vec<Named<S, bool>>,
    pub(crate) queries: Vec<Named<S, Result<Tree, Unwritable>>>,
}

type DrawCommand<S> = Box<dyn Fn(&mut Draw, &S) -> <S as StateMachine>::Command + Send + Sync>;
type Named<S, R> = (&'static str, Box<dyn Fn(&S) -> R + Send + Sync>);

/// A command as nodes store it, and as reports show it.
pub(crate) struct Entry {
    pub(crate) bytes: Bytes,
    pub(crate) text: String,
}

/// Everything that clients can see of a node at one position.
pub(crate) struct View {
    /// `None` after a start or a snapshot.
    pub(crate) answer: Option<Tree>,
    state: Tree,
    queries: Vec<Tree>,
}

/// The facts that all runs of a test share.
#[derive(Default)]
pub(crate) struct Totals {
    runs: u64,
    commands: u64,
    has_changed: bool,
    pub(crate) restarts: u64,
    pub(crate) restores: u64,
    /// The seeds that run again a second later.
    pub(crate) first_seeds: BTreeSet<u64>,
    /// The digest of the view after each log, by the hash of that log.
    results: BTreeMap<u64, u64>,
}

impl<S: StateMachine> Model<S> {
    pub(crate) fn new(rules: Arc<Rules<S>>, totals: Arc<Mutex<Totals>>) -> Result<Self, Finding> {
        totals.lock().runs += 1;
        let state = S::default();
        rules.check_invariants(&state, "in the default state")?;
        let views = vec![rules.view(&state, None)?];
        Ok(Self { rules, totals, state, log: Vec::new(), views, log_hash: DefaultHasher::new() })
    }

    /// Applies the next command. `original` is the value of which `entry` is the stored form.
    pub(crate) fn push(&mut self, entry: Entry, original: S::Command) -> Result<(), Finding> {
        entry.bytes.hash(&mut self.log_hash);
        self.log.push(entry);
        let position = self.log.len();
        let before = self.state.clone();
        let answer = self.log[position - 1].apply_to(&mut self.state, position)?;
        internal::encode_value(&answer).map_err(|why| {
            Finding::new(READ_BACK, format!("the answer to command {position} is lost: {why}"))
        })?;
        self.views.push(self.rules.view(&self.state, Some(&answer))?);
        self.rules.check_invariants(&self.state, &format!("after command {position}"))?;
        self.check_clone(&before)?;
        self.check_original(&before, original)?;
        let mut totals = self.totals.lock();
        totals.commands += 1;
        totals.has_changed |= self.views[position].state != self.views[0].state;
        Ok(())
    }

    /// Compares the last result with that of an earlier run with the same log.
    pub(crate) fn check_earlier_runs(&self) -> Result<(), Finding> {
        let position = self.log.len();
        let view = &self.views[position];
        let digest = view.state.digest().wrapping_add(view.answer.as_ref().map_or(0, Tree::digest));
        let log = self.log_hash.finish();
        let results = &mut self.totals.lock().results;
        if results.len() < RESULTS_MAX {
            results.entry(log).or_insert(digest);
        }
        if results.get(&log).is_none_or(|earlier| *earlier == digest) {
            return Ok(());
        }
        Err(nondeterministic(&format!(
            "command {position} had another result when the same commands were applied earlier; \
             the state is now {}",
            view.state.brief()
        )))
    }

    /// Describes the first difference between another copy and the model at `position`.
    pub(crate) fn difference(
        &self,
        position: usize,
        state: &S,
        answer: Option<&S::Answer>,
    ) -> Result<Option<String>, Finding> {
        let found = self.rules.view(state, answer)?;
        let expected = &self.views[position];
        if let (Some(answer), Some(found), Some(expected)) =
            (answer, &found.answer, &expected.answer)
            && !is_equal(answer, found, expected)
        {
            return Ok(found.difference(expected, "answer"));
        }
        if !is_equal(state, &found.state, &expected.state) {
            return Ok(found.state.difference(&expected.state, "state"));
        }
        let results = found.queries.iter().zip(&expected.queries);
        let mut results = self.rules.queries.iter().zip(results);
        Ok(results.find_map(|((name, _), (found, expected))| found.difference(expected, name)))
    }

    /// Returns whether new copies that read no snapshot agree with the model at `position`.
    pub(crate) fn is_repeatable(&self, position: usize) -> bool {
        let replay = || {
            let mut state = S::default();
            let mut answer = None;
            for (index, entry) in self.log[..position].iter().enumerate() {
                answer = Some(entry.apply_to(&mut state, index + 1)?);
            }
            self.difference(position, &state, answer.as_ref())
        };
        (0..TRIES).all(|_| matches!(replay(), Ok(None)))
    }

    /// A node encodes a clone on another thread, while it applies further commands.
    fn check_clone(&self, before: &S) -> Result<(), Finding> {
        let position = self.log.len() - 1;
        let found = state_tree(before)?;
        let expected = &self.views[position].state;
        if is_equal(before, &found, expected) {
            return Ok(());
        }
        let why = format!(
            "in a clone from before command {}, {}\n  Snapshots are made from clones. Let `Clone` \
             copy all data, and share nothing that `apply` changes.",
            position + 1,
            found.difference(expected, "state").unwrap_or_default()
        );
        Err(Finding::new(SNAPSHOTS, why))
    }

    /// All nodes apply the stored form, so they agree even if it lacks a part of the command.
    fn check_original(&self, before: &S, original: S::Command) -> Result<(), Finding> {
        let position = self.log.len();
        let mut state = before.clone();
        let answer = guarded(&format!("command {position}"), || Ok(state.apply(original)))?;
        let Some(difference) = self.difference(position, &state, Some(&answer))? else {
            return Ok(());
        };
        if !self.is_repeatable(position) {
            let why = format!("when another copy applies command {position}, {difference}");
            return Err(nondeterministic(&why));
        }
        let why = format!(
            "if command {position} is applied without being stored, {difference}\n  Look for \
             `#[serde(skip)]` in the command, and for a rare random choice in \
             `apply`."
        );
        Err(Finding::new(READ_BACK, why))
    }
}

impl<S: StateMachine> Rules<S> {
    pub(crate) fn check_invariants(&self, state: &S, when: &str) -> Result<(), Finding> {
        for (name, holds) in &self.invariants {
            if !guarded(&format!("the invariant `{name}`"), || Ok(holds(state)))? {
                let state = state_tree(state)?.brief();
                return Err(Finding::new(name, format!("the invariant is false {when}: {state}")));
            }
        }
        Ok(())
    }

    fn view(&self, state: &S, answer: Option<&S::Answer>) -> Result<View, Finding> {
        let unwritable = |why| Finding::new(READ_BACK, format!("an answer {why}"));
        let answer = answer.map(Tree::of).transpose().map_err(unwritable)?;
        let queries = self.queries.iter().map(|(_, read)| read(state).map_err(unwritable));
        Ok(View { answer, state: state_tree(state)?, queries: queries.collect::<Result<_, _>>()? })
    }
}

impl Entry {
    pub(crate) fn apply_to<S: StateMachine>(
        &self,
        state: &mut S,
        position: usize,
    ) -> Result<S::Answer, Finding> {
        let command = internal::decode_value(&self.bytes)
            .map_err(|why| Finding::new(READ_BACK, format!("command {position}: {why}")))?;
        guarded(&format!("command {position}"), || Ok(state.apply(command)))
    }
}

impl Totals {
    pub(crate) fn note_seed(&mut self, seed: u64) {
        if self.first_seeds.len() < REPEATED_SEEDS {
            self.first_seeds.insert(seed);
        }
    }

    /// Returns why the runs prove nothing, if that is so.
    pub(crate) const fn gap(&self) -> Option<&'static str> {
        if self.runs == 0 {
            Some("the range of seeds is empty")
        } else if !self.has_changed {
            Some("no command has changed the stored state: draw commands that it accepts")
        } else if self.restores == 0 {
            Some("no node has read a snapshot: use more seeds, or a longer time")
        } else {
            None
        }
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { runs, commands, restarts, restores, .. } = self;
        write!(f, "{runs} runs pass: {commands} commands, {restarts} restarts, ")?;
        write!(f, "{restores} snapshots read")
    }
}

pub(crate) fn nondeterministic(why: &str) -> Finding {
    let why = format!(
        "{why}\n  Look for a clock, a random number, a static, or the order of a `HashMap` or \
         `HashSet`. Put times and random numbers into the command, and use a `BTreeMap`."
    );
    Finding::new(DETERMINISTIC, why)
}

fn state_tree(state: &impl Serialize) -> Result<Tree, Finding> {
    Tree::of(state).map_err(|why| Finding::new(SNAPSHOTS, format!("the state {why}")))
}

/// Compares `found`, the tree of `value`, with `expected`.
///
/// A custom serializer can write a hash table as a list. Its order then varies between the copies
/// that are read back, and does not count.
fn is_equal<T: Serialize + DeserializeOwned + Send>(
    value: &T,
    found: &Tree,
    expected: &Tree,
) -> bool {
    if found == expected {
        return true;
    }
    if found.digest() != expected.digest() {
        return false;
    }
    let Ok(bytes) = internal::encode_value(value) else { return false };
    let read_back = || Tree::of(&internal::decode_value::<T>(&bytes).ok()?).ok();
    let copies: Vec<Tree> = (0..TRIES).filter_map(|_| read_back()).collect();
    found.matches(expected, &Vec::from_iter(&copies))
}

/// A hash table of two entries does not have the same order so many times by chance.
const TRIES: usize = 64;

/// Enough for the first runs, in a few megabytes.
const RESULTS_MAX: usize = 1 << 17;

/// Together, so many runs have several hundred commands.
const REPEATED_SEEDS: usize = 5;
