//! Transactions on real nodes. The submodules run such nodes in virtual time.

mod costs;
mod faults;
mod locks;
mod virtual_cluster;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use futures::future::join_all;
use quorate::Machine;
use quorate::store::{Order, Store as _};
use quorate_core::Wire as _;
use quorate_redb::Redb;
use quorate_shards::transactions::{
    Clock, Conflict, Error, Isolation, Rows, SystemSource, Timestamp, Transaction, Transactions,
    TransactionsConfig,
};
use quorate_shards::{Client, KeyRange, Layout, Shards};
use quorate_transactions::percolator::{ClientId, Lock, Owner, Write};
use quorate_transport::any_runtime::ambient_runtime;

use crate::cluster::{Cluster, Text, pause, run};

#[test]
#[ignore = "campaign"]
fn a_bank_keeps_its_money_while_ranges_split_and_move_and_nodes_restart() {
    for clock in [Clock::Hybrid, bound()] {
        run(async move {
            let mut cluster = cluster(3, Layout::ordered()).await;
            let mut options = options(Duration::from_secs(4));
            options.clock = clock;
            let remote = Client::new(cluster.client_config()).unwrap();
            let db = Transactions::remote(remote, options.clone());
            let first = Transactions::new(cluster.nodes[&1].clone(), options);
            fill(&first, 0..ACCOUNTS).await;

            let progress = Arc::new(Progress::default());
            let tellers = [&db, &db, &first, &first]
                .map(|db| tokio::spawn(transfer_and_audit(db.clone(), Arc::clone(&progress))));
            while cluster.nodes[&1].ranges().await.unwrap().len() < 4 {
                pause().await;
            }
            cluster.add(4).await;
            cluster.stop(2).await;
            progress.wait_for_more().await;
            cluster.start(2).await.unwrap();
            let has_moved =
                |range: &quorate_shards::RangeInfo| range.nodes.iter().any(|n| n.0 == 4);
            while !cluster.nodes[&1].ranges().await.unwrap().iter().any(has_moved) {
                pause().await;
            }
            progress.wait_for_more().await;
            progress.has_ended.store(true, Ordering::Relaxed);
            for teller in join_all(tellers).await {
                teller.unwrap();
            }
            assert_eq!(db.transact(async |t| total(t).await).await, Ok(100 * ACCOUNTS));
        });
    }
}

#[test]
fn only_a_serializable_transaction_refuses_write_skew_and_phantoms() {
    run(async {
        let cluster = cluster(1, Layout::ordered()).await;
        let db = open(&cluster, HOUR);
        let refused = Err(Error::Conflict(Conflict::Serialization));
        for (isolation, second) in
            [(Isolation::Snapshot, Ok(())), (Isolation::Serializable, refused)]
        {
            fill(&db, 0..2).await;
            let mut ada = db.begin(isolation).await.unwrap();
            let mut bob = db.begin(isolation).await.unwrap();
            assert!(ada.get(key(1)).await.unwrap().is_some());
            assert!(bob.get(key(0)).await.unwrap().is_some());
            ada.delete(key(0)).unwrap();
            bob.delete(key(1)).unwrap();
            ada.commit().await.unwrap();
            assert_eq!(bob.commit().await.map(drop), second);

            let room = KeyRange { start: format!("{isolation}/").into(), end: Some("t".into()) };
            let mut ada = db.begin(isolation).await.unwrap();
            let mut bob = db.begin(isolation).await.unwrap();
            for (guest, name) in [(&mut ada, "ada"), (&mut bob, "bob")] {
                guest.scan(room.clone(), 10).await.unwrap();
                guest.put(format!("{isolation}/{name}"), "booked").unwrap();
            }
            ada.commit().await.unwrap();
            assert_eq!(bob.commit().await.map(drop), second);
        }
    });
}

#[test]
fn a_commit_ends_although_its_future_is_dropped() {
    run(async {
        let cluster = cluster(1, Layout::ordered()).await;
        let db = open(&cluster, HOUR);
        let mut transaction = db.begin(Isolation::Serializable).await.unwrap();
        transaction.put("a", "1").unwrap();
        transaction.put("b", "2").unwrap();
        assert!(transaction.commit().now_or_never().is_none());
        while db.transact(async |t| t.get("b").await).await.unwrap().is_none() {
            pause().await;
        }
    });
}

