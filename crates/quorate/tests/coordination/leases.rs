//! The rules of leases, locks and elections, one by one.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use quorate::WriteError;
use quorate::coordination::{Command, ConsistentCore, Failed, Keys, LeaseId, Lock, Refused, Txn};
use quorate_core::{Certainty as _, Instant, Timer};
use quorate_sim::VirtualTimer;

use crate::coordination::cluster::{Cluster, SECOND, node};

const MINUTE: Duration = Duration::from_secs(60);

fn lock(cluster: &mut Cluster, process: usize) -> Lock {
    cluster.call(process, async |core| core.lock("L").await.unwrap())
}

fn count_keys(cluster: &mut Cluster, process: usize) -> usize {
    cluster.call(process, async |core| core.list(Keys::all()).await.unwrap().len())
}

fn leader(cluster: &mut Cluster) -> usize {
    let status = cluster.call(0, async |core| core.node().status().await.unwrap());
    (0..3).find(|process| status.raft.leader == Some(node(*process))).unwrap()
}

/// Makes a key whose lease no process renews.
fn abandon_a_key(cluster: &mut Cluster, ttl: Duration) {
    let grant = Command::Grant { id: Some(LeaseId(7)), ttl, entry: Some(("k".into(), "".into())) };
    cluster.call(0, async |core| core.node().write(grant).await.unwrap().unwrap());
}

#[test]
fn keys_disappear_with_their_lease() {
    for end in ["revoke", "drop", "stop", "crash", "drop the member"] {
        let mut cluster = Cluster::new();
        let lease = cluster.call(1, async |core| core.with_ttl(6 * SECOND).lease().await.unwrap());
        cluster.within(SECOND, lease.put("worker", "")).unwrap().unwrap();
        cluster.wait(MINUTE);
        assert_eq!((count_keys(&mut cluster, 0), lease.lost().now_or_never()), (1, None));
        match end {
            "revoke" => assert_eq!(cluster.within(SECOND, lease.revoke()), Some(Ok(()))),
            "drop" => drop(lease),
            "stop" => cluster.call(1, async |core| core.stop().await),
            _ => {
                if end == "crash" {
                    cluster.crash(1);
                } else {
                    drop(cluster.take_core(1));
                }
                assert_eq!(cluster.within(SECOND, lease.lost()), Some(()));
                cluster.wait(SECOND);
                assert_eq!(count_keys(&mut cluster, 0), 1, "{end}");
                cluster.wait(9 * SECOND);
            }
        }
        cluster.wait(SECOND / 10);
        assert_eq!(count_keys(&mut cluster, 0), 0, "{end}");
    }
}

#[test]
fn a_lease_that_another_process_revokes_is_lost() {
    let mut cluster = Cluster::new();
    let lease = cluster.call(1, async |core| core.lease().await.unwrap());
    let id = lease.id();
    cluster.call(0, async |core| core.node().write(Command::Revoke(id)).await.unwrap().unwrap());
    assert_eq!(cluster.within(4 * SECOND, lease.lost()), Some(()));
    let ended = Failed::Refused(Refused::NoLease(id));
    assert_eq!(cluster.within(SECOND, lease.put("k", "")), Some(Err(ended.clone())));
    assert_eq!(cluster.within(SECOND, lease.revoke()), Some(Err(ended)));
}

#[test]
fn trust_ends_nine_tenths_of_the_ttl_after_the_call_of_the_last_renewal() {
    // The answer to the grant is late, or that to the first renewal.
    for sent_after in [Duration::ZERO, 10 * SECOND / 3] {
        let mut cluster = Cluster::new();
        let leader = leader(&mut cluster);
        let (holder, began_at) = ((leader + 1) % 3, cluster.time.now());
        let slot = cluster.spawn(holder, async |core| core.lock("L").await.unwrap());
        if !sent_after.is_zero() {
            cluster.wait(sent_after - SECOND / 100);
        }
        cluster.network.clog(node(leader), node(holder), SECOND / 2);
        cluster.wait(SECOND);
        cluster.set_cut(holder, true);
        cluster.within(MINUTE, slot.take().unwrap().lost());
        assert_eq!(cluster.time.now(), began_at + sent_after + 9 * SECOND);
    }
}

#[test]
fn an_outage_ends_no_lease() {
    for outage in ["cut", "suspend", "restart"] {
        let mut cluster = Cluster::new();
        abandon_a_key(&mut cluster, 20 * SECOND);
        cluster.wait(3 * SECOND);
        for has_begun in [true, false] {
            (0..3).for_each(|process| match outage {
                "cut" => cluster.set_cut(process, has_begun),
                "suspend" => cluster.set_suspended(process, has_begun),
                _ if has_begun => cluster.crash(process),
                _ => cluster.start(process),
            });
            cluster.wait(if has_begun { MINUTE } else { 19 * SECOND });
        }
        assert_eq!(count_keys(&mut cluster, 0), 1, "{outage}");
        cluster.wait(8 * SECOND);
        assert_eq!(count_keys(&mut cluster, 0), 0, "{outage}");
    }
}

