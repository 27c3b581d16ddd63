//! Hosted stores that join and leave, on sockets and files.

pub(super) mod bare;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use quorate::host::RequestError;
use quorate::replication::Store;
use quorate_core::{BytesMut, Wire as _};
use quorate_harness::wait_async::{ends, until};
use quorate_harness::{Site, copy_directory};
use quorate_replication::Copies::{All, One, Quorum};
use quorate_replication::leaderless::{Config, Failed, Layout, Placement, Refused, Scan};
use quorate_replication::{Bytes, NodeId};

use self::bare::Bare;
use crate::replication::members::{finish, refused};
use crate::replication::node_config;

#[tokio::test]
async fn all_founders_are_replaced_under_load() {
    let mut cluster = Cluster::new(&[0, 1, 2]).await;
    cluster.stop(0).await;
    cluster.under_load(async || cluster.nodes[&1].expel_member(NodeId(0)).await).await;
    cluster.add(3, &[1, 2, 3]).await;
    cluster.add(4, &[1, 2, 3, 4]).await;

    // The expelled node returns with its old peers, and then also without its directory.
    cluster.start(0, &[0, 1, 2]).await;
    cluster.shows(0, "was removed").await;
    assert_eq!(cluster.nodes[&0].put("k", "v", One).await, Err(Refused::Held.into()));
    assert!(cluster.site.directory(0).join("main/set-aside-1").exists());
    cluster.stop(0).await;
    cluster.site.empty(0);
    cluster.start(0, &[0, 1, 2]).await;
    cluster.shows(0, "was removed").await;
    cluster.stop(0).await;
    cluster.remove(1).await;
    cluster.remove(2).await;

    // The first peers of n3 are all gone, so it finds n4 only in its log.
    cluster.stop_all().await;
    fs::write(cluster.site.directory(3).join("main/MEMBERS"), "a corrupt file").unwrap();
    cluster.site.empty(4);
    cluster.start(3, &[1, 2, 3]).await;
    cluster.start(4, &[1, 2, 3, 4]).await;
    cluster.check().await;
}

#[tokio::test]
async fn concurrent_changes_all_take_effect_and_two_dead_members_are_expelled() {
    let mut cluster = Cluster::new(&[0, 1, 2]).await;
    cluster.start(3, &[0, 1, 2, 3]).await;
    cluster.start(4, &[0, 1, 2, 4]).await;
    let add = async |at, id| {
        let address = cluster.site.address(id);
        until(async || cluster.nodes[&at].add_member(NodeId(id), &address).await.is_ok()).await;
    };
    tokio::join!(add(0, 3), add(1, 4));
    cluster.check().await;

    cluster.stop(0).await;
    cluster.stop(3).await;
    tokio::join!(finish(async || cluster.nodes[&1].expel_member(NodeId(0)).await), async {
        cluster.shows(2, "a change of members waits for n3").await;
        finish(async || cluster.nodes[&2].expel_member(NodeId(3)).await).await;
    });
    cluster.check().await;
}

#[tokio::test]
async fn a_leaving_member_hands_over_the_writes_that_only_it_has() {
    let mut cluster = Cluster::new(&[0, 1]).await;
    cluster.stop(1).await;
    cluster.nodes[&0].put("lone", "v", One).await.unwrap();
    cluster.stop(0).await;

    cluster.tune = |settings| settings.exchange_interval = Duration::from_secs(3600);
    cluster.start(0, &[0, 1]).await;
    cluster.start(1, &[0, 1]).await;
    cluster.remove(0).await;
    assert_eq!(cluster.nodes[&1].get("lone", All).await.unwrap().values, ["v"]);
}

#[tokio::test]
async fn harmful_changes_are_refused_and_store_nothing() {
    let mut cluster = Cluster::new(&[0, 1, 2]).await;
    let member = cluster.nodes[&0].clone();
    let bytes = member.status().await.unwrap().store.bytes;
    refused(member.remove_member(NodeId(0)).await, "cannot remove itself");
    refused(member.expel_member(NodeId(5)).await, "not a member");
    refused(member.add_member(NodeId(3), "127.0.0.1").await, "port");
    refused(member.add_member(NodeId(3), cluster.site.address(2)).await, "n2 has the address");

    // n3 dials n0 although its address is mistyped.
    cluster.start(3, &[0, 3]).await;
    let (mistyped, alive) = tokio::join!(
        member.add_member(NodeId(3), cluster.site.address(4)),
        cluster.nodes[&2].expel_member(NodeId(1)),
    );
    refused(mistyped, "correct the address");
    refused(alive, "call `remove_member`");

    cluster.stop(2).await;
    let (added, removed) = tokio::join!(
        member.add_member(NodeId(3), cluster.site.address(3)),
        cluster.nodes[&1].remove_member(NodeId(2)),
    );
    refused(added, "n2 does not answer");
    refused(removed, "call `expel_member`");
    assert_eq!(member.status().await.unwrap().store.bytes, bytes);
    assert!(!cluster.site.directory(0).join("main/MEMBERS").exists());
}

