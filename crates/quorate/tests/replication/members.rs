//! Hosted replicas that join and leave, on sockets and files. The founders are the nodes 0 to 2.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::host::{RequestError, StartError};
use quorate::replication::simulated::{Packet, RolesRecord};
use quorate::replication::{ReadError, Replica, ReplicaConfig};
use quorate_core::{BytesMut, Wire};
use quorate_harness::wait_async::{ends, until};
use quorate_harness::{Site, copy_directory};
use quorate_replication::primary::{Index, Roles};
use quorate_replication::{Bytes, Copies, NodeId};

use crate::replication::node_config;

#[tokio::test]
async fn all_founders_are_replaced_under_load() {
    replace_all_founders(Log::new(None).await).await;
}

#[tokio::test]
async fn all_founders_are_replaced_with_an_external_authority() {
    replace_all_founders(Log::new(Some(Arc::default())).await).await;
}

async fn replace_all_founders(mut log: Log) {
    // The first primary dies, and is removed after its successor has joined.
    log.stop(0).await;
    log.add(3, &[0, 1, 2, 3]).await;
    log.remove(0).await;
    log.add(4, &[1, 2, 3, 4]).await;

    // It returns with its old peers, and learns of its removal.
    log.start(0, &[0, 1, 2]).await;
    log.shows(0, "was removed").await;
    assert!(matches!(log.nodes[&0].read(Index(1)).await, Err(ReadError::NotReady { .. })));
    log.stop(0).await;

    log.add(5, &[1, 2, 3, 4, 5]).await;
    for id in [1, 2] {
        log.remove(id).await;
        log.shows(id, "was removed").await;
        log.stop(id).await;
    }

    // The first peers of n3 are all gone.
    log.nodes.clear();
    log.start(3, &[0, 1, 2, 3]).await;
    log.start(4, &[3, 4, 5]).await;
    log.start(5, &[1, 2, 3, 4, 5]).await;
    log.check(&[3, 4, 5]).await;

    // The new members survive the loss of their primary with its disk.
    let primary = log.nodes[&3].primary().await.unwrap().0;
    log.stop(primary).await;
    log.site.empty(primary);
    log.append().await;
    log.start(primary, &[3, 4, 5]).await;
    log.check(&[3, 4, 5]).await;
}

#[tokio::test]
async fn concurrent_changes_all_take_effect_and_reach_a_member_that_was_down() {
    let mut log = Log::new(None).await;
    log.stop(2).await;
    log.start(3, &[0, 1, 2, 3]).await;
    log.start(4, &[0, 1, 2, 4]).await;
    let add = async |at, id| {
        finish(async || log.nodes[&at].add_member(NodeId(id), log.site.address(id)).await).await;
    };
    tokio::join!(add(0, 3), add(1, 4));

    log.start(2, &[0, 1, 2]).await;
    log.check(&[0, 1, 2, 3, 4]).await;
}

#[tokio::test]
async fn members_that_are_not_in_the_settings_detect_and_rebuild_an_old_copy() {
    let mut log = Log::new(None).await;
    log.add(3, &[0, 1, 2, 3]).await;
    log.add(4, &[0, 1, 2, 3, 4]).await;
    for id in [0, 1] {
        log.remove(id).await;
        log.stop(id).await;
    }

    let directory = log.site.directory(2);
    let backup = directory.with_extension("backup");
    log.stop(2).await;
    copy_directory(&directory, &backup).unwrap();
    log.start(2, &[0, 1, 2]).await;
    log.check(&[2, 3, 4]).await;
    log.stop(2).await;
    log.append().await;

    log.site.empty(2);
    copy_directory(&backup, &directory).unwrap();
    log.start(2, &[0, 1, 2]).await;
    log.shows(2, "set-aside").await;
    log.check(&[2, 3, 4]).await;
}

#[tokio::test]
async fn harmful_changes_are_refused_and_change_nothing() {
    let mut log = Log::new(None).await;
    let primary = log.nodes[&0].primary().await.unwrap();
    let id = (primary.0 + 1) % 3;
    let backup = log.nodes[&id].clone();
    refused(backup.remove_member(primary).await, "call `transfer`");
    refused(backup.remove_member(NodeId(id)).await, "cannot remove itself");
    refused(backup.remove_member(NodeId(5)).await, "not a member");
    refused(backup.add_member(NodeId(3), "127.0.0.1").await, "port");
    refused(backup.add_member(NodeId(3), log.site.address(2)).await, "n2 has the address");
    refused(backup.add_member(NodeId(2), log.site.address(3)).await, "n2 has the address");

    log.check(&[0, 1, 2]).await;

    log.remove(1).await;
    log.stop(1).await;
    refused(log.nodes[&2].remove_member(NodeId(0)).await, "add another one first");
    log.add(4, &[0, 2, 4]).await;
    log.remove(0).await;
    log.stop(0).await;
    log.check(&[2, 4]).await;
}

