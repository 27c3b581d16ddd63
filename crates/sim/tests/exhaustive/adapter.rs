//! Runs a [`Protocol`] in the model checker `stateright`, which explores all runs of a small scope.
//!
//! A step delivers a message in any order, loses one, reports writes as durable, runs a deadline at
//! any time, or crashes a node, which restarts from its durable records. Time is not part of a
//! state, so all possible timings are covered.

use std::fmt::{self, Debug, Display, Write as _};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use quorate_core::{Instant, NodeId, Output, Protocol, WriteId};
use stateright::{Checker as _, Model, Property};

/// The system to explore, and its limits.
pub(crate) trait Scope: Clone + Debug + Sync + Send + 'static {
    /// The protocol. It must not use fetches.
    type Core: Protocol<
            Message: Clone + Debug + Display + PartialEq + Send + Sync,
            Record: Clone + Debug + Display + PartialEq + Send + Sync,
        > + Clone
        + Debug
        + Send
        + Sync;

    /// Returns the number of nodes.
    fn nodes(&self) -> u64;

    /// Returns the maximum numbers of handled deadlines, crashes and lost messages.
    fn limits(&self) -> Limits;

    /// Starts a node from its durable records.
    fn start(&self, id: NodeId, records: &[RecordOf<Self>], now: Instant) -> Self::Core;

    /// Gives a core its commands before the first step.
    fn command(&self, core: &mut Self::Core) {
        _ = core;
    }

    /// Returns whether all nodes are equal. Then only the first node runs the first deadline.
    fn is_symmetric(&self) -> bool {
        false
    }

    /// Returns whether the message is relevant. Others are always lost.
    fn carries(&self, message: &MessageOf<Self>) -> bool {
        _ = message;
        true
    }

    /// Structs in the debug text of a core whose values do not distinguish states.
    const IGNORED: &'static [&'static str] = &[];

    /// Returns whether the law holds.
    fn holds(&self, cores: &[Self::Core]) -> bool;

    /// Returns whether the goal of the scope is reached.
    fn is_reached(&self, cores: &[Self::Core]) -> bool;

    /// Returns whether to explore the states after this one.
    fn is_within(&self, cores: &[Self::Core]) -> bool;
}

type MessageOf<S> = <<S as Scope>::Core as Protocol>::Message;
type RecordOf<S> = <<S as Scope>::Core as Protocol>::Record;

/// How often each kind of event may occur.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Limits {
    pub(crate) timeouts: u8,
    pub(crate) crashes: u8,
    pub(crate) losses: u8,
}

/// The model of a scope.
pub(crate) struct All<S>(pub(crate) S);

/// All nodes, and the messages between them.
#[derive(Clone, Debug)]
pub(crate) struct Global<S: Scope> {
    pub(crate) cores: Vec<S::Core>,
    disks: Vec<Disk<RecordOf<S>>>,
    /// The messages, sorted by their text. Equal messages are kept only once.
    network: Vec<Said<MessageOf<S>>>,
    left: Limits,
    /// For each node, a [`digest`] of the relevant state of its core and its disk.
    views: Vec<u64>,
}

/// A message in transit.
#[derive(Clone, Debug)]
struct Said<M> {
    from: NodeId,
    to: NodeId,
    message: M,
    /// The text, which decides about the order.
    text: Arc<str>,
    /// A [`digest`] of the complete message, to compare states.
    detail: u64,
}

#[derive(Clone, Debug)]
struct Disk<R> {
    durable: Vec<R>,
    pending: Vec<(WriteId, R)>,
    now: Instant,
}

impl<S: Scope> Hash for Global<S> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.left, &self.views).hash(state);
        self.network.iter().for_each(|said| said.detail.hash(state));
    }
}

impl<S: Scope> PartialEq for Global<S> {
    fn eq(&self, other: &Self) -> bool {
        let details = |it: &Self| it.network.iter().map(|said| said.detail).collect();
        let (one, two): (Vec<_>, Vec<_>) = (details(self), details(other));
        (self.left, &self.views, one) == (other.left, &other.views, two)
    }
}

/// A step. Nodes and messages are identified by their positions in the state.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Step {
    Deliver(usize),
    Lose(usize),
    Sync(usize),
    TimeOut(usize),
    Crash(usize),
}

impl<S: Scope> Global<S> {
    /// Carries out the outputs of the node at `place`.
    fn drain(&mut self, scope: &S, place: usize) {
        let core = &mut self.cores[place];
        let disk = &mut self.disks[place];
        let from = NodeId(place as u64 + 1);
        while let Some(output) = core.poll_output() {
            match output {
                Output::Send { to, message } => {
                    let is_known =
                        |it: &Said<_>| (it.from, it.to) == (from, to) && it.message == message;
                    if scope.carries(&message) && !self.network.iter().any(is_known) {
                        let text = format!("{from} {to} {message}").into();
                        let detail = digest(format_args!("{from} {to} {message:?}"), &[]);
                        self.network.push(Said { from, to, message, text, detail });
                    }
                }
                Output::Persist { write, record } => disk.pending.push((write, record)),
                Output::Fetch { .. } => panic!("a scope is small enough to need no fetch"),
                Output::Deliver(_) | Output::Event(_) => {}
            }
        }
        self.network.sort_by(|one, other| one.text.cmp(&other.text));
        let Disk { durable, pending, .. } = disk;
        self.views[place] = digest(format_args!("{core:?} {durable:?} {pending:?}"), S::IGNORED);
    }
}

