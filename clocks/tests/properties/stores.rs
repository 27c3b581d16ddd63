//! `VersionedStore` and `RevisionStore`, compared with models that never drop a version.

use super::*;

/// A key and its new value. `None` deletes the key.
type Write = (u8, Option<u32>);

fn write() -> impl Strategy<Value = Write> {
    (0..4_u8, prop::option::weighted(0.7, any::<u32>()))
}

/// The time since the previous write, the write, and a mark that may be set after it.
fn life() -> impl Strategy<Value = Vec<(u64, Write, Option<u64>)>> {
    prop::collection::vec((0..3_u64, write(), prop::option::weighted(0.2, 0..20_u64)), 0..40)
}

proptest! {
    #[test]
    fn every_read_at_or_after_the_mark_is_correct(steps in life(), some in 1..3_usize) {
        let at = Timestamp::from_u64;
        let mut store = VersionedStore::default();
        let mut written: Vec<(u64, Write)> = Vec::new();
        let mut now = 1;
        let mut mark = 0;
        for (step, (key, value), collect) in steps {
            now += step;
            let newest = written.iter().filter(|it| it.1.0 == key).map(|it| it.0).max();
            let is_old = newest.is_some_and(|newest| now <= newest) || now < mark;
            let result = match value {
                Some(value) => store.put_at(key, at(now), value),
                None => store.delete_at(key, at(now)),
            };
            prop_assert_eq!(result.is_err(), is_old);
            if !is_old {
                written.push((now, (key, value)));
            }
            if let Some(collect) = collect {
                mark = mark.max(collect);
                store.raise_mark(at(collect));
                while store.collect_some(some).has_more {}
            }
        }
        for time in 0..now + 5 {
            let held = |key: u8| {
                let until = written.iter().filter(|it| it.1.0 == key && it.0 <= time);
                let (since, (_, value)) = until.max_by_key(|it| it.0)?;
                Some((*since, (*value)?))
            };
            let all: Vec<_> = (0..4).filter_map(|key| Some((key, held(key)?))).collect();
            let found = store.range_at(0..4, at(time));
            prop_assert_eq!(found.is_err(), time < mark);
            let Ok(found) = found else { continue };
            let show = |(key, at, value): (&u8, Timestamp, &u32)| (*key, (at.as_u64(), *value));
            let found: Vec<_> = found.map(show).collect();
            prop_assert_eq!(&found, &all);
            let back: Vec<_> = store.range_at(0..4, at(time)).expect("as before").rev().collect();
            prop_assert_eq!(back.len(), all.len());
            for key in 0..4 {
                let one = store.get_at(&key, at(time)).expect("as the range");
                prop_assert_eq!(one.map(|(at, value)| (at.as_u64(), *value)), held(key));
            }
        }
    }

    #[test]
    fn revisions_are_counted_as_in_etcd(
        batches in prop::collection::vec(
            (prop::collection::vec(write(), 0..4), prop::option::weighted(0.2, 0..12_u64)),
            0..15,
        )
    ) {
        let mut store = RevisionStore::default();
        let mut model = Etcd::default();
        let mut compacted = 0;
        for (changes, compact) in batches {
            let mut batch = store.begin();
            for (key, value) in &changes {
                match value {
                    Some(value) => batch.put(*key, *value),
                    None => batch.delete(*key),
                }
                prop_assert_eq!(batch.get(key).map(|entry| *entry.value), *value);
            }
            let seen: Vec<_> = batch
                .range(1..4_u8)
                .map(|(key, it)| {
                    (*key, (*it.value, it.create_revision.0, it.mod_revision.0, it.version))
                })
                .collect();
            let now = batch.commit().expect("there are few revisions");
            model.apply(&changes);
            let state = model.states.last().expect("there is a first state").clone();
            prop_assert_eq!(seen, Vec::from_iter(state.into_iter().filter(|it| 1 <= it.0)));
            prop_assert_eq!(now.0, model.current());
            if let Some(at) = compact {
                let is_good = compacted < at && at <= model.current();
                prop_assert_eq!(store.compact(Revision(at)).is_ok(), is_good);
                compacted = if is_good { at } else { compacted };
            }
        }
        for at in 0..model.current() + 2 {
            let is_there = compacted <= at && at <= model.current();
            let found = store.range_at(0..4_u8, Revision(at));
            prop_assert_eq!(found.is_ok(), is_there);
            let Ok(found) = found else { continue };
            let found: BTreeMap<_, _> = found
                .map(|(key, it)| {
                    (*key, (*it.value, it.create_revision.0, it.mod_revision.0, it.version))
                })
                .collect();
            prop_assert_eq!(&found, &model.states[usize::try_from(at).expect("it fits")]);
            let found: Vec<_> = store
                .changes(Revision(at))
                .expect("it can be read")
                .map(|it| (it.revision.0, it.sub, *it.key, it.entry.map(|entry| *entry.value)))
                .collect();
            let expected: Vec<_> = model.changes.iter().filter(|it| at <= it.0).copied().collect();
            prop_assert_eq!(found, expected);
        }
    }
}

/// Value, create revision, mod revision, version.
type Held = (u32, u64, u64, u64);

/// All past states of the store.
struct Etcd {
    states: Vec<BTreeMap<u8, Held>>,
    changes: Vec<(u64, u32, u8, Option<u32>)>,
}

impl Default for Etcd {
    fn default() -> Self {
        Self { states: vec![BTreeMap::new(); 2], changes: Vec::new() }
    }
}

impl Etcd {
    fn current(&self) -> u64 {
        self.states.len() as u64 - 1
    }

    fn apply(&mut self, changes: &[Write]) {
        let now = self.current() + 1;
        let mut sub = 0;
        let mut state = self.states.last().cloned().unwrap_or_default();
        let mut new_changes: Vec<(u64, u32, u8, Option<u32>)> = Vec::new();
        for (key, value) in changes {
            let before = state.get(key).copied();
            match value {
                Some(value) => {
                    let (create, version) = before.map_or((now, 1), |it| (it.1, it.3 + 1));
                    state.insert(*key, (*value, create, now, version));
                }
                None if before.is_none() => continue,
                None => _ = state.remove(key),
            }
            new_changes.retain(|it| it.2 != *key);
            new_changes.push((now, sub, *key, *value));
            sub += 1;
        }
        if sub != 0 {
            self.states.push(state);
            self.changes.extend(new_changes);
        }
    }
}
