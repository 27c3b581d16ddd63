//! The interface, the limits and the stored bytes of `mvcc`. Its anomalies are in `scripts/mvcc`.

mod threads;

use std::error::Error;
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_transactions::Bytes;
use quorate_transactions::mvcc::{Config, Conflict, KeyBounds, Stats, Store, Transaction};

fn store_with(change: impl FnOnce(&mut Config)) -> Store {
    let mut config = Config::default();
    change(&mut config);
    Store::with_config(config)
}

fn keys(transaction: &mut Transaction, range: impl KeyBounds) -> String {
    let pairs = transaction.scan(range).unwrap();
    pairs.iter().map(|(key, _)| key.escape_ascii().to_string()).collect()
}

#[test]
fn keys_and_ranges_have_the_usual_forms() {
    let mut transaction = Store::default().begin();
    transaction.put("a", String::from("1")).unwrap();
    transaction.put(String::from("b"), b"2").unwrap();
    transaction.put(b"c".as_slice(), vec![b'3']).unwrap();
    transaction.put(vec![b'd'], Bytes::from("4")).unwrap();
    assert_eq!(transaction.get(Bytes::from("c")), Ok(Some("3".into())));
    assert_eq!(keys(&mut transaction, ..), "abcd");
    assert_eq!(keys(&mut transaction, "b".."d"), "bc");
    assert_eq!(keys(&mut transaction, b"b"..=b"d"), "bcd");
    assert_eq!(keys(&mut transaction, String::from("c")..), "cd");
    assert_eq!(keys(&mut transaction, ..vec![b'b']), "a");
    assert_eq!(keys(&mut transaction, ..=Bytes::from("b")), "ab");
    assert_eq!(keys(&mut transaction, (Bound::Excluded("a"), Bound::Included("c"))), "bc");
    assert_eq!(keys(&mut transaction, "d".."a"), "");
    assert_eq!(keys(&mut transaction, (Bound::Excluded("b"), Bound::Excluded("b"))), "");
    assert_eq!(transaction.scan_first(.., 0), Ok(Vec::new()));
}

#[test]
fn keys_of_every_length_are_distinct_and_ordered() {
    let store = Store::default();
    let all = Vec::from_iter((0..300).map(|length| Bytes::from(vec![0; length])));
    store.transact(|t| all.iter().try_for_each(|key| t.put(key, key))).unwrap();
    let expected = Vec::from_iter(all.iter().map(|key| (key.clone(), key.clone())));
    assert_eq!(store.begin().scan(..), Ok(expected));
}

#[test]
fn a_long_scan_merges_its_own_writes_into_each_batch() {
    let store = Store::default();
    let key = u16::to_be_bytes;
    store.transact(|t| (0..2000).step_by(2).try_for_each(|it| t.put(key(it), ""))).unwrap();
    let mut transaction = store.begin();
    for number in 0..2000 {
        if number % 3 == 0 {
            transaction.delete(key(number)).unwrap();
        } else if number % 5 == 0 {
            transaction.put(key(number), "").unwrap();
        }
    }
    let expected = (0..2000).filter(|it| it % 3 != 0 && (it % 2 == 0 || it % 5 == 0));
    for count in [1, 255, 256, 257, 700, usize::MAX] {
        let found = transaction.scan_first(.., count).unwrap();
        assert!(found.iter().map(|(it, _)| &it[..]).eq(expected.clone().take(count).map(key)));
    }
}

#[test]
fn a_limited_scan_has_read_only_up_to_its_last_key() {
    for (inserted, is_refused) in [("a", true), ("b", true), ("b\0", false)] {
        let store = Store::default();
        store.transact(|t| t.put("b", "")).unwrap();
        let (mut scanner, mut other) = (store.begin(), store.begin());
        scanner.scan_first(.., 1).unwrap();
        scanner.put("z", "").unwrap();
        other.get("z").unwrap();
        other.put(inserted, "").unwrap();
        other.commit().unwrap();
        assert_eq!(scanner.commit().is_err(), is_refused, "{inserted:?}");
    }
}

#[test]
fn every_call_after_a_conflict_returns_it() {
    let store = Store::default();
    let mut late = store.begin();
    store.transact(|t| t.put("k", "first")).unwrap();
    let conflict = late.put("k", "second").unwrap_err();
    assert_eq!(conflict, Conflict::Write { key: "k".into() });
    assert_eq!(store.stats().tracked, 0);
    assert_eq!(late.get("other").unwrap_err(), conflict);
    assert_eq!(late.scan(..).unwrap_err(), conflict);
    assert_eq!(late.delete("other").unwrap_err(), conflict);
    assert_eq!(late.commit().unwrap_err(), conflict);
}

#[test]
fn the_limit_of_tracked_transactions_ends_the_oldest_open_one() {
    let store = store_with(|config| config.max_tracked = 10);
    let put = |count| (0..count).try_for_each(|_| store.transact(|t| t.put("k", "new"))).unwrap();
    store.transact(|t| t.put("k", "old")).unwrap();
    let mut oldest = store.begin();
    put(5);
    let mut younger = store.begin();
    put(3);
    assert_eq!(oldest.get("k"), Ok(Some("old".into())));
    put(1);
    assert_eq!(oldest.get("k"), Err(Conflict::TooOld { limit: younger.snapshot() }));
    assert_eq!(younger.get("k"), Ok(Some("new".into())));
    put(100);
    assert_eq!(store.stats().versions, 1);
    assert!(matches!(younger.commit(), Err(Conflict::TooOld { .. })));
}

