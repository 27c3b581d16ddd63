//! Commits of one and of two phases stay strictly serializable while leaders and ranges change.
//!
//! Each key has a list, to which transactions append their numbers. The final lists show which
//! transactions have committed, and the timestamps show what each read had to return.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use parking_lot::Mutex;
use quorate::NodeId;
use quorate_core::{Runtime as _, SplitMix64};
use quorate_shards::transactions::{Error, Isolation, Timestamp, Transaction, Transactions};
use quorate_shards::{KeyRange, Layout};

use super::key;
use super::virtual_cluster::{Node, VirtualCluster};

#[test]
#[ignore = "campaign"]
fn commits_are_strictly_serializable_under_faults() {
    run_with_faults(0);
}

#[test]
#[ignore = "campaign"]
fn commits_are_strictly_serializable_under_faults_with_many_seeds() {
    for seed in 1..20 {
        run_with_faults(seed);
    }
}

#[test]
fn a_commit_succeeds_wherever_its_node_is_cut_off_for_a_moment() {
    let cluster = VirtualCluster::new(1, 3, Layout::ordered(), |config| {
        config.request_timeout = Duration::from_millis(200);
    });
    cluster.fill(0..1);
    let node = &cluster.nodes[&3];

    // Some of these cuts lose only the answer of the deciding write.
    for delay in 0..40 {
        cluster.world.run(async {
            let mut transaction = node.db.begin(Isolation::Serializable).await.unwrap();
            transaction.put(key(0), delay.to_string()).unwrap();
            let cut = async {
                node.sleep(delay).await;
                cluster.world.isolate(3);
                node.sleep(300).await;
                cluster.world.network.heal();
            };
            let (outcome, ()) = join(transaction.commit(), cut).await;

            let mut reader = node.db.begin_at(outcome.unwrap()).await.unwrap();
            assert_eq!(reader.get(key(0)).await, Ok(Some(delay.to_string().into())));
        });
    }
}

#[derive(Default)]
struct History {
    /// The index is the number of the transaction.
    records: Vec<Record>,
    /// The greatest timestamp that any client has received.
    latest: Timestamp,
    has_ended: bool,
}

#[derive(Debug)]
struct Record {
    /// The value of `History::latest` before the transaction began, and before its commit.
    latest_at_begin: Timestamp,
    latest_at_commit: Timestamp,
    snapshot: Timestamp,
    reads: Lists,
    writes: Vec<String>,
    outcome: Result<Timestamp, Error>,
}

type Lists = BTreeMap<String, Vec<usize>>;

fn run_with_faults(seed: u64) {
    let mut cluster = VirtualCluster::new(seed, 3, Layout::ordered(), |config| {
        config.max_range_bytes = BALLAST_BYTES * 3 / 2;
        config.max_range_rate = 100_000;
        config.heartbeat_interval = Duration::from_millis(30);
        config.election_timeout = Duration::from_millis(200)..Duration::from_millis(400);
        // Shorter than most failovers, so that clients repeat commits with unknown outcomes.
        config.request_timeout = Duration::from_millis(400);
    });
    add_ballast(&cluster, [1, 4, 7, 10]);
    cluster.world.pass(3);

    let history = Arc::default();
    for node in cluster.nodes.values() {
        spawn_clients(node, &history);
    }

    let mut random = SplitMix64::new(seed);
    remove_ballast(&cluster, [1, 4, 7, 10]);
    inject_faults_until(&mut cluster, &history, &mut random, Ordering::Less);
    add_ballast(&cluster, [2, 5, 8, 11]);
    inject_faults_until(&mut cluster, &history, &mut random, Ordering::Greater);
    history.lock().has_ended = true;
    cluster.world.pass(4);

    // A commit that ends after the scan has begun would look lost.
    let have_clients_ended = || Arc::strong_count(&history) == 1;
    for _ in 0..20 {
        if !have_clients_ended() {
            cluster.world.pass(1);
        }
    }
    assert!(have_clients_ended(), "seed {seed}: a transaction does not end");

    let lists = cluster.world.run(cluster.nodes[&1].db.transact(async |t| scan(t).await)).unwrap();
    check(&history.lock().records, &lists, seed);
}

/// Ends after at least four faults, once the number of ranges has changed in `direction`.
fn inject_faults_until(
    cluster: &mut VirtualCluster,
    history: &Arc<Mutex<History>>,
    random: &mut SplitMix64,
    direction: Ordering,
) {
    let mut count = range_count(cluster);
    let mut has_changed = false;
    for round in 0..30 {
        // Only healthy ranges merge, so the calm periods grow.
        cluster.pass_millis(200 + 100 * round);
        let former = std::mem::replace(&mut count, range_count(cluster));
        has_changed |= count.cmp(&former) == direction;
        if has_changed && round >= 4 {
            return;
        }

        let victim = 1 + random.next_u64() % 3;
        let others = (1..=3).filter(|other| *other != victim).map(NodeId);
        match random.next_u64() % 4 {
            0 => {
                cluster.crash(victim);
                cluster.start(victim);
                spawn_clients(&cluster.nodes[&victim], history);
            }
            // The requests of the victim arrive, but not their answers.
            1 => {
                for other in others {
                    cluster.world.network.cut(other, NodeId(victim));
                }
            }
            _ => cluster.world.isolate(victim),
        }
        cluster.pass_millis(600);
        cluster.world.network.heal();
    }
    panic!("the number of ranges never became {direction:?}");
}

