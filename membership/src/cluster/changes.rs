//! The changes of a cluster as a stream, and the queue that limits its memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_core::Stream;

use super::feed::Reader;
use crate::{Change, NodeId};

/// The stream of [`Cluster::changes`](crate::Cluster::changes). It works on any runtime.
///
/// The stream begins with [`Change::Up`] and the keys of each present member, the local node first
/// unless it has left. It ends after the last change of a `Cluster` that was dropped.
///
/// # Slow readers
///
/// A reader never delays the member. If it is more than 4,096 changes behind, the waiting changes
/// of each member are merged. These rules hold for every reader:
///
/// - Applied in order, the changes give the present members and keys.
/// - `Up` and `Down` of a member alternate, and its other changes are between them.
/// - The last `Down` of a member that is not up has its real [`Cause`](crate::Cause).
///
/// Merging skips replaced values, and repeated failures of one member. Of the members whose `Up`
/// and `Down` are both still waiting, it keeps 4,096. Memory is therefore proportional to the
/// members and their keys, however long the reader pauses.
#[must_use = "a stream does nothing unless it is read"]
pub struct Changes(pub(super) Reader<Backlog>);

impl Changes {
    /// Waits for the next change. Returns `None` once the `Cluster` is dropped. Dropping the future
    /// loses no change.
    pub async fn next(&mut self) -> Option<Change> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Changes {
    type Item = Change;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change>> {
        self.0.poll(cx, Backlog::pop)
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").finish_non_exhaustive()
    }
}

/// The changes that one reader has not taken yet.
#[derive(Default)]
pub(super) struct Backlog {
    queue: VecDeque<Change>,
    /// The length after the last merge. The next merge waits for twice as many changes.
    merged_length: usize,
    /// The keys that the reader holds. Only their removals must survive a merge.
    read_keys: BTreeMap<NodeId, BTreeSet<String>>,
}

impl Backlog {
    pub(super) fn push(&mut self, change: Change) {
        self.queue.push_back(change);
        if self.queue.len() > EXACT_CHANGES.max(2 * self.merged_length) {
            self.merge();
        }
    }

    fn pop(&mut self) -> Option<Change> {
        let change = self.queue.pop_front()?;
        match &change {
            Change::Key { node, key, value } => {
                let keys = self.read_keys.entry(*node).or_default();
                if value.is_some() {
                    keys.insert(key.clone());
                } else {
                    keys.remove(key);
                }
            }
            Change::Down { member, .. } => {
                self.read_keys.remove(&member.node);
            }
            Change::Up(_) | Change::Updated(_) => {}
        }
        Some(change)
    }

    fn merge(&mut self) {
        let mut by_node: BTreeMap<NodeId, Summary> = BTreeMap::new();
        for (position, change) in self.queue.drain(..).enumerate() {
            let first = || Summary { position, ..Summary::default() };
            by_node.entry(node_of(&change)).or_insert_with(first).add(change);
        }
        let mut summaries: Vec<_> = by_node.into_iter().collect();
        // The local node stays first, and so does the `Up` that completes a restart.
        summaries.sort_unstable_by_key(|(_, summary)| summary.position);
        let mut transients = 0;
        for (node, summary) in summaries {
            if summary.first_down.is_none() && summary.last_down.is_some() {
                transients += 1;
                if transients > TRANSIENTS_MAX {
                    continue;
                }
            }
            let Summary { first_down, up, updated, keys, last_down, .. } = summary;
            // After an `Up`, the reader holds no keys of the member.
            let read_keys = if up.is_some() { None } else { self.read_keys.get(&node) };
            self.queue.extend([first_down, up, updated, last_down].into_iter().flatten());
            for (key, value) in keys {
                if value.is_some() || read_keys.is_some_and(|keys| keys.contains(&key)) {
                    self.queue.push_back(Change::Key { node, key, value });
                }
            }
        }
        self.merged_length = self.queue.len();
    }
}

/// The net effect of the waiting changes of one member.
#[derive(Default)]
struct Summary {
    /// The place of the first of these changes in the queue.
    position: usize,
    /// The end of the process that the reader knows.
    first_down: Option<Change>,
    /// The last `Up`.
    up: Option<Change>,
    updated: Option<Change>,
    keys: BTreeMap<String, Option<Bytes>>,
    /// The `Down` after `up`.
    last_down: Option<Change>,
}

impl Summary {
    fn add(&mut self, change: Change) {
        match change {
            Change::Up(_) => {
                self.up = Some(change);
                self.last_down = None;
            }
            Change::Updated(_) => self.updated = Some(change),
            Change::Key { key, value, .. } => {
                self.keys.insert(key, value);
            }
            Change::Down { .. } => {
                self.updated = None;
                self.keys.clear();
                if self.up.is_some() {
                    self.last_down = Some(change);
                } else {
                    self.first_down = Some(change);
                }
            }
        }
    }
}

const fn node_of(change: &Change) -> NodeId {
    match change {
        Change::Up(member) | Change::Updated(member) | Change::Down { member, .. } => member.node,
        Change::Key { node, .. } => *node,
    }
}

/// A reader that is at most this many changes behind gets each of them.
const EXACT_CHANGES: usize = 4096;

/// The number of members that a merge keeps although they came and went unread.
const TRANSIENTS_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use quorate_core::SplitMix64;

