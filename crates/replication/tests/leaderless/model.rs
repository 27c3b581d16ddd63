//! An exhaustive search of an abstract store with one key, whose replicas change.
//!
//! A client writes the key and then deletes it, while the layouts of a schedule are committed.
//! Nodes adopt them late or skip them, and coordinators use any old layout. The model shares no
//! code with the store. It shows that the rules of a move suffice, and that each one is needed.

use std::collections::BTreeSet;

#[test]
#[ignore = "campaign"]
fn quorums_overlap_at_every_moment_of_a_move_and_no_deleted_value_returns() {
    for schedule in SCHEDULES {
        assert_eq!(Model { schedule, without: None }.search(), Ok(()), "{schedule:?}");
    }
}

#[test]
fn each_rule_of_a_move_is_needed() {
    for (rule, violation) in [
        (Rule::WritesReachTheTarget, Violation::LostWrite),
        (Rule::ReadsAskCurrentReplicas, Violation::LostWrite),
        (Rule::OldCoordinatorsAreFenced, Violation::LostWrite),
        (Rule::SourcesKnowTheMove, Violation::LostWrite),
        (Rule::GainedKeysBeginEmpty, Violation::DeletedValue),
    ] {
        let finds = |schedule| Model { schedule, without: Some(rule) }.search() == Err(violation);
        assert!(SCHEDULES.into_iter().any(finds), "{rule:?}");
    }
}

