//! Primary and backups: what each kind of append loses when the primary crashes.
//!
//! Three processes have the log, and two more only vote about the roles. Clients append in all
//! three ways while first n3, then n2 and then the primary n1 is killed. n1 never returns. In the
//! first round both backups return, and in the second only n3, which has the shortest log.
//!
//! Run with `cargo example replication_copies`.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use quorate::NodeId;
use quorate::host::Config;
use quorate::replication::Replica;
use quorate_harness::{Ports, Process, follow_parent};
use quorate_replication::Copies;
use quorate_replication::primary::Index;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    match &arguments[..] {
        [] => {
            round("n2 and n3 return", &[2, 3])?;
            round("only n3 returns", &[3])
        }
        [role, place] if role == "node" => node(serde_json::from_slice(place.as_encoded_bytes())?),
        _ => Err("this example takes no arguments".into()),
    }
}

#[derive(Deserialize, Serialize)]
struct Place {
    id: u64,
    /// The addresses of the nodes 1 to 5.
    addresses: Vec<SocketAddr>,
    directory: PathBuf,
}

/// Runs one node, which answers each line of its input with a line.
#[tokio::main]
async fn node(place: Place) -> Result {
    let peers = (1..).map(NodeId).zip(place.addresses);
    let config = Config::new(NodeId(place.id), place.directory, peers);
    let replica = Replica::start_with(config, |options| {
        options.replica.heartbeat_interval = Duration::from_millis(200);
        options.replica.primary_timeout = Duration::from_secs(2);
        options.replica.max_lag = Duration::from_secs(5);
    })
    .await?;

    let (sender, mut commands) = tokio::sync::mpsc::unbounded_channel();
    follow_parent(move |line| _ = sender.send(line));
    while let Some(command) = commands.recv().await {
        let words = match command.as_str() {
            "begin" => {
                replica.primary().await?;
                replica.set_replicas([1, 2, 3].map(NodeId)).await?;
                replica.append("begin".into(), Copies::All).await?;
                Vec::new()
            }
            "primary" => vec![replica.primary().await?.0.to_string()],
            "read" => read_all(&replica).await?,
            phase => append_each_kind(&replica, phase).await,
        };
        println!("answer {}", words.join(" "));
    }
    Ok(())
}

/// Returns the appends that are acknowledged in time. The others wait for a dead backup.
async fn append_each_kind(replica: &Replica, phase: &str) -> Vec<String> {
    let appends = KINDS.iter().cycle().zip(0..300).map(async |((kind, copies), number)| {
        let text = format!("{kind}/{phase}/{number}");
        let append = replica.append(text.clone().into(), *copies);
        matches!(timeout(Duration::from_millis(500), append).await, Ok(Ok(_))).then_some(text)
    });
    join_all(appends).await.into_iter().flatten().collect()
}

/// Returns the whole log of the primary, once it is committed.
async fn read_all(replica: &Replica) -> Result<Vec<String>> {
    let last = replica.status().log.last.index;
    let mut texts = Vec::new();
    let mut next = Index(1);
    while next <= last {
        for entry in &replica.read(next).await? {
            texts.push(String::from_utf8(entry.data.to_vec())?);
            next = entry.index.next();
        }
    }
    Ok(texts)
}

fn round(title: &str, returning: &[u64]) -> Result {
    let root = tempfile::tempdir()?;
    let ports = Ports::reserve(5)?;
    let start = |id: u64| -> Result<Process> {
        let directory = root.path().join(id.to_string());
        let place = Place { id, addresses: ports.addresses().to_vec(), directory };
        Ok(Process::spawn_self(&[&"node", &serde_json::to_string(&place)?])?)
    };
    let mut nodes = (1..=5).map(start).collect::<Result<Vec<_>>>()?;
    ask(&mut nodes[0], "begin")?;

    let mut acknowledged = Vec::new();
    for (phase, victim) in [("three", 2), ("two", 1), ("one", 0)] {
        acknowledged.extend(ask(&mut nodes[0], phase)?);
        nodes[victim].kill()?;
    }
    for &id in returning {
        nodes[usize::try_from(id)? - 1] = start(id)?;
    }
    let primary: usize = ask(&mut nodes[2], "primary")?.concat().parse()?;
    let log: BTreeSet<_> = ask(&mut nodes[primary - 1], "read")?.into_iter().collect();

    println!("the primary is lost, {title}, and n{primary} takes over");
    for (kind, copies) in KINDS {
        let appends = acknowledged.iter().filter(|text| text.starts_with(kind));
        let lost = appends.clone().filter(|text| !log.contains(*text)).count();
        println!("  {kind:<16}  acknowledged {:>3}, lost {lost:>3}", appends.count());
        if copies == Copies::All && lost > 0 {
            return Err("a synchronous append is lost".into());
        }
    }
    Ok(())
}

fn ask(node: &mut Process, command: &str) -> Result<Vec<String>> {
    node.send(command)?;
    Ok(node.wait_for("answer")?.split_whitespace().map(str::to_owned).collect())
}

const KINDS: [(&str, Copies); 3] = [
    ("asynchronous", Copies::One),
    ("semi-synchronous", Copies::Number(2)),
    ("synchronous", Copies::All),
];
