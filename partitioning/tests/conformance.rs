//! Compares results with those of other implementations, and binary formats with stored bytes.
//!
//! The tables are in `tests/vectors`, and in the folder that `QUORATE_VECTORS` names, if it is set.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use bytes::{Bytes, BytesMut};
use quorate_partitioning::hash::{CassandraMurmur3, KeyHash as _, Xxh64};
use quorate_partitioning::mover::{self, Message, Order, Task};
use quorate_partitioning::quorate_core::Wire;
use quorate_partitioning::{
    KafkaMurmur2, Maglev, Node, NodeId, PartitionId, Partitioner as _, RedisSlots, Ring, TableSize,
    Xxh3, host, jump,
};

#[path = "../src/partitioner/crc16.rs"]
mod crc16;
mod groups;
mod plans;
mod routes;

/// Returns all rows of the tables called `name`, each with its file and line.
fn rows(name: &str) -> Vec<(String, Vec<String>)> {
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors");
    let given = std::env::var_os("QUORATE_VECTORS").map(PathBuf::from);
    let mut rows = Vec::new();
    for path in [Some(own), given].into_iter().flatten().map(|folder| folder.join(name)) {
        let Ok(text) = std::fs::read_to_string(&path) else { continue };
        for (at, line) in text.lines().enumerate().filter(|(_, line)| !line.starts_with('#')) {
            let cells: Vec<String> = line.split('\t').map(str::to_owned).collect();
            if 1 < cells.len() {
                rows.push((format!("{}:{}", path.display(), at + 1), cells));
            }
        }
    }
    assert!(!rows.is_empty(), "there is no {name}");
    rows
}

#[test]
fn values_equal_those_of_other_implementations() {
    for (place, row) in rows("values.tsv") {
        let arguments: Vec<&str> = row[1].split(' ').collect();
        if let Some(found) = value(&row[0], &arguments) {
            assert_eq!(found, row[2], "{place}: {} {}", row[0], row[1]);
        }
    }
}

/// Returns the result of `function`, or `None` if it needs a feature that is off.
fn value(function: &str, arguments: &[&str]) -> Option<String> {
    let key = || bytes(arguments[0]);
    Some(match function {
        "crc16" => crc16::hash(&key()).to_string(),
        "slot" => RedisSlots::slot(&key()).to_string(),
        "redis_ranges" => join(redis_ranges(number(arguments[0]))),
        "murmur2" => KafkaMurmur2::hash(&key()).cast_signed().to_string(),
        "kafka_partition" => KafkaMurmur2.partition(&key(), number(arguments[1])).0.to_string(),
        "cassandra" => CassandraMurmur3::token(&key()).to_string(),
        "xxh64" => {
            let seed = arguments.get(1).map_or(0, |seed| number(seed));
            Xxh64 { seed }.hash(&key()).to_string()
        }
        "xxh3" => Xxh3.hash(&key()).to_string(),
        "jump" => jump(number(arguments[0]), number(arguments[1])).to_string(),
        "maglev_table" => maglev_table(number(arguments[0]), &arguments[1..]),
        "ring_owner" => ring_owner(number(arguments[0]), &arguments[1..]),
        "ketama_points" | "ketama_owner" => return ketama(function, arguments),
        _ => panic!("unknown function: {function}"),
    })
}

/// Returns the last slot of each partition.
fn redis_ranges(partitions: NonZeroU32) -> Vec<u64> {
    let mut partition_of = BTreeMap::new();
    for key in (0_u32..).map(|key| key.to_string().into_bytes()) {
        partition_of.insert(RedisSlots::slot(&key), RedisSlots.partition(&key, partitions));
        if partition_of.len() == 16_384 {
            break;
        }
    }
    let last = |partition| {
        let slots = partition_of.iter().filter(|(_, it)| **it == PartitionId(partition));
        slots.map(|(slot, _)| u64::from(*slot)).max().expect("each partition has slots")
    };
    (0..partitions.get()).map(last).collect()
}

fn number<T: FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("no number: {text}"))
}