struct Model {
    /// The layouts, by version.
    schedule: &'static [Layout],
    without: Option<Rule>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Rule {
    WritesReachTheTarget,
    ReadsAskCurrentReplicas,
    OldCoordinatorsAreFenced,
    SourcesKnowTheMove,
    GainedKeysBeginEmpty,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Violation {
    LostWrite,
    DeletedValue,
    /// The search never reached the last layout with the tombstone removed, so it proves little.
    Unfinished,
}

/// Outside of a move, both sets are equal.
#[derive(Clone, Copy, Debug)]
struct Layout {
    current: Nodes,
    target: Nodes,
}

/// One bit for each node.
type Nodes = u8;

#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
struct State {
    committed: usize,
    nodes: [Node; NODES],
    acknowledged: Value,
    /// The layout of the coordinator of the next write, and the nodes that have confirmed it.
    write_version: usize,
    holders: Nodes,
    is_swept: bool,
}

#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
struct Node {
    version: usize,
    value: Value,
    /// The current replicas from which this node has yet to copy.
    sources: Nodes,
}

/// A merge keeps the greater value.
#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
enum Value {
    #[default]
    Absent,
    Written,
    Deleted,
}

impl Model {
    fn search(&self) -> Result<(), Violation> {
        let mut seen = BTreeSet::from([State::default()]);
        let mut open = vec![State::default()];
        while let Some(state) = open.pop() {
            self.check_reads(&state)?;

            let mut next = vec![self.commit(state), self.sweep(state), Self::retry(state)];
            for node in 0..NODES {
                next.extend([self.write(state, node), self.copy(state, node)]);
                let newer = state.nodes[node].version + 1..=state.committed;
                next.extend(newer.map(|version| Some(self.adopt(state, node, version))));
            }
            open.extend(next.into_iter().flatten().filter(|state| seen.insert(*state)));
        }

        let is_final = |state: &State| state.is_swept && state.committed + 1 == self.schedule.len();
        if seen.iter().any(is_final) { Ok(()) } else { Err(Violation::Unfinished) }
    }

    /// Looks for a quorum, under any layout, whose answers are wrong.
    fn check_reads(&self, state: &State) -> Result<(), Violation> {
        for (version, layout) in self.schedule[..=state.committed].iter().enumerate() {
            let asked = state.select(|node| self.answers(node, version)) & layout.replicas();
            let is_quorum = |nodes| {
                is_majority(nodes, layout.target)
                    && (is_majority(nodes, layout.current)
                        || self.lacks(Rule::ReadsAskCurrentReplicas))
            };

            let outdated = asked & state.select(|node| node.value < state.acknowledged);
            let written = asked & state.select(|node| node.value == Value::Written);
            if state.acknowledged == Value::Deleted && written != 0 && is_quorum(outdated) {
                let violation =
                    if state.is_swept { Violation::DeletedValue } else { Violation::LostWrite };
                return Err(violation);
            }
            if !state.is_swept && is_quorum(outdated) {
                return Err(Violation::LostWrite);
            }
        }
        Ok(())
    }

    /// Commits the next layout. Only the finish of a move waits for anything.
    fn commit(&self, mut state: State) -> Option<State> {
        let layout = self.schedule[state.committed];
        let next = self.schedule.get(state.committed + 1)?;
        let copied = state.select(|node| node.version == state.committed && node.sources == 0);
        if next.current != layout.current && layout.target & !copied != 0 {
            return None;
        }
        state.committed += 1;
        Some(state)
    }

    fn adopt(&self, mut state: State, node: usize, version: usize) -> State {
        let Layout { current, target } = self.schedule[version];
        let kept = if self.lacks(Rule::GainedKeysBeginEmpty) { current | target } else { current };
        let value = if has(kept, node) { state.nodes[node].value } else { Value::Absent };
        let must_copy = current != target && has(target, node);
        let sources = if must_copy { current & !(1 << node) } else { 0 };
        state.nodes[node] = Node { version, value, sources };
        state
    }

    fn copy(&self, mut state: State, node: usize) -> Option<State> {
        let index = state.nodes[node].sources.checked_ilog2()?;
        let source = state.nodes[index as usize];
        let node = &mut state.nodes[node];
        if source.version != node.version && !self.lacks(Rule::SourcesKnowTheMove) {
            return None;
        }
        node.value = node.value.max(source.value);
        node.sources &= !(1 << index);
        Some(state)
    }

    /// Delivers the write or the deletion to one node.
    fn write(&self, mut state: State, node: usize) -> Option<State> {
        let value = match state.acknowledged {
            Value::Absent => Value::Written,
            Value::Written => Value::Deleted,
            Value::Deleted => return None,
        };
        let layout = self.schedule[state.write_version];
        if !has(layout.replicas(), node) || !self.answers(&state.nodes[node], state.write_version) {
            return None;
        }

        state.nodes[node].value = value;
        state.holders |= 1 << node;
        if is_majority(state.holders, layout.current)
            && (is_majority(state.holders, layout.target) || self.lacks(Rule::WritesReachTheTarget))
        {
            state = State { acknowledged: value, write_version: 0, holders: 0, ..state };
        }
        Some(state)
    }

    /// Lets the coordinator count again under a newer layout.
    fn retry(state: State) -> Option<State> {
        if state.write_version == state.committed || state.acknowledged == Value::Deleted {
            return None;
        }
        Some(State { write_version: state.write_version + 1, holders: 0, ..state })
    }

    /// Spreads the tombstone to all replicas of a layout without a move, and removes it.
    fn sweep(&self, mut state: State) -> Option<State> {
        let is_shared = |(version, layout): &(usize, &Layout)| {
            let adopters = state.select(|node| node.version == *version);
            layout.current == layout.target && layout.current & !adopters == 0
        };
        let (_, layout) = self.schedule.iter().enumerate().find(is_shared)?;
        if state.acknowledged != Value::Deleted || state.is_swept {
            return None;
        }

        for node in (0..NODES).filter(|node| has(layout.current, *node)) {
            state.nodes[node].value = Value::Absent;
        }
        state.is_swept = true;
        Some(state)
    }

    fn answers(&self, node: &Node, version: usize) -> bool {
        node.version == version
            || (node.version > version && self.lacks(Rule::OldCoordinatorsAreFenced))
    }

    fn lacks(&self, rule: Rule) -> bool {
        self.without == Some(rule)
    }
}

impl State {
    fn select(&self, is_chosen: impl Fn(&Node) -> bool) -> Nodes {
        (0..NODES).filter(|node| is_chosen(&self.nodes[*node])).map(|node| 1 << node).sum()
    }
}

impl Layout {
    const fn replicas(self) -> Nodes {
        self.current | self.target
    }
}

const fn has(nodes: Nodes, node: usize) -> bool {
    nodes >> node & 1 == 1
}

const fn is_majority(nodes: Nodes, of: Nodes) -> bool {
    2 * (nodes & of).count_ones() > of.count_ones()
}

const fn stable(nodes: Nodes) -> Layout {
    Layout { current: nodes, target: nodes }
}

const fn moving(current: Nodes, target: Nodes) -> Layout {
    Layout { current, target }
}

const NODES: usize = 4;

const SCHEDULES: [&[Layout]; 3] = [
    // The replication factor rises from 1 to 3, and falls again.
    &[stable(0b0001), moving(0b0001, 0b1110), stable(0b1110), moving(0b1110, 0b1), stable(0b1)],
    // A node replaces another, which then returns.
    &[stable(0b0111), moving(0b0111, 0b1110), stable(0b1110), moving(0b1110, 0b0111)],
    // A move is canceled, and begins again.
    &[
        stable(0b0111),
        moving(0b0111, 0b1000),
        stable(0b0111),
        moving(0b111, 0b1000),
        stable(0b1000),
    ],
];