#[test]
fn a_transaction_above_its_size_is_refused_at_once() {
    type Access = fn(&mut Transaction, [u8; 2]) -> Result<(), Conflict>;
    let accesses: [Access; 4] = [
        |t, key| t.put(key, ""),
        |t, key| t.delete(key),
        |t, key| t.get(key).map(drop),
        |t, key| t.scan(key..=key).map(drop),
    ];
    let store = store_with(|config| config.max_transaction_bytes = 1000);
    for access in accesses {
        store.transact(|t| (0..100).try_for_each(|_| access(t, [0, 0]))).unwrap();
        let mut calls = 0;
        let result = store.transact(|t| {
            (0..100).try_for_each(|number| {
                calls += 1;
                access(t, [1, number])
            })
        });
        assert_eq!(result, Err(Conflict::TooLarge { max: 1000 }));
        assert!(calls <= 16, "{calls}");
    }
    assert_eq!(store.begin().put("k", [0; 1001]), Err(Conflict::TooLarge { max: 1000 }));
    assert_eq!(store.begin().scan(..), Ok(Vec::new()));
}

#[test]
fn dropped_and_panicking_transactions_leave_nothing() {
    let store = Store::default();
    let mut dropped = store.begin();
    dropped.put("a", "1").unwrap();
    drop(dropped.prepare().unwrap());
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        store.transact::<()>(|t| {
            t.put("a", "2")?;
            panic!("the work fails")
        })
    }));
    assert!(panicked.is_err());
    assert_eq!(store.stats(), Stats::default());
    store.transact(|t| t.put("a", "3")).unwrap();
}

#[test]
fn transact_gives_up_at_its_limit_of_attempts() {
    let store = store_with(|config| config.max_attempts = 7);
    let mut holder = store.begin();
    holder.put("k", "held").unwrap();
    let _prepared = holder.prepare().unwrap();
    let mut attempts = 0;
    let result = store.transact(|t| {
        attempts += 1;
        t.put("k", "mine")
    });
    assert_eq!(result, Err(Conflict::Write { key: "k".into() }));
    assert_eq!(attempts, 7);
}

#[test]
fn only_a_conflict_of_the_transaction_repeats_its_work() {
    let store = Store::default();
    let mut attempts = 0;
    let result: Result<(), Box<dyn Error>> = store.try_transact(|t| {
        attempts += 1;
        // The nested calls continue into the attempts that have priority.
        if attempts < 7 {
            store.transact(|other| other.put("k", "other"))?;
        }
        t.put("k", "mine").map_err(|_| "a conflict in other words")?;
        Err("no funds".into())
    });
    assert_eq!(result.unwrap_err().to_string(), "no funds");
    assert_eq!(attempts, 7);
    assert_eq!(store.begin().get("k"), Ok(Some("other".into())));
}

/// Puts a=1, deletes b, reads c, and scans d..e and from f on.
const REDO: &[u8] = b"\x01\x02\x01a\x01\x011\x01b\x00\x01\x01c\x02\x01d\x01\x01e\x01f\x00";

#[test]
fn a_redo_has_its_stored_bytes() {
    let mut transaction = Store::default().begin();
    transaction.scan("f"..).unwrap();
    transaction.scan("d".."e").unwrap();
    transaction.scan("g".."h").unwrap();
    transaction.get("c").unwrap();
    transaction.delete("b").unwrap();
    transaction.put("a", "1").unwrap();
    assert_eq!(transaction.prepare().unwrap().redo(), REDO);

    let store = Store::default();
    store.transact(|t| t.put("b", "2")).unwrap();
    let recovered = store.recover(REDO).unwrap();
    assert_eq!(recovered.redo(), REDO);
    recovered.commit();
    assert_eq!(store.begin().scan(..), Ok(vec![("a".into(), "1".into())]));
}

#[test]
fn a_corrupt_redo_is_refused() {
    let store = Store::default();
    for length in 0..REDO.len() {
        assert!(store.recover(&REDO[..length]).is_err(), "{length}");
    }
    let newer = b"\x02\x00\x00\x00".as_slice();
    let huge_count = b"\x01\xff\xff\xff\xff\xff\xff\xff\x7f";
    let reversed_scan = b"\x01\x00\x00\x01\x01e\x01\x01d";
    for redo in [newer, huge_count, reversed_scan, &[REDO, b"\0"].concat()] {
        assert!(store.recover(redo).is_err(), "{redo:?}");
    }
    assert_eq!(store.stats(), Stats::default());
}

#[test]
fn a_recovered_transaction_is_assumed_to_have_both_edges() {
    let store = store_with(|config| config.max_attempts = 1);
    let recovered = store.recover(REDO).unwrap();
    assert_eq!(store.transact(|t| t.put("a", "")), Err(Conflict::Write { key: "a".into() }));
    assert_eq!(store.transact(|t| t.get("a")), Err(Conflict::Serialization));
    for read in ["c", "d1", "z"] {
        assert_eq!(store.transact(|t| t.put(read, "")), Err(Conflict::Serialization), "{read}");
    }
    store.transact(|t| t.put("e", "")).unwrap();
    recovered.commit();
    store.transact(|t| t.get("a").and_then(|_| t.put("c", ""))).unwrap();
}
