//! The names and fields of the queries and of rare answers. Clients of other versions and stored
//! snapshots rely on them. `tests/conformance.rs` has the commands and the states.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::coordination::leases::Checkpoints;
use crate::coordination::queries::{AwaitChanges, AwaitTurn, Holder, List};
use crate::coordination::{Command, Due, QueueCommand, QueueError, Refused, Store};
use crate::engine::values::{decode_value, encode_value};
use crate::{Machine, Query};

#[test]
fn the_queries_of_a_store_keep_their_bytes() {
    check_query::<Store, List>(
        "quorate-coordination/list",
        b"\x82\xa4keys\x82\xa5first\xc4\x01a\xa3end\xc4\x01z\xa2at\x07",
        b"\x81\xa2Ok\x83\xa5items\x91\x86\xa3key\xc4\x01k\xa5value\xc4\x01v\xafcreate_revision\
          \x02\xacmod_revision\x03\xa7version\x04\xa5lease\x05\xa8revision\x07\xa8has_more\xc3",
    );
    check_query::<Store, Holder>(
        "quorate-coordination/holder",
        b"\x81\xa4name\xc4\x01n",
        b"\x86\xa3key\xc4\x01k\xa5value\xc4\x01v\xafcreate_revision\x02\xacmod_revision\
          \x03\xa7version\x04\xa5lease\x05",
    );
    for turn in [&b"\xa5First"[..], b"\xa7Removed"] {
        check_query::<Store, AwaitTurn>(
            "quorate-coordination/turn",
            b"\x82\xa6ticket\x83\xa4name\xc4\x01n\xa7created\x02\xa5lease\x05\xabuntil_first\xc3",
            turn,
        );
    }
    check_query::<Store, AwaitChanges>(
        "quorate-coordination/changes",
        b"\x83\xa4keys\x82\xa5first\xc4\x01a\xa3end\xc4\x01z\xa5first\x07\xa7skipped\x02",
        b"\x81\xa2Ok\x83\xa5items\x91\x84\xa8revision\x03\xa3key\xc4\x01k\xa3now\x86\xa3key\
          \xc4\x01k\xa5value\xc4\x01v\xafcreate_revision\x02\xacmod_revision\x03\xa7version\
          \x04\xa5lease\x05\xa6before\xc0\xa8revision\x07\xa8has_more\xc3",
    );
}

#[test]
fn refusals_for_limits_keep_their_bytes() {
    let of_store: [&[u8]; 5] = [
        b"\x81\xa8TooLarge\x81\xa3max\x02",
        b"\x81\xa7NoSpace\x81\xa9max_bytes\x02",
        b"\x81\xadTooManyRanges\x82\xa6ranges\x03\xa3max\x02",
        b"\x81\xadNoRoomForNote\x82\xa9max_notes\x02\xa9max_bytes\x03",
        b"\x81\xadTooManyNested\x81\xa3max\x02",
    ];
    for stored in of_store {
        check::<Refused>(stored);
    }
    let of_queues: [&[u8]; 5] = [
        b"\x81\xabTooManyKeys\x81\xa3max\x02",
        b"\x81\xa7NoSpace\x81\xa9max_bytes\x02",
        b"\x81\xadTooManyQueues\x81\xa3max\x02",
        b"\x81\xa8TooLarge\x82\xa5bytes\x03\xa3max\x02",
        b"\x81\xa7Invalid\x84\xa8argument\xa1a\xa5found\x04\xa3min\x02\xa3max\x03",
    ];
    for stored in of_queues {
        check::<QueueError>(stored);
    }
}

/// Users put a `Due` into their own commands.
#[test]
fn a_due_lease_keeps_its_bytes() {
    check::<Due<u64>>(b"\x82\xa2id\x02\xa6number\x03");
}

#[test]
fn the_checkpoint_of_a_lease_keeps_its_bits() {
    assert_eq!(Checkpoints::encode(3, Duration::from_secs(60)), 0xbc00_0000_0000_0003);
}

#[test]
fn the_commands_for_restores_and_new_queues_keep_their_bytes() {
    check::<QueueCommand>(b"\x81\xa4Seed\x81\xa6random\x07");

    let stored: &[u8] = b"\xaaKeepLeases";
    check::<Command>(stored);
    let mut store = Store::default();
    crate::StateMachine::apply(&mut store, decode_value::<Command>(stored).unwrap()).unwrap();
    let state = encode_value(&store).unwrap();
    assert!(state.ends_with(b"\xackeeps_leases\xc3"), "{state:?}");
    check::<Store>(&state);
}

#[test]
fn the_locks_of_a_transaction_and_the_first_revision_keep_their_bytes() {
    check::<Command>(
        b"\x81\xa3Txn\x83\xa5first\x82\xa4when\x90\xa4then\x90\xa9otherwise\x90\
          \xa5locks\x91\x83\xa4name\xc4\x01n\xa7created\x02\xa5lease\x05",
    );
    check::<Refused>(b"\x81\xa8LockLost\xc4\x01n");

    let mut store = Store::default();
    let time = std::time::UNIX_EPOCH + Duration::from_micros(7);
    crate::StateMachine::after_time_change(&mut store, time);
    let state = encode_value(&store).unwrap();
    assert!(state.ends_with(b"\xa8began_at\x07"), "{state:?}");
    check::<Store>(&state);
}

#[track_caller]
pub(crate) fn check_query<S: Machine, Q: Query<S>>(name: &str, request: &[u8], answer: &[u8]) {
    assert_eq!(Q::NAME, name);
    check::<Q>(request);
    check::<Q::Answer>(answer);
}

/// Checks that `stored` is read, and written again with the same names.
#[track_caller]
fn check<T: Serialize + DeserializeOwned + Send>(stored: &[u8]) {
    assert_eq!(encode_value(&decode_value::<T>(stored).unwrap()).unwrap(), stored);
}
