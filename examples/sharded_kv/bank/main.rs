//! Three processes move money between accounts, and are killed in the middle of their commits.
//! `bank.rs` is the whole bank; this file tests it.
//!
//! `cargo example sharded_bank`

#![expect(clippy::print_stdout, reason = "the demo reports its steps")]

mod bank;
#[path = "../processes.rs"]
mod processes;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::{ClientConfig, Config};
use quorate_core::SplitMix64;
use quorate_shards::Client;
use quorate_shards::transactions::{Error, Transactions, TransactionsConfig};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::bank::OPENING_BALANCE;
use crate::processes::Processes;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    if !arguments.is_empty() {
        return run_tellers(processes::become_child(&arguments)?).await;
    }
    timeout(Duration::from_secs(180), demo()).await?
}

async fn run_tellers(config: Config) -> Outcome<()> {
    let bank = bank::start(config).await?;
    let mut tellers = JoinSet::new();
    for teller in 0..4 {
        let bank = bank.clone();
        let mut random = SplitMix64::new(u64::from(std::process::id()) << 8 | teller);
        tellers.spawn(async move {
            loop {
                let [from, to, amount, ..] = random.next_u64().to_le_bytes();
                // Whether a transfer that has failed was committed or not, the total is the same.
                _ = bank::transfer(&bank, from % ACCOUNTS, to % ACCOUNTS, (amount % 50).into())
                    .await;
            }
        });
    }
    tellers.join_all().await;
    Ok(())
}

async fn demo() -> Outcome<()> {
    let mut processes = Processes::new()?;
    let client = Client::new(ClientConfig::new(&processes.client_ports.addresses()[..3]))?;
    let bank = Transactions::remote(client, TransactionsConfig::default());
    for node in 1..=3 {
        processes.start(node)?;
    }
    audit(&bank, "three processes run 12 tellers").await?;

    for node in [1, 2] {
        processes.kill(node);
        audit(&bank, &format!("kill -9 n{node}")).await?;
        processes.start(node)?;
        audit(&bank, &format!("restart n{node}")).await?;
    }

    for node in 1..=3 {
        processes.kill(node);
    }
    for node in 1..=3 {
        processes.start(node)?;
    }
    audit(&bank, "kill -9 all nodes, and restart them").await?;
    println!("money lost 0");
    Ok(())
}

/// Counts the money, until transfers have changed the first account several times.
async fn audit(bank: &Transactions, step: &str) -> Outcome<()> {
    let expected = i64::from(ACCOUNTS) * OPENING_BALANCE;
    let mut balances = BTreeSet::new();
    let mut audits = 0;
    while balances.len() < 5 {
        match bank::total(bank, ACCOUNTS).await {
            Ok(total) if total == expected => audits += 1,
            Ok(total) => return Err(format!("money lost {}", expected - total).into()),
            Err(Error::Unavailable { .. }) => continue,
            Err(error) => return Err(error.into()),
        }
        balances.extend(bank.transact(async |t| t.get([0]).await).await);
        sleep(Duration::from_millis(10)).await;
    }
    println!("{step}: {audits} audits find a total of {expected}");
    Ok(())
}

const ACCOUNTS: u8 = 20;
