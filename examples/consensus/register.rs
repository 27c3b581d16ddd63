//! Paxos: three processes with sockets and files agree on the owner of a job, without a leader.
//!
//! Five clients compete for the job with a compare-and-set. The client at n2 is early, so it wins.
//! Its node is then killed, and starts again with an empty folder. All clients ask again, and get
//! the same owner.
//!
//! Run with `cargo run --release --example consensus_register`.
//!
//! To use this example outside the repository, also copy `examples/shared/process.rs` and
//! `examples/kv/ports.rs`.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_consensus::paxos::{Config, Failed, Record, Register, State, Version};
use quorate_consensus::{Majority, NodeId};
use quorate_core::{Storage as _, Timer as _};
use quorate_examples::process::{Process, follow_parent};
use quorate_kv::ports::Ports;
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Callers, Handle, Host, Tokio, TokioTimer, drive};
use quorate_wal::{RecordStore, Recovery};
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
    /// A number that grows with each start of the node.
    generation: u64,
    folder: PathBuf,
}

/// Runs one node. Each line of its input is the name of a client that wants the job.
#[tokio::main]
async fn node(options: Options) -> Result {
    let me = NodeId(options.id);
    let mut peers: BTreeMap<_, _> = (1..).map(NodeId).zip(options.addresses).collect();
    let address = peers.remove(&me).ok_or("the node has no address")?;
    let tcp = Tcp::start(Tokio, tcp::Config::new(me, address, peers, options.generation))?;
    let log = open_log(&options.folder)?;
    let timer = TokioTimer::new();

    let records: Vec<_> = log.replay().collect::<Result<_, _>>()?;
    println!("records {}", records.len());
    let voters = Majority::new(VOTERS.map(NodeId))?;
    // The seed must differ from run to run, as the generation does.
    let register =
        Register::new(Config::new(me), voters, records, options.generation, timer.now())?;
    let (host, handle) = Host::new(register, Callers::default(), 100);

    let runtime = tokio::runtime::Handle::current();
    follow_parent(move |client| {
        runtime.spawn(claim(handle.clone(), me, client));
    });
    Ok(drive(host, tcp, log, timer).await?)
}

/// Opens a log, or creates it. Refuses a log that may lack a promise.
fn open_log(folder: &Path) -> Result<RecordStore<Record>> {
    let mut config = quorate_wal::Config::default();
    // A damaged last record looks like a torn one, which the default would cut off.
    config.recovery = Recovery::Strict;
    let (log, _) = RecordStore::open(folder, config)?;
    Ok(log)
}

/// Tries to make `me` the owner of the job, and prints the answer for `client`.
async fn claim(
    handle: Handle<Register, Callers<Result<State, Failed>>>,
    me: NodeId,
    client: String,
) {
    // An empty register has version 0, so only the first write succeeds.
    let name = Bytes::from(me.to_string());
    match handle.call(move |register, now| register.compare_and_set(now, Version(0), name)).await {
        Ok(Ok(state)) => println!("answer {client} wins {}", state.value.escape_ascii()),
        Ok(Err(Failed::Differs(state))) => {
            println!("answer {client} finds {}", state.value.escape_ascii())
        }
        Ok(Err(unknown @ Failed::Unknown)) => println!("answer {client} fails {unknown}"),
        Err(error) => println!("answer {client} fails {error}"),
    }
}

fn demo() -> Result {
    let ports = Ports::reserve(3)?;
    let folder = tempfile::tempdir()?;
    let start = |id, generation| start(id, ports.addresses(), generation, folder.path());
    let mut nodes = [start(1, 1)?, start(2, 2)?, start(3, 3)?];

    let mut before = ask(&mut nodes, &CLIENTS[..1])?;
    before.extend(ask(&mut nodes, &CLIENTS[1..])?);

    println!("n2 is killed");
    nodes[1].kill()?;
    let lost = folder.path().join("n2");
    let records: Vec<_> = open_log(&lost)?.replay().collect::<Result<_, _>>()?;
    let voters = Majority::new(VOTERS.map(NodeId))?;
    let mistake = Register::new(Config::new(NodeId(1)), voters, records, 1, Default::default());
    let error = mistake.err().ok_or("n1 must refuse the folder of n2")?;
    println!("n1 would refuse the folder of n2: {error}");
    println!("the folder of n2 is deleted");
    fs::remove_dir_all(lost)?;
    nodes[1] = start(2, 4)?;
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

fn start(id: u64, addresses: &[SocketAddr], generation: u64, root: &Path) -> Result<Process> {
    let folder = root.join(format!("n{id}"));
    let options = Options { id, addresses: addresses.to_vec(), generation, folder };
    let mut node = Process::start(&[&"node", &serde_json::to_string(&options)?])?;
    println!("n{id} starts with {} records", node.wait_for("records ")?);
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

/// The ids of the nodes.
const VOTERS: [u64; 3] = [1, 2, 3];

/// The name of each client, and its node.
const CLIENTS: [(&str, usize); 5] = [("a", 2), ("b", 1), ("c", 3), ("d", 1), ("e", 3)];
