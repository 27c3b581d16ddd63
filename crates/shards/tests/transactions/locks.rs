//! Transactions that keep losing take locks.

use std::cell::Cell;
use std::sync::Arc;

use futures::future::{join, join_all};
use quorate_core::{ClockBound, TimeSource, Unbounded, Wall};
use quorate_shards::Layout;
use quorate_shards::transactions::{
    Attempts, Clock, Conflict, Error, Isolation, Transaction, Transactions,
};
use quorate_transactions::percolator::{ClientId, Lock, Owner, Timestamp, Write};
use quorate_transport::any_runtime::AnyRuntime;

use super::virtual_cluster::{Node, VirtualCluster};
use super::{HOUR, amount, key, options, stored_command, total, value};

#[test]
#[ignore = "campaign"]
fn two_long_transactions_finish_beside_updates_and_inserts() {
    for is_bound in [false, true] {
        // One range keeps its leader. A new leader would lose the queue, which costs an attempt.
        let mut cluster = VirtualCluster::new(1, 3, Layout::ordered(), |_| {});
        for node in cluster.nodes.values_mut() {
            let mut options = options(HOUR);
            if is_bound {
                options.clock = Clock::Bound(Arc::new(VirtualClock(node.runtime.clone())));
            }
            node.db = Transactions::new(node.shards.clone(), options);
        }
        cluster.fill(0..ROWS);

        let running = Cell::new(2);
        let long = async |node| {
            let attempts = increment_all(node).await;
            running.set(running.get() - 1);
            attempts
        };
        let short = async {
            let node = &cluster.nodes[&3];
            let mut count = 0;
            while running.get() > 0 {
                let account = if count % 2 == 0 { count % ROWS } else { ROWS + count };
                node.db.transact(async |t| increment(t, account).await).await.unwrap();
                count += 1;
                node.sleep(100).await;
            }
            count
        };
        let both = join(long(&cluster.nodes[&1]), long(&cluster.nodes[&2]));
        let (attempts, count) = cluster.world.run(join(both, short));

        // With a clock bound, other nodes notice the locks a moment later.
        let expected = if is_bound { 2..=3 } else { 2..=2 };
        assert!(expected.contains(&attempts.0) && expected.contains(&attempts.1), "{attempts:?}");
        let sum = cluster.nodes[&1].db.transact(async |t| total(t).await);
        assert_eq!(cluster.world.run(sum), Ok(102 * ROWS + count));
    }
}

#[test]
fn each_writer_of_a_hot_key_needs_few_attempts() {
    let cluster = three_nodes();
    let writer = async |node: &Node| {
        for _ in 0..2 {
            let attempts = Cell::new(0);
            let work = async |t: &mut Transaction| {
                attempts.set(attempts.get() + 1);
                node.sleep(20).await;
                increment(t, 0).await
            };
            node.db.transact(work).await.unwrap();
            assert!(attempts.get() <= 5, "{attempts:?}");
        }
    };
    cluster.world.run(join_all(cluster.nodes.values().cycle().take(12).map(writer)));
    assert_eq!(cluster.world.run(cluster.nodes[&1].db.transact(async |t| total(t).await)), Ok(124));
}

#[test]
fn locks_last_as_long_as_their_client() {
    // At least one of the holders is not the leader, whose crash would lose the queue.
    for holder in [2, 3] {
        let mut cluster = three_nodes();
        let attempts = cluster.world.run(lock_first_account(&cluster.nodes[&holder]));
        cluster.world.pass(10);
        let blocked = Err(Conflict::Write { key: key(0).into() }.into());
        assert_eq!(cluster.world.run(try_increment(&cluster.nodes[&1], 0)), blocked);
        assert_eq!(cluster.world.run(try_increment(&cluster.nodes[&1], 1)), Ok(()));

        cluster.crash(holder);
        cluster.world.pass(4);
        assert_eq!(cluster.world.run(try_increment(&cluster.nodes[&1], 0)), Ok(()));
        drop(attempts);
    }
}

#[test]
fn locks_are_released_by_the_end_and_by_a_drop() {
    let cluster = three_nodes();
    let node = &cluster.nodes[&2];
    cluster.world.run(async {
        lock_first_account(node).await.end().await;
        assert_eq!(try_increment(node, 0).await, Ok(()));

        drop(lock_first_account(node).await);
        node.sleep(100).await;
        assert_eq!(try_increment(node, 0).await, Ok(()));
    });
}

#[test]
fn a_holder_does_not_lose_against_an_undecided_commit() {
    let cluster = three_nodes();
    let node = &cluster.nodes[&2];
    cluster.world.run(async {
        let attempts = lock_first_account(node).await;
        let mut holder = node.db.begin(Isolation::Serializable).await.unwrap();
        increment(&mut holder, 0).await.unwrap();

        let older = Owner { start: holder.snapshot(), client: ClientId(0) };
        let lock = Lock { owner: older, primary: None, expires: Timestamp::MAX };
        node.shards
            .write(key(0), stored_command(&Write::Prewrite { lock, value: None }))
            .await
            .unwrap();

        attempts.enlist(&mut holder);
        holder.commit().await.unwrap();
    });
}

fn three_nodes() -> VirtualCluster {
    let cluster = VirtualCluster::new(2, 3, Layout::ordered(), |_| {});
    cluster.fill(0..1);
    cluster
}

/// Scans all keys, and takes longer than the life of a lock. Returns the number of attempts.
async fn increment_all(node: &Node) -> u32 {
    let attempts = Cell::new(0);
    let work = async |t: &mut Transaction| {
        attempts.set(attempts.get() + 1);
        total(t).await?;
        for (account, old) in (0..).zip(t.get_many((0..ROWS).map(key)).await?) {
            t.put(key(account), value(amount(&old.unwrap()) + 1))?;
        }
        node.sleep(4000).await;
        Ok(())
    };
    node.db.transact(work).await.unwrap();
    attempts.get()
}

/// Lets a slow transaction lose once.
async fn lock_first_account(node: &Node) -> Attempts {
    let mut attempts = node.db.attempts();
    let mut loser = node.db.begin(Isolation::Serializable).await.unwrap();
    increment(&mut loser, 0).await.unwrap();
    try_increment(node, 0).await.unwrap();
    node.sleep(200).await;

    attempts.enlist(&mut loser);
    loser.commit().await.unwrap_err();
    attempts.wait().await;
    attempts
}

async fn try_increment(node: &Node, account: u64) -> Result<(), Error> {
    let mut transaction = node.db.begin(Isolation::Serializable).await?;
    increment(&mut transaction, account).await?;
    transaction.commit().await.map(drop)
}

async fn increment(transaction: &mut Transaction, account: u64) -> Result<(), Error> {
    let old = transaction.get(key(account)).await?.map_or(0, |old| amount(&old));
    transaction.put(key(account), value(old + 1))
}

/// The virtual time, with an error of 1 ms.
struct VirtualClock(AnyRuntime);

impl TimeSource for VirtualClock {
    fn wall(&self) -> Wall {
        Wall(self.0.time_since_1970().as_nanos().try_into().unwrap())
    }

    fn bound(&self) -> Result<ClockBound, Unbounded> {
        let Wall(nanos) = self.wall();
        Ok(ClockBound { earliest: Wall(nanos - 1_000_000), latest: Wall(nanos + 1_000_000) })
    }
}

/// More than a claim lists one by one.
const ROWS: u64 = 200;
