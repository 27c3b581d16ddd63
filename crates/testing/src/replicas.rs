//! The user's state at each node, which is compared with the model after each step.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::{NodeId, StateMachine, internal};
use quorate_sim::Draw;

use crate::finding::{Finding, READ_BACK, SNAPSHOTS, guarded};
use crate::model::{Entry, Model, Rules, Totals, nondeterministic};
use crate::tree::Tree;

/// The states of one run, whatever their type. No step follows a finding.
pub(crate) trait Replicas: Send {
    /// Gives `node` the default state.
    fn start(&mut self, node: NodeId) -> Result<(), Finding>;

    /// Draws the command of a write that has reached `node`, and returns its text.
    fn draw(&mut self, node: NodeId, draw: Draw) -> Result<String, Finding>;

    /// Applies the command of `write`, which takes `node` to `position`.
    fn apply(&mut self, node: NodeId, write: u64, position: usize) -> Result<(), Finding>;

    /// Encodes a snapshot of `node`.
    fn save(&mut self, node: NodeId, position: usize) -> Result<(), Finding>;

    /// Replaces the state of `node` by a snapshot.
    fn restore(&mut self, node: NodeId, position: usize) -> Result<(), Finding>;

    /// Returns the text of the command at `position`.
    fn command(&self, position: usize) -> Option<&str>;

    /// Returns the text of the answer at `position`.
    fn answer(&self, position: usize) -> Option<String>;

    /// Returns the last commands with their answers, each on a new line.
    fn story(&self) -> String;
}

/// The states of the type `S`.
pub(crate) struct States<S: StateMachine> {
    /// An error if the default state already breaks an invariant.
    model: Result<Model<S>, Finding>,
    replicas: BTreeMap<NodeId, Replica<S>>,
    /// The commands that no node has applied yet, by their writes.
    drawn: BTreeMap<u64, (Entry, S::Command)>,
    /// The snapshots by their positions.
    snapshots: BTreeMap<usize, Bytes>,
}

#[derive(Default)]
struct Replica<S> {
    state: S,
    /// The position of the snapshot from which the state descends.
    restored_at: Option<usize>,
}

impl<S: StateMachine> States<S> {
    pub(crate) fn new(rules: Arc<Rules<S>>, totals: Arc<Mutex<Totals>>) -> Self {
        Self {
            model: guarded("the default state", || Model::new(rules, totals)),
            replicas: BTreeMap::new(),
            drawn: BTreeMap::new(),
            snapshots: BTreeMap::new(),
        }
    }

    fn model(&self) -> Result<&Model<S>, Finding> {
        self.model.as_ref().map_err(Finding::clone)
    }

    fn compare(
        &self,
        node: NodeId,
        position: usize,
        answer: Option<&S::Answer>,
    ) -> Result<(), Finding> {
        let model = self.model()?;
        let state = &self.replicas[&node].state;
        let when = match position {
            0 => "before the first command".to_owned(),
            _ => format!("after command {position}"),
        };
        if let Some(difference) = model.difference(position, state, answer)? {
            return self.blame(node, position, &format!("{when}, {difference}"));
        }
        model.rules.check_invariants(state, &when).or_else(|Finding { law, why }| {
            self.blame(node, position, &format!("`{law}` is broken: {why}"))
        })
    }

    /// Fails with the reason for which `node` has a `symptom` that the model has not.
    fn blame(&self, node: NodeId, position: usize, symptom: &str) -> Result<(), Finding> {
        match self.replicas[&node].restored_at {
            Some(restored_at) if self.model()?.is_repeatable(position) => {
                let why = format!(
                    "at {node}, {symptom}\n  {node} has read a snapshot from after command \
                     {restored_at}, and copies that read none agree.\n  Look for a field with \
                     `#[serde(skip)]`: store it, or rebuild it in `Deserialize`."
                );
                Err(Finding::new(SNAPSHOTS, why))
            }
            _ => Err(nondeterministic(&format!("at {node}, {symptom}"))),
        }
    }
}

impl<S: StateMachine> Replicas for States<S> {
    fn start(&mut self, node: NodeId) -> Result<(), Finding> {
        let is_restart = self.replicas.insert(node, Replica::default()).is_some();
        if is_restart {
            self.model()?.totals.lock().restarts += 1;
        }
        self.compare(node, 0, None)
    }

    fn draw(&mut self, node: NodeId, mut draw: Draw) -> Result<String, Finding> {
        let write = draw.id().unique();
        let rules = &self.model()?.rules;
        let state = &self.replicas[&node].state;
        let command =
            guarded("the closure that draws commands", || Ok((rules.command)(&mut draw, state)))?;
        let text = Tree::of(&command).map_or_else(|_| "a command".to_owned(), |it| it.brief());
        let bytes = internal::encode_value(&command)
            .map_err(|why| Finding::new(READ_BACK, format!("nodes refuse {text}: {why}")))?;
        self.drawn.insert(write, (Entry { bytes, text: text.clone() }, command));
        Ok(text)
    }

    fn apply(&mut self, node: NodeId, write: u64, position: usize) -> Result<(), Finding> {
        let model = self.model.as_mut().map_err(|finding| finding.clone())?;
        let is_new = position > model.log.len();
        if let Some((entry, original)) = self.drawn.remove(&write) {
            model.push(entry, original)?;
        }
        let replica = self.replicas.get_mut(&node).expect("a node starts before it applies");
        match model.log[position - 1].apply_to(&mut replica.state, position) {
            Ok(answer) => self.compare(node, position, Some(&answer))?,
            Err(finding) => self.blame(node, position, &finding.why)?,
        }
        // This check is last, because the others can name the field that differs.
        if is_new { self.model()?.check_earlier_runs() } else { Ok(()) }
    }

    fn save(&mut self, node: NodeId, position: usize) -> Result<(), Finding> {
        let bytes =
            internal::encode_snapshot(self.replicas[&node].state.clone()).map_err(|why| {
                let why = format!("{node} cannot write a snapshot after command {position}: {why}");
                Finding::new(SNAPSHOTS, why)
            })?;
        self.snapshots.insert(position, bytes);
        Ok(())
    }

    fn restore(&mut self, node: NodeId, position: usize) -> Result<(), Finding> {
        let state =
            internal::decode_snapshot(self.snapshots[&position].clone()).map_err(|why| {
                let why = format!("{node} cannot read a snapshot after command {position}: {why}");
                Finding::new(SNAPSHOTS, why)
            })?;
        self.replicas.insert(node, Replica { state, restored_at: Some(position) });
        // A snapshot of the default state proves nothing.
        if position > 0 {
            self.model()?.totals.lock().restores += 1;
        }
        self.compare(node, position, None)
    }

    fn command(&self, position: usize) -> Option<&str> {
        Some(&self.model.as_ref().ok()?.log.get(position - 1)?.text)
    }

    fn answer(&self, position: usize) -> Option<String> {
        Some(self.model.as_ref().ok()?.views.get(position)?.answer.as_ref()?.brief())
    }

    fn story(&self) -> String {
        let mut story = String::new();
        let Ok(Model { log, .. }) = &self.model else { return story };
        for (position, entry) in (1..).zip(log).skip(log.len().saturating_sub(COMMANDS_SHOWN)) {
            _ = write!(story, "\n    command {position}: {}", entry.text);
            if let Some(answer) = self.answer(position) {
                _ = write!(story, " -> {answer}");
            }
        }
        story
    }
}

/// Most shrunk runs have fewer commands.
const COMMANDS_SHOWN: usize = 20;
