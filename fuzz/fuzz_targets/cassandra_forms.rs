//! The partitions, keys, schemas and calls that mini-cassandra reads from its stores and peers.
//! Partitions that decode must merge in any order.

#![no_main]
#![expect(dead_code, unused_imports, reason = "only the node uses some items of its modules")]

#[path = "../../systems/cassandra/src"]
mod cassandra {
    pub(crate) mod call;
    pub(crate) mod cql;
    pub(crate) mod error;
    pub(crate) mod level;
    pub(crate) mod packed;
    pub(crate) mod partition;
    pub(crate) mod ring;
    pub(crate) mod schema;
    pub(crate) mod uuid;
    pub(crate) mod value;
}

use bytes::Bytes;
use cassandra::*;
use libfuzzer_sys::fuzz_target;
use packed::unpack;
use partition::Partition;
use quorate_core::Wire as _;
use quorate_fuzz::with_memory_limit;
use schema::{Column, Schema, TableId};
use value::{Type, sortable};

fuzz_target!(|input: &[u8]| {
    let bytes = Bytes::copy_from_slice(input);
    unpack::<call::Card>(input);
    unpack::<call::Envelope>(input);
    unpack::<call::Outcome>(input);
    if let Some(schema) = unpack::<Schema>(input) {
        assert!(schema.tables().iter().all(|table| schema.has_seen(table.id)));
    }
    if let Some((id, routing_key)) = TableId::split_store_key(&bytes) {
        assert_eq!(id.store_key(&routing_key), bytes);
    }
    for kind in [Type::Blob, Type::Int, Type::Double, Type::Uuid, Type::Timeuuid] {
        check_clustering_key(input, kind);
    }
    with_memory_limit(input.len(), 64, || drop(Partition::decode(&mut bytes.clone())));
    check_merges(bytes);
});

fn check_clustering_key(input: &[u8], kind: Type) {
    let columns = [Column { name: String::new(), kind, is_descending: true }];
    sortable::split(input, &columns);
    if columns[0].kind.accepts(input) {
        let key = sortable::extend(&[], &columns[0], input);
        let values = sortable::split(&key, &columns).unwrap();
        assert_eq!(sortable::extend(&[], &columns[0], &values[0]), key);
    }
}

fn check_merges(mut input: Bytes) {
    let [a, b, c] = [(); 3].map(|()| Partition::decode(&mut input).unwrap_or_default().to_bytes());
    let merge = |left: &Bytes, right: &Bytes| {
        Partition::from_siblings(&[left.clone(), right.clone()]).unwrap().to_bytes()
    };
    assert_eq!(merge(&a, &a), a);
    assert_eq!(merge(&a, &b), merge(&b, &a));
    assert_eq!(merge(&merge(&a, &b), &c), merge(&a, &merge(&b, &c)));
}
