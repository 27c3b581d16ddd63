//! Recovers a prepared transaction of `mvcc` from any bytes.
//!
//! A recovered transaction must have a stable redo, commit beside an open transaction, and leave
//! only its values in the store.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_transactions::mvcc::{Stats, Store};

fuzz_target!(|input: &[u8]| {
    let store = Store::default();
    let mut earlier = store.begin();
    let Ok(prepared) = store.recover(input) else {
        drop(earlier);
        assert_eq!(store.stats(), Stats::default());
        return;
    };
    let redo = prepared.redo();
    let again = store.recover(&redo).expect("a redo can be recovered");
    assert_eq!(again.redo(), redo);
    prepared.commit();
    again.commit();
    assert_eq!(earlier.scan(..), Ok(Vec::new()));
    drop(earlier);

    store.collect();
    let values = store.begin().scan(..).expect("no limit is reached").len();
    assert_eq!(store.stats().versions, values);
    assert_eq!(store.stats().tracked, 0);
});