/// Returns an earlier time if it has one, as for a thread that is suspended after it has read that.
struct LateTimer(VirtualTimer, Arc<Mutex<Option<Instant>>>);

impl Timer for LateTimer {
    fn now(&self) -> Instant {
        self.1.lock().unwrap_or_else(|| self.0.now())
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        self.0.sleep_until(self.0.now() + at.saturating_duration_since(self.now()))
    }
}

#[test]
fn a_member_that_is_suspended_during_its_read_ends_no_lease_early() {
    let mut cluster = Cluster::new();
    let (earlier, began_at) = (Arc::default(), cluster.time.now());
    let timer = LateTimer(cluster.time.timer(), Arc::clone(&earlier));
    let node = cluster.call(1, async |core| core.node().clone());
    let (_core, task) = ConsistentCore::of_node(node, timer);
    let mut task = Box::pin(task);
    cluster.within(SECOND / 2, &mut task);
    cluster.wait(3 * SECOND);
    abandon_a_key(&mut cluster, 10 * SECOND);
    cluster.wait(SECOND / 10);
    *earlier.lock() = Some(began_at + SECOND);
    // The task asks its node for the working time, and then reads its timer and begins the read.
    (&mut task).now_or_never();
    cluster.wait(SECOND / 1000);
    (&mut task).now_or_never();
    *earlier.lock() = None;
    cluster.within(9 * SECOND + SECOND / 2, &mut task);
    assert_eq!(count_keys(&mut cluster, 0), 1);
}

#[test]
#[ignore = "campaign"]
fn a_long_lease_neither_ends_early_nor_is_prolonged_for_ever_by_restarts() {
    let mut cluster = Cluster::new();
    abandon_a_key(&mut cluster, 5 * MINUTE);
    for expected in [1, 1, 0] {
        (0..3).for_each(|process| cluster.start(process));
        cluster.wait(2 * MINUTE + 20 * SECOND);
        assert_eq!(count_keys(&mut cluster, 0), expected);
    }
}

#[test]
fn a_holder_keeps_its_lock_while_the_leader_is_suspended_and_resumes() {
    let mut cluster = Cluster::new();
    let leader = leader(&mut cluster);
    let held = lock(&mut cluster, (leader + 1) % 3);
    for is_suspended in [true, false] {
        cluster.set_suspended(leader, is_suspended);
        assert_eq!(cluster.within(MINUTE, held.lost()), None);
    }
    assert_eq!(cluster.within(SECOND, held.unlock()), Some(Ok(())));
}

#[test]
fn a_resumed_holder_that_unlocks_before_its_task_runs_learns_that_the_lock_was_lost() {
    let mut cluster = Cluster::new();
    let held = lock(&mut cluster, 1);
    cluster.set_suspended(1, true);
    cluster.wait(MINUTE);
    let mut unlock = Box::pin(held.unlock());
    assert_eq!((&mut unlock).now_or_never(), None);
    cluster.set_suspended(1, false);
    let unlocked = cluster.within(SECOND, unlock);
    assert!(matches!(unlocked, Some(Err(Failed::Refused(Refused::NoLease(_))))), "{unlocked:?}");
}

#[test]
fn a_lock_whose_key_is_deleted_or_detached_is_lost_at_once() {
    for is_deleted in [true, false] {
        let mut cluster = Cluster::new();
        let held = lock(&mut cluster, 1);
        let key = cluster.call(0, async |core| core.leader("L").await.unwrap().unwrap().key);
        let txn = if is_deleted { Txn::new().delete(key) } else { Txn::new().put(key, "") };
        cluster.call(0, async |core| core.txn(txn).await.unwrap());
        assert_eq!(cluster.within(SECOND / 10, held.lost()), Some(()));
        let written = cluster.call(1, async |core| core.txn(Txn::under(&held)).await);
        assert_eq!(written, Err(Refused::LockLost("L".into()).into()));
        assert!(held.token() < lock(&mut cluster, 2).token());
    }
}

#[test]
fn a_caller_whose_key_is_deleted_joins_the_queue_again() {
    let mut cluster = Cluster::new();
    let _held = lock(&mut cluster, 0);
    let waiting = cluster.spawn(1, async |core| core.lock("L").await.unwrap());
    cluster.wait(SECOND);
    assert_eq!(cluster.call(2, async |core| core.delete(Keys::all()).await), Ok(2));
    cluster.wait(SECOND);
    let held = waiting.take().unwrap();
    let entry = cluster.call(2, async |core| core.leader("L").await.unwrap().unwrap());
    assert_eq!([held.token().0, entry.create_revision.0], [5, 5]);
}

