//! Decodes each format of `quorate-transactions` from any bytes. The first byte selects the type.
//!
//! Encoding a decoded value must return the same bytes, and using it must not panic.

#![no_main]

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use quorate_core::{Instant, Wire};
use quorate_transactions::{
    Barrier, Operation, Receiver, Sessions, TransactionId, receiver, saga, three_phase, two_phase,
};

fuzz_target!(|input: &[u8]| {
    let [kind, input @ ..] = input else { return };
    match kind % 8 {
        0 => drop(check::<TransactionId>(input)),
        1 => drop(check::<two_phase::Message>(input)),
        2 => drop(check::<two_phase::Record>(input)),
        3 => drop(check::<three_phase::Message>(input)),
        4 => drop(check::<saga::Record>(input)),
        5 => {
            let Some(record) = check::<receiver::Record>(input) else { return };
            let mut receiver = Receiver::default();
            receiver.restore(Instant::default(), record.clone());
            // The record may have expired.
            for kept in receiver.records() {
                assert_eq!(kept, record);
                let mut encoded = BytesMut::new();
                kept.encode(&mut encoded);
                assert_eq!(check(&encoded), Some(kept));
            }
        }
        6 => {
            let Some(mut sessions) = check::<Sessions>(input) else { return };
            for pair in input.windows(2) {
                _ = sessions.offer(
                    pair[0].into(),
                    u16::from(pair[1] & 1),
                    (pair[1] >> 1).into(),
                    1,
                );
            }
        }
        _ => {
            let Ok(mut barrier) = Barrier::try_from(*kind >> 3) else { return };
            _ = barrier.enter(Operation::Cancel);
        }
    }
});

fn check<T: Wire + Debug>(input: &[u8]) -> Option<T> {
    let mut rest = Bytes::copy_from_slice(input);
    let value = T::decode(&mut rest).ok()?;
    let mut encoded = BytesMut::new();
    value.encode(&mut encoded);
    assert_eq!(encoded, input[..input.len() - rest.len()], "{value:?}");
    Some(value)
}
