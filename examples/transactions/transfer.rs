//! Two-phase commit: three processes pay each other, and each is killed during its transfers.
//!
//! Run with `cargo example transactions_transfer`. `transactions_bank` uses the
//! bare core instead, and kills a node at each step of the protocol.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::time::Duration;

use quorate::NodeId;
use quorate::host::Config;
use quorate::transactions::{Participant, Resource};
use quorate_harness::{Ports, Process};
use quorate_transactions::Certainty as _;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [] => demo(),
        [id, data, addresses @ ..] => {
            node(Config::new(NodeId(id.parse()?), data, (1..).map(NodeId).zip(addresses)))
        }
        _ => Err("this example takes no arguments".into()),
    }
}

#[derive(Deserialize, Serialize)]
struct Account {
    balance: i64,
}

impl Default for Account {
    fn default() -> Self {
        Self { balance: 1000 }
    }
}

// book: two-phase-commit
impl Resource for Account {
    type Work = i64;

    /// Votes yes if the account covers `change`, even if all promised withdrawals commit.
    fn prepare(&self, change: &i64, promised: &[i64]) -> bool {
        let withdrawals: i64 = promised.iter().filter(|change| **change < 0).sum();
        self.balance + withdrawals + change >= 0
    }

    fn commit(&mut self, change: i64) {
        self.balance += change;
    }
}
// book: end

/// Runs one node, which pays the next one until its input has a line. A second line asks for the
/// balance.
#[tokio::main]
async fn node(config: Config) -> Result {
    let me = config.node;
    // book: two-phase-commit
    let node = Participant::<Account>::start(config).await?;
    // book: end
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let mut payers = JoinSet::new();
    for amount in 1..=4 {
        let node = node.clone();
        let stopped = stopped.clone();
        payers.spawn(async move {
            while !*stopped.borrow() {
                // book: two-phase-commit
                // Pays the next of three nodes.
                match node.transact([(me, -amount), (NodeId(me.0 % 3 + 1), amount)]).await {
                    Ok(()) => println!("paid {amount}"),
                    Err(error) if error.is_definite() => println!("failed: {error}"),
                    Err(error) => println!("may have committed: {error}"),
                }
                // book: end
            }
        });
    }
    let mut lines = std::io::stdin().lines();
    lines.next().ok_or("the parent has ended")??;
    stop.send_replace(true);
    payers.join_all().await;
    println!("stopped");

    for _ in lines {
        while !node.in_doubt().await?.is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        println!("balance {}", node.read(|account| account.balance).await?);
    }
    Ok(())
}

fn demo() -> Result {
    let root = tempfile::tempdir()?;
    let ports = Ports::reserve(3)?;
    let start = |id: usize| {
        let data = root.path().join(id.to_string());
        let address = |at: usize| ports.addresses()[at].to_string();
        Process::spawn_self(&[&id.to_string(), &data, &address(0), &address(1), &address(2)])
    };
    let mut nodes = [start(1)?, start(2)?, start(3)?];
    for id in [1, 2, 3, 1, 2, 3] {
        for _ in 0..20 {
            nodes[id - 1].wait_for("paid")?;
        }
        println!("n{id} is killed, and starts again");
        nodes[id - 1].kill()?;
        nodes[id - 1] = start(id)?;
    }
    for node in &mut nodes {
        node.send("stop")?;
    }
    for node in &mut nodes {
        node.wait_for("stopped")?;
    }
    let mut balances = Vec::new();
    for node in &mut nodes {
        node.send("balance")?;
        balances.push(node.wait_for("balance ")?.parse::<i64>()?);
    }
    let total: i64 = balances.iter().sum();
    println!("the balances are {balances:?}, together {total}");
    if total != 3000 || balances.iter().any(|balance| *balance < 0) {
        return Err("money was lost or made".into());
    }
    Ok(())
}