/// Returns a hash of `text`, without the structs that are named in `ignored`. Texts with equal
/// digests are treated as equal. The checker does the same with states.
fn digest(text: fmt::Arguments<'_>, ignored: &[&str]) -> u64 {
    let mut digest = Digest { state: 0, ignored, is_ignoring: false };
    write!(digest, "{text}").expect("a digest accepts every text");
    digest.state
}

/// Hashes each piece of a text as it is formatted, without storing the text. Most of the time of a
/// search is spent here.
struct Digest<'a> {
    state: u64,
    ignored: &'a [&'a str],
    /// Whether the current piece is in an ignored struct. None of them contains another struct.
    is_ignoring: bool,
}

/// An odd number whose bits have no pattern.
const MIX: u64 = 0x9e37_79b9_7f4a_7c15;

impl fmt::Write for Digest<'_> {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        if self.is_ignoring {
            self.is_ignoring = !piece.ends_with('}');
            return Ok(());
        }
        // Tests are hardly optimized, so a plain loop takes a third of the time of iterators.
        let bytes = piece.as_bytes();
        let (mut place, mut word) = (0, 0);
        while place < bytes.len() {
            word = word << 8 | u64::from(bytes[place]);
            place += 1;
            if place % 8 == 0 || place == bytes.len() {
                self.state = (self.state.rotate_left(26) ^ word).wrapping_mul(MIX);
                word = 0;
            }
        }
        let is_name = bytes.first().is_some_and(u8::is_ascii_uppercase);
        self.is_ignoring = is_name && self.ignored.contains(&piece);
        Ok(())
    }
}

impl<S: Scope> Model for All<S> {
    type State = Global<S>;
    type Action = Step;

    fn init_states(&self) -> Vec<Global<S>> {
        let now = Instant::from_nanos(0);
        let ids = (1..=self.0.nodes()).map(NodeId);
        let mut cores: Vec<S::Core> = ids.map(|id| self.0.start(id, &[], now)).collect();
        cores.iter_mut().for_each(|core| self.0.command(core));
        let disks =
            cores.iter().map(|_| Disk { durable: Vec::new(), pending: Vec::new(), now }).collect();
        let left = self.0.limits();
        let views = vec![0; cores.len()];
        let mut state = Global { cores, disks, network: Vec::new(), left, views };
        (0..state.cores.len()).for_each(|place| state.drain(&self.0, place));
        vec![state]
    }

    fn actions(&self, state: &Global<S>, actions: &mut Vec<Step>) {
        let messages = 0..state.network.len();
        actions.extend(messages.clone().map(Step::Deliver));
        if 0 < state.left.losses {
            actions.extend(messages.map(Step::Lose));
        }
        for node in 0..state.cores.len() {
            if !state.disks[node].pending.is_empty() {
                actions.push(Step::Sync(node));
            }
            let is_other = self.0.is_symmetric()
                && 0 < node
                && state.left.timeouts == self.0.limits().timeouts;
            let has_deadline = state.cores[node].poll_timeout().is_some();
            if 0 < state.left.timeouts && has_deadline && !is_other {
                actions.push(Step::TimeOut(node));
            }
            if 0 < state.left.crashes {
                actions.push(Step::Crash(node));
            }
        }
    }

    fn next_state(&self, last: &Global<S>, step: Step) -> Option<Global<S>> {
        let mut state = last.clone();
        let changed = match step {
            Step::Deliver(index) => {
                let Said { from, to, message, .. } = state.network.remove(index);
                let node = usize::try_from(to.0 - 1).ok()?;
                let now = state.disks.get(node)?.now;
                state.cores[node].handle_message(now, from, message);
                node
            }
            Step::Lose(index) => {
                state.left.losses -= 1;
                state.network.remove(index);
                return Some(state);
            }
            Step::Sync(node) => {
                let disk = &mut state.disks[node];
                let last = disk.pending.last()?.0;
                disk.durable.extend(disk.pending.drain(..).map(|(_, record)| record));
                state.cores[node].handle_persisted(disk.now, last);
                node
            }
            Step::TimeOut(node) => {
                state.left.timeouts -= 1;
                let now = &mut state.disks[node].now;
                *now = (*now).max(state.cores[node].poll_timeout()?);
                state.cores[node].handle_timeout(*now);
                node
            }
            Step::Crash(node) => {
                state.left.crashes -= 1;
                let disk = &mut state.disks[node];
                disk.pending.clear();
                let id = NodeId(node as u64 + 1);
                state.cores[node] = self.0.start(id, &disk.durable, disk.now);
                node
            }
        };
        state.drain(&self.0, changed);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("the law holds", |all: &Self, state: &Global<S>| {
                all.0.holds(&state.cores)
            }),
            Property::sometimes("it is reached", |all: &Self, state: &Global<S>| {
                all.0.is_reached(&state.cores)
            }),
        ]
    }

    fn within_boundary(&self, state: &Global<S>) -> bool {
        self.0.is_within(&state.cores)
    }
}

/// Explores all runs, and returns the number of states. It uses a single thread, because equal
/// states may differ in data that their view leaves out: which one is kept must not depend on
/// chance.
///
/// # Panics
///
/// If a run breaks the law, with the steps that lead to it. Also if no run reaches the goal.
pub(crate) fn explore<S: Scope>(scope: S) -> usize {
    let checker = All(scope).checker().threads(1).spawn_bfs().join();
    if let Some(path) = checker.discovery("the law holds") {
        panic!("the law breaks: {:?}", path.into_actions());
    }
    checker.assert_any_discovery("it is reached");
    checker.unique_state_count()
}