#[test]
fn a_commit_is_after_all_snapshots_that_began_before_it() {
    run(async {
        let cluster = cluster(1, Layout::ordered()).await;
        let db = open(&cluster, HOUR);
        let mut writer = db.begin(Isolation::Snapshot).await.unwrap();
        fill(&db, 0..1).await;
        fill(&db, 0..1).await;
        let mut reader = db.begin(Isolation::Snapshot).await.unwrap();
        writer.put("k", "v").unwrap();
        assert!(writer.commit().await.unwrap() > reader.snapshot());
        assert_eq!(reader.get("k").await, Ok(None));
    });
}

#[test]
fn a_snapshot_at_another_node_has_the_last_commit() {
    run(async {
        let cluster = cluster(3, Layout::ordered()).await;
        let writer = open(&cluster, HOUR);
        let reader = Transactions::new(cluster.nodes[&2].clone(), options(HOUR));
        for _ in 0..20 {
            let committed = fill(&writer, 0..1).await;
            assert!(reader.begin(Isolation::Snapshot).await.unwrap().snapshot() >= committed);
        }
    });
}

#[test]
fn the_collector_completes_the_commit_of_a_dead_client_in_a_hashed_layout() {
    run(async {
        let cluster = cluster(1, Layout::hashed(4)).await;
        let db = open(&cluster, HOUR);
        let owner = Owner { start: fill(&db, 0..1).await, client: ClientId(1) };
        let at = fill(&db, 0..1).await;
        let prewrite = |primary: Option<&'static str>| {
            let lock = Lock { owner, primary: primary.map(Bytes::from), expires: at };
            Write::Prewrite { lock, value: Some("2".into()) }
        };
        let commit = Write::Commit { owner, at };
        for (key, write) in [("a", prewrite(None)), ("b", prewrite(Some("a"))), ("a", commit)] {
            cluster.nodes[&1].write(key, stored_command(&write)).await.unwrap();
        }
        open(&cluster, Duration::ZERO).collect().await.unwrap();
        assert_eq!(db.transact(async |t| t.get("b").await).await, Ok(Some("2".into())));
    });
}

#[test]
fn timestamps_keep_their_pace_after_a_wall_clock_was_far_ahead() {
    run(async {
        let cluster = cluster(1, Layout::ordered()).await;
        let db = open(&cluster, HOUR);
        let year_2262 = 1_u64 << 63;
        let tick = b"\x81\xa4Tick\x82\xa8is_bound\xc2\xaawall_nanos\xcf";
        let tick = quorate_codec::decode(&[&tick[..], &year_2262.to_be_bytes()].concat());
        cluster.nodes[&1].write("", tick.unwrap()).await.unwrap();

        let first = fill(&db, 0..1).await;
        assert!(first.millis() >= year_2262 / 1_000_000);
        pause().await;
        assert!(fill(&db, 0..1).await.millis() > first.millis());
    });
}

#[test]
fn a_large_transaction_fits_a_node_with_room_for_few_requests() {
    run(async {
        let mut cluster = cluster(1, Layout::ordered()).await;
        cluster.stop(1).await;
        let mut config = cluster.config(1);
        config.max_requests = 16;
        cluster.start_with(config).await.unwrap();
        fill(&open(&cluster, HOUR), 0..50).await;
    });
}

#[test]
fn a_collection_refuses_old_snapshots_and_frees_deleted_rows() {
    for layout in [Layout::ordered(), Layout::hashed(4)] {
        run(async move {
            let mut cluster = cluster(1, layout).await;
            let db = open(&cluster, HOUR);
            fill(&db, 0..600).await;
            let written = fill(&db, 0..600).await;
            let mut transaction = db.begin(Isolation::Snapshot).await.unwrap();
            for account in 1..600 {
                transaction.delete(key(account)).unwrap();
            }
            transaction.commit().await.unwrap();
            db.collect().await.unwrap();
            let mut past = db.begin_at(written).await.unwrap();
            assert!(past.get(key(7)).await.unwrap().is_some());

            let limit = open(&cluster, Duration::ZERO).collect().await.unwrap();
            assert!(db.horizon().await.unwrap() >= limit);
            assert!(is_too_old(past.get(key(7)).await));
            if layout == Layout::ordered() {
                // No row is left that could refuse the scan.
                let gone = KeyRange { start: key(1).into(), end: None };
                assert!(is_too_old(past.scan(gone, 10).await));
            }
            assert!(db.transact(async |t| t.get(key(0)).await).await.unwrap().is_some());
            // The cell of the oracle, and the head of the last row.
            assert_eq!(stored_cells(&mut cluster).await, 2);
        });
    }
}

