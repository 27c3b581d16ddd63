//! Versioned Value: reports read the balances of all accounts at a past time. Each report has the
//! right total, although transfers go on and old versions are collected.
//!
//! ```text
//! cargo example clocks_versions
//! ```

use std::error::Error;

use quorate_clocks::{HybridClock, SystemSource, Timestamp, VersionedStore};
use quorate_core::SplitMix64;

const ACCOUNTS: u64 = 100;
const TOTAL: u64 = ACCOUNTS * 1_000;

fn main() -> Result<(), Box<dyn Error>> {
    read_the_past()?;

    let clock = HybridClock::builder(SystemSource::default()).build()?;
    let mut accounts = VersionedStore::default();
    let opened = clock.now()?;
    for account in 0..ACCOUNTS {
        accounts.put_at(account, opened, 1_000_u64)?;
    }

    let mut random = SplitMix64::new(7);
    let mut snapshots: Vec<Timestamp> = Vec::new();
    let mut reports = 0;
    let mut collected = 0;
    for transfer in 0..10_000 {
        // Both accounts change at the same timestamp, so that a read sees both changes or none.
        let from = random.below(ACCOUNTS);
        let to = random.below(ACCOUNTS);
        let now = clock.now()?;
        let held = |account| accounts.get_at(&account, now).map(|it| it.map_or(0, |(_, it)| *it));
        let payer = held(from)?;
        let payee = held(to)?;
        let amount = random.below(payer + 1);
        if from != to {
            accounts.put_at(from, now, payer - amount)?;
            accounts.put_at(to, now, payee + amount)?;
        }
        if transfer % 100 == 0 {
            snapshots.push(now);
        }
        // The five newest reports are read again later. Older versions are collected.
        if snapshots.len() == 10 {
            for at in &snapshots {
                let total: u64 =
                    accounts.range_at(0..ACCOUNTS, *at)?.map(|(_, _, held)| held).sum();
                assert_eq!(total, TOTAL, "the report of {at}");
                reports += 1;
            }
            collected += accounts.collect(snapshots[5]).versions;
            assert!(
                accounts.range_at(0..ACCOUNTS, snapshots[0]).is_err(),
                "the versions are collected"
            );
            snapshots.drain(..5);
        }
    }
    println!("{reports} reports with a total of {TOTAL} each, {collected} versions collected");
    assert!(10_000 < collected);
    println!("ok");
    Ok(())
}

/// Reads one account before and after its old version is collected.
fn read_the_past() -> Result<(), Box<dyn Error>> {
    // book: versioned-value
    let clock = HybridClock::builder(SystemSource::default()).build()?;
    let mut accounts = VersionedStore::default();
    let opened = clock.now()?;
    accounts.put_at("Ada", opened, 100)?;

    // A snapshot is only a timestamp. Later writes do not change it.
    let snapshot = clock.now()?;
    accounts.put_at("Ada", clock.now()?, 70)?;
    assert_eq!(accounts.get_at("Ada", snapshot)?, Some((opened, &100)));

    accounts.collect(clock.now()?);
    assert!(accounts.get_at("Ada", snapshot).is_err());
    // book: end
    Ok(())
}
