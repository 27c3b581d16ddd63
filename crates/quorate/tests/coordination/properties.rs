//! A store against a model that keeps every state.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use quorate::StateMachine as _;
use quorate::coordination::{
    Command, Compare, Done, KeyValue, Keys, LeaseId, Revision, Store, Txn,
};

/// The value, the create revision, the mod revision, the version and the lease, or 0.
type Entry = [u64; 5];
type State = BTreeMap<u8, Entry>;

#[derive(Clone, Copy, Debug)]
enum Operation {
    Get(u8, u8),
    Put(u8, u8, u64),
    Delete(u8, u8),
}

/// A key, the position of a field in its entry, the comparison, whether it is negated, an operand.
type Condition = (u8, usize, Ordering, bool, u8);

#[derive(Clone, Debug)]
enum Step {
    Txn(Vec<Condition>, [Vec<Operation>; 2]),
    Compact(u64),
    /// A lease, and its ttl in minutes.
    Grant(u64, u64),
    Renew(u64),
    Revoke(u64),
    /// A lease, and by how much the number is outdated.
    Expire(u64, u64),
}

struct Model {
    /// The state at each revision, from 0.
    states: Vec<State>,
    first: u64,
    /// The ttl, the minutes that are left, and the number of each lease.
    leases: BTreeMap<u64, [u64; 3]>,
    last_number: u64,
}

impl Model {
    fn revision(&self) -> u64 {
        self.states.len() as u64 - 1
    }

    fn present(&self) -> &State {
        self.states.last().unwrap()
    }

    fn command(&self, step: &Step) -> Command {
        let add = |txn: Txn, operation: &Operation| match *operation {
            Operation::Get(first, end) => txn.get(Keys::range([first], [end])),
            Operation::Put(key, value, 0) => txn.put([key], [value]),
            Operation::Put(key, value, lease) => txn.put_leased([key], [value], LeaseId(lease)),
            Operation::Delete(first, end) => txn.delete(Keys::range([first], [end])),
        };
        match *step {
            Step::Txn(ref conditions, ref branches) => {
                let [then, otherwise] =
                    branches.each_ref().map(|it| it.iter().fold(Txn::new(), add));
                Command::Txn(
                    conditions.iter().map(compare).fold(then, Txn::when).otherwise(otherwise),
                )
            }
            Step::Compact(first) => Command::Compact { first: Revision(first) },
            Step::Grant(id, minutes) => {
                let ttl = Duration::from_secs(60 * minutes);
                Command::Grant { id: Some(LeaseId(id)), ttl, entry: None }
            }
            Step::Renew(id) => Command::Renew(vec![LeaseId(id)]),
            Step::Revoke(id) => Command::Revoke(LeaseId(id)),
            Step::Expire(id, behind) => Command::Expire(vec![(
                LeaseId(id),
                self.leases.get(&id).map_or(0, |it| it[2] - behind),
            )]),
        }
    }

    /// Returns whether the step has succeeded, and what its reads have found. `None` if it is
    /// refused.
    fn apply(&mut self, step: &Step) -> Option<(bool, Vec<State>)> {
        let number = self.last_number + 1;
        match *step {
            Step::Txn(ref conditions, ref branches) => return self.txn(conditions, branches),
            Step::Compact(first) => {
                self.first =
                    Some(first).filter(|it| (self.first + 1..=self.revision()).contains(it))?;
            }
            Step::Grant(id, _) if self.leases.contains_key(&id) => return None,
            Step::Grant(id, ttl) => _ = self.leases.insert(id, [ttl, ttl, number]),
            Step::Renew(id) => {
                _ = self.leases.entry(id).and_modify(|it| *it = [it[0], it[0], number]);
            }
            Step::Revoke(id) => self.revoke(id)?,
            Step::Expire(id, behind) => match self.leases.get_mut(&id).filter(|_| behind == 0) {
                Some([_, 1, _]) => self.revoke(id)?,
                Some(lease) => *lease = [lease[0], lease[1] - 1, number],
                None => {}
            },
        }
        self.last_number = self.leases.values().map(|it| it[2]).fold(self.last_number, u64::max);
        Some((true, Vec::new()))
    }

    fn txn(
        &mut self,
        when: &[Condition],
        branches: &[Vec<Operation>; 2],
    ) -> Option<(bool, Vec<State>)> {
        let writes = |operation: &&Operation, key| match **operation {
            Operation::Put(other, ..) => other == key,
            Operation::Delete(first, end) => (first..end).contains(&key),
            Operation::Get(..) => false,
        };
        for (branch, operation) in
            branches.iter().flat_map(|all| all.iter().map(move |it| (all, it)))
        {
            if let Operation::Put(key, ..) = *operation {
                (branch.iter().filter(|it| writes(it, key)).count() == 1).then_some(())?;
            }
        }
        let (mut state, revision) = (self.present().clone(), self.revision() + 1);
        let succeeded = when.iter().all(|&(key, field, is, is_negated, operand)| {
            let actual = state.get(&key).map(|it| it[field]).or_else(|| (field != 0).then_some(0));
            actual.is_some_and(|actual| (actual.cmp(&operand.into()) == is) != is_negated)
        });
        let mut found = Vec::new();
        for operation in &branches[usize::from(!succeeded)] {
            match *operation {
                Operation::Get(first, end) => {
                    found.push(
                        state
                            .clone()
                            .into_iter()
                            .filter(|it| (first..end).contains(&it.0))
                            .collect(),
                    );
                }
                Operation::Put(key, value, lease) => {
                    (lease == 0 || self.leases.contains_key(&lease)).then_some(())?;
                    let [_, created, _, version, _] =
                        *state.get(&key).unwrap_or(&[0, revision, 0, 0, 0]);
                    state.insert(key, [value.into(), created, revision, version + 1, lease]);
                }
                Operation::Delete(first, end) => state.retain(|key, _| !(first..end).contains(key)),
            }
        }
        self.push(state);
        Some((succeeded, found))
    }