#[tokio::test]
async fn a_member_of_another_store_with_the_same_founders_stays_out() {
    let mut other = Cluster::new(&[0]).await;
    other.add(1, &[0, 1]).await;
    other.remove(0).await;

    // The address is mistyped.
    let mut cluster = Cluster::new(&[0]).await;
    let outcome = cluster.nodes[&0].add_member(NodeId(1), other.site.address(1)).await;
    refused(outcome, "belongs to another cluster");
    cluster.check().await;
    other.check().await;

    // The settings already list the new node, which has a leftover directory.
    let mut other = Cluster::new(&[0]).await;
    other.add(1, &[0, 1]).await;
    other.stop(1).await;
    other.stop(0).await;
    copy_directory(&other.site.directory(1), &cluster.site.directory(1)).unwrap();
    cluster.stop(0).await;
    cluster.start(0, &[0, 1]).await;
    cluster.start(1, &[0, 1]).await;
    cluster.nodes[&1].get("k", All).await.unwrap_err();

    let outcome = cluster.nodes[&0].add_member(NodeId(1), cluster.site.address(1)).await;
    refused(outcome, "belongs to another cluster");
    cluster.stop(1).await;
    cluster.check().await;
}

#[tokio::test]
async fn an_emptied_founder_with_the_settings_of_a_future_change_is_rebuilt() {
    let mut cluster = Cluster::new(&[0, 1]).await;
    cluster.stop(0).await;
    cluster.site.empty(0);
    cluster.start(0, &[0, 1, 2]).await;
    cluster.write().await;
    cluster.check().await;

    // Without a member that calls, the former settings end the wait.
    let mut cluster = Cluster::new(&[0]).await;
    cluster.stop(0).await;
    cluster.site.empty(0);
    cluster.start(0, &[0, 1]).await;
    cluster.shows(0, "waits to join").await;
    cluster.stop(0).await;
    cluster.start(0, &[0]).await;
    ends(cluster.nodes[&0].ready()).await.unwrap();
}

#[tokio::test]
async fn a_stuck_addition_outlives_its_future_costs_no_quorum_and_is_undone() {
    let mut cluster = Cluster::new(&[0, 1, 2]).await;
    // This node connects, but ignores all messages.
    let _stuck = Bare::start(node_config(&cluster.site, 3, &[0, 1, 2, 3]), &[3]).await;
    let address = cluster.site.address(3);
    assert!(cluster.nodes[&0].add_member(NodeId(3), &address).now_or_never().is_none());
    cluster.shows(1, "a change of members waits for n3").await;

    cluster.stop(0).await;
    cluster.under_load(async || cluster.nodes[&1].remove_member(NodeId(3)).await).await;
    cluster.start(0, &[0, 1, 2]).await;
    cluster.check().await;
    assert!(!cluster.nodes[&0].members().contains(&NodeId(3)));
}

#[tokio::test]
async fn the_members_complete_the_change_of_a_proposer_that_has_died() {
    let mut cluster = Cluster::new(&[0, 1, 2]).await;
    cluster.stop(0).await;
    let mut layout = Layout::new([0, 1, 2].map(NodeId));
    layout.move_to(Placement::replicated([1, 2].map(NodeId))).unwrap();
    layout.expel(NodeId(0));

    // Replace the empty attachment with one that lists n0 as removed.
    let mut value = BytesMut::new();
    layout.encode(&mut value);
    value.truncate(value.len() - 1);
    Bytes::from_static(&[1, 0, 1, 0]).encode(&mut value);

    let proposer = Bare::start(node_config(&cluster.site, 0, &[0, 1, 2]), &[0, 1, 2]).await;
    proposer.propose_and_die(LAYOUT_KEY, value.freeze()).await;
    cluster.check().await;
}

