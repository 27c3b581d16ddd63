//! Operations on both versioned stores, compared with lists that keep all versions.
//!
//! Each step has three bytes: the operation, the key, and a time or another number.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_clocks::{Revision, RevisionStore, Timestamp, VersionedStore};

fuzz_target!(|input: &[u8]| {
    versions(input);
    revisions(input);
});

fn versions(input: &[u8]) {
    let at = |time: u8| Timestamp::from_u64(time.into());
    let mut store = VersionedStore::default();
    let mut written: Vec<(u8, u8, Option<u8>)> = Vec::new();
    let mut mark = 0;
    for step in input.chunks_exact(3) {
        let kind = step[0];
        let key = step[1] % 8;
        let time = step[2];
        let newest = written.iter().filter(|it| it.0 == key).map(|it| it.1).max();
        let is_old = time < mark || newest.is_some_and(|newest| time <= newest);
        match kind % 4 {
            0 | 1 => {
                let value = (kind % 4 == 0).then_some(kind);
                let result = match value {
                    Some(value) => store.put_at(key, at(time), value),
                    None => store.delete_at(key, at(time)),
                };
                assert_eq!(result.is_err(), is_old);
                if !is_old {
                    written.push((key, time, value));
                }
            }
            2 => {
                store.raise_mark(at(time));
                store.collect_some(key.into());
                mark = mark.max(time);
            }
            _ => {
                let found = store.get_at(&key, at(time));
                assert_eq!(found.is_err(), time < mark);
                let versions = written.iter().filter(|it| it.0 == key && it.1 <= time);
                let newest = versions.max_by_key(|it| it.1);
                let expected = newest.and_then(|it| Some((at(it.1), it.2?)));
                let expected = expected.as_ref().map(|(at, value)| (*at, value));
                assert!(found.is_err() || found == Ok(expected));
            }
        }
    }
}

/// Each step is a batch of one or two changes, a compaction, or a read.
fn revisions(input: &[u8]) {
    let mut store = RevisionStore::default();
    let mut states = vec![[None; 8]; 2];
    let mut compacted = 0;
    for step in input.chunks_exact(3) {
        let kind = step[0];
        let key = step[1] % 8;
        let other = step[2];
        let current = states.len() as u64 - 1;
        match kind % 4 {
            0 | 1 => {
                let changes = [(key, (kind % 8 < 4).then_some(kind)), (other % 8, Some(other))];
                let changes = &changes[..1 + usize::from(kind % 4)];
                let mut batch = store.begin();
                let mut state = states[states.len() - 1];
                let mut is_changed = false;
                for (key, value) in changes {
                    let current = &mut state[usize::from(*key)];
                    is_changed |= current.is_some() || value.is_some();
                    *current = *value;
                    match value {
                        Some(value) => batch.put(*key, *value),
                        None => batch.delete(*key),
                    }
                }
                let revision = batch.commit().expect("the revisions are not exhausted");
                states.extend(is_changed.then_some(state));
                assert_eq!(revision.0, states.len() as u64 - 1);
            }
            2 => {
                let at = u64::from(other);
                let is_valid = compacted < at && at <= current;
                assert_eq!(store.compact(Revision(at)).is_ok(), is_valid);
                compacted = if is_valid { at } else { compacted };
            }
            _ => {
                let at = u64::from(other);
                let found = store.get_at(&key, Revision(at));
                assert_eq!(found.is_ok(), compacted <= at && at <= current);
                let state = states.get(usize::from(other));
                let expected = state.and_then(|state| state[usize::from(key)]);
                assert!(found.is_err() || found.is_ok_and(|it| it.map(|it| *it.value) == expected));
            }
        }
    }
}
