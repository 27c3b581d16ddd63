//! Nested transactions, and conditions on ranges.

use std::cmp::Ordering::{Equal, Greater, Less};

use quorate::StateMachine as _;
use quorate::coordination::{
    Applied, Command, Compare, Done, Keys, LeaseId, Refused, Revision, Store, Txn,
};
use quorate::internal::{decode_value, encode_value};

#[test]
fn a_condition_on_a_range_must_hold_for_each_of_its_keys() {
    let mut store = Store::default();
    apply(&mut store, Txn::new().put("a/1", "x").put("a/2", "x").put("b/1", "x")).unwrap();
    apply(&mut store, Txn::new().put("a/2", "y").delete("b/1")).unwrap();

    let both = Keys::prefix("a/");
    let deleted = Keys::prefix("b/");
    for (condition, is_true) in [
        (Compare::created(&both, Equal, Revision(2)), true),
        (Compare::modified(&both, Equal, Revision(2)), false),
        (!Compare::modified(&both, Equal, Revision(2)), false),
        (Compare::modified(Keys::range("a/1", "a/2"), Equal, Revision(2)), true),
        (Compare::version(Keys::all(), Greater, 0), true),
        (Compare::value(&both, Less, "y"), false),
        (!Compare::value(&both, Greater, "y"), true),
        (Compare::lease(&both, Equal, None), true),
        (Compare::version(&deleted, Equal, 0), true),
        (Compare::version(&deleted, Greater, 0), false),
        (!Compare::value(&deleted, Equal, "x"), false),
        (Compare::version(Keys::range("z", "a"), Equal, 0), true),
    ] {
        let applied = apply(&mut store, Txn::new().when(condition.clone())).unwrap();
        assert_eq!(applied.succeeded, is_true, "{condition:?}");
    }
}

#[test]
fn nested_conditions_see_the_old_store_and_nested_reads_the_earlier_writes() {
    let mut store = Store::default();
    let exists = || !Compare::version("a", Equal, 0);
    let skipped = Txn::new().when(exists()).put("c", "");
    let fallback = Txn::new().get("a").nest(skipped).put("b", "2");
    let inner = Txn::new().when(exists()).put("b", "1").otherwise(fallback);
    let applied = apply(&mut store, Txn::new().put("a", "1").nest(inner).delete("z")).unwrap();

    let inner_results = vec![
        Done::Found(vec![store.get(b"a").unwrap()]),
        Done::Nested { succeeded: false, results: Vec::new() },
        Done::Put,
    ];
    let inner = Done::Nested { succeeded: false, results: inner_results };
    assert_eq!(applied.results, [Done::Put, inner, Done::Deleted(0)]);
    assert!(applied.succeeded);
    assert_eq!(store.revision(), Revision(2));
    assert_eq!(store.get(b"b").unwrap().value, "2");
    assert_eq!(store.get(b"c"), None);
}

#[test]
fn a_refusal_in_a_nested_transaction_takes_back_all_writes() {
    let mut store = Store::default();
    for (inner, refusal) in [
        (Txn::new().put_leased("b", "", LeaseId(7)), Refused::NoLease(LeaseId(7))),
        (Txn::new().touch("b"), Refused::NoKey),
        (Txn::new().get_at("b", Revision(9)), Refused::Future { last: Revision(1) }),
        (Txn::new().otherwise(Txn::new().get("")), Refused::EmptyKey),
    ] {
        assert_eq!(apply(&mut store, Txn::new().put("a", "").nest(inner)), Err(refusal));
        assert_eq!(store, Store::default());
    }
}

#[test]
fn operations_that_can_run_together_write_no_key_twice() {
    let put = || Txn::new().put("k", "");
    let delete = || Txn::new().delete(Keys::all());
    let deep = |txn| Txn::new().nest(Txn::new().otherwise(txn));
    for (txn, is_valid) in [
        (put().nest(put()), false),
        (put().nest(deep(delete())), false),
        (delete().nest(deep(put())), false),
        (deep(put()).nest(put()), false),
        (deep(put()).nest(delete()), false),
        (deep(delete()).nest(put()), false),
        (Txn::new().nest(put().delete("k")), false),
        (delete().nest(delete()), true),
        (Txn::new().nest(put().otherwise(put()).otherwise(delete())), true),
        (deep(put()).otherwise(deep(delete())), true),
    ] {
        let refusal = apply(&mut Store::default(), txn.clone()).err();
        assert_eq!(refusal, (!is_valid).then(|| Refused::Twice("k".into())), "{txn:?}");
    }
}

#[test]
fn the_limits_count_all_levels_together() {
    let deep = |count| (0..count).fold(Txn::new().get("k"), |inner, _| Txn::new().nest(inner));
    let wide = |count| (0..count).fold(Txn::new(), |outer, _| outer.nest(Txn::new()));
    let compares = |count| {
        (0..count).fold(Txn::new(), |txn, _| txn.when(Compare::version(Keys::all(), Equal, 0)))
    };
    let reads = |count| (0..count).fold(Txn::new(), |txn, _| txn.get(Keys::all()));

    let too_many_nested = || Some(Refused::TooManyNested { max: 128 });
    let too_many_ranges = || Some(Refused::TooManyRanges { ranges: 129, max: 128 });
    for (txn, refusal) in [
        (deep(128), None),
        (deep(129), too_many_nested()),
        (wide(64).nest(wide(63)), None),
        (wide(64).nest(wide(64)), too_many_nested()),
        (compares(64).nest(compares(64)), None),
        (compares(64).nest(compares(65)), too_many_ranges()),
        (reads(64).nest(reads(65)), too_many_ranges()),
    ] {
        // A node must also be able to carry the command and its answer.
        let txn = decode_value(&encode_value(&txn).unwrap()).unwrap();
        let answer = apply(&mut Store::default(), txn);
        encode_value(&answer).unwrap();
        assert_eq!(answer.err(), refusal);
    }
}

#[test]
fn the_stored_forms_never_change() {
    let is_empty = Txn::new().when(Compare::version(Keys::range("a", "z"), Equal, 0));
    let stored: &[u8] = b"\x82\xa5first\x82\xa4when\x90\xa4then\x91\x81\xa6Nested\
        \x82\xa5first\x82\xa4when\x91\x83\xa3key\xc4\x01a\
        \xa4with\x81\xa7InRange\x82\xa3end\xc4\x01z\xa4with\x81\xa7Version\x00\
        \xa7accepts\x93\xc2\xc3\xc2\xa4then\x90\xa9otherwise\x90\xa9otherwise\x90";
    let txn = Txn::new().nest(is_empty);
    assert_eq!(encode_value(&txn).unwrap(), stored);
    assert_eq!(decode_value::<Txn>(stored).unwrap(), txn);

    let done = Done::Nested { succeeded: true, results: vec![Done::Put] };
    let stored: &[u8] = b"\x81\xa6Nested\x82\xa9succeeded\xc3\xa7results\x91\xa3Put";
    assert_eq!(encode_value(&done).unwrap(), stored);
}

fn apply(store: &mut Store, txn: Txn) -> Result<Applied, Refused> {
    store.apply(Command::Txn(txn))
}