/// Makes the ranges split, by large old versions between the lists.
fn add_ballast(cluster: &VirtualCluster, places: [u64; 4]) {
    let db = &cluster.nodes[&1].db;
    for key in places.map(|place| ballast(place).start) {
        insist(cluster, async || db.transact(async |t| t.put(&key, vec![0; BALLAST_BYTES])).await);
        insist(cluster, async || db.transact(async |t| t.delete(&key)).await);
    }
}

/// Makes the ranges merge.
fn remove_ballast(cluster: &VirtualCluster, places: [u64; 4]) {
    for place in places {
        insist(cluster, async || cluster.nodes[&1].db.destroy(ballast(place)).await);
    }
}

fn ballast(place: u64) -> KeyRange {
    KeyRange { start: (key(place) + " ballast").into(), end: Some(key(place + 1).into()) }
}

fn range_count(cluster: &VirtualCluster) -> usize {
    insist(cluster, async || cluster.nodes[&1].shards.ranges().await).len()
}

/// Repeats an idempotent call, which may meet an election.
fn insist<T, E>(cluster: &VirtualCluster, call: impl AsyncFn() -> Result<T, E>) -> T {
    (0..20).find_map(|_| cluster.world.run(call()).ok()).expect("the cluster recovers")
}

fn spawn_clients(node: &Node, history: &Arc<Mutex<History>>) {
    for is_writer in [true, true, false] {
        let db = node.db.clone();
        let runtime = node.runtime.clone();
        let history = Arc::clone(history);
        node.runtime.spawn(async move {
            while !history.lock().has_ended {
                let first = runtime.random() % KEYS;
                let reads = [first, (first + 1) % KEYS, runtime.random() % KEYS].map(key);
                let written =
                    if is_writer { 1 + usize::from(runtime.random() % 2 == 1) } else { 0 };
                // A failure before the commit leaves nothing to check.
                _ = transact(&db, &history, &reads, &reads[..written]).await;
                runtime.sleep(Duration::from_millis(runtime.random() % 80)).await;
            }
        });
    }
}

async fn transact(
    db: &Transactions,
    history: &Mutex<History>,
    read_keys: &[String],
    writes: &[String],
) -> Result<(), Error> {
    let latest_at_begin = history.lock().latest;
    let hints = Vec::from_iter(writes.iter().cloned().map(Into::into));
    let mut transaction = db.begin_prefetching(Isolation::Serializable, &hints).await?;
    let snapshot = transaction.snapshot();
    let reads = if writes.is_empty() {
        scan(&mut transaction).await?
    } else {
        let values = transaction.get_many(read_keys).await?;
        read_keys
            .iter()
            .cloned()
            .zip(values.into_iter().map(|it| parse(&it.unwrap_or_default())))
            .collect()
    };

    let number = {
        let mut history = history.lock();
        let number = history.records.len();
        for key in writes {
            let list = Vec::from_iter(reads[key].iter().chain([&number]).map(usize::to_string));
            transaction.put(key, list.join(" "))?;
        }
        history.latest = history.latest.max(snapshot);
        // The outcome stays unknown if the node crashes.
        let record = Record {
            latest_at_begin,
            latest_at_commit: history.latest,
            snapshot,
            reads,
            writes: writes.to_vec(),
            outcome: Err(Error::Unknown),
        };
        history.records.push(record);
        number
    };

    let outcome = transaction.commit().await;
    let mut history = history.lock();
    history.records[number].outcome = outcome.clone();
    history.latest = history.latest.max(outcome?);
    Ok(())
}

fn check(records: &[Record], lists: &Lists, seed: u64) {
    assert!(lists.values().flatten().count() > 50, "seed {seed}: too few commits");
    for (number, record) in records.iter().enumerate() {
        let context = format!("seed {seed}, transaction {number}: {record:?}");
        assert!(record.snapshot >= record.latest_at_begin, "stale snapshot, {context}");

        let applied =
            record.writes.iter().flat_map(|key| &lists[key]).filter(|it| **it == number).count();
        let is_atomic = match record.outcome {
            Ok(_) => applied == record.writes.len(),
            Err(Error::Unknown) => applied == record.writes.len() || applied == 0,
            Err(_) => applied == 0,
        };
        assert!(is_atomic, "{applied} writes, {context}");

        let commit = record.outcome.clone().ok().filter(|_| !record.writes.is_empty());
        assert!(commit.is_none_or(|at| at > record.latest_at_commit), "early commit, {context}");

        for (key, read) in &record.reads {
            assert!(lists[key].starts_with(read), "lost write of {key}, {context}");
            for (place, writer) in lists[key].iter().enumerate() {
                let Ok(at) = records[*writer].outcome else { continue };
                let is_seen = place < read.len();
                assert_eq!(is_seen, at <= record.snapshot, "wrong snapshot of {key}, {context}");
                assert!(is_seen || commit.is_none_or(|own| own <= at), "write skew, {context}");
            }
        }
    }
}

async fn scan(transaction: &mut Transaction) -> Result<Lists, Error> {
    let mut lists = Lists::from_iter((0..KEYS).map(|it| (key(it), Vec::new())));
    let mut next = Some("a".into());
    while let Some(start) = next {
        let page = transaction.scan(KeyRange { start, end: None }, 100).await?;
        for (key, value) in page.items {
            if let Some(list) = lists.get_mut(str::from_utf8(&key).unwrap()) {
                *list = parse(&value);
            }
        }
        next = page.next;
    }
    Ok(lists)
}

fn parse(list: &[u8]) -> Vec<usize> {
    str::from_utf8(list).unwrap().split_whitespace().map(|it| it.parse().unwrap()).collect()
}

const KEYS: u64 = 16;
const BALLAST_BYTES: usize = 100_000;
