//! The bytes that nodes store, and send to each other. They never change.

use bytes::Bytes;
use quorate_core::Wire as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::call::Miss;
use crate::cql::parse_type;
use crate::error::{Error, Shortfall, WriteKind};
use crate::level::Level;
use crate::packed::{pack, unpack};
use crate::partition::{Cell, Deletion, Partition, Row};
use crate::plan::{Conditions, Position};
use crate::protocol::Response;
use crate::released::convert_schema;
use crate::schema::{Change, Column, Layout, Options, Replication, Schema, TableId, Target};
use crate::uuid::Uuid;
use crate::value::{Type, int, sortable};

#[test]
fn a_partition_keeps_its_bytes() {
    let mut partition = Partition::default();
    partition.delete("a".into().."b".into(), Deletion { timestamp: 3, made_at: 4 });
    let value = cell("v".into());
    let tombstone =
        Cell { column: 2, path: Bytes::new(), timestamp: 6, value: None, ends_at: Some(7) };
    partition.write("r".into(), vec![value, tombstone]);
    let stored = [
        &b"\x01\x01\x01a\x01b\0\0\0\0\0\0\0\x03\x04"[..],
        b"\x01\x01r\x02",
        b"\x01\0\0\0\0\0\0\0\x05\x01\x01v",
        b"\x02\0\0\0\0\0\0\0\x06\x02\x07",
    ];
    assert_eq!(partition.to_bytes(), stored.concat());
    assert_eq!(Partition::decode(&mut stored.concat().into()), Ok(partition));
}

#[test]
fn a_counter_keeps_its_bytes() {
    let mut partition = Partition::default();
    let shard = Cell { path: "n".into(), ..cell(Bytes::new()) };
    partition.increment(&"r".into(), shard, -2, &Partition::default());
    let stored = [
        &b"\x01\0\x01\x01r\x01"[..],
        b"\x01\0\0\0\0\0\0\0\x05\x05",
        b"\x08\xff\xff\xff\xff\xff\xff\xff\xfe\x01n",
    ];
    assert_eq!(partition.to_bytes(), stored.concat());
}

#[test]
fn clustering_keys_keep_their_bytes() {
    let uuid = b"aaaabb\x10cdddddddd";
    let cases: [(Type, bool, &[u8], &[u8]); 17] = [
        (Type::Int, false, &[0, 0, 0, 7], &[1, 0x80, 0, 0, 7]),
        (Type::Int, true, &[0, 0, 0, 7], &[1, 0x7f, 0xff, 0xff, 0xf8]),
        (Type::Boolean, false, &[1], &[1, 1]),
        (Type::Double, false, &(-2_f64).to_be_bytes(), b"\x01\x3f\xff\xff\xff\xff\xff\xff\xff"),
        (Type::Text, false, b"a\0b", b"\x01a\0\xffb\0\0"),
        (Type::Uuid, false, uuid, b"\x01\x01\x10cbbaaaadddddddd"),
        (Type::Timeuuid, false, uuid, b"\x01\x01\x10cbbaaaa\xe4\xe4\xe4\xe4\xe4\xe4\xe4\xe4"),
        (Type::Tinyint, false, &[0xff], &[1, 0x7f]),
        (Type::Float, false, &2_f32.to_be_bytes(), &[1, 0xc0, 0, 0, 0]),
        (Type::Date, false, &[0x80, 0, 0, 7], &[1, 0x80, 0, 0, 7]),
        (Type::Time, false, &7_i64.to_be_bytes(), b"\x01\x80\0\0\0\0\0\0\x07"),
        (Type::Inet, false, &[9, 0, 2, 3], &[1, 9, 0, 0xff, 2, 3, 0, 0]),
        (Type::Varint, false, &[0xfe, 0], b"\x01\x7f\xff\xff\xfe\xfe\0"),
        (Type::Decimal, false, &[0; 5], &[1, 0x80]),
        (Type::Decimal, false, &[0, 0, 0, 1, 15], b"\x01\x81\x80\0\0\x0115\0"),
        (Type::Decimal, false, &[0, 0, 0, 0, 0xff], b"\x01\x7e\x7f\xff\xff\xfe\xce\xff"),
        (
            Type::Set(Type::Text.into()).frozen(),
            false,
            b"\0\0\0\x01\0\0\0\x01a",
            b"\x01\x01a\0\0\0",
        ),
    ];
    for (kind, is_descending, value, stored) in cases {
        let column = Column { is_descending, ..Column::new("c", kind) };
        assert_eq!(sortable::extend(&[], &column, value), stored);
        assert_eq!(sortable::split(stored, &[column]).unwrap(), [value]);
    }
}

