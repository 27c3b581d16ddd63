//! The persistent history against `RevisionStore`, whose stored form it has.

use std::time::Duration;

use bytes::Bytes;
use quorate::StateMachine as _;
use quorate::coordination::{Command, Keys, LeaseId, Revision, Store, Txn};
use quorate_clocks::RevisionStore;
use quorate_core::SplitMix64;

type Model = RevisionStore<Bytes, (Bytes, Option<LeaseId>)>;

fn assert_stored_alike(store: &Store, model: &Model) {
    let stored = rmp_serde::to_vec_named(store).unwrap();
    let keys = stored[1..].strip_prefix(b"\xa4keys").unwrap();
    assert!(keys.starts_with(&rmp_serde::to_vec_named(model).unwrap()));
    assert!(rmp_serde::from_slice::<Store>(&stored).unwrap() == *store);
}

/// The store has many chunks, and its clones must stay as they were.
#[test]
fn a_large_store_and_its_clones_equal_the_model() {
    let mut random = SplitMix64::new(1);
    let key = |number: u64| Bytes::from(format!("{number:04}"));
    let mut store = Store::default();
    let mut model = Model::default();
    let mut clones = Vec::new();
    for step in 0..6000 {
        let number = random.below(2000);
        let range = key(number)..key(number + random.below(60));
        let keys = Keys::range(&range.start, &range.end);
        let at = Revision(store.revision().0.saturating_sub(random.below(50)))
            .max(store.first_revision());
        let expected =
            model.range_at(range.clone(), at).unwrap().map(|(key, it)| (&key[..], it.version));
        assert!(store.entries(&keys, at).unwrap().map(|it| (it.key, it.version)).eq(expected));

        let mut batch = model.begin();
        let txn = match random.below(40) {
            0 => {
                for key in Vec::from_iter(batch.range(range).map(|(key, _)| key.clone())) {
                    batch.delete(key);
                }
                Txn::new().delete(keys)
            }
            // The last operation is refused, so the others are undone.
            1 => Txn::new().delete(keys).put("new", "").touch("missing"),
            _ => {
                batch.put(key(number), (key(step), None));
                Txn::new().put(key(number), key(step))
            }
        };
        batch.commit().unwrap();
        _ = store.apply(Command::Txn(txn));
        if step >= 2000 && step % 700 == 0 {
            clones.push((store.clone(), model.clone()));
            let first = Revision(store.revision().0 - 1500);
            store.apply(Command::Compact { first }).unwrap();
            model.compact(Revision(first.0 - 1)).unwrap();
        }
    }
    for (store, model) in clones {
        assert_stored_alike(&store, &model);
        let first = Revision(store.revision().0 - 1100);
        let changes = store.changes(&Keys::all(), first).unwrap();
        assert!(
            changes.iter().map(|it| &it.key).eq(model.changes(first).unwrap().map(|it| it.key))
        );
    }
}

#[test]
fn a_key_that_changes_twice_in_a_revision_is_stored_as_in_the_model() {
    let mut store = Store::default();
    let lease = Some(LeaseId(7));
    store.apply(Command::Txn(Txn::new().put("L/7", ""))).unwrap();
    store
        .apply(Command::Grant {
            id: lease,
            ttl: Duration::ZERO,
            entry: Some(("L".into(), "".into())),
        })
        .unwrap();
    let mut model = Model::default();
    for lease in [None, lease] {
        let mut batch = model.begin();
        batch.delete("L/7".into());
        batch.put("L/7".into(), (Bytes::new(), lease));
        batch.commit().unwrap();
    }
    assert_stored_alike(&store, &model);
}

#[test]
fn a_clone_and_the_next_write_copy_little_of_a_large_store() {
    let mut store = Store::default();
    let lease = LeaseId(7);
    store.apply(Command::Grant { id: Some(lease), ttl: Duration::ZERO, entry: None }).unwrap();
    let put = |key: u32| Command::Txn(Txn::new().put_leased(key.to_be_bytes(), "", lease));
    for key in 0..20_000 {
        store.apply(put(key)).unwrap();
        store.apply(put(77)).unwrap();
    }
    for at in (201..40_000).step_by(2) {
        assert_eq!(
            store.list(&77_u32.to_be_bytes().into(), Revision(at + 1)).unwrap()[0].mod_revision,
            Revision(at)
        );
    }
    let mut clone = None;
    let cloning = allocation_counter::measure(|| clone = Some(store.clone()));
    let writing = allocation_counter::measure(|| drop(store.apply(put(77))));
    assert!(cloning.bytes_total < 1000 && writing.bytes_total < 200_000, "{cloning:?} {writing:?}");
}
