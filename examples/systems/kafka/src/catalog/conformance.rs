//! The names in the log and in the snapshots of the catalog. They never change.

use quorate::internal::{decode_value, encode_value};
use serde::de::DeserializeOwned;

use super::*;

#[test]
fn commands_keep_their_bytes() {
    let commands: [&[u8]; 12] = [
        b"\x81\xa8Topology\x81\xa8Register\x82\xa6broker\x01\xa9addresses\x82\xa7clients\
          \x82\xa4host\xa1h\xa4port\x01\xabreplication\xa1r",
        b"\x81\xa8Topology\x81\xa7SetDown\x91\x01",
        b"\x81\xa8Topology\x81\xabRetryUnborn\x81\xa4last\x01",
        b"\x81\xa8Topology\x81\xabCreateTopic\x83\xa4name\xa1t\xa8settings\
          \x85\xafretention_bytes\x01\xb0retention_millis\x02\xadsegment_bytes\
          \x03\xabmin_in_sync\x04\xafmax_batch_bytes\x05\xa9placement\x91\x92\x01\x02",
        b"\x81\xa8Topology\x81\xadAddPartitions\x83\xa4name\xa1t\xa5after\x01\xa9placement\
          \x91\x92\x01\x02",
        b"\x81\xa8Topology\x81\xabDeleteTopic\x81\xa4name\xa1t",
        b"\x81\xa8Topology\x81\xa7Propose\x82\xa3log\x01\xa5roles\x87\xa7version\
          \x04\xaageneration\x03\xa7primary\x01\xa7in_sync\x91\x01\xa8replicas\
          \x92\x01\x02\xa6log_id\x07\xa5claim\x08",
        b"\x81\xa5Group\x81\xa4Save\x84\xa5group\xa1g\xa8replaces\x00\xa6roster\
          \x86\xaageneration\x01\xadprotocol_type\xa1t\xa8protocol\xa1p\xa6leader\xa1m\
          \xa7members\x81\xa1m\x87\xa8instance\xa1i\xa9client_id\xa1c\xabclient_host\xa1h\
          \xafsession_timeout\x82\xa4secs\x02\xa5nanos\x00\xb1rebalance_timeout\x82\xa4secs\
          \x03\xa5nanos\x00\xa9protocols\x91\x82\xa4name\xa1p\xa8metadata\xc4\x01d\xaaassignment\
          \xc4\x01a\xabis_assigned\xc3\xa2at\x04",
        b"\x81\xa5Group\x81\xa6Commit\x84\xa5group\xa1g\xa6caller\x83\xa6member\xa1m\xa8instance\
          \xa1i\xaageneration\x01\xa7offsets\x81\x01\x82\xa6offset\x02\xa8metadata\xa1m\xa2at\
          \x04",
        b"\x81\xa5Group\x81\xa6Delete\x81\xa5group\xa1g",
        b"\x81\xa5Group\x81\xa6Expire\x81\xa6before\x04",
        b"\xafTakeProducerIds",
    ];
    for stored in commands {
        check::<Command>(stored);
    }
}

#[test]
fn the_settings_of_a_topic_that_holds_commits_keep_their_bytes() {
    check::<Settings>(
        b"\x86\xafretention_bytes\x01\xb0retention_millis\x02\xadsegment_bytes\
          \x03\xabmin_in_sync\x04\xafmax_batch_bytes\x05\xadholds_commits\xc3",
    );
}

#[test]
fn held_backups_keep_their_bytes() {
    check::<TopologyChange>(b"\x81\xa7SetHeld\x83\xa3log\x01\xaageneration\x02\xa4held\x91\x03");
    check::<Log>(
        b"\x88\xa2id\x01\xa5topic\xa1t\xa9partition\x00\xa8settings\
          \x85\xafretention_bytes\x01\xb0retention_millis\x02\xadsegment_bytes\
          \x03\xabmin_in_sync\x04\xafmax_batch_bytes\x05\xa8replicas\x92\x01\x02\xa5roles\
          \x87\xa7version\x04\xaageneration\x03\xa7primary\x01\xa7in_sync\x91\x01\xa8replicas\
          \x92\x01\x02\xa6log_id\x07\xa5claim\x08\xacis_recreated\xc3\xa4held\x91\x02",
    );
}