#[tokio::test]
async fn members_that_are_not_in_the_settings_detect_and_rebuild_an_old_copy() {
    let mut cluster = Cluster::new(&[0]).await;
    cluster.add(1, &[0, 1]).await;
    cluster.add(2, &[0, 1, 2]).await;
    cluster.add(3, &[0, 1, 2, 3]).await;
    cluster.remove(0).await;
    cluster.back_up(1, &[0, 1]).await;
    cluster.write().await;
    cluster.check().await;

    // No member dials this port, so the node must ask them. It waits only briefly for answers.
    cluster.stop(1).await;
    let mut config = node_config(&cluster.site, 1, &[0, 1]);
    config.listen = Some("127.0.0.1:0".to_owned());
    until(async || {
        cluster.restore(1);
        let moved = Store::start_with(config.clone(), |it| it.replicas = [NodeId(0)].into());
        moved.await.unwrap().ready().await == Err(Refused::Outdated.into())
    })
    .await;
    cluster.rebuild(1, &[0, 1]).await;
}

#[tokio::test]
async fn a_sole_founder_serves_neither_an_old_copy_nor_an_empty_directory() {
    let mut cluster = Cluster::new(&[0]).await;
    cluster.back_up(0, &[0]).await;
    cluster.add(1, &[0, 1]).await;
    cluster.add(2, &[0, 1, 2]).await;
    cluster.stop(0).await;
    cluster.restore(0);
    cluster.rebuild(0, &[0, 1, 2]).await;

    cluster.stop_all().await;
    cluster.site.empty(0);
    cluster.start(0, &[0, 1, 2]).await;
    assert_eq!(cluster.nodes[&0].get("k", One).await, Err(Refused::Held.into()));
    cluster.shows(0, "waits to join").await;
    cluster.start(1, &[0, 1]).await;
    cluster.start(2, &[0, 1, 2]).await;
    cluster.check().await;
}

#[tokio::test]
async fn an_old_copy_that_knows_no_peer_is_not_rebuilt() {
    let mut cluster = Cluster::new(&[0]).await;
    cluster.back_up(0, &[0]).await;
    cluster.add(1, &[0, 1]).await;
    cluster.add(2, &[0, 1, 2]).await;
    cluster.stop(0).await;
    cluster.restore(0);

    until(async || match Store::start(node_config(&cluster.site, 0, &[0])).await {
        Ok(store) => {
            store.stopped().await.unwrap_err();
            false
        }
        Err(error) => error.to_string().contains("list all members"),
    })
    .await;
    cluster.rebuild(0, &[0, 1, 2]).await;
}

#[tokio::test]
async fn limits_do_not_block_the_reserved_key_and_requests_do_not_reach_it() {
    let mut cluster = Cluster::new(&[0]).await;
    cluster.stop(0).await;
    cluster.tune = |settings| {
        settings.max_key_bytes = 1;
        settings.max_value_bytes = 1;
        settings.max_store_bytes = 1;
        settings.max_siblings = 1;
        settings.max_requests = 1;
    };
    cluster.start(0, &[0]).await;
    cluster.start(1, &[0, 1]).await;
    let member = &cluster.nodes[&0];
    finish(async || member.add_member(NodeId(1), cluster.site.address(1)).await).await;

    let outcome = member.put("k", "v", One).await;
    assert!(matches!(outcome, Err(Failed::Refused(Refused::StoreFull { .. }))));
    assert_eq!(member.delete(LAYOUT_KEY, One).await, Err(Refused::Reserved.into()));
    let last = member.range(Scan::new(..).reversed().limit(1), All).await.unwrap();
    assert_eq!(last.entries[0].0, key(0));
    cluster.check().await;
}

#[tokio::test]
async fn a_range_skips_pages_of_deleted_keys() {
    let site = Site::new();
    let tune = |settings: &mut Config| settings.request_timeout = Duration::from_secs(30);
    let store = Store::start_with(node_config(&site, 0, &[0]), tune).await.unwrap();
    let writes = (0..1100).map(async |number| {
        store.put(key(number), "v", One).await.unwrap();
        if number < 1097 {
            store.delete(key(number), One).await.unwrap();
        }
    });
    futures::future::join_all(writes).await;

    let first = store.range(Scan::new(..).limit(2), One).await.unwrap();
    assert!(first.entries.into_iter().map(|(key, _)| key).eq([1097, 1098].map(key)));
    let last = store.range(first.next.unwrap(), One).await.unwrap();
    assert_eq!((last.entries.len(), last.next), (1, None));
}

struct Cluster {
    nodes: BTreeMap<u64, Store>,
    site: Site,
    founders: &'static [u64],
    tune: fn(&mut Config),
    /// The keys below this number are acknowledged.
    written: AtomicU64,
}

