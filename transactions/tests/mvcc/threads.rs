//! One store under real threads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use bytes::Buf as _;
use quorate_core::SplitMix64;
use quorate_harness::wait;
use quorate_transactions::mvcc::{Conflict, Isolation, Prepared, Store, Transaction};

use super::store_with;

fn add(transaction: &mut Transaction, account: u64, amount: i64) -> Result<(), Conflict> {
    let balance = transaction.get(account.to_be_bytes())?.map_or(0, |mut it| it.get_i64());
    transaction.put(account.to_be_bytes(), (balance + amount).to_be_bytes())
}

fn total(transaction: &mut Transaction) -> Result<i64, Conflict> {
    Ok(transaction.scan(..)?.into_iter().map(|(_, mut balance)| balance.get_i64()).sum())
}

#[test]
fn the_types_can_be_shared_between_threads() {
    fn is_shared<T: Send + Sync + 'static>() {}
    is_shared::<Store>();
    is_shared::<Transaction>();
    is_shared::<Prepared>();
}

#[test]
fn every_snapshot_has_all_the_money() {
    for isolation in [Isolation::Snapshot, Isolation::Serializable] {
        let store = &Store::new(isolation);
        // More accounts than a scan reads under one lock.
        store.transact(|t| (0..600).try_for_each(|account| add(t, account, 1))).unwrap();
        thread::scope(|scope| {
            for seed in 0..4 {
                scope.spawn(move || {
                    let mut random = SplitMix64::new(seed);
                    for round in 0..500 {
                        let [from, to] = [(); 2].map(|()| random.below(6) * 100);
                        store.transact(|t| add(t, from, -7).and_then(|()| add(t, to, 7))).unwrap();
                        if round % 50 == 0 {
                            assert_eq!(store.transact(total), Ok(600));
                            store.collect();
                        }
                    }
                });
            }
        });
        store.collect();
        assert_eq!(store.stats().versions, 600);
        assert_eq!(store.transact(total), Ok(600));
    }
}

#[test]
fn withdrawals_from_different_accounts_never_overdraw_their_sum() {
    let store = &Store::default();
    store.transact(|t| add(t, 9, 400)).unwrap();
    let withdraw = |transaction: &mut Transaction, account| {
        let left = total(transaction)?;
        thread::yield_now();
        if left > 0 {
            add(transaction, account, -1)?;
        }
        Ok(left)
    };
    let mut seen = thread::scope(|scope| {
        let threads = [0, 1, 2, 3].map(|account| {
            scope.spawn(move || [(); 100].map(|()| store.transact(|t| withdraw(t, account))))
        });
        Vec::from_iter(threads.into_iter().flat_map(|it| it.join().unwrap()).map(Result::unwrap))
    });
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(1..=400), "each withdrawal sees all earlier ones");
}

#[test]
fn short_transactions_do_not_starve_a_long_one() {
    let store = &store_with(|config| {
        config.max_attempts = 20;
        config.max_priority_wait = Duration::from_secs(600);
    });
    let is_done = &AtomicBool::new(false);
    let short_commits = &AtomicU64::new(0);
    let result = thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                store.transact(|t| add(t, 0, 1)).unwrap();
                short_commits.fetch_add(1, Ordering::Relaxed);
            }
        });
        let result = store.transact(|t| {
            // The first of two commits may have been complete before this attempt began.
            let overtaken_at = short_commits.load(Ordering::Relaxed) + 2;
            // This times out once the long transaction has priority.
            _ = wait::until(1, || {
                if short_commits.load(Ordering::Relaxed) < overtaken_at {
                    return Err("no short transaction has committed".to_owned());
                }
                Ok(())
            });
            add(t, 0, 1)
        });
        is_done.store(true, Ordering::Relaxed);
        result
    });
    assert_eq!(result, Ok(()));
}
