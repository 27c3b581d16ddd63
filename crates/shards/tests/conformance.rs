//! Compares the store of a running node with stored bytes.

use quorate::store::Store as _;
use quorate_redb::Redb;
use quorate_shards::Layout;

use crate::cluster::{Cluster, pause, run};

#[test]
fn a_hashed_key_keeps_its_place_in_the_store() {
    run(async {
        let mut cluster = Cluster::new(1, Layout::hashed(2)).await;
        cluster.nodes[&1].write("", "tea".to_owned()).await.unwrap();
        assert_eq!(
            cluster.nodes[&1].ranges().await.unwrap()[1].keys.start,
            [128, 0, 0, 0, 0, 0, 0, 0][..]
        );
        // A marker of the directory shows that the store has committed the write.
        let before = cluster.nodes[&1].status().await.unwrap().raft.last_index;
        cluster.add(2).await;
        while cluster.nodes[&1].status().await.unwrap().raft.snapshot_index <= before {
            pause().await;
        }
        cluster.stop(1).await;
        let mut store = Redb::new();
        store.open(&cluster.config(1).data.join("main")).unwrap();
        // The published XXH3 of no bytes.
        let hash = 0x2d06_8005_38d3_94c2_u64.to_be_bytes();
        let key = [&[1][..], &[0; 8], &[3, 0, 0, 0, 2], &hash, &[0, 1]].concat();
        assert_eq!(store.view().unwrap().get(&key).unwrap().unwrap(), b"\xa3tea"[..]);
    });
}