#[tokio::test]
async fn a_mistyped_address_is_refused_although_the_new_node_dials() {
    let mistype = async |is_external: bool| {
        let mut log = Log::new(is_external.then(Arc::default)).await;
        log.start(3, &[0, 1, 2, 3]).await;
        let member = &log.nodes[&0];
        refused(member.add_member(NodeId(3), log.site.address(4)).await, "correct the address");
        log.check(&[0, 1, 2]).await;

        finish(async || member.add_member(NodeId(3), log.site.address(3)).await).await;
        log.check(&[0, 1, 2, 3]).await;

        // Another log with the same founders is given the address of this member.
        let other = Log::new(is_external.then(Arc::default)).await;
        let outcome = other.nodes[&0].add_member(NodeId(3), log.site.address(3)).await;
        refused(outcome, "belongs to another cluster");
        other.check(&[0, 1, 2]).await;
        log.check(&[0, 1, 2, 3]).await;
    };
    tokio::join!(mistype(false), mistype(true));
}

#[tokio::test]
async fn a_listed_node_with_the_directory_of_another_log_changes_no_member() {
    let mut other = Log::new(None).await;
    other.add(3, &[0, 1, 2, 3]).await;
    other.stop(3).await;

    let mut log = Log::new(None).await;
    copy_directory(&other.site.directory(3), &log.site.directory(3)).unwrap();
    drop(other);
    log.stop(0).await;
    log.start(0, &[0, 1, 2, 3]).await;
    log.start(3, &[0, 1, 2, 3]).await;

    let outcome = log.nodes[&0].add_member(NodeId(3), log.site.address(3)).await;
    refused(outcome, "n3");
    log.stop(3).await;
    log.stop(0).await;
    log.start(0, &[0, 1, 2]).await;
    log.check(&[0, 1, 2]).await;
}

#[tokio::test]
async fn an_empty_founder_with_later_peers_begins_no_second_log() {
    let site = Site::new();
    let started = Replica::start_with(node_config(&site, 1, &[1, 2]), |it| tune(it, &[1]));
    let replica = started.await.unwrap();
    let is_waiting = || replica.status().to_string().contains("waits to join");
    until(async || is_waiting() || replica.status().roles.is_some()).await;
    assert_eq!(replica.status().roles, None);
}

#[tokio::test]
async fn a_later_member_recovers_the_log_with_new_founders() {
    let mut log = Log::new(None).await;
    log.add(3, &[0, 1, 2, 3]).await;
    log.check(&[0, 1, 2, 3]).await;
    for id in 0..4 {
        log.stop(id).await;
    }

    let config = node_config(&log.site, 3, &[3, 4]);
    let recover = |founders| Replica::recover(config.clone(), move |it| tune(it, founders));
    assert!(matches!(recover(&[]).await, Err(StartError::Invalid { .. })));
    assert!(matches!(recover(log.founders).await, Err(StartError::Invalid { .. })));
    log.founders = &[3, 4];
    log.nodes.insert(3, recover(log.founders).await.unwrap());
    log.start(4, &[3, 4]).await;
    log.check(&[3, 4]).await;
}

#[test]
fn rosters_keep_their_format() {
    #[track_caller]
    fn check<T: ToString + Wire>(parts: &[&[u8]], text: &str) {
        let value = T::decode(&mut parts.concat().into()).unwrap();
        let mut out = BytesMut::new();
        value.encode(&mut out);
        assert_eq!(out, parts.concat());
        assert_eq!(value.to_string(), text);
    }
    let seven: &[u8] = &7_u64.to_le_bytes();
    let roles = [&[1], seven, seven, &[4, 3, 1, 1, 1, 1, 1]].concat();
    let roster = [&[0x80, 2], &roles[..], &[1, 1], seven, b"\x03a:1", &[1, 9]].concat();
    let promise = [&[1, 0, 4, 0], seven, &[0; 25]].concat();
    let promised = "register: promised=7.n0 accepted=0.n0";

    check::<RolesRecord>(&[&promise], promised);
    check::<RolesRecord>(&[&roster], "roster 2 of n1, no vote");
    check::<RolesRecord>(&[&roster, &promise], &format!("roster 2 of n1, {promised}"));
    check::<Packet>(&[seven, &[2, 2, 3], &roster], "Announce roster 2 of n1");
    check::<Packet>(&[seven, &[2, 2, 4], seven, &roster], "Probe roster 2 of n1");
    check::<Packet>(&[seven, &[5], &[0; 8], seven], "Present disk=7");
}

