//! Sets: merges, single changes, adds, removals and memory.

use std::hint::black_box;

use crdt_kit::{Crdt as _, ORSet};
use crdts::{CmRDT as _, CvRDT as _, Orswot};
use quorate_crdt::{Crdt as _, OrSet, ReplicaId};

use super::FAMILY;
use crate::report::{Row, peer, time};

/// One replica of each library.
struct Sets {
    id: u64,
    ours: OrSet<u64>,
    crdts: Orswot<u64, u64>,
    kit: ORSet<u64>,
}

impl Sets {
    fn new(id: u64) -> Self {
        let ours = OrSet::new(ReplicaId(id));
        Self { id, ours, crdts: Orswot::new(), kit: ORSet::new(id) }
    }

    /// Returns a replica that has merged this one, and writes as `id`.
    fn copy(&self, id: u64) -> Self {
        let mut copy = Self::new(id);
        copy.ours.merge(&self.ours);
        copy.crdts = self.crdts.clone();
        copy.kit.merge(&self.kit);
        copy
    }

    fn add(&mut self, element: u64) {
        self.ours.add(element);
        add(&mut self.crdts, self.id, element);
        self.kit.insert(element);
    }

    fn remove(&mut self, element: u64) {
        self.ours.remove(&element);
        remove(&mut self.crdts, element);
        self.kit.remove(&element);
    }

    fn check(&self) {
        let mut theirs: Vec<u64> = self.crdts.read().val.into_iter().collect();
        theirs.sort_unstable();
        assert!(self.ours.iter().eq(&theirs), "crdts has another result");
        assert!(self.ours.iter().eq(self.kit.iter()), "crdt-kit has another result");
    }
}

fn add(set: &mut Orswot<u64, u64>, actor: u64, element: u64) {
    let context = set.read_ctx().derive_add_ctx(actor);
    set.apply(set.add(element, context));
}

fn remove(set: &mut Orswot<u64, u64>, element: u64) {
    let context = set.contains(&element).derive_rm_ctx();
    set.apply(set.rm(element, context));
}

/// Three replicas have added `count` elements.
fn filled(count: u64) -> Sets {
    let mut all = Sets::new(1);
    let mut others = [Sets::new(2), Sets::new(3)];
    for element in 0..count {
        match element % 3 {
            0 => all.add(element),
            other => others[usize::from(other == 2)].add(element),
        }
    }
    for other in &others {
        all.ours.merge(&other.ours);
        all.crdts.merge(other.crdts.clone());
        all.kit.merge(&other.kit);
    }
    all
}

pub fn rows(rounds: usize) -> Vec<Row> {
    let mut rows = merges("**set merge, 2 x 10,000, 1 % apart**", 10_000, rounds, true);
    rows.extend(merges("set merge, 2 x 100,000, 1 % apart", 100_000, rounds.min(5), false));
    rows.push(changes("**one change into 100,000**", 100_000, rounds, true));
    rows.push(changes("one change into 1,000,000", 1_000_000, rounds.min(5), false));
    rows.extend(writes(rounds));
    rows.push(memory());
    rows
}

fn merges(name: &str, count: u64, rounds: usize, has_target: bool) -> Vec<Row> {
    let base = filled(count);
    let mut other = base.copy(2);
    for number in 0..count / 200 {
        other.remove(number * 7);
        other.add(count + number);
    }
    let mut merged = base.copy(1);
    merged.ours.merge(&other.ours);
    merged.crdts.merge(other.crdts.clone());
    merged.kit.merge(&other.kit);
    merged.check();
    let ours = || {
        let mut copy = OrSet::new(ReplicaId(1));
        copy.merge(&base.ours);
        time(1, || copy.merge(black_box(&other.ours)))
    };
    let target = |target| if has_target { Some(target) } else { None };
    let mut crdts = peer("crdts", "7.3.2", 5.0);
    crdts.target = target(5.0);
    let mut kit = peer("crdt-kit", "0.5.1", 1.5);
    kit.target = target(1.5);
    vec![
        FAMILY.row(name, crdts, rounds, ours, || {
            // Its merge takes the other set itself.
            let (mut copy, mut other) = (base.crdts.clone(), Some(other.crdts.clone()));
            time(1, || other.take().into_iter().for_each(|it| copy.merge(it)))
        }),
        FAMILY.row(name, kit, rounds, ours, || {
            let mut copy = base.kit.clone();
            time(1, || copy.merge(black_box(&other.kit)))
        }),
    ]
}

