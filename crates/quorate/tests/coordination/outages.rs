//! Leases whose holders renew them by commands, as the clients of a server do.

use std::time::Duration;

use quorate::coordination::{Command, Done, LeaseId};
use quorate_sim::Knobs;

use crate::coordination::cluster::{Cluster, SECOND, node};

fn start(seed: u64) -> Cluster {
    let mut cluster = Cluster::with(seed, &Knobs::calm(), 0);
    cluster.wait(10 * SECOND);
    cluster
}

fn grant(cluster: &mut Cluster, ttl: Duration) -> LeaseId {
    let grant = Command::Grant { id: None, ttl, entry: None };
    let applied = cluster.call(0, async |core| core.node().write(grant).await.unwrap().unwrap());
    let [Done::Lease(Some(id))] = applied.results[..] else { panic!("{applied:?}") };
    id
}

fn exists(cluster: &mut Cluster, lease: LeaseId) -> bool {
    cluster.call(0, async |core| core.time_left(lease).await.unwrap().is_some())
}

fn renew(cluster: &mut Cluster, lease: LeaseId) -> bool {
    let renew = Command::Renew(vec![lease]);
    let applied = cluster.call(0, async |core| core.node().write(renew).await.unwrap().unwrap());
    applied.results == [Done::Lease(Some(lease))]
}

fn entries(cluster: &mut Cluster) -> u64 {
    cluster.call(0, async |core| core.node().status().await.unwrap().applied.0)
}

#[test]
fn a_cluster_that_is_founded_again_does_not_know_former_leases() {
    let former = grant(&mut start(1), 10 * SECOND);
    let mut cluster = start(2);
    assert_ne!(grant(&mut cluster, 10 * SECOND), former);
    assert!(!renew(&mut cluster, former));
}

#[test]
fn time_with_a_majority_of_full_disks_does_not_count_and_is_reported() {
    for full in [&[0, 1, 2][..], &[0, 1], &[0, 2], &[1, 2]] {
        let mut cluster = start(1);
        let live = grant(&mut cluster, 10 * SECOND);
        let dead = grant(&mut cluster, 10 * SECOND);
        cluster.wait(3 * SECOND);

        cluster.fill_disks(full);
        cluster.call(0, async |core| core.put("large", [0; 200_000]).await.unwrap_err());
        cluster.wait(20 * SECOND);
        for process in 0..3 {
            let status = cluster.call(process, async |core| core.node().status().await.unwrap());
            let sign = if full.contains(&process) { "disk is full" } else { "writes are stalled" };
            assert!(status.to_string().contains(sign), "{full:?}: {status}");
        }

        cluster.free_disks();
        cluster.wait(8 * SECOND);
        assert!(renew(&mut cluster, live), "{full:?}");
        cluster.wait(8 * SECOND);
        assert!(!exists(&mut cluster, dead), "{full:?}");
        let status = cluster.call(0, async |core| core.node().status().await.unwrap());
        assert_eq!(status.warnings, [""; 0]);
    }
}

#[test]
fn time_counts_with_one_full_disk() {
    for full in [1, 2] {
        let mut cluster = start(1);
        cluster.fill_disks(&[full]);
        cluster.call(0, async |core| core.put("large", [0; 200_000]).await.unwrap());
        let dead = grant(&mut cluster, 10 * SECOND);
        cluster.wait(13 * SECOND);
        assert!(!exists(&mut cluster, dead));
    }
}

#[test]
fn a_short_loss_of_the_majority_ends_no_renewed_lease() {
    for seed in 0..6 {
        let mut cluster = start(seed);
        let lease = grant(&mut cluster, 3 * SECOND);
        for outage in [SECOND, 2 * SECOND, 3 * SECOND, 4 * SECOND] {
            // The outage begins just before the next renewal.
            cluster.wait(SECOND);
            cluster.crash(1);
            cluster.crash(2);
            cluster.wait(outage);
            cluster.start(1);
            cluster.start(2);

            // The holder takes a while to notice that the cluster is back.
            cluster.call(0, async |core| core.put("back", "").await.unwrap());
            cluster.wait(3 * SECOND / 2);
            assert!(renew(&mut cluster, lease), "seed {seed}, {outage:?}");
        }
    }
}

#[test]
fn a_dead_holders_lease_ends_under_repeated_elections_and_restarts() {
    for fault in ["elections", "rolling restarts", "restarts of all"] {
        let mut cluster = start(1);
        let ttl = 20 * SECOND;
        let granted_at = cluster.time.now();
        let dead = grant(&mut cluster, ttl);

        for process in (0..3).cycle() {
            if fault == "elections" {
                let leader = Some(node(process));
                cluster.call(0, async |core| core.node().transfer(leader).await.unwrap());
                cluster.wait(SECOND);
            } else if fault == "rolling restarts" {
                cluster.start(process);
                cluster.wait(4 * SECOND);
            } else {
                (0..3).for_each(|process| cluster.start(process));
                cluster.wait(12 * SECOND);
            }

            let exists = exists(&mut cluster, dead);
            let age = cluster.time.now().saturating_duration_since(granted_at);
            assert!(age < 4 * ttl, "{fault}");
            if !exists {
                assert!(age >= ttl, "{fault}: {age:?}");
                break;
            }
        }
    }
}

#[test]
fn the_checkpoints_of_an_old_lease_shorten_no_other_one() {
    let mut cluster = start(1);
    grant(&mut cluster, 60 * SECOND);
    let live = grant(&mut cluster, 10 * SECOND);
    for process in (0..3).cycle().take(9) {
        cluster.start(process);
        cluster.wait(8 * SECOND);
        assert!(renew(&mut cluster, live));
    }
}

#[test]
fn measuring_the_time_writes_nothing_and_loses_none() {
    let mut cluster = start(1);
    let lease = grant(&mut cluster, 60 * SECOND);
    let before = entries(&mut cluster);
    cluster.wait(59 * SECOND);
    assert_eq!(entries(&mut cluster), before);
    cluster.wait(3 * SECOND);
    assert!(!exists(&mut cluster, lease));
}