struct Log {
    nodes: BTreeMap<u64, Replica>,
    site: Site,
    founders: &'static [u64],
    authority: Option<Arc<Mutex<Option<Roles>>>>,
    acknowledged: Mutex<Vec<(Index, Bytes)>>,
}

impl Log {
    async fn new(authority: Option<Arc<Mutex<Option<Roles>>>>) -> Self {
        let mut log = Self {
            nodes: BTreeMap::new(),
            site: Site::new(),
            founders: &[],
            authority,
            acknowledged: Mutex::default(),
        };
        for id in 0..3 {
            log.start(id, &[0, 1, 2]).await;
        }
        log.founders = &[0, 1, 2];
        log.check(&[0, 1, 2]).await;
        log
    }

    async fn start(&mut self, id: u64, peers: &[u64]) {
        let config = node_config(&self.site, id, peers);
        let tune = |options: &mut _| tune(options, self.founders);
        let started = match self.authority.clone() {
            None => Replica::start_with(config, tune).await,
            Some(stored) => {
                let authority = move |proposed: Roles| {
                    let mut stored = stored.lock().unwrap();
                    let roles = stored.get_or_insert_with(|| proposed.clone());
                    roles.compare_and_set(proposed);
                    ready(Ok::<_, Infallible>(roles.clone()))
                };
                Replica::start_with_authority(config, tune, authority).await
            }
        };
        self.nodes.insert(id, started.unwrap());
    }

    async fn stop(&mut self, id: u64) {
        self.nodes.remove(&id).unwrap().stop().await;
    }

    async fn add(&mut self, id: u64, peers: &[u64]) {
        self.start(id, peers).await;
        let member = self.nodes.values().next().unwrap();
        self.under_load(async || member.add_member(NodeId(id), self.site.address(id)).await).await;
    }

    async fn remove(&self, id: u64) {
        let (last, member) = self.nodes.last_key_value().unwrap();
        if let Some(leaving) = self.nodes.get(&id) {
            until(async || {
                _ = leaving.transfer(NodeId(*last)).await;
                member.primary().await.is_ok_and(|primary| primary.0 != id)
            })
            .await;
        }
        self.under_load(async || member.remove_member(NodeId(id)).await).await;
    }

    async fn under_load(&self, change: impl AsyncFn() -> Result<(), RequestError>) {
        let load = async {
            loop {
                self.append().await;
            }
        };
        tokio::select! {
            () = finish(change) => {}
            () = load => {}
        }
    }

    async fn append(&self) {
        let data = Bytes::from(self.acknowledged.lock().unwrap().len().to_string());
        let mut turns = self.nodes.values().cycle();
        until(async || {
            let outcome = turns.next().unwrap().append(data.clone(), Copies::All).await;
            let Ok(appended) = outcome else { return false };
            self.acknowledged.lock().unwrap().push((appended.index, data.clone()));
            true
        })
        .await;
    }

    /// Checks that exactly these nodes are members and in sync, and have all acknowledged entries.
    async fn check(&self, ids: &[u64]) {
        self.append().await;
        let members = ids.iter().copied().map(NodeId).collect();
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        for replica in ids.iter().map(|id| &self.nodes[id]) {
            let is_in_sync = || replica.status().roles.is_some_and(|it| it.in_sync == members);
            until(async || is_in_sync() && replica.members() == members).await;
            for (index, data) in &acknowledged {
                assert_eq!(ends(replica.read(*index)).await.unwrap()[0].data, data);
            }
            until(async || replica.status().host.unreachable.is_empty()).await;
        }
    }

    async fn shows(&self, id: u64, text: &str) {
        until(async || self.nodes[&id].status().to_string().contains(text)).await;
    }
}

/// Repeats a change while its outcome is unknown, as the manual says.
pub(crate) async fn finish(change: impl AsyncFn() -> Result<(), RequestError>) {
    until(async || match change().await {
        Ok(()) => true,
        Err(RequestError::Unknown { .. }) => false,
        Err(error) => panic!("{error}"),
    })
    .await;
}

#[track_caller]
pub(crate) fn refused(outcome: Result<(), RequestError>, text: &str) {
    let error = outcome.unwrap_err();
    assert!(matches!(&error, RequestError::Refused { reason } if reason.contains(text)), "{error}");
}

fn tune(options: &mut ReplicaConfig, founders: &[u64]) {
    options.founders = founders.iter().copied().map(NodeId).collect();
    options.replica.heartbeat_interval = Duration::from_millis(100);
    options.replica.primary_timeout = Duration::from_secs(2);
    options.replica.max_lag = Duration::from_secs(3);
    options.replica.append_timeout = Duration::from_secs(10);
}
