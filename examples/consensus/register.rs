//! Paxos: three processes with sockets and files agree on the owner of a job, without a leader.
//!
//! Five clients compete for the job with a compare-and-set. The client at n2 is early, so it wins.
//! Its node is then killed, and starts again with an empty folder. All clients ask again, and get
//! the same owner.
//!
//! Run with `cargo example consensus_register`.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use quorate::NodeId;
use quorate::consensus::{CompareError, Register, Version};
use quorate::host::Config;
use quorate_harness::{Ports, Process, follow_parent};
use serde::{Deserialize, Serialize};

type Result<T = (), E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

fn main() -> Result {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    match &arguments[..] {
        [] => demo(),
        [role, options] if role == "node" => {
            node(serde_json::from_slice(options.as_encoded_bytes())?)
        }
        _ => Err("this example takes no arguments".into()),
    }
}

#[derive(Deserialize, Serialize)]
struct Options {
    id: u64,
    /// The addresses of the nodes 1, 2 and 3.
    addresses: Vec<SocketAddr>,
    folder: PathBuf,
}

/// Runs one node. Each line of its input is the name of a client that wants the job.
#[tokio::main]
async fn node(options: Options) -> Result {
    let me = NodeId(options.id);
    let peers = (1..).map(NodeId).zip(options.addresses);
    // book: paxos
    let job = Register::start(Config::new(me, options.folder, peers)).await?;
    // book: end
    println!("ready");

    let runtime = tokio::runtime::Handle::current();
    let for_clients = job.clone();
    follow_parent(move |client| {
        let job = for_clients.clone();
        runtime.spawn(async move {
            let answer = claim(&job, me).await.unwrap_or_else(|error| format!("fails {error}"));
            println!("answer {client} {answer}");
        });
    });
    Ok(job.stopped().await?)
}

/// Tries to make `me` the owner of the job.
async fn claim(job: &Register<String>, me: NodeId) -> Result<String, CompareError> {
    // book: paxos
    // An empty register has version 0, so only the first write succeeds.
    match job.compare_and_set(Version(0), me.to_string()).await {
        Ok(_) => Ok(format!("wins {me}")),
        Err(CompareError::Differs { .. }) => {
            Ok(format!("finds {}", job.read().await?.value.unwrap_or_default()))
        }
        Err(error) => Err(error),
    }
    // book: end
}

fn demo() -> Result {
    let ports = Ports::reserve(3)?;
    let folder = tempfile::tempdir()?;
    let start = |id| start(id, ports.addresses(), folder.path());
    let mut nodes = [start(1)?, start(2)?, start(3)?];

    let mut before = ask(&mut nodes, &CLIENTS[..1])?;
    before.extend(ask(&mut nodes, &CLIENTS[1..])?);

    println!("n2 is killed");
    nodes[1].kill()?;
    let lost = folder.path().join("n2");
    let mut config = Config::new(NodeId(1), &lost, (1..).map(NodeId).zip(ports.addresses()));
    config.listen = Some("127.0.0.1:0".to_owned());
    let mistake = futures::executor::block_on(Register::<String>::start(config));
    let error = mistake.err().ok_or("n1 must refuse the folder of n2")?;
    println!("n1 would refuse the folder of n2: {error}");
    println!("the folder of n2 is deleted");
    fs::remove_dir_all(lost)?;
    nodes[1] = start(2)?;
    let after = ask(&mut nodes, &CLIENTS)?;

    let owner = |answers: &[Answer]| answers[0].owner.clone();
    let changed = before.iter().zip(&after).filter(|(old, new)| old.owner != new.owner).count();
    let (first, last) = (owner(&before), owner(&after));
    println!("owner {first} before, {last} after: {changed} answers changed");
    let all = || before.iter().chain(&after);
    if all().filter(|it| it.has_won).count() != 1 || all().any(|it| it.owner != first) {
        return Err("the job does not have exactly one owner".into());
    }
    Ok(())
}

fn start(id: u64, addresses: &[SocketAddr], root: &Path) -> Result<Process> {
    let folder = root.join(format!("n{id}"));
    let options = Options { id, addresses: addresses.to_vec(), folder };
    let node = Process::spawn_self(&[&"node", &serde_json::to_string(&options)?])?;
    node.wait_for("ready")?;
    println!("n{id} starts");
    Ok(node)
}

struct Answer {
    has_won: bool,
    owner: String,
}

/// Lets all `clients` ask at the same time. Returns their answers.
fn ask(nodes: &mut [Process], clients: &[(&str, usize)]) -> Result<Vec<Answer>> {
    for (client, node) in clients {
        nodes[node - 1].send(client)?;
    }
    // Two clients of one node may get their answers in any order.
    let mut lines = BTreeMap::new();
    for (_, node) in clients {
        let line = nodes[node - 1].wait_for("answer ")?;
        let (client, answer) = line.split_once(' ').ok_or("an answer names its client")?;
        lines.insert(client.to_owned(), answer.to_owned());
    }
    let mut answers = Vec::new();
    for (client, node) in clients {
        let line = lines.get(*client).ok_or("a client has no answer")?;
        let Some((verb @ ("wins" | "finds"), owner)) = line.split_once(' ') else {
            return Err(format!("client {client} {line}").into());
        };
        println!("  client {client} at n{node} {verb}: the owner is {owner}");
        answers.push(Answer { has_won: verb == "wins", owner: owner.to_owned() });
    }
    Ok(answers)
}

/// The name of each client, and its node.
const CLIENTS: [(&str, usize); 5] = [("a", 2), ("b", 1), ("c", 3), ("d", 1), ("e", 3)];