impl Cluster {
    async fn new(founders: &'static [u64]) -> Self {
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            site: Site::new(),
            founders,
            tune: |_| {},
            written: 0.into(),
        };
        for id in founders {
            cluster.start(*id, founders).await;
        }
        cluster.write().await;
        cluster.check().await;
        cluster
    }

    async fn start(&mut self, id: u64, peers: &[u64]) {
        let store = Store::start_with(node_config(&self.site, id, peers), |settings| {
            settings.replicas = self.founders.iter().copied().map(NodeId).collect();
            (self.tune)(settings);
        });
        let store = store.await.unwrap();
        self.nodes.insert(id, store);
    }

    async fn stop_all(&mut self) {
        for store in std::mem::take(&mut self.nodes).values() {
            store.stop().await;
        }
    }

    async fn stop(&mut self, id: u64) {
        self.nodes.remove(&id).unwrap().stop().await;
    }

    async fn add(&mut self, id: u64, peers: &[u64]) {
        self.start(id, peers).await;
        let member = &self.nodes[&peers[0]];
        self.under_load(async || member.add_member(NodeId(id), self.site.address(id)).await).await;
    }

    async fn remove(&mut self, id: u64) {
        let member = self.nodes.values().next_back().unwrap();
        self.under_load(async || member.remove_member(NodeId(id)).await).await;
        self.shows(id, "was removed").await;
        self.stop(id).await;
    }

    async fn back_up(&mut self, id: u64, peers: &[u64]) {
        self.stop(id).await;
        copy_directory(&self.site.directory(id), &self.site.directory(id).with_extension("backup"))
            .unwrap();
        self.start(id, peers).await;
    }

    fn restore(&self, id: u64) {
        self.site.empty(id);
        copy_directory(&self.site.directory(id).with_extension("backup"), &self.site.directory(id))
            .unwrap();
    }

    /// Starts an old copy, which must not answer from its own data.
    async fn rebuild(&mut self, id: u64, peers: &[u64]) {
        let last = key(self.written.load(Ordering::Relaxed) - 1);
        // On a busy machine, the peers may allow the rebuild only at a later start.
        for _ in 0..10 {
            self.start(id, peers).await;
            let node = &self.nodes[&id];
            let outcome = node.get(&last, One).await;
            assert!(!outcome.is_ok_and(|found| found.values.is_empty()));
            if node.status().await.is_ok_and(|status| status.stats.rollbacks > 0) {
                return self.check().await;
            }
            self.stop(id).await;
        }
        panic!("the rebuild has not begun");
    }

    async fn under_load(&self, change: impl AsyncFn() -> Result<(), RequestError>) {
        let load = async {
            for _ in 0..500 {
                self.write().await;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = finish(change) => {}
            () = load => {}
        }
        // Repeat the interrupted write.
        self.write().await;
    }

    async fn write(&self) {
        let key = key(self.written.load(Ordering::Relaxed));
        until(async || {
            for node in self.nodes.values() {
                if node.put(&key, "v", Quorum).await.is_ok() {
                    return true;
                }
            }
            false
        })
        .await;
        self.written.fetch_add(1, Ordering::Relaxed);
    }

    /// Checks that the running nodes are the members, and have exactly the written keys.
    async fn check(&self) {
        let members: BTreeSet<_> = self.nodes.keys().copied().map(NodeId).collect();
        let keys: Vec<_> = (0..self.written.load(Ordering::Relaxed)).map(key).collect();
        for node in self.nodes.values() {
            until(async || node.members() == members).await;
            ends(node.ready()).await.unwrap();
            until(async || {
                let Ok(page) = node.range(Scan::new(..), All).await else { return false };
                assert_eq!(page.entries.into_iter().map(|(key, _)| key).collect::<Vec<_>>(), keys);
                true
            })
            .await;
            assert_eq!(node.scan(None, usize::MAX).await.unwrap().len(), keys.len());
            assert_eq!(node.status().await.unwrap().store.keys, keys.len());
        }
    }

    async fn shows(&self, id: u64, text: &str) {
        until(async || self.nodes[&id].status().await.unwrap().to_string().contains(text)).await;
    }
}

fn key(number: u64) -> Bytes {
    format!("{number:04}").into()
}

/// Stored logs depend on these bytes.
const LAYOUT_KEY: &[u8] =
    b"\xfflayout\x9d\x41\xe7\x0b\xc2\x58\xa6\x1f\x83\xf4\x2e\xb9\x67\xd0\x15\x8c";
