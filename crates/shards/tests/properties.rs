//! Laws for any keys, and for any bytes.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use quorate_shards::{KeyRange, Layout};

use crate::cluster::{Cluster, Length};

#[test]
fn a_scan_equals_that_of_a_map() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cluster = runtime.block_on(Cluster::new(1, Layout::ordered()));
    let node = &cluster.nodes[&1];
    let model = std::cell::RefCell::new(BTreeMap::<Bytes, usize>::new());
    // These bytes have a meaning in the store.
    let key = || vec(select(&[0_u8, 1, 2, 255]), 0..4).prop_map(Bytes::from);
    proptest!(|(written in key(), start in key(), end in prop::option::of(key()))| {
        runtime.block_on(node.write(&written, "x".to_owned())).unwrap();
        *model.borrow_mut().entry(written).or_default() += 1;
        let mut keys = KeyRange { start, end };
        let mut expected = model.borrow().clone();
        expected.retain(|key, _| keys.contains(key));
        let mut found = Vec::new();
        loop {
            let page = runtime.block_on(node.scan(keys.clone(), 9, Length)).unwrap();
            found.extend(page.items);
            let Some(next) = page.next else { break };
            keys.start = next;
        }
        prop_assert_eq!(found, Vec::from_iter(expected));
    });
}

proptest! {
    #[test]
    fn whatever_is_decoded_reads_back(bytes in vec(0_u8..4, 0..64)) {
        quorate_shards::simulated::check_forms(&bytes.into());
    }
}