#[test]
fn a_released_schema_keeps_its_tables_and_their_keys() {
    let stored = b"\x01\x91\x83\xa1a\x92\x93\x01\x03\x81\xa6Simple\x02\x81\xa1t\
        \x93\x01\x03\x94\x91\x93\xa1p\xa3Int\xc2\x91\x93\xa1c\xa4Text\
        \xc3\x97\x93\xa1r\xa6Bigint\xc2\x93\xa1r\xa4Blob\xc2\x93\xa1r\xa7Boolean\
        \xc2\x93\xa1r\xa6Double\xc2\x93\xa1r\xa9Timestamp\xc2\x93\xa1r\xa8Timeuuid\
        \xc2\x93\xa1r\xa4Uuid\xc2\x93\xa4note\x04\x05\xa1b\
        \x92\x93\x01\x03\x81\xafNetworkTopology\x02\x80\xa1c\x92\x93\x02\x03\xc0\x80";
    let (converted, migration) = convert_schema(&[Bytes::from_static(stored)]).unwrap();
    let mut expected = schema();
    for table in schema().tables() {
        let columns = table.layout.columns();
        expected.migrated_columns.extend(columns.map(|(_, column)| table.fingerprint(column)));
    }
    assert!(converted == expected);
    assert!(convert_schema(&[[&[2], &stored[1..]].concat().into()]).is_err());

    // With another prefix, the table would lose all its rows.
    let prefix = [
        &b"\xaa\x2c\x68\xf1\x00\x00\x00\x01"[..],
        b"\x7d\x37\xec\x35\x00\x00\x00\x01",
        b"\x5f\xb8\x41\xda\x94\x56\x8b\x1e",
    ];
    assert_eq!(Vec::from_iter(migration.into_keys()), [prefix.concat()]);
}

/// `METADATA` depends on the order of the fields, and the log of Raft on their names.
#[test]
fn tables_keep_their_bytes() {
    let named = rmp_serde::to_vec_named(&schema()).unwrap();
    let digests = [&pack(&schema())[..], &named].map(|it| Uuid::digest(it).to_bytes());
    let stored = ["74a57f44411685c4baa961bc7d9f8914", "88350cb0995d8af38f70d4aa249e3f8a"];
    assert_eq!(digests.map(|it| format!("{it:x}")), stored);
}

#[test]
fn types_keep_their_bytes_and_deep_ones_are_refused() {
    check(&Type::Counter, b"\xa7Counter");
    check(&parse_type("map<date,frozen<set<int>>>").unwrap(), b"\xbbMap<date, frozen<set<int>>>");
    for opening in ["list<", "frozen<"] {
        assert_eq!(unpack::<Type>(&pack(&opening.repeat(40_000))), None);
    }
}

#[test]
fn conditions_keep_their_bytes() {
    // The row `a` is absent, and the row `b` has `v > 7`.
    let stored = b"\x91\x92\x92\xc4\x01a\xa9NotExists\x92\xc4\x01b\x81\xa6Checks\x91\
        \x94\x93\0\x93\xa1v\xa3Int\xc2\xa3Int\xc0\x81\xa5Order\x92\xc3\xc2\x91\xc4\x04\x80\0\0\x07";
    let conditions: Conditions = unpack(stored).unwrap();
    check(&conditions, stored);
    for (value, holds) in [(7, false), (8, true)] {
        let row = Row { key: "b".into(), cells: vec![cell(int(value))] };
        assert_eq!(conditions.hold(&[row]).unwrap(), holds);
    }
}

#[test]
fn misses_keep_their_bytes() {
    let shortfall = Shortfall { level: Level::QUORUM, needed: 2, found: 1 };
    check(&Miss::Absent, b"\xa6Absent");
    check(&Miss::Moved, b"\xa5Moved");
    check(&Miss::Busy, b"\xa4Busy");
    check(&Miss::DiskFull, b"\xa8DiskFull");
    check(&Miss::TimedOut { answered: 1 }, b"\x81\xa8TimedOut\x91\x01");
    check(
        &Miss::Refused(Error::Unavailable(shortfall)),
        b"\x81\xa7Refused\x81\xabUnavailable\x93\x04\x02\x01",
    );
}