#[test]
fn a_caller_that_has_gone_leaves_the_queue() {
    let mut cluster = Cluster::new();
    let _held = lock(&mut cluster, 0);
    let core = cluster.call(1, async |core| core);
    // It goes before the grant is answered, or afterwards.
    for patience in [Duration::from_micros(100), SECOND] {
        assert!(cluster.within(patience, core.lock("L")).is_none());
        cluster.wait(SECOND / 10);
        assert_eq!(count_keys(&mut cluster, 2), 1);
    }
}

#[test]
fn other_keys_below_the_name_of_a_lock_do_not_block_it() {
    let mut cluster = Cluster::new();
    let (_lease, _daily) = cluster.call(0, async |core| {
        let lease = core.lease().await.unwrap();
        core.put("L/sent", "").await.unwrap();
        lease.put("L/abc", "").await.unwrap();
        (lease, core.lock("L/daily").await.unwrap())
    });
    assert_eq!(cluster.call(1, async |core| core.leader("L").await), Ok(None));
    assert_eq!(lock(&mut cluster, 1).token().0, 5);
}

#[test]
fn all_members_find_the_leader_of_an_election() {
    let mut cluster = Cluster::new();
    let first = cluster.call(0, async |core| core.campaign("E", "n1").await.unwrap());
    let _second = cluster.spawn(1, async |core| core.campaign("E", "n2").await.unwrap());
    let found = |cluster: &mut Cluster| {
        cluster.wait(SECOND);
        [0, 1, 2]
            .map(|it| cluster.call(it, async |core| core.leader("E").await.unwrap().unwrap().value))
    };
    assert_eq!(found(&mut cluster), ["n1"; 3]);
    drop(first);
    assert_eq!(found(&mut cluster), ["n2"; 3]);
}

#[test]
fn stop_ends_held_locks_and_waiting_callers() {
    let mut cluster = Cluster::new();
    let held = lock(&mut cluster, 1);
    let waiting = cluster.spawn(1, async |core| core.lock("L").await.map(drop));
    cluster.wait(SECOND);
    let stopped = Err(Failed::Write(WriteError::Stopped));
    cluster.call(1, async |core| core.stop().await);
    assert_eq!((held.lost().now_or_never(), waiting.take()), (Some(()), Some(stopped.clone())));
    assert_eq!(cluster.call(1, async |core| core.lock("L").await.map(drop)), stopped);
    assert_eq!(count_keys(&mut cluster, 0), 0);
}

#[test]
fn requests_report_empty_keys_and_the_errors_of_the_node() {
    let mut cluster = Cluster::new();
    let results = cluster.call(0, async |core| {
        let (get, put) = (core.get("").await.map(drop), core.put("", "").await.map(drop));
        let (lock, leader) = (core.lock("").await.map(drop), core.leader("").await.map(drop));
        [
            get,
            put,
            lock,
            leader,
            core.delete("").await.map(drop),
            core.watch("").next().await.map(drop),
        ]
    });
    assert!(results.iter().all(|it| *it == Err(Refused::EmptyKey.into())), "{results:?}");
    let long = cluster.call(0, async |core| core.put("k", vec![0; 1 << 20]).await.unwrap_err());
    assert!(matches!(long, Failed::Write(WriteError::TooLarge { .. })) && long.is_definite());
    let _held = lock(&mut cluster, 1);
    let waiting = cluster.spawn(0, async |core| core.lock("L").await.map(drop));
    cluster.wait(SECOND);
    cluster.set_cut(0, true);
    cluster.wait(30 * SECOND);
    assert_eq!(waiting.take(), Some(Err(WriteError::NoLeader.into())));
    assert!(!Failed::Write(WriteError::Unknown).is_definite());
}

#[test]
#[ignore = "campaign"]
fn a_lock_is_kept_while_long_writes_of_its_member_fill_the_links() {
    for is_leader in [false, true] {
        let mut cluster = Cluster::throttled(10_000_000);
        let leader = cluster.call(0, async |core| core.node().status().await.unwrap().raft.leader);
        let process = (0..3).find(|it| (leader == Some(node(*it))) == is_leader).unwrap();
        let lock = cluster.call(process, async |core| core.lock("L").await.unwrap());
        let written = Rc::new(Cell::new(0));
        for _ in 0..60 {
            let written = Rc::clone(&written);
            cluster.spawn(process, async move |core| {
                let value = vec![7; 900_000];
                while core.put("key", &value).await.is_ok() {
                    written.set(written.get() + 1);
                }
            });
        }
        // The lock is trusted for 9 s, so this takes two renewals.
        let is_lost = cluster.within(14 * SECOND, lock.lost()).is_some();
        assert!(!is_lost, "leader: {is_leader}, after {} writes", written.get());
        assert!(written.get() > 60, "leader: {is_leader}, {} writes", written.get());
    }
}
