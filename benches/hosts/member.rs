//! One process of a cluster. For each line of its input, the leader writes for that many seconds.

use std::time::{Duration, Instant};

use axum::Router;
use axum::serve::ListenerExt as _;
use quorate::consensus::Register;
use quorate::coordination::{ConsistentCore, WorkQueue};
use quorate::crdt::Replicated;
use quorate::host::Founding;
use quorate::replication::{Replica, Store};
use quorate::transactions::{Participant, Resource};
use quorate::{Bytes, Config, Host, Node, NodeId, StateMachine};
use quorate_membership::Cluster;
use quorate_transactions::saga::{self, Definition, Sagas};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::transport::Server;

use crate::{Outcome, Setup};

/// The number of bytes in all commands.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Total(usize);

impl StateMachine for Total {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, text: String) {
        self.0 += text.len();
    }
}

impl Resource for Total {
    type Work = String;

    fn prepare(&self, _: &String, _: &[String]) -> bool {
        true
    }

    fn commit(&mut self, text: String) {
        self.0 += text.len();
    }
}

#[tokio::main]
pub(crate) async fn run(setup: Setup) -> Outcome {
    let (sender, mut lines) = mpsc::unbounded_channel();
    quorate_harness::follow_parent(move |line| _ = sender.send(line));

    let (id, node) = start(setup).await?;
    // A write waits for the first election.
    node.write(String::new()).await?;
    println!("ready");

    while let Some(seconds) = lines.recv().await {
        if node.status().await?.raft.leader == Some(id) {
            println!("{}", writes_per_second(&node, Duration::from_secs(seconds.parse()?)).await?);
        } else {
            println!("follower");
        }
    }
    Ok(())
}

async fn start(setup: Setup) -> Outcome<(NodeId, Node<Total>)> {
    let mut config = Config::from_file("node.toml")?;
    config.founding = Founding::OnLoopback;
    let host = Host::start(config.clone()).await?;
    // Only a URL has this piece.
    if let Some(address) = config.peers[&config.node].split('/').nth(2) {
        mount(&host, setup, address).await?;
    }

    let node = Node::on(&host, "total").await?;
    if setup != Setup::Alone {
        open_idle_parts(&host, setup).await?;
    }
    while !host.status().await.parts.iter().all(|part| part.is_ready) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok((config.node, node))
}

async fn mount(host: &Host, setup: Setup, address: &str) -> Outcome {
    if setup == Setup::Tonic {
        tokio::spawn(Server::builder().add_service(host.grpc_service()?).serve(address.parse()?));
        return Ok(());
    }

    let routes = Router::new().nest_service("/quorate", host.http_service()?);
    let listener = TcpListener::bind(address).await?;
    let listener = listener.tap_io(move |socket| _ = socket.set_nodelay(setup == Setup::Axum));
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(())
}

/// The host keeps its parts running without their handles.
async fn open_idle_parts(host: &Host, setup: Setup) -> Outcome {
    Replicated::on(host, "carts").await?;
    Participant::<Total>::on(host, "bank").await?;
    Cluster::on(host).await?;
    if setup != Setup::TenParts {
        return Ok(());
    }

    ConsistentCore::on(host, "locks").await?;
    WorkQueue::<String>::on(host, "jobs").await?;
    Register::<u64>::on(host, "register").await?;
    Replica::on(host, "log").await?;
    Store::on(host, "store").await?;

    let trips = saga::Config::new([Definition::new("trip").step("flight", &[])]);
    Sagas::on(host, "sagas", trips, |_| async { Ok(Bytes::new()) }).await?;
    Ok(())
}

async fn writes_per_second(node: &Node<Total>, period: Duration) -> Outcome<f64> {
    let before = node.read(|total| total.0).await?;
    let start = Instant::now();
    let callers: JoinSet<_> = (0..CALLERS).map(|_| call(node.clone(), start + period)).collect();
    let writes = callers.join_all().await.into_iter().sum::<Outcome<usize>>()?;
    let elapsed = start.elapsed();

    let after = node.read(|total| total.0).await?;
    assert_eq!(after - before, writes * COMMAND_BYTES, "each counted write is applied once");
    Ok(writes as f64 / elapsed.as_secs_f64())
}

/// Writes until `end`, and returns how often.
async fn call(node: Node<Total>, end: Instant) -> Outcome<usize> {
    let mut writes = 0;
    while Instant::now() < end {
        node.write("x".repeat(COMMAND_BYTES)).await?;
        writes += 1;
    }
    Ok(writes)
}

const CALLERS: usize = 64;
const COMMAND_BYTES: usize = 128;
