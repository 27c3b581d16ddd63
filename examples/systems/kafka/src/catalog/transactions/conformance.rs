//! The stored names of transactions, and of the commands that came with them. They never change.

use quorate::internal::{decode_value, encode_value};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::catalog::{Catalog, Command, Outcome};
use crate::errors::Refusal;

#[test]
fn commands_keep_their_bytes() {
    let commands: [&[u8]; 9] = [
        b"\x81\xabTransaction\x81\xa4Init\x84\xa4name\xa1n\xa6former\x82\xa2id\x07\xa5epoch\x01\
          \xa7timeout\x82\xa4secs\x02\xa5nanos\x00\xa9unused_id\x08",
        b"\x81\xabTransaction\x81\xa6Enlist\x83\xa4call\x83\xa4name\xa1n\xa8producer\x82\xa2id\
          \x07\xa5epoch\x01\xa6number\x03\xa4logs\x91\x01\xa2at\x04",
        b"\x81\xabTransaction\x81\xa6Attach\x82\xa4call\x83\xa4name\xa1n\xa8producer\x82\xa2id\
          \x07\xa5epoch\x01\xa6number\x03\xa6commit\x84\xa5group\xa1g\xa6caller\x83\xa6member\
          \xa1m\xa8instance\xa1i\xaageneration\x01\xa7offsets\x81\x01\x82\xa6offset\x02\
          \xa8metadata\xa1m\xa2at\x04",
        b"\x81\xabTransaction\x81\xa3End\x82\xa4call\x83\xa4name\xa1n\xa8producer\x82\xa2id\x07\
          \xa5epoch\x01\xa6number\x03\xa8decision\xa6commit",
        b"\x81\xabTransaction\x81\xa3End\x82\xa4call\x83\xa4name\xa1n\xa8producer\x82\xa2id\x07\
          \xa5epoch\x01\xa6number\x03\xa8decision\xa5abort",
        b"\x81\xabTransaction\x81\xa6Expire\x81\xa2at\x04",
        b"\x81\xabTransaction\x81\xa7Confirm\x91\x83\xa3log\x01\xaageneration\x02\xa7serials\x91\
          \x03",
        b"\xacCheckUpgrade",
        b"\x81\xa8Topology\x81\xa9Configure\x83\xa4name\xa1t\xa8replaces\x85\xafretention_bytes\
          \x01\xb0retention_millis\x02\xadsegment_bytes\x03\xabmin_in_sync\x04\xafmax_batch_bytes\
          \x05\xa8settings\x85\xafretention_bytes\x06\xb0retention_millis\x02\xadsegment_bytes\
          \x03\xabmin_in_sync\x04\xafmax_batch_bytes\x05",
    ];
    for stored in commands {
        check::<Command>(stored);
    }
}

#[test]
fn answers_keep_their_bytes() {
    let answers: [&[u8]; 9] = [
        b"\x81\xa2Ok\x81\xa8Enlisted\x05",
        b"\x81\xa2Ok\x81\xa8Producer\x82\xa2id\x07\xa5epoch\x01",
        b"\x81\xa2Ok\x81\xa7Refused\xa7unknown",
        b"\x81\xa2Ok\x81\xa7Refused\xa6fenced",
        b"\x81\xa2Ok\x81\xa7Refused\x81\xacout_of_order\x81\xa8expected\x01",
        b"\x81\xa2Ok\x81\xa7Refused\xacnot_enlisted",
        b"\x81\xa2Ok\x81\xa7Refused\xa5ended",
        b"\x81\xa2Ok\x81\xa7Refused\xa4full",
        b"\x81\xa2Ok\x81\xa7Refused\x81\xa9too_large\x82\xa5bytes\x02\xa3max\x01",
    ];
    for stored in answers {
        check::<Result<Outcome, Refusal>>(stored);
    }
}

#[test]
fn the_state_keeps_its_bytes() {
    check::<Catalog>(
        b"\x84\xa8topology\x87\xa7version\x00\xa7brokers\x80\xa4down\x90\xa6topics\x80\xa4logs\
          \x80\xa8last_log\x00\xa7deleted\x90\xa6groups\x82\xa7by_name\x80\xa5bytes\x00\
          \xb0next_producer_id\x08\xactransactions\x82\xabcoordinator\x85\xa4runs\x81\xa1n\x89\
          \xa8producer\x82\xa2id\x07\xa5epoch\x01\xa6former\x82\xa2id\x07\xa5epoch\x00\xa7timeout\
          \x82\xa4secs\x02\xa5nanos\x00\xa9next_call\x05\xafnext_attachment\x02\xa4open\x03\
          \xadlast_decision\xa6commit\xaalast_abort\x01\xa8last_use\x06\xa4open\x81\x03\x84\
          \xa4name\xa1n\xa4logs\x91\x01\xa8began_ms\x04\xa7timeout\x82\xa4secs\x02\xa5nanos\x00\
          \xabunconfirmed\x81\x01\x91\x02\xablast_serial\x03\xa4uses\x06\xa7pending\x81\x03\x91\
          \x84\xa5group\xa1g\xa6caller\x83\xa6member\xa1m\xa8instance\xa1i\xaageneration\x01\
          \xa7offsets\x81\x01\x82\xa6offset\x02\xa8metadata\xa1m\xa2at\x04",
    );
}

#[track_caller]
fn check<T: Serialize + DeserializeOwned + Send>(stored: &[u8]) {
    assert_eq!(encode_value(&decode_value::<T>(stored).unwrap()).unwrap(), stored);
}
