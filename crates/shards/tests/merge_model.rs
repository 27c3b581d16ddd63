//! Checks every order of the steps of a merge, in a small model.
//!
//! Raft is taken as given: each range has one committed log. The model has one key, which a split
//! gives to a right range, a merge back to the left one, and a second split to a new right one. One
//! node is modeled in full. Its replicas and its catalog lag by any amount, it may get a copy of a
//! range, and a move may take its replica away and bring a new one. A client repeats its writes at
//! any range, and the source repeats its pieces.

use std::collections::{BTreeSet, VecDeque};

#[test]
#[ignore = "campaign"]
fn no_order_of_a_merge_loses_or_repeats_a_write() {
    assert!(explore(Mistake::None).unwrap() > 10_000);
}

#[test]
fn the_model_finds_each_planted_mistake() {
    let cases = [
        (Mistake::FrozenRangeServes, "two ranges serve the key"),
        (Mistake::TableIsDropped, "a write is lost or repeated"),
        (Mistake::LatePieceIsApplied, "a write is lost or repeated"),
        (Mistake::TargetIgnoresLaggingSource, "a replica has wrong data"),
        (Mistake::TargetIgnoresGarbage, "a replica has wrong data"),
        (Mistake::SharedDataAreDiscarded, "a replica has wrong data"),
    ];
    for (mistake, violation) in cases {
        assert_eq!(explore(mistake), Err(violation), "{mistake:?}");
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    None,
    FrozenRangeServes,
    TableIsDropped,
    LatePieceIsApplied,
    TargetIgnoresLaggingSource,
    TargetIgnoresGarbage,
    SharedDataAreDiscarded,
}

/// The state of a range after some entry.
#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
struct Range {
    role: Role,
    count: u8,
    /// One bit for each applied write.
    table: u8,
}

#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
enum Role {
    #[default]
    Serving,
    /// The left range has split the key off to this range.
    Split(usize),
    Frozen,
    Absorbing,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Replica {
    applied: usize,
    space: usize,
}

#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
struct Space {
    count: Option<u8>,
    is_garbage: bool,
}

#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
struct World {
    /// The states of each range, one for each committed entry.
    logs: [Vec<Range>; 3],
    /// One bit for each acknowledged write.
    acknowledged: u8,
    has_merged: bool,
    replicas: [Option<Replica>; 3],
    spaces: Vec<Space>,
    /// Whether the catalog of the node has seen the end of the merge.
    is_source_retired: bool,
}

/// Returns the number of states, or the violation on the shortest path.
fn explore(mistake: Mistake) -> Result<usize, &'static str> {
    let first = World {
        logs: [vec![Range::default()], Vec::new(), Vec::new()],
        acknowledged: 0,
        has_merged: false,
        replicas: [Some(Replica { applied: 0, space: 0 }), None, None],
        spaces: vec![Space { count: Some(0), is_garbage: false }],
        is_source_retired: false,
    };
    let mut seen = BTreeSet::from([first.clone()]);
    let mut queue = VecDeque::from([first]);

    while let Some(world) = queue.pop_front() {
        world.check(mistake)?;
        let mut successors = world.progress(mistake);
        if successors.is_empty() && !world.is_finished() {
            return Err("the node is stuck");
        }
        successors.extend(world.accidents(mistake));

        for next in successors {
            if seen.insert(next.clone()) {
                queue.push_back(next);
            }
        }
    }
    Ok(seen.len())
}

impl World {
    /// Returns the worlds after each step that the protocol takes by itself.
    fn progress(&self, mistake: Mistake) -> Vec<Self> {
        let mut next = vec![
            self.after(|it| it.change_ranges(mistake)),
            self.after(|it| it.retire_source(mistake)),
        ];
        for range in RANGES {
            next.push(self.after(|it| it.apply(range, mistake)));
        }
        for space in 0..self.spaces.len() {
            next.push(self.after(|it| it.sweep(space)));
        }
        next.into_iter().flatten().collect()
    }

    /// Returns the worlds after each step that may or may not happen.
    fn accidents(&self, mistake: Mistake) -> Vec<Self> {
        let mut next = vec![self.after(|it| it.repeat_piece(mistake))];
        for range in RANGES {
            next.extend([1, 2].map(|write| self.after(|it| it.write(range, write, mistake))));
            // The first half of a move. A copy is its second half.
            next.push(self.after(|it| it.remove(range, mistake)));
            for applied in 0..self.logs[range].len() {
                next.push(self.after(|it| it.copy(range, applied, mistake)));
            }
        }
        next.into_iter().flatten().collect()
    }

    fn after(&self, step: impl FnOnce(&mut Self)) -> Option<Self> {
        let mut next = self.clone();
        step(&mut next);
        (next != *self).then_some(next)
    }

    /// Commits the next entry of the splits and the merge.
    fn change_ranges(&mut self, mistake: Mistake) {
        let left = self.last(LEFT);
        let source = self.last(SOURCE);
        match (left.role, source.role) {
            (Role::Serving, _) => {
                let child = if self.has_merged { CHILD } else { SOURCE };
                self.logs[child].push(left);
                self.logs[LEFT].push(Range { role: Role::Split(child), ..left });
            }
            (Role::Split(SOURCE), Role::Serving) => {
                self.logs[SOURCE].push(Range { role: Role::Frozen, ..source });
            }
            (Role::Split(SOURCE), _) => {
                self.logs[LEFT].push(Range { role: Role::Absorbing, count: source.count, ..left });
            }
            (Role::Absorbing, _) => {
                let absorbed = if mistake == Mistake::TableIsDropped { 0 } else { source.table };
                self.logs[LEFT].push(Range {
                    role: Role::Serving,
                    table: left.table | absorbed,
                    ..left
                });
                self.has_merged = true;
            }
            // The second split is the end of the story.
            _ => {}
        }
    }

    /// The epoch of the target has passed, so only a mistake gives this piece an effect.
    fn repeat_piece(&mut self, mistake: Mistake) {
        let repeated = Range { count: self.last(SOURCE).count, ..self.last(LEFT) };
        if mistake == Mistake::LatePieceIsApplied && self.has_merged && repeated != self.last(LEFT)
        {
            self.logs[LEFT].push(repeated);
        }
    }

    fn write(&mut self, range: usize, write: u8, mistake: Mistake) {
        let last = self.last(range);
        if self.serves(range, mistake) && last.table & write == 0 {
            self.logs[range].push(Range {
                count: last.count + 1,
                table: last.table | write,
                ..last
            });
            self.acknowledged |= write;
        }
    }

    /// Applies one entry on the node, to the data in the space of the replica.
    fn apply(&mut self, range: usize, mistake: Mistake) {
        let Some(Replica { applied, space }) = self.replicas[range] else { return };
        let Some(&after) = self.logs[range].get(applied + 1) else { return };
        let before = self.logs[range][applied];
        if after.role == Role::Absorbing && !self.is_prepared(space, mistake) {
            return;
        }
        self.replicas[range] = Some(Replica { applied: applied + 1, space });

        match after.role {
            Role::Split(child)
                if self.replicas[child].is_some()
                    || (child == SOURCE && self.is_source_retired) =>
            {
                self.discard(space, mistake);
            }
            Role::Split(child) => {
                self.replicas[child] = Some(Replica { applied: 0, space });
                if child == CHILD {
                    self.retire_source(mistake);
                }
            }
            Role::Absorbing => self.spaces[space].count = Some(after.count),
            _ if after.count > before.count => *self.spaces[space].count.get_or_insert(0) += 1,
            // The freeze and the last piece change no data.
            _ => {}
        }
    }

    /// The rule of `prepare_space`.
    fn is_prepared(&self, space: usize, mistake: Mistake) -> bool {
        if self.spaces[space].is_garbage && mistake != Mistake::TargetIgnoresGarbage {
            return false;
        }
        mistake == Mistake::TargetIgnoresLaggingSource
            || self.users_of(space).all(|user| user.role == Role::Frozen)
    }

    /// A copy may come from a member that lags too.
    fn copy(&mut self, range: usize, applied: usize, mistake: Mistake) {
        let is_older = self.replicas[range].is_some_and(|replica| replica.applied >= applied);
        if is_older || self.spaces.len() > COPIES_MAX || (range == SOURCE && self.is_source_retired)
        {
            return;
        }
        self.remove(range, mistake);

        let state = self.logs[range][applied];
        self.replicas[range] = Some(Replica { applied, space: self.spaces.len() });
        self.spaces
            .push(Space { count: state.has_data().then_some(state.count), is_garbage: false });
    }

    fn retire_source(&mut self, mistake: Mistake) {
        if self.has_merged {
            self.is_source_retired = true;
            self.remove(SOURCE, mistake);
        }
    }

    fn remove(&mut self, range: usize, mistake: Mistake) {
        if let Some(replica) = self.replicas[range].take()
            && self.logs[range][replica.applied].has_data()
        {
            self.discard(replica.space, mistake);
        }
    }

    fn discard(&mut self, space: usize, mistake: Mistake) {
        if self.users_of(space).next().is_none() || mistake == Mistake::SharedDataAreDiscarded {
            self.spaces[space].is_garbage = true;
        }
    }

    fn sweep(&mut self, space: usize) {
        if self.spaces[space].is_garbage {
            self.spaces[space] = Space::default();
        }
    }

    fn check(&self, mistake: Mistake) -> Result<(), &'static str> {
        let serving =
            Vec::from_iter(RANGES.into_iter().filter(|range| self.serves(*range, mistake)));
        if serving.len() > 1 {
            return Err("two ranges serve the key");
        }
        if serving
            .iter()
            .any(|range| u32::from(self.last(*range).count) != self.acknowledged.count_ones())
        {
            return Err("a write is lost or repeated");
        }

        for (index, space) in self.spaces.iter().enumerate() {
            // After the merge, nothing reads the data of a frozen replica.
            let mut readers =
                self.users_of(index).filter(|it| it.role != Role::Frozen || !self.has_merged);
            if readers.any(|reader| space.count != Some(reader.count)) {
                return Err("a replica has wrong data");
            }
            if space.count.is_some() && !space.is_garbage && self.users_of(index).next().is_none() {
                return Err("data are never freed");
            }
        }
        Ok(())
    }

    fn is_finished(&self) -> bool {
        let is_current = |range: usize| {
            self.replicas[range].is_none_or(|it| it.applied + 1 == self.logs[range].len())
        };
        !self.logs[CHILD].is_empty() && RANGES.into_iter().all(is_current)
    }

    fn serves(&self, range: usize, mistake: Mistake) -> bool {
        self.logs[range].last().is_some_and(|last| {
            last.role == Role::Serving
                || (last.role == Role::Frozen && mistake == Mistake::FrozenRangeServes)
        })
    }

    /// Returns the states of the replicas that store the key in `space`.
    fn users_of(&self, space: usize) -> impl Iterator<Item = Range> {
        RANGES.into_iter().filter_map(move |range| {
            let replica = self.replicas[range].filter(|replica| replica.space == space)?;
            Some(self.logs[range][replica.applied]).filter(|state| state.has_data())
        })
    }

    fn last(&self, range: usize) -> Range {
        self.logs[range].last().copied().unwrap_or_default()
    }
}

impl Range {
    const fn has_data(self) -> bool {
        !matches!(self.role, Role::Split(_))
    }
}

const LEFT: usize = 0;
const SOURCE: usize = 1;
const CHILD: usize = 2;
const RANGES: [usize; 3] = [LEFT, SOURCE, CHILD];
const COPIES_MAX: usize = 2;
