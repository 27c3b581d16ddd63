//! One transaction, compared with a plain map.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_transactions::Bytes;
use quorate_transactions::percolator::{Conflict, Isolation, KeyRange};

use super::network::{Network, bytes};

#[derive(Clone, Debug)]
enum Step {
    Put(String),
    Delete(String),
    Get(String),
    Scan { first: String, end: Option<String>, max_rows: usize },
}

proptest! {
    #[test]
    fn a_transaction_reads_its_own_writes_and_conflicts_exactly_where_it_has_been(
        stored in vec(key(), 0..12),
        steps in vec(step(), 0..14),
        changed in key(),
        is_changed_first: bool,
    ) {
        let mut network = Network::new();
        network.write(&Vec::from_iter(stored.iter().map(|key| (&key[..], "stored")))).unwrap();
        let mut model = BTreeMap::from_iter(stored.iter().map(|key| (bytes(key), bytes("stored"))));
        let mut client = network.begin(Isolation::Serializable);
        if is_changed_first {
            network.write(&[(&changed, "concurrent")]).unwrap();
        }

        let mut has_read_it = false;
        let mut has_written_it = false;
        for step in steps {
            match step {
                Step::Put(key) => {
                    client.put(bytes(&key), bytes("own")).unwrap();
                    model.insert(bytes(&key), bytes("own"));
                    has_written_it |= key == changed;
                }
                Step::Delete(key) => {
                    client.delete(bytes(&key)).unwrap();
                    model.remove(key.as_bytes());
                    has_written_it |= key == changed;
                }
                Step::Get(key) => {
                    let value = network.get(&mut client, &key).unwrap();
                    prop_assert_eq!(value.as_ref(), model.get(key.as_bytes()));
                    has_read_it |= key == changed;
                }
                Step::Scan { first, end, max_rows } => {
                    let range = KeyRange { first: first.into(), end: end.map(Bytes::from) };
                    let rows = network.scan(&mut client, range.clone(), max_rows).unwrap();
                    let expected = model.clone().into_iter().filter(|(key, _)| range.contains(key));
                    prop_assert_eq!(rows, Vec::from_iter(expected));
                    has_read_it |= range.contains(changed.as_bytes());
                }
            }
        }
        if !is_changed_first {
            network.write(&[(&changed, "concurrent")]).unwrap();
        }
        client.put(bytes("last"), bytes("own")).unwrap();
        client.commit(network.now).unwrap();
        let expected = match (has_written_it, has_read_it) {
            (true, _) => Err(Conflict::Write { key: bytes(&changed) }.into()),
            (false, true) => Err(Conflict::Serialization.into()),
            (false, false) => Ok(()),
        };
        prop_assert_eq!(network.answer(&mut client).map(drop), expected);
    }
}

fn step() -> impl Strategy<Value = Step> {
    let scan = (key(), proptest::option::weighted(0.9, key()), 1..4_usize)
        .prop_map(|(first, end, max_rows)| Step::Scan { first, end, max_rows });
    prop_oneof![
        key().prop_map(Step::Put),
        key().prop_map(Step::Delete),
        key().prop_map(Step::Get),
        scan
    ]
}

fn key() -> impl Strategy<Value = String> {
    (1..5, 0..4_usize).prop_map(|(shard, rest)| format!("{shard}{}", ["", "\0", "a", "b"][rest]))
}
