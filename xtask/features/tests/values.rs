//! Ids and plain values, as text and in serde.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use proptest::prelude::*;
use quorate_consensus::{
    Flexible, Index, Instant, Joint, LogId, Majority, Membership, NodeId, Term, Zoned, groups,
    paxos, raft,
};
use quorate_membership::{Change, Config, Member, Swim};
use quorate_replication::primary;
use quorate_transactions::{Barrier, TransactionId, percolator, saga};
use quorate_wal::{Memory, Wal};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::settings::{error, from_json};

proptest! {
    #[test]
    fn ids_read_what_they_print(a: u64, b: u64, wide: u128) {
        check_id(quorate_wal::Index(a));
        check_id(Index(a));
        check_id(Term(a));
        check_id(LogId { index: Index(a), term: Term(b) });
        check_id(raft::ReadId(a));
        check_id(raft::TransferId(a));
        check_id(paxos::Version(a));
        check_id(groups::ReplicaId::of(NodeId(a)));
        check_id(saga::SagaId(wide));
        check_id(TransactionId { coordinator: NodeId(a), generation: b, number: a ^ b });
        check_id(percolator::ClientId(a));
        check_id(percolator::RequestId { client: percolator::ClientId(a), sequence: b });
        check_id(primary::Index(a));
        check_id(from_json::<primary::Position>(&json!({"index": a, "generation": b}))?);
        check_id(quorate_transport::ChannelId(a));
        check_id(quorate::ClusterId(a));
        check_id(quorate::coordination::LeaseId(a));
        check_id(quorate::coordination::JobId(a));
        check_id(quorate::coordination::WatchId(a));
    }

    #[test]
    fn quorums_are_read_exactly_if_they_can_be_made(
        voters in prop::collection::vec((0..6_u64).prop_map(NodeId), 0..6),
        read in 0..6_usize,
        write in 0..6_usize,
    ) {
        let flexible = Flexible::new(voters.clone(), read, write).ok();
        let input = json!({"voters": voters, "read": read, "write": write});
        assert_eq!(from_json(&input).ok(), flexible);
        round_trip(&flexible);

        let majority = Majority::new(voters.clone()).ok();
        assert_eq!(from_json(&json!({"voters": voters})).ok(), majority);
        let Some(majority) = majority else { return Ok(()) };

        let zoned = Zoned::new(majority.clone(), [(NodeId(0), 0), (NodeId(1), 1)], read).ok();
        let input = json!({"inner": majority, "zones": {"0": 0, "1": 1}, "min_zones": read});
        assert_eq!(from_json(&input).ok(), zoned);
        round_trip(&zoned);
        round_trip(&Joint::new(majority, Majority::new([NodeId(9)])?)?);
        round_trip(&Membership::of(voters));
    }

    #[test]
    fn members_keep_their_names(name in "\\PC{1,40}", metadata in any::<Vec<u8>>()) {
        let mut config = Config::named(name, ([127, 0, 0, 1], 1).into());
        config.metadata = metadata.into();
        let swim = Swim::new(config, 1, Instant::default())?;
        let member = swim.members().next().unwrap();
        round_trip(&Change::Up(member.clone()));
        round_trip(swim.stats());

        let mut forged = json!(member);
        forged["node"] = json!(1);
        assert!(error::<Member>(forged).contains("not the id"));
    }

    #[test]
    fn barriers_are_read_exactly_if_they_can_be_made(state in 0..9_u8) {
        let barrier = Barrier::try_from(state).ok();
        assert_eq!(from_json(&json!(state)).ok(), barrier);
        round_trip(&barrier);
    }
}

#[test]
fn the_json_of_a_member_never_changes() {
    let head = r#"{"node":1,"name":null,"address":"127.0.0.1:1","metadata":"m""#;
    for state in ["alive", "suspect", "dead", "left"] {
        let stored = format!(r#"{head},"state":"{state}","generation":2,"incarnation":3}}"#);
        let member: Member = serde_json::from_str(&stored).unwrap();
        assert_eq!(serde_json::to_string(&member).unwrap(), stored);
    }
}

#[test]
fn a_membership_that_no_log_can_store_is_refused() {
    let membership = Membership::of((0..=65_535).map(NodeId));
    assert!(error::<Membership>(json!(membership)).contains("65535"));
}

#[test]
fn a_log_takes_borrowed_bytes() {
    let (wal, _) = Wal::open_on(Memory::new(), quorate_wal::Config::default()).unwrap();
    let text = String::from("ab");
    let mut buffer = b"cd".to_vec();
    let acks = [
        wal.append_slice(text.as_str()),
        wal.append_slice(&buffer),
        wal.append_slice(&buffer[1..]),
    ];
    buffer.fill(0);
    for ack in acks {
        ack.unwrap().wait().unwrap();
    }

    let records: Vec<_> = wal.records(..).map(|record| record.unwrap().1).collect();
    assert_eq!(records, ["ab", "cd", "d"]);
}

fn check_id<T>(id: T)
where
    T: Debug + DeserializeOwned + Display + FromStr + PartialEq + Serialize,
{
    round_trip(&id);
    for wrong in
        [String::new(), format!("-{id}"), format!("{id}@"), format!("{id}{}", "9".repeat(40))]
    {
        assert!(wrong.parse::<T>().is_err(), "{wrong}");
    }
    assert_eq!(id.to_string().parse().ok(), Some(id));
}

fn round_trip<T: Debug + DeserializeOwned + PartialEq + Serialize>(value: &T) {
    let text = serde_json::to_string(value).unwrap();
    assert_eq!(serde_json::from_str::<T>(&text).unwrap(), *value);
    let bytes = postcard::to_vec(value).unwrap();
    assert_eq!(postcard::from_bytes::<T>(&bytes).unwrap(), *value);
}
