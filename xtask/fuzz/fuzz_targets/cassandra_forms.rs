//! The partitions, keys, metadata and calls that mini-cassandra reads from its stores and peers.
//! Partitions that decode must merge in any order.

#![no_main]
#![expect(dead_code, unused_imports, reason = "only the node uses some items of its modules")]

#[path = "../../../examples/systems/cassandra/src"]
mod cassandra {
    pub(crate) mod call;
    pub(crate) mod catalog;
    pub(crate) mod clock;
    pub(crate) mod cql;
    pub(crate) mod error;
    pub(crate) mod key;
    pub(crate) mod level;
    pub(crate) mod metadata;
    pub(crate) mod mutation;
    pub(crate) mod operation;
    pub(crate) mod packed;
    pub(crate) mod partition;
    pub(crate) mod plan;
    pub(crate) mod protocol;
    #[path = "released/schema.rs"]
    pub(crate) mod released;
    pub(crate) mod ring;
    pub(crate) mod schema;
    pub(crate) mod uuid;
    pub(crate) mod value;
}

use bytes::Bytes;
use cassandra::*;
use key::PartitionKey;
use libfuzzer_sys::fuzz_target;
use metadata::Metadata;
use packed::unpack;
use partition::Partition;
use quorate_core::Wire as _;
use quorate_fuzz::with_memory_limit;
use schema::Column;
use value::{Type, sortable};

fuzz_target!(|input: &[u8]| {
    let bytes = Bytes::copy_from_slice(input);
    unpack::<call::Card>(input);
    unpack::<call::Envelope>(input);
    unpack::<call::Outcome>(input);
    unpack::<call::Heartbeat>(input);
    unpack::<call::Founder>(input);
    unpack::<metadata::Removal>(input);
    drop(released::convert_schema(std::slice::from_ref(&bytes)));
    if let Some(metadata) = unpack::<Metadata>(input) {
        drop(metadata.ranges(3));
        assert!(unpack(&packed::pack(&metadata)) == Some(metadata));
    }
    if let Some(transaction) = unpack(input) {
        run_transaction(transaction);
    }

    check_entry(&bytes);
    for name in TYPES.split(' ') {
        check_clustering_key(&bytes, cql::parse_type(name).unwrap());
    }
    with_memory_limit(input.len(), 64, || drop(Partition::decode(&mut bytes.clone())));
    check_merges(bytes);
});

/// The cells of the transaction also stand for the stored ones, so they need not fit their types.
fn run_transaction(mut transaction: operation::Transaction) {
    let rows: Vec<_> = transaction.update.cells.clone().into_rows(0).collect();
    drop(transaction.conditions.hold(&rows));
    drop(transaction.update.complete(&transaction.edits, &rows, 1, 1));
}

/// The first byte divides the rest into a key and a value of the store.
fn check_entry(input: &Bytes) {
    let Some((length, rest)) = input.split_first() else { return };
    let (key, value) = rest.split_at(rest.len().min((*length).into()));
    let key = input.slice_ref(key);
    let siblings = [input.slice_ref(value)];
    key::Kind::of(&key);
    assert!(key::head_before(&key).end <= key);
    if let Ok(key) = PartitionKey::of_entry(&key, &siblings)
        && let Ok(part) = key.decode(&siblings)
    {
        assert_eq!(key.decode(key.encode(&part).as_slice()), Ok(part));
    }
}

fn check_clustering_key(input: &Bytes, kind: Type) {
    let columns = [Column { name: String::new(), kind, is_descending: true }];
    sortable::split(input, &columns);
    if let Some(value) = columns[0].kind.validate(input.clone()) {
        let key = sortable::extend(&[], &columns[0], &value);
        let values = sortable::split(&key, &columns).unwrap();
        assert_eq!(sortable::extend(&[], &columns[0], &values[0]), key);
    }
}

fn check_merges(mut input: Bytes) {
    let [a, b, c] = [(); 3].map(|()| Partition::decode(&mut input).unwrap_or_default().to_bytes());
    let merge = |left: &Bytes, right: &Bytes| {
        let mut merged = Partition::decode(&mut left.clone()).unwrap();
        merged.merge(Partition::decode(&mut right.clone()).unwrap());
        merged.to_bytes()
    };
    assert_eq!(merge(&a, &a), a);
    assert_eq!(merge(&a, &b), merge(&b, &a));
    assert_eq!(merge(&merge(&a, &b), &c), merge(&a, &merge(&b, &c)));
}

const TYPES: &str = "blob int double uuid timeuuid float date time inet varint decimal \
    frozen<set<decimal>> frozen<map<varint,list<text>>>";