#[test]
fn a_timeout_names_its_write_as_drivers_do() {
    let shortfall = Shortfall { level: Level::QUORUM, needed: 2, found: 1 };
    for (kind, name) in [
        (WriteKind::Simple, "\x06SIMPLE"),
        (WriteKind::UnloggedBatch, "\x0eUNLOGGED_BATCH"),
        (WriteKind::Batch, "\x05BATCH"),
        (WriteKind::BatchLog, "\x09BATCH_LOG"),
        (WriteKind::Counter, "\x07COUNTER"),
        (WriteKind::Cas, "\x03CAS"),
    ] {
        let frame = Response::Error(Error::WriteTimeout { shortfall, kind }).into_frame(0);
        assert!(frame.ends_with(format!("\0\x04\0\0\0\x01\0\0\0\x02\0{name}").as_bytes()));
    }
}

#[test]
fn errors_keep_their_bytes() {
    let shortfall = Shortfall { level: Level::QUORUM, needed: 2, found: 1 };
    let cases: [(Error, &[u8]); 11] = [
        (Error::Server("a".into()), b"\x81\xa6Server\xa1a"),
        (Error::Protocol("a".into()), b"\x81\xa8Protocol\xa1a"),
        (Error::Overloaded("a".into()), b"\x81\xaaOverloaded\xa1a"),
        (Error::Starting("a".into()), b"\x81\xa8Starting\xa1a"),
        (
            Error::WriteTimeout { shortfall, kind: WriteKind::Cas },
            b"\x81\xacWriteTimeout\x92\x93\x04\x02\x01\xa3Cas",
        ),
        (Error::ReadTimeout(shortfall), b"\x81\xabReadTimeout\x93\x04\x02\x01"),
        (
            Error::Syntax { line: 1, column: 2, problem: "a".into() },
            b"\x81\xa6Syntax\x93\x01\x02\xa1a",
        ),
        (Error::Invalid("a".into()), b"\x81\xa7Invalid\xa1a"),
        (Error::Configuration("a".into()), b"\x81\xadConfiguration\xa1a"),
        (
            Error::Exists { keyspace: "k".into(), table: "t".into() },
            b"\x81\xa6Exists\x92\xa1k\xa1t",
        ),
        (Error::Unprepared("a".into()), b"\x81\xaaUnprepared\xc4\x01a"),
    ];
    for (error, stored) in cases {
        check(&error, stored);
    }
}

#[test]
fn a_paging_state_keeps_its_bytes() {
    let table = TableId(5);
    let position = Position { table, routing_key: "k".into(), row_key: "r".into(), remaining: 6 };
    check(&position, b"\x94\x05\xc4\x01k\xc4\x01r\x06");
}

fn cell(value: Bytes) -> Cell {
    Cell { column: 1, path: Bytes::new(), timestamp: 5, value: Some(value), ends_at: None }
}

#[track_caller]
fn check<T: Serialize + DeserializeOwned>(value: &T, stored: &[u8]) {
    assert_eq!(pack(value), stored);
    assert_eq!(pack(&unpack::<T>(stored).unwrap()), stored);
}

/// Returns a keyspace of each strategy, a dropped one, and a table with each type.
fn schema() -> Schema {
    use Type::{Bigint, Blob, Boolean, Double, Timestamp, Timeuuid, Uuid};
    let kinds = [Bigint, Blob, Boolean, Double, Timestamp, Timeuuid, Uuid];
    let layout = Layout {
        partition_key: vec![Column::new("p", Type::Int)],
        clustering_key: vec![Column { is_descending: true, ..Column::new("c", Type::Text) }],
        regular: kinds.map(|kind| Column::new("r", kind)).into(),
        options: Options { comment: "note".into(), default_time_to_live: 4, gc_grace_seconds: 5 },
    };
    let factor = 2.try_into().unwrap();
    let changes = [
        ("a", Target::Keyspace(Some(Replication::Simple(factor)))),
        ("a", Target::Table("t".into(), Some(layout.into()))),
        ("b", Target::Keyspace(Some(Replication::NetworkTopology(factor)))),
        ("c", Target::Keyspace(Some(Replication::Simple(factor)))),
        ("c", Target::Keyspace(None)),
    ];
    let mut schema = Schema::default();
    for (keyspace, target) in changes {
        schema.apply(&Change { keyspace: keyspace.into(), target, is_optional: false }).unwrap();
    }
    schema
}