#[test]
fn both_halves_of_a_split_keep_the_horizon() {
    run(async {
        let cluster = cluster(1, Layout::ordered()).await;
        let db = open(&cluster, HOUR);
        let mut old = db.begin(Isolation::Snapshot).await.unwrap();
        open(&cluster, Duration::ZERO).collect().await.unwrap();
        fill(&db, 0..ACCOUNTS).await;
        while cluster.nodes[&1].ranges().await.unwrap().len() < 2 {
            pause().await;
        }
        assert!(is_too_old(old.get("z").await));
        old.put("z", "late").unwrap();
        assert!(is_too_old(old.commit().await));
    });
}

#[test]
fn destroying_a_span_removes_its_keys_in_all_ranges_and_no_others() {
    run(async {
        let cluster = cluster(1, Layout::ordered()).await;
        let db = open(&cluster, HOUR);
        fill(&db, 0..1500).await;
        fill(&db, 0..1500).await;
        assert_eq!(db.transact(async |t| total(t).await).await, Ok(150_000));
        while cluster.nodes[&1].ranges().await.unwrap().len() < 2 {
            pause().await;
        }
        db.destroy(KeyRange { start: key(1).into(), end: Some(key(1498).into()) }).await.unwrap();
        db.destroy(KeyRange { start: key(1499).into(), end: Some(key(0).into()) }).await.unwrap();
        assert_eq!(db.transact(async |t| total(t).await).await, Ok(300));
        let refusal = db.destroy(KeyRange::default()).await;
        assert!(matches!(refusal, Err(Error::Refused { .. })), "{refusal:?}");
    });
}

#[test]
fn wrong_uses_get_errors_that_name_their_cause() {
    run(async {
        let mut cluster = cluster(1, Layout::hashed(2)).await;
        let db = open(&cluster, HOUR);
        let written = fill(&db, 0..1).await;

        let mut options = options(HOUR);
        options.clock = bound();
        let other = Transactions::new(cluster.nodes[&1].clone(), options);
        let refusal = other.begin(Isolation::Snapshot).await.unwrap_err();
        assert!(refusal.to_string().contains("has used the clock `hybrid`"), "{refusal}");

        assert!(matches!(db.begin_at(Timestamp::MAX).await, Err(Error::Future { .. })));
        let mut past = db.begin_at(written).await.unwrap();
        assert_eq!(past.put("k", "v"), Err(Error::ReadOnly));
        let refusal = past.scan(KeyRange::default(), 1).await.unwrap_err();
        assert!(refusal.to_string().contains("Layout::ordered"), "{refusal}");

        let longest_keys = [[b'a'; 4096], [b'b'; 4096]];
        let mut largest = db.begin(Isolation::Snapshot).await.unwrap();
        for key in longest_keys {
            largest.put(key, vec![0; 1_000_000]).unwrap();
        }
        assert!(matches!(largest.put([0; 4097], ""), Err(Error::TooLarge { what: "key", .. })));
        largest.commit().await.unwrap();

        cluster.stop(1).await;
        let cause = "this node was stopped".to_owned();
        assert_eq!(db.begin(Isolation::Snapshot).await.unwrap_err(), Error::Unavailable { cause });

        let other = Shards::<Text>::start(cluster.config(1), cluster.layout, Redb::new()).await;
        let refusal = format!("{:?}", other.unwrap_err());
        assert!(refusal.contains("with 3 replicas for transactions"), "{refusal}");
    });
}

#[test]
fn an_error_of_the_work_rolls_back_and_is_not_repeated() {
    run(async {
        let cluster = cluster(1, Layout::ordered()).await;
        let db = open(&cluster, HOUR);
        let attempts = AtomicU64::new(0);
        let result: Result<(), Box<dyn std::error::Error + Send + Sync>> = db
            .try_transact(async |t| {
                attempts.fetch_add(1, Ordering::Relaxed);
                t.put("k", "v")?;
                Err("overdrawn".into())
            })
            .await;
        assert_eq!(result.unwrap_err().to_string(), "overdrawn");
        assert_eq!(attempts.into_inner(), 1);
        assert_eq!(db.transact(async |t| t.get("k").await).await, Ok(None));
    });
}

#[derive(Default)]
struct Progress {
    audits: AtomicU64,
    has_ended: AtomicBool,
}