#[test]
fn changes_of_the_brokers_keep_their_bytes() {
    let changes: [&[u8]; 4] =
        [b"\xa5Admit", b"\x81\xa4Fill\x81\x01\x91\x04", b"\x81\xa5Drain\x80", b"\xa6Remove"];
    for change in changes {
        check::<TopologyChange>(&[b"\x81\xa6Broker\x82\xa2id\x04\xa6change", change].concat());
    }
    check::<Command>(b"\x81\xa7Recover\x82\xa8survivor\x01\xa6stored\x91\x02");
    check::<Command>(b"\x81\xaeFinishTakeOver\x83\xa3log\x01\xaageneration\x02\xa3end\x03");
    check::<Topology>(
        b"\x89\xa7version\x09\xa7brokers\x81\x01\x83\xa7clients\x82\xa4host\xa1h\xa4port\x01\
          \xabreplication\xa1r\xa4rack\xa1a\xa4down\x90\xa6topics\x80\xa4logs\x80\xa8last_log\x01\
          \xa7deleted\x90\xa6phases\x83\x01\xa7Joining\x02\xa7Leaving\x03\xa7Removed\
          \xaatake_overs\x91\x01",
    );
}

#[test]
fn answers_keep_their_bytes() {
    let answers: [&[u8]; 3] = [
        b"\x81\xa2Ok\xa4Done",
        b"\x81\xa2Ok\x81\xabProducerIds\x82\xa5start\x01\xa3end\x02",
        b"\x81\xa3Err\x82\xa4code\x03\xa7message\xa1m",
    ];
    for stored in answers {
        check::<Result<Outcome, Refusal>>(stored);
    }
}

#[test]
fn the_state_keeps_its_bytes() {
    check::<Catalog>(
        b"\x83\xa8topology\x87\xa7version\x09\xa7brokers\x81\x01\x82\xa7clients\x82\xa4host\xa1h\
          \xa4port\x01\xabreplication\xa1r\xa4down\x91\x02\xa6topics\x81\xa1t\x91\x01\xa4logs\
          \x81\x01\x87\xa2id\x01\xa5topic\xa1t\xa9partition\x00\xa8settings\
          \x85\xafretention_bytes\x01\xb0retention_millis\x02\xadsegment_bytes\
          \x03\xabmin_in_sync\x04\xafmax_batch_bytes\x05\xa8replicas\x92\x01\x02\xa5roles\
          \x87\xa7version\x04\xaageneration\x03\xa7primary\x01\xa7in_sync\x91\x01\xa8replicas\
          \x92\x01\x02\xa6log_id\x07\xa5claim\x08\xacis_recreated\xc3\xa8last_log\x01\xa7deleted\
          \x91\xa1d\xa6groups\x82\xa7by_name\x81\xa1g\x83\xa6roster\x86\xaageneration\
          \x01\xadprotocol_type\xa1t\xa8protocol\xa1p\xa6leader\xa1m\xa7members\x81\xa1m\
          \x87\xa8instance\xa1i\xa9client_id\xa1c\xabclient_host\xa1h\xafsession_timeout\
          \x82\xa4secs\x02\xa5nanos\x00\xb1rebalance_timeout\x82\xa4secs\x03\xa5nanos\
          \x00\xa9protocols\x91\x82\xa4name\xa1p\xa8metadata\xc4\x01d\xaaassignment\xc4\x01a\
          \xabis_assigned\xc3\xa7offsets\x81\x01\x82\xa6offset\x02\xa8metadata\xa1m\xa7used_at\
          \x04\xa5bytesd\xb0next_producer_id\x06",
    );
}

#[track_caller]
fn check<T: Serialize + DeserializeOwned + Send>(stored: &[u8]) {
    assert_eq!(encode_value(&decode_value::<T>(stored).unwrap()).unwrap(), stored);
}