    use super::*;
    use crate::{Cause, Member, State};

    /// The state that a reader builds.
    #[derive(Debug, Default, PartialEq)]
    struct View {
        up: BTreeMap<NodeId, (Member, BTreeMap<String, Bytes>)>,
        down: BTreeMap<NodeId, Cause>,
    }

    impl View {
        fn apply(&mut self, change: Change) {
            let node = node_of(&change);
            assert_eq!(self.up.contains_key(&node), !matches!(change, Change::Up(_)), "{change}");
            match change {
                Change::Up(member) => {
                    self.down.remove(&node);
                    self.up.insert(node, (member, BTreeMap::new()));
                }
                Change::Updated(member) => self.up.get_mut(&node).unwrap().0 = member,
                Change::Down { cause, .. } => {
                    self.up.remove(&node);
                    self.down.insert(node, cause);
                }
                Change::Key { key, value, .. } => {
                    let keys = &mut self.up.get_mut(&node).unwrap().1;
                    keys.remove(&key);
                    keys.extend(value.map(|value| (key, value)));
                }
            }
        }
    }

    fn member(node: NodeId, generation: u64) -> Member {
        let address = ([127, 0, 0, 1], 1).into();
        let metadata = Bytes::new();
        Member {
            node,
            address,
            metadata,
            state: State::Alive,
            generation,
            incarnation: 0,
            named: None,
        }
    }

    #[test]
    fn merged_changes_give_the_same_members_keys_and_causes() {
        for seed in 0..500 {
            let mut random = SplitMix64::new(seed);
            let mut backlog = Backlog::default();
            let mut real = View::default();
            let mut read = View::default();
            for step in 0..100 {
                let node = NodeId(random.below(3));
                let member = member(node, step);
                let key = random.below(3).to_string();
                let change = match random.below(12) {
                    _ if !real.up.contains_key(&node) => Change::Up(member),
                    0 => Change::Down { member, cause: Cause::Failed },
                    1 => Change::Down { member, cause: Cause::Left },
                    2 => Change::Updated(member),
                    3..7 => Change::Key { node, key, value: None },
                    _ => Change::Key { node, key, value: Some(step.to_string().into()) },
                };
                real.apply(change.clone());
                backlog.push(change);
                match random.below(4) {
                    0 => backlog.merge(),
                    1 => {}
                    _ => read.apply(backlog.pop().unwrap()),
                }
            }
            while let Some(change) = backlog.pop() {
                read.apply(change);
            }
            assert_eq!(read, real, "seed {seed}");
        }
    }

    #[test]
    fn endless_new_members_and_keys_take_limited_memory() {
        let mut backlog = Backlog::default();
        backlog.push(Change::Up(member(NodeId(0), 0)));
        backlog.pop();
        for id in 1..30_000 {
            backlog.push(Change::Up(member(NodeId(id), 0)));
            backlog.push(Change::Down { member: member(NodeId(id), 0), cause: Cause::Left });
            for value in [Some(Bytes::new()), None] {
                backlog.push(Change::Key { node: NodeId(0), key: id.to_string(), value });
            }
            assert!(backlog.queue.len() <= 4 * TRANSIENTS_MAX + 4);
        }
    }
}
