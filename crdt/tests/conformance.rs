//! Stored bytes, which every later version reads and writes in the same way.

use std::fmt::Write as _;

use bytes::{Bytes, BytesMut};
use quorate_crdt::delta::Digest;
use quorate_crdt::quorate_core::Wire;
use quorate_crdt::{
    BoundedCounter, CausalLog, Crdt, Delta, GCounter, LwwMap, LwwRegister, MvRegister, OrMap,
    OrSet, PnCounter, ReplicaId, RwSet, Timestamp,
};

fn hex(value: &impl Wire) -> String {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a string has room");
        text
    })
}

/// Compares the file of a value with its stored bytes, and reads these.
fn check<T: Crdt + PartialEq>(value: &T, stored: &str)
where
    Delta<T>: Wire,
{
    assert_eq!(hex(&value.diff(&Digest::default())), stored);
    let bytes = (0..stored.len()).step_by(2).map(|at| u8::from_str_radix(&stored[at..at + 2], 16));
    let bytes: Vec<u8> = bytes.collect::<Result<_, _>>().expect("they are hexadecimal");
    let mut copy = T::new(ReplicaId(9));
    assert!(copy.apply(Delta::decode(&mut Bytes::from(bytes)).expect("they are valid")));
    assert!(copy == *value);
}

fn time(millis: u64) -> Timestamp {
    Timestamp::from_parts(millis, 0).expect("it is small")
}

#[test]
fn sets_keep_their_form() {
    let mut set = OrSet::new(ReplicaId(1));
    set.add("a".to_owned());
    set.add("b".to_owned());
    set.remove("a");
    check(&set, "0101000101000000000000000100030101620002");
    assert_eq!(hex(&set.digest()), "01010100000000000000010003010100000000000000010101");
    let mut set = RwSet::new(ReplicaId(1));
    set.add(7_u64);
    set.remove(&8);
    check(&set, "0102000101000000000000000100020207000000000000000001000800000000000000000201");
}

#[test]
fn counters_keep_their_form() {
    let mut counter = GCounter::new(ReplicaId(1));
    counter.add(300);
    check(&counter, "010400010100000000000000010001010001ac0200");
    let mut counter = PnCounter::new(ReplicaId(1));
    counter.add(5);
    counter.reset();
    counter.add(-2);
    check(&counter, "01050001010000000000000001000302000201010100000000000000010a00000300030300");
    let mut counter = BoundedCounter::new(ReplicaId(1));
    counter.add(10);
    counter.transfer(ReplicaId(2), 4).expect("there are enough");
    counter.subtract(1).expect("there are enough");
    check(&counter, "0106000101000000000000000100030100030a0001000102000000000000000400");
}

#[test]
fn registers_and_maps_keep_their_form() {
    let mut register = MvRegister::new(ReplicaId(1));
    register.write(7_u64);
    check(&register, "0103000101000000000000000100010100010700000000000000");
    let mut register = LwwRegister::new(ReplicaId(1));
    register.write(7_u64, time(5)).expect("it is the first write");
    check(&register, "0107000101000000000000000100010100010000000000050000010700000000000000");
    let mut map = LwwMap::new(ReplicaId(1));
    map.put(1_u64, 2_u64, time(5)).expect("it is the first write");
    map.delete(&3, time(6)).expect("it is the first write");
    check(
        &map,
        "01080001010000000000000001000202010000000000000000010000000000050000010200000000\
         00000003000000000000000002000000000006000000",
    );
    let mut map: OrMap = OrMap::new(ReplicaId(1));
    map.count(["a", "b"], 3);
    map.write(["a"], "v".to_owned());
    map.add(["a"], "x".to_owned());
    check(
        &map,
        "01090001010000000000000001000303010161010002010176010161020178000302020161016200\
         00010000010600",
    );
    let mut log = CausalLog::new(ReplicaId(1));
    log.append(5_u64);
    log.append(6);
    check(
        &log,
        "010a0001010000000000000001000202000100000000000000000105000000000000000101000000\
         0000000000020600000000000000",
    );
}
