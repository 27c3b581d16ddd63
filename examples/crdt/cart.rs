//! A shopping cart on three processes, through a partition, `kill -9` and an emptied disk.
//!
//! Run with `cargo example crdt_cart`.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use quorate::NodeId;
use quorate::crdt::Replicated;
use quorate::host::Config;
use quorate_crdt::OrSet;
use quorate_harness::{Ports, Process};
use serde::{Deserialize, Serialize};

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

#[derive(Clone, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct Item {
    name: String,
}

// book: anti-entropy
/// Runs one node. Its input has the commands `add NAME`, `remove NAME` and `await NAME ..`.
#[tokio::main]
async fn node(config: Config) -> Result {
    let cart = Replicated::start(config).await?.value::<OrSet<Item>>("cart:7");
    for line in std::io::stdin().lines() {
        let line = line?;
        let (verb, names) = line.split_once(' ').ok_or("a command needs a name")?;
        let item = Item { name: names.to_owned() };
        match verb {
            "add" => cart.write(|cart| cart.add(item)).await?,
            "remove" => _ = cart.write(move |cart| cart.remove(&item)).await?,
            _ => {
                let mut changes = cart.changes();
                while cart.read(show).await? != names {
                    changes.next().await?;
                }
            }
        }
        println!("has {}", cart.read(show).await?);
    }
    Ok(())
}
// book: end

fn show(cart: &OrSet<Item>) -> String {
    cart.iter().map(|item| item.name.as_str()).collect::<Vec<_>>().join(" ")
}

fn demo() -> Result {
    let root = tempfile::tempdir()?;
    let start = |id: usize, network: &Ports| {
        let data = root.path().join(id.to_string());
        let address = |at: usize| network.addresses()[at].to_string();
        Process::spawn_self(&[&id.to_string(), &data, &address(0), &address(1), &address(2)])
    };
    let network = Ports::reserve(3)?;
    let mut nodes = [start(1, &network)?, start(2, &network)?, start(3, &network)?];
    ask(&mut nodes, 1, "add eggs")?;
    ask(&mut nodes, 1, "add milk")?;
    ask(&mut nodes, 2, "await eggs milk")?;
    ask(&mut nodes, 3, "await eggs milk")?;

    println!("n3 is killed, and starts in a network where it reaches no peer");
    let island = Ports::reserve(3)?;
    nodes[2].kill()?;
    nodes[2] = start(3, &island)?;
    ask(&mut nodes, 1, "remove eggs")?;
    ask(&mut nodes, 1, "remove milk")?;
    ask(&mut nodes, 3, "add milk")?;
    ask(&mut nodes, 3, "add tea")?;

    println!("all are killed, n2 loses its disk, and the partition ends");
    drop(nodes);
    std::fs::rename(root.path().join("2"), root.path().join("lost"))?;
    let mut nodes = [start(1, &network)?, start(2, &network)?, start(3, &network)?];
    // The removal has not seen the second "milk".
    for id in 1..=3 {
        ask(&mut nodes, id, "await milk tea")?;
    }
    Ok(())
}

fn ask(nodes: &mut [Process], id: usize, command: &str) -> Result {
    nodes[id - 1].send(command)?;
    println!("  n{id}: {command:16} [{}]", nodes[id - 1].wait_for("has ")?);
    Ok(())
}
