//! The limits of a store, and its commands for leases.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate::StateMachine as _;
use quorate::coordination::{Command, Done, Keys, LeaseId, Refused, Revision, Store, Txn};

const MEBIBYTE: usize = 1 << 20;

fn run(store: &mut Store, txn: Txn) -> Result<Revision, Refused> {
    store.apply(Command::Txn(txn)).map(|applied| applied.revision)
}

fn grant(store: &mut Store, name: &'static str, value: Bytes) -> Result<LeaseId, Refused> {
    let entry = Some((name.into(), value));
    let applied = store.apply(Command::Grant { id: None, ttl: Duration::ZERO, entry })?;
    let [Done::Lease(Some(id))] = applied.results[..] else { panic!("{applied:?}") };
    Ok(id)
}

#[test]
fn a_transaction_reads_at_most_a_mebibyte() {
    let mut store = Store::default();
    run(&mut store, Txn::new().put("a", vec![0; MEBIBYTE - 17]).put("b", "")).unwrap();
    let before = store.clone();
    assert!(run(&mut store, Txn::new().get(Keys::all())).is_ok());
    let refused = run(&mut store, Txn::new().put("c", "").get(Keys::all()));
    assert_eq!(refused, Err(Refused::TooLarge { max: MEBIBYTE }));
    assert!(store == before);
}

#[test]
fn a_transaction_has_at_most_128_ranges_and_any_number_of_single_keys() {
    let mut store = Store::default();
    let singles = (0..1000).fold(Txn::new(), |txn, _| txn.get("a").delete("b"));
    let txn = (0..64).fold(singles, |txn, _| txn.get(Keys::all()).delete(Keys::prefix("b")));
    assert!(run(&mut store, txn.clone()).is_ok());
    let refused = run(&mut store, txn.get(Keys::range("a", "b"))).unwrap_err();
    assert_eq!(refused, Refused::TooManyRanges { ranges: 129, max: 128 });
    assert_eq!(refused.to_string(), "a transaction has 129 ranges, 128 are allowed: split it");
}

#[test]
fn a_full_store_takes_deletions_and_then_writes_again() {
    let mut store = Store::default();
    // The values share their memory.
    let value = Bytes::from(vec![0; MEBIBYTE]);
    let leases = Vec::from_iter((0..1023).map(|_| grant(&mut store, "a", value.clone()).unwrap()));
    let free = usize::try_from((1 << 30) - store.bytes()).unwrap();
    let full = Refused::NoSpace { max_bytes: 1 << 30 };
    assert_eq!(grant(&mut store, "a", value.clone()), Err(full.clone()));
    assert_eq!(run(&mut store, Txn::new().put("b", vec![0; free])), Err(full.clone()));
    run(&mut store, Txn::new().put("b", vec![0; free - 1])).unwrap();
    run(&mut store, Txn::new().put("b", vec![1; free - 1])).unwrap();
    assert_eq!(run(&mut store, Txn::new().put("c", "")), Err(full));
    store.apply(Command::Revoke(leases[0])).unwrap();
    assert!(grant(&mut store, "a", value).is_ok());
}

#[test]
fn the_history_has_the_newest_32_mebibytes() {
    let mut store = Store::default();
    (0..1000).for_each(|_| _ = run(&mut store, Txn::new().put("small", "")));
    for count in 1..=40 {
        let revision = run(&mut store, Txn::new().put("k", vec![0; MEBIBYTE - 201])).unwrap();
        assert_eq!(store.first_revision().0, if count < 32 { 1 } else { revision.0 - 31 });
    }
    let first = store.first_revision();
    let changes = store.changes(&Keys::all(), first).unwrap();
    assert_eq!((changes.len(), changes.iter().all(|it| it.before.is_some())), (32, true));
    assert_eq!(
        store.changes(&Keys::all(), Revision(first.0 - 1)),
        Err(Refused::Compacted { first })
    );
    // The newest revision stays, however large it is.
    let revision = run(&mut store, Txn::new().put("k", vec![0; 33 * MEBIBYTE])).unwrap();
    assert_eq!(store.first_revision(), revision);
}

#[test]
fn ids_of_leases_are_long_positive_and_never_those_of_others() {
    let id = grant(&mut Store::default(), "a", Bytes::new()).unwrap();
    assert!((1 << 32..1 << 63).contains(&id.0), "{id}");
    let mut store = Store::default();
    let second = [(); 2].map(|()| grant(&mut store, "a", Bytes::new()).unwrap())[1];
    let mut store = Store::default();
    store.apply(Command::Grant { id: Some(second), ttl: Duration::ZERO, entry: None }).unwrap();
    assert_ne!(grant(&mut store, "a", Bytes::new()), Ok(second));
}

#[test]
fn an_old_key_with_the_name_of_a_new_lease_does_not_give_it_an_earlier_turn() {
    let key = format!("a/{}", grant(&mut Store::default(), "a", Bytes::new()).unwrap());
    let mut store = Store::default();
    run(&mut store, Txn::new().put(&key, "old")).unwrap();
    grant(&mut store, "a", Bytes::new()).unwrap();
    assert_eq!(store.get(key.as_bytes()).unwrap().create_revision, Revision(3));
}