fn changes(name: &str, count: u64, rounds: usize, has_target: bool) -> Row {
    let base = filled(count);
    let mut target = base.copy(2);
    let mut writer = base.copy(4);
    // All changes are made first, because that would push the sets out of the caches.
    let total = rounds as u64 * u64::from(CHANGES);
    let mut before = writer.ours.digest();
    let mut deltas = Vec::new();
    let mut ops = Vec::new();
    for element in count..count + total {
        writer.ours.add(element);
        deltas.push(writer.ours.diff(&before));
        before = writer.ours.digest();
        let context = writer.crdts.read_ctx().derive_add_ctx(4);
        let op = writer.crdts.add(element, context);
        writer.crdts.apply(op.clone());
        ops.push(op);
    }
    let (mut deltas, mut ops) = (deltas.into_iter(), ops.into_iter());
    let ours = || {
        let mut deltas = fresh(&mut deltas);
        time(CHANGES, || assert!(deltas.next().is_some_and(|it| target.ours.apply(it))))
    };
    let crdts = || {
        let mut ops = fresh(&mut ops);
        time(CHANGES, || ops.next().into_iter().for_each(|op| target.crdts.apply(op)))
    };
    let mut peer_crdts = peer("crdts", "7.3.2", 1.0);
    if !has_target {
        peer_crdts.target = None;
    }
    FAMILY.row(name, peer_crdts, rounds, ours, crdts)
}

/// The changes of one round.
pub const CHANGES: u32 = 200;

/// Copies the next changes, because a change that has just arrived is in the caches.
pub fn fresh<T: Clone>(changes: &mut impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    let changes: Vec<T> = changes.take(CHANGES as usize).collect();
    changes.clone().into_iter()
}

fn writes(rounds: usize) -> Vec<Row> {
    const COUNT: u32 = 10_000;
    let elements = || (0..u64::from(COUNT)).map(|it| it * 7919 % 10_007);
    let mut rows = Vec::new();
    let ours = || {
        let (mut set, mut next) = (OrSet::new(ReplicaId(1)), elements());
        time(COUNT, || next.next().into_iter().for_each(|it| set.add(it)))
    };
    rows.push(FAMILY.row("set add, 10,000", peer("crdts", "7.3.2", 2.0), rounds, ours, || {
        let (mut set, mut next) = (Orswot::new(), elements());
        time(COUNT, || next.next().into_iter().for_each(|it| add(&mut set, 1, it)))
    }));
    rows.push(FAMILY.row("set add, 10,000", peer("crdt-kit", "0.5.1", 1.0), rounds, ours, || {
        let (mut set, mut next) = (ORSet::new(1), elements());
        time(COUNT, || next.next().into_iter().for_each(|it| set.insert(it)))
    }));
    let base = filled(COUNT.into());
    let ours = || {
        let (mut set, mut next) = (base.copy(1).ours, 0..u64::from(COUNT));
        time(COUNT, || assert!(next.next().is_some_and(|it| set.remove(&it))))
    };
    rows.push(FAMILY.row("set remove, 10,000", peer("crdts", "7.3.2", 2.0), rounds, ours, || {
        let (mut set, mut next) = (base.crdts.clone(), 0..u64::from(COUNT));
        time(COUNT, || next.next().into_iter().for_each(|it| remove(&mut set, it)))
    }));
    rows.push(FAMILY.row(
        "set remove, 10,000",
        peer("crdt-kit", "0.5.1", 1.0),
        rounds,
        ours,
        || {
            let (mut set, mut next) = (base.kit.clone(), 0..u64::from(COUNT));
            time(COUNT, || assert!(next.next().is_some_and(|it| set.remove(&it))))
        },
    ));
    rows
}

/// The memory of a set, divided by the number of its elements.
fn memory() -> Row {
    const COUNT: u64 = 10_000;
    let bytes = |make: &mut dyn FnMut()| {
        allocation_counter::measure(make).bytes_current as f64 / COUNT as f64
    };
    let mut sets = Sets::new(1);
    let ours = bytes(&mut || (0..COUNT).for_each(|it| sets.ours.add(it)));
    let crdts = bytes(&mut || (0..COUNT).for_each(|it| add(&mut sets.crdts, 1, it)));
    // The check compares all three sets.
    for element in 0..COUNT {
        sets.kit.insert(element);
    }
    sets.check();
    Row {
        family: "crdt",
        row: "memory per element, 10,000".into(),
        peer: "crdts",
        version: "7.3.2",
        unit: "bytes",
        ours,
        peer_value: crdts,
        spread: None,
        target: Some(2.0),
        note: String::new(),
    }
}
