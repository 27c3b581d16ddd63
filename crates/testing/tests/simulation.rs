//! A correct state passes, however unusual its types are.

use std::collections::{BinaryHeap, HashMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, RandomState};
use std::net::IpAddr;

use quorate::StateMachine;
use quorate_testing::Simulation;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Deserialize, Serialize)]
struct Unusual {
    groups: HashMap<(u8, bool), HashSet<u64>>,
    /// Its order depends on its capacity, which a snapshot does not keep.
    fixed: HashSet<u64, BuildHasherDefault<DefaultHasher>>,
    heap: BinaryHeap<u64>,
    ratio: f64,
    wide: u128,
    address: Option<IpAddr>,
    /// Differs from node to node, and has no effect.
    #[serde(skip)]
    applied_here: u64,
}

impl StateMachine for Unusual {
    type Command = (u8, u64);
    type Answer = Listed;

    fn apply(&mut self, (group, member): (u8, u64)) -> Listed {
        self.applied_here += 1;
        self.fixed.reserve(100);
        self.fixed.insert(member % 5);
        self.heap.push(member);
        if self.heap.len() > 3 {
            self.heap.pop();
        }
        self.ratio = f64::NAN;
        self.wide = u128::MAX - u128::from(member);
        self.address = Some([127, 0, 0, group].into());
        let members = self.groups.entry((group, true)).or_default();
        members.insert(member % 3);
        Listed(members.clone())
    }
}

/// A set that serde sees as a plain list.
#[derive(Clone, Deserialize)]
#[serde(transparent)]
struct Listed(HashSet<u64>);

impl Serialize for Listed {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(&self.0).serialize(serializer)
    }
}

#[test]
fn a_correct_state_passes() {
    Simulation::<Unusual>::new("a_correct_state_passes", |draw, _| {
        // Random numbers belong into commands, also those that no seed controls.
        (u8::from(draw.below(2) == 0), RandomState::new().hash_one(0))
    })
    .invariant("the heap is small", |state| state.heap.len() <= 3)
    .query("groups", |state| state.groups.clone())
    .seeds(0..6)
    .run();
}