#[test]
fn a_prefix_may_end_with_the_greatest_byte() {
    let mut store = Store::default();
    let keys: [&[u8]; 4] = [b"a\xff", b"a\xff\xff", b"b", b"\xff\x01"];
    keys.iter().for_each(|key| _ = run(&mut store, Txn::new().put(key, "")));
    let count = |prefix: &[u8]| store.list(&Keys::prefix(prefix), store.revision()).unwrap().len();
    assert_eq!([count(b"a\xff"), count(b"\xff"), count(b"")], [2, 1, 4]);
}

/// Short and long keys have different forms in memory.
#[test]
fn keys_of_any_length_keep_their_bytes_and_their_order() {
    let with_ends = |length| [0, 1, u8::MAX].map(|last| [vec![0; length], vec![last]].concat());
    let keys: BTreeSet<_> = (0..40).flat_map(with_ends).collect();
    let mut store = Store::default();
    keys.iter().for_each(|key| _ = run(&mut store, Txn::new().put(key, key)).unwrap());
    let entries = store.list(&Keys::all(), store.revision()).unwrap();
    assert!(entries.iter().map(|entry| &entry.key).eq(&keys));
    assert!(keys.iter().all(|key| store.get(key).unwrap().value == key));
    let stored = rmp_serde::to_vec_named(&store).unwrap();
    assert!(rmp_serde::from_slice::<Store>(&stored).unwrap() == store);
}

#[test]
fn a_store_above_lowered_limits_drops_history_and_takes_deletions() {
    let mut store = Store::default();
    for key in ["a", "b", "c"] {
        run(&mut store, Txn::new().put(key, [0; 99])).unwrap();
    }
    let mut limits = store.limits();
    limits.max_bytes = 50;
    limits.max_history_bytes = 600;
    limits.max_read_bytes = 150;
    let old = store.limits();
    assert!(store.apply(Command::SetLimits { old, new: limits }).unwrap().succeeded);
    assert!(!store.apply(Command::SetLimits { old, new: old }).unwrap().succeeded);
    assert_eq!(store.first_revision(), Revision(3));
    assert_eq!(run(&mut store, Txn::new().get(Keys::all())), Err(Refused::TooLarge { max: 150 }));
    assert_eq!(run(&mut store, Txn::new().put("d", "")), Err(Refused::NoSpace { max_bytes: 50 }));
    assert_eq!(run(&mut store, Txn::new().delete("a")), Ok(Revision(5)));
    assert_eq!([9, 2].map(|max| store.scan_length(&Keys::all(), max)), [3, 2]);
}

#[test]
fn a_write_can_keep_the_value_or_the_lease() {
    let mut store = Store::default();
    let lease = grant(&mut store, "L", Bytes::new()).unwrap();
    assert_eq!(run(&mut store, Txn::new().set_value("k", "")), Err(Refused::NoKey));
    run(&mut store, Txn::new().put("k", "a")).unwrap();
    let unknown = LeaseId(1);
    assert_eq!(
        run(&mut store, Txn::new().set_lease("k", Some(unknown))),
        Err(Refused::NoLease(unknown))
    );
    for (txn, value, is_leased) in [
        (Txn::new().set_lease("k", Some(lease)), "a", true),
        (Txn::new().set_value("k", "b"), "b", true),
        (Txn::new().touch("k"), "b", true),
        (Txn::new().set_lease("k", None), "b", false),
    ] {
        let revision = run(&mut store, txn).unwrap();
        let entry = store.get(b"k").unwrap();
        assert_eq!((entry.mod_revision, entry.value), (revision, value.into()));
        assert_eq!(store.keys_of(lease).any(|key| key == "k"), is_leased);
    }
    let future = Txn::new().get_at("k", Revision(8)).delete("k");
    assert_eq!(run(&mut store, future.clone().touch("missing")), Err(Refused::NoKey));
    assert_eq!(run(&mut store, future), Err(Refused::Future { last: Revision(7) }));
    let past = store.list(&"k".into(), Revision(3)).unwrap();
    let applied = store.apply(Command::Txn(Txn::new().delete("k").get_at("k", Revision(3))));
    assert_eq!(applied.unwrap().results[1], Done::Found(past));
}

#[test]
fn notes_are_no_keys_and_have_limits() {
    let mut store = Store::default();
    let mut set = |name: &str, bytes: Option<usize>| {
        let value = bytes.map(|bytes| vec![0; bytes].into());
        store.apply(Command::SetNote { name: name.to_owned(), value }).is_ok()
    };
    assert!((0..1024).all(|number| set(&number.to_string(), Some(0))));
    assert!(!set("further", Some(0)) && !set("7", Some(4096)) && set("7", Some(4095)));
    assert!(set("1021", None) && set("further", Some(0)));
    assert_eq!(Vec::from_iter(store.notes("102").map(|(rest, _)| rest)), ["", "0", "2", "3"]);
    assert_eq!((store.revision(), store.bytes()), (Revision(1), 0));
}