impl Progress {
    async fn wait_for_more(&self) {
        let wanted = self.audits.load(Ordering::Relaxed) + 8;
        while self.audits.load(Ordering::Relaxed) < wanted {
            pause().await;
        }
    }
}

async fn transfer_and_audit(db: Transactions, progress: Arc<Progress>) {
    while !progress.has_ended.load(Ordering::Relaxed) {
        let from = ambient_runtime().random() % 5 * 10;
        let to = from + 1 + ambient_runtime().random() % (ACCOUNTS - 41);
        let transfer = db.transact(async |t| {
            let source = amount(&t.get(key(from)).await?.unwrap());
            let target = amount(&t.get(key(to)).await?.unwrap());
            t.put(key(from), value(source - source / 2))?;
            t.put(key(to), value(target + source / 2))
        });
        if transfer.await.is_ok()
            && let Ok(total) = db.transact(async |t| total(t).await).await
        {
            assert_eq!(total, 100 * ACCOUNTS);
            progress.audits.fetch_add(1, Ordering::Relaxed);
        }
    }
}

async fn total(transaction: &mut Transaction) -> Result<u64, Error> {
    let mut total = 0;
    let mut next = Some(Bytes::new());
    while let Some(start) = next {
        let page = transaction.scan(KeyRange { start, end: None }, 64).await?;
        total += page.items.iter().map(|(_, value)| amount(value)).sum::<u64>();
        next = page.next;
    }
    Ok(total)
}

async fn fill(db: &Transactions, accounts: std::ops::Range<u64>) -> Timestamp {
    let mut transaction = db.begin(Isolation::Serializable).await.unwrap();
    for account in accounts {
        transaction.put(key(account), value(100)).unwrap();
    }
    transaction.commit().await.unwrap()
}

/// Reads a command in the form that logs have: the MessagePack of `{"Row": bytes}`.
fn stored_command(write: &Write) -> <Rows as Machine>::Command {
    let mut bytes = BytesMut::new();
    write.encode(&mut bytes);
    let length = u8::try_from(bytes.len()).unwrap();
    quorate_codec::decode(&[&b"\x81\xa3Row\xc4"[..], &[length], &bytes].concat()).unwrap()
}

/// Stops the only node, and counts the cells of all rows in its store.
async fn stored_cells(cluster: &mut Cluster<Rows>) -> usize {
    // A marker of the directory shows that the store has committed all earlier writes.
    let before = cluster.nodes[&1].status().await.unwrap().raft.last_index;
    cluster.add(2).await;
    while cluster.nodes[&1].status().await.unwrap().raft.snapshot_index <= before {
        pause().await;
    }
    cluster.stop(1).await;
    let mut store = Redb::new();
    store.open(&cluster.config(1).data.join("main")).unwrap();
    let space = |number: u8| [&[1][..], &[0; 8], &[3, 0, 0, 0, number]].concat();
    let mut cells = 0;
    let mut count = |_: &[u8], _: &[u8]| {
        cells += 1;
        ControlFlow::Continue(())
    };
    store.view().unwrap().scan(&space(2)[..]..&space(3)[..], Order::Ascending, &mut count).unwrap();
    cells
}

async fn cluster(nodes: usize, layout: Layout) -> Cluster<Rows> {
    Cluster::of(nodes, layout, |shards| drop(Transactions::new(shards.clone(), options(HOUR))))
        .await
}

fn open(cluster: &Cluster<Rows>, retention: Duration) -> Transactions {
    Transactions::new(cluster.nodes[&1].clone(), options(retention))
}

fn options(retention: Duration) -> TransactionsConfig {
    let mut options = TransactionsConfig::default();
    options.retention = retention;
    options.timeout = Duration::from_secs(60);
    options
}

fn bound() -> Clock {
    Clock::Bound(Arc::new(SystemSource::new(Duration::from_millis(1))))
}

fn is_too_old<T>(result: Result<T, Error>) -> bool {
    matches!(result, Err(Error::Conflict(Conflict::TooOld { .. })))
}

fn key(account: u64) -> String {
    format!("account {account:04}")
}

/// The padding makes the ranges split.
fn value(amount: u64) -> String {
    format!("{amount:200}")
}

fn amount(value: &[u8]) -> u64 {
    str::from_utf8(value).unwrap().trim().parse().unwrap()
}

const ACCOUNTS: u64 = 200;
const HOUR: Duration = Duration::from_secs(3600);