fn bytes(hex: &str) -> Vec<u8> {
    let digits = if hex == "-" { "" } else { hex };
    let byte = |at| {
        u8::from_str_radix(&digits[at..at + 2], 16).expect("the text has two hexadecimal digits")
    };
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn pair<T: FromStr, U: FromStr>(text: &str, between: char) -> (T, U) {
    let (one, other) = text.split_once(between).expect("the text has two numbers");
    (number(one), number(other))
}

fn join(items: impl IntoIterator<Item = u64>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// Returns the owners of all entries of a table. The ids of nodes are chosen so that their hashes
/// give the offsets and skips in `turns`.
fn maglev_table(size: u32, turns: &[&str]) -> String {
    let mut id = 0_u64;
    let mut nodes = Vec::new();
    for turn in turns {
        let (offset, skip): (u64, u64) = pair(turn, ',');
        let hash = |seed: u64, id: u64| Xxh64 { seed }.hash(&id.to_le_bytes());
        let is_so = |id: &u64| {
            let skips = hash(1, *id) % u64::from(size - 1) + 1;
            hash(0, *id) % u64::from(size) == offset && skips == skip
        };
        id = (id + 1..).find(is_so).expect("there are many ids");
        nodes.push(Node::new(id));
    }
    let size = TableSize::new(size).expect("the size is a prime number");
    let table = Maglev::new(Xxh3, &nodes, size).expect("few nodes");
    let place = |id: NodeId| nodes.iter().position(|node| node.id == id).map(|it| it as u64);
    join((0..size.entries()).filter_map(|entry| place(table.entry(entry)?)))
}

fn ring_owner(token: u64, points: &[&str]) -> String {
    let points: Vec<(u64, u64)> = points.iter().map(|point| pair(point, ':')).collect();
    let mut ids: Vec<u64> = points.iter().map(|(_, id)| *id).collect();
    ids.sort_unstable();
    ids.dedup();
    let ring = ids.into_iter().fold(Ring::with_tokens(), |ring, id| {
        let own = points.iter().filter(|(_, owner)| *owner == id);
        ring.tokens(Node::new(id), own.map(|(token, _)| *token))
    });
    ring.build().expect("the ring is valid").owner_at(token).0.to_string()
}

#[cfg(not(feature = "ketama"))]
fn ketama(_: &str, _: &[&str]) -> Option<String> {
    None
}

#[cfg(feature = "ketama")]
#[expect(clippy::unnecessary_wraps, reason = "without the feature there is none")]
fn ketama(function: &str, arguments: &[&str]) -> Option<String> {
    use quorate_partitioning::{Ketama, Placement as _};

    let server = |name: &str| String::from_utf8(bytes(name)).expect("a name is text");
    if function == "ketama_points" {
        let points = Ketama::points(&server(arguments[0]), number(arguments[1]));
        return Some(join(points.map(|point| point >> 32)));
    }
    let servers = (0..).zip(&arguments[1..]);
    let ring = servers.fold(Ring::with_tokens().hash(Ketama), |ring, (id, name)| {
        ring.tokens(Node::new(id), Ketama::points(&server(name), 40))
    });
    let owner = ring.build().expect("the ring is valid").owner(&bytes(arguments[0]));
    Some(arguments[1 + usize::try_from(owner.0).expect("a small number")].to_owned())
}

/// Encodes `value`, compares the bytes with `golden`, and decodes them again.
fn freeze<T: Wire + Debug + PartialEq>(value: &T, golden: &str) {
    let mut bytes = BytesMut::new();
    value.encode(&mut bytes);
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, golden.replace(' ', ""), "{value:?}");
    assert_eq!(T::decode(&mut bytes.freeze()).as_ref(), Ok(value));
}

/// The formats are described in `mover/message.rs`, `mover/record.rs` and `host/record.rs`.
#[test]
fn the_binary_format_of_moves_is_stable() {
    let task = |order| Task { partition: PartitionId(7), epoch: 3, order };
    let copy = task(Order::Copy { source: NodeId(2) });
    let at = "07000000 0300000000000000";
    let order = Message::Order { term: 5, task: copy };
    freeze(&order, &format!("01 0500000000000000 {at} 01 0200000000000000"));
    let finish = task(Order::Finish { position: Some(9) });
    let report = Message::Report { task: finish, progress: None };
    freeze(&report, &format!("02 00 0000000000000000 {at} 03 0900000000000000"));
    let fence = task(Order::Fence { to: NodeId(4) });
    let report = Message::Report { task: fence, progress: Some(8) };
    freeze(&report, &format!("02 01 0800000000000000 {at} 05 0400000000000000"));
    freeze(&task(Order::Finish { position: None }), &format!("{at} 02 0000000000000000"));
    freeze(&task(Order::Drop { owner: NodeId(4) }), &format!("{at} 06 0400000000000000"));
    freeze(&Message::Greeting { term: 5 }, "03 0500000000000000");
    freeze(&Message::Ask { number: 6 }, "04 0600000000000000");
    freeze(&Message::Renewed { term: 5, number: 6 }, "05 0500000000000000 0600000000000000");
    freeze(&Message::Deposed { term: 5 }, "06 0500000000000000");

    let controller = host::Record::Controller { term: 5, node: NodeId(1) };
    freeze(&controller, "01 0500000000000000 0100000000000000");
    let done = host::Record::Done(task(Order::Serve));
    freeze(&done, &format!("02 {at} 04 0000000000000000"));

    freeze(&mover::Record::Term(5), "01 0500000000000000");
    freeze(&mover::Record::Lost(NodeId(2)), "02 0200000000000000");
    // The record of a new move, while an earlier target still has to delete its data.
    let golden = "03 07000000 0100000000000000 0300000000000000 0400000000000000 \
        01 0300000000000000 00 0000000000000000 0100 0200000000000000 01 0200000000000000";
    let record: mover::Record = thaw(golden);
    assert_eq!(record.to_string(), "p7 at n1@3, copying to n3, n2@2 to drop");
    freeze(&record, golden);
}

#[test]
fn each_step_and_outcome_of_a_move_is_stable() {
    let cases = [
        ("02 0300000000000000 01", "fencing for n3, move @2 done"),
        ("03 0000000000000000 02", "starting, move @2 cancelled"),
        ("00 0000000000000000 03", "settled, move @2 aborted, the copy made no progress"),
        ("00 0000000000000000 04", "settled, move @2 aborted, the copy was not ready"),
        ("00 0000000000000000 05", "settled, move @2 aborted, a node is lost"),
    ];
    for (middle, words) in cases {
        let place = "03 07000000 0100000000000000 0300000000000000 0400000000000000";
        let golden = format!("{place} {middle} 0200000000000000 0000");
        let record: mover::Record = thaw(&golden);
        assert_eq!(record.to_string(), format!("p7 at n1@3, {words}"));
        freeze(&record, &golden);
    }
}

fn thaw<T: Wire>(golden: &str) -> T {
    T::decode(&mut Bytes::from(bytes(&golden.replace(' ', "")))).expect("it was written once")
}

#[test]
fn the_binary_format_of_a_ring_is_stable() {
    let nodes = [Node::new(1).in_zone(7), Node::new(2).with_weight(2)];
    let ring = Ring::hashed(1).nodes(nodes).build().expect("the ring is valid");
    freeze(&ring, &GOLDEN.concat());

    // One node with the token 9.
    let golden = |source, checksum| {
        let node = "00000001 0000000000000001 00000001 00";
        format!("{} {source} {node} 00000001 0000000000000009 00000000 {checksum}", GOLDEN[0])
    };
    let given = Ring::with_tokens().tokens(Node::new(1), [9]).build().expect("the ring is valid");
    freeze(&given, &golden("03 00000000 00000000 00", "8b142bd13e225c14"));
    let allocated = golden("02 00000001 00000001 03", "d22de97a67103494");
    let ring: Ring = thaw(&allocated);
    assert!(ring.tokens().eq([(9, NodeId(1))]));
    assert!(format!("{ring:?}").contains("Allocated { per_node: 1, weight_unit: 1, replicas: 3 }"));
    freeze(&ring, &allocated);
}

#[cfg(feature = "serde")]
#[test]
fn the_serde_names_are_stable() {
    use quorate_partitioning::range_map::Descriptor;
    use quorate_partitioning::ring::TokenRange;
    use quorate_partitioning::{Assignment, Subscriber, Topic};
    use serde::Serialize;
    use serde::de::DeserializeOwned;

    #[track_caller]
    fn check<T: DeserializeOwned + Serialize>(golden: &str) {
        let value: T = serde_json::from_str(golden).expect("it was written once");
        assert_eq!(serde_json::to_string(&value).expect("it is JSON"), golden);
    }
    check::<Node>(r#"{"id":1,"weight":2,"zone":3}"#);
    check::<TokenRange>(r#"{"start":1,"end":2}"#);
    check::<Assignment>(r#"{"epoch":4,"lists":[[2,1],[3]]}"#);
    check::<Topic>(r#"{"id":1,"partitions":2}"#);
    check::<Subscriber>(concat!(
        r#"{"id":1,"topics":[2],"#,
        r#""claims":[{"partition":{"topic":2,"partition":3},"generation":4}]}"#,
    ));
    check::<Descriptor>(concat!(
        r#"{"id":1,"range":{"start":[97],"end":[122]},"#,
        r#""epoch":{"version":2,"replicas":3},"nodes":[5,4]}"#,
    ));
}

/// The parts are described in `ring/wire.rs`: version, hash and check; source; nodes; points;
/// checksum.
const GOLDEN: &[&str] = &[
    "0107787868332d363462aea32651248527",
    "01000000010000000100",
    "00000002000000000000000100000001010000000700000000000000020000000200",
    "000000031ae5c64125880f180000000061080ad67c3654e000000001d0a5ee5f31c72b6800000001",
    "6ec2741314441cc5",
];
