//! Counts commits and allocations.

#[path = "../costs/counted.rs"]
mod counted;

use futures::future::join_all;
use quorate::coordination::{Command, Keys, Revision, Store, Txn};

use self::counted::Costs;
use crate::coordination::cluster::{Cluster, SECOND};

/// Returns the number of commits while `act` runs.
fn commits(cluster: &mut Cluster, act: impl FnOnce(&mut Cluster)) -> u64 {
    let applied = |cluster: &mut Cluster| {
        cluster.wait(SECOND / 10);
        cluster.call(0, async |core| core.node().status().await.expect("it runs").applied.0)
    };
    let before = applied(cluster);
    act(cluster);
    applied(cluster) - before
}

#[test]
fn a_free_lock_costs_one_commit_to_take_and_one_to_release() {
    let mut cluster = Cluster::new();
    let mut lock = None;
    assert_eq!(
        commits(&mut cluster, |it| lock = it.call(1, async |core| core.lock("L").await.ok())),
        1
    );
    assert_eq!(commits(&mut cluster, |it| _ = it.within(SECOND, lock.unwrap().unlock())), 1);
    assert_eq!(commits(&mut cluster, |it| it.wait(60 * SECOND)), 0);
}

#[test]
fn a_process_with_100_idle_locks_causes_three_commits_in_ten_seconds() {
    let mut cluster = Cluster::new();
    let mut locks = Vec::new();
    for name in 0..100 {
        locks.push(cluster.call(1, async |core| core.lock(name.to_string()).await.unwrap()));
        cluster.wait(SECOND / 10);
    }
    assert_eq!(commits(&mut cluster, |it| it.wait(100 * SECOND - SECOND / 10)), 30);
}

/// Each caller that looks at the store allocates, so equal counts show that only one has looked.
#[test]
fn a_release_wakes_one_of_1000_waiting_callers() {
    let [few, many] = [10, 1000].map(|count| {
        let mut cluster = Cluster::new();
        let held = cluster.call(1, async |core| core.lock("L").await.unwrap());
        let wait = |_| cluster.spawn(2, async |core| core.lock("L").await.unwrap());
        let callers = Vec::from_iter((0..count).map(wait));
        cluster.wait(SECOND);
        let memory = allocation_counter::measure(|| {
            drop(held);
            cluster.wait(SECOND / 10);
        });
        let holders = callers.iter().enumerate().filter(|(_, it)| it.borrow().is_some());
        assert_eq!(holders.count(), 1);
        memory.count_total
    });
    assert!(many < few + 100, "{few} and {many} allocations");
}

#[test]
fn watches_of_other_keys_cost_a_write_nothing_and_dropped_ones_leave_nothing() {
    let [few, many] = [10, 1000].map(|count| {
        let mut cluster = Cluster::new();
        let core = cluster.call(1, async |core| core);
        let mut write = None;
        let all = allocation_counter::measure(|| {
            let watch = |it| core.watch_from(Keys::prefix(format!("key/{it}/")), Revision(2));
            let mut watches = Vec::from_iter((0..count).map(watch));
            cluster.within(SECOND, join_all(watches.iter_mut().map(|watch| watch.next())));
            let put = || assert!(cluster.within(SECOND, core.put("key/none", "")).is_some());
            write = Some(allocation_counter::measure(put).count_total);
        });
        (write.unwrap(), all.count_current)
    });
    assert!(many.0 < few.0 + 10 && many.1 < few.1 + 10, "{few:?} and {many:?} allocations");
}

/// The work behind the row of mini-etcd in the README, without gRPC.
#[test]
fn concurrent_puts_share_their_syncs_and_messages() {
    let cluster = counted::Cluster::<Store>::new();
    let leader = cluster.leader();
    let costs = cluster.measure(64, async |key, value| {
        leader.write(Command::Txn(Txn::new().put(key, value))).await.unwrap().unwrap();
    });

    let max = Costs { syncs: 0.05, messages: 0.07, written_bytes: 2400.0, allocations: 50.0 };
    costs.assert_at_most(&max);
}