    fn revoke(&mut self, id: u64) -> Option<()> {
        self.leases.remove(&id)?;
        self.push(self.present().clone().into_iter().filter(|(_, it)| it[4] != id).collect());
        Some(())
    }

    fn push(&mut self, state: State) {
        if state != *self.present() {
            self.states.push(state);
        }
    }
}

fn compare(&(key, field, is, is_negated, operand): &Condition) -> Compare {
    let compare = match field {
        0 => Compare::value([key], is, [operand]),
        1 => Compare::created([key], is, Revision(operand.into())),
        2 => Compare::modified([key], is, Revision(operand.into())),
        3 => Compare::version([key], is, operand.into()),
        _ => Compare::lease([key], is, (operand != 0).then(|| LeaseId(operand.into()))),
    };
    if is_negated { !compare } else { compare }
}

fn entry(it: &KeyValue) -> Entry {
    let lease = it.lease.map_or(0, |id| id.0);
    [it.value[0].into(), it.create_revision.0, it.mod_revision.0, it.version, lease]
}

fn state(entries: &[KeyValue]) -> State {
    entries.iter().map(|it| (it.key[0], entry(it))).collect()
}

fn step() -> impl Strategy<Value = Step> {
    let operation = prop_oneof![
        1 => (0..5u8, 0..6u8).prop_map(|(first, end)| Operation::Get(first, end)),
        2 => (0..5u8, 0..3u8).prop_map(|(key, value)| Operation::Put(key, value, 0)),
        2 => (0..5u8, 0..3u8, 1..3u64).prop_map(|(key, value, id)| Operation::Put(key, value, id)),
        1 => (0..5u8, 0..6u8).prop_map(|(first, end)| Operation::Delete(first, end)),
    ];
    let condition = (0..5u8, 0..5usize, any::<Ordering>(), any::<bool>(), 0..4u8);
    let branches = [vec(operation.clone(), 0..4), vec(operation, 0..3)];
    prop_oneof![
        10 => (vec(condition, 0..3), branches).prop_map(|(when, then)| Step::Txn(when, then)),
        1 => (0..15u64).prop_map(Step::Compact),
        3 => (1..3u64, 1..3u64).prop_map(|(id, minutes)| Step::Grant(id, minutes)),
        1 => (1..3u64).prop_map(Step::Renew),
        1 => (1..3u64).prop_map(Step::Revoke),
        2 => (1..3u64, 0..2u64).prop_map(|(id, behind)| Step::Expire(id, behind)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_store_answers_as_its_model_on_every_member(steps in vec(step(), 0..40)) {
        let states = vec![State::new(); 2];
        let mut model = Model { states, first: 1, leases: BTreeMap::new(), last_number: 0 };
        let (mut store, mut commands) = (Store::default(), Vec::new());
        for step in &steps {
            commands.push(model.command(step));
            let answer = store.apply(model.command(step)).ok().map(|applied| {
                let found = applied.results.iter().filter_map(|done| match done {
                    Done::Found(entries) => Some(state(entries)),
                    _ => None,
                });
                (applied.succeeded, Vec::from_iter(found))
            });
            prop_assert_eq!(answer, model.apply(step), "{:?}", step);
            prop_assert_eq!(store.revision().0, model.revision());
            prop_assert_eq!(store.bytes(), 2 * model.present().len() as u64);
        }
        check_history(&store, &model);
        quorate::assert_deterministic::<Store>(commands.into_iter().take(20));
    }
}

fn check_history(store: &Store, model: &Model) {
    for at in 0..model.revision() + 3 {
        let expected = model.states.get(usize::try_from(at).unwrap()).filter(|_| model.first <= at);
        assert_eq!(
            store.list(&Keys::all(), Revision(at)).ok().map(|it| state(&it)).as_ref(),
            expected
        );
    }
    let mut expected = Vec::new();
    for (revision, pair) in (1..).zip(model.states.windows(2)).filter(|it| model.first <= it.0) {
        let keys = (0..5)
            .map(|key| (revision, key, pair[1].get(&key).copied(), pair[0].get(&key).copied()));
        expected.extend(keys.filter(|(.., now, before)| now != before));
    }
    let changes = store.changes(&Keys::all(), Revision(model.first)).unwrap();
    assert!(changes.is_sorted_by_key(|change| change.revision));
    let mut found = Vec::from_iter(changes.iter().map(|it| {
        (it.revision.0, it.key[0], it.now.as_ref().map(entry), it.before.as_ref().map(entry))
    }));
    found.sort_unstable();
    assert_eq!(found, expected);
}
