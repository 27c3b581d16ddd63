//! The network between five members is cut. Each decides alone, and only the majority continues.
//!
//! ```text
//! cargo example membership_split_brain
//! ```

#![expect(clippy::disallowed_methods, reason = "the members run in real time")]

use std::error::Error;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;
use std::{io, thread};

use quorate_membership::split_brain::{Resolver, Strategy};
use quorate_membership::{Change, Cluster, Config, NodeId};

static IS_CUT: AtomicBool = AtomicBool::new(false);

fn main() -> Result<(), Box<dyn Error>> {
    let mut members = Vec::new();
    let mut seeds = Vec::new();
    for side in [1..=3, 4..=5] {
        let sockets = side.clone().map(|_| UdpSocket::bind("127.0.0.1:0"));
        let sockets = sockets.collect::<io::Result<Vec<_>>>()?;
        let neighbors =
            sockets.iter().map(UdpSocket::local_addr).collect::<io::Result<Vec<_>>>()?;
        for (id, socket) in side.zip(sockets) {
            let address = start_firewall(socket.local_addr()?, neighbors.clone())?;
            let mut config = Config::new(NodeId(id), address);
            config.probe_interval = Duration::from_millis(100);
            let (sender, changes) = mpsc::channel();
            let cluster =
                Cluster::join("demo", config, socket, &seeds, move |it| _ = sender.send(it))?;
            seeds.push(address);
            members.push((NodeId(id), cluster, changes));
        }
    }
    while members.iter().any(|(_, cluster, _)| cluster.members().len() < 5) {
        thread::sleep(Duration::from_millis(10));
    }
    println!("the network is cut: n1 n2 n3 | n4 n5");
    IS_CUT.store(true, Ordering::Relaxed);
    let mut decisions = Vec::new();
    for (node, cluster, changes) in members {
        let (decided, decision) = mpsc::channel();
        thread::spawn(move || resolve(node, &cluster, &changes, &decided));
        decisions.push(decision);
    }
    // The demonstration ends once each member has decided.
    for decision in decisions {
        decision.recv()?;
    }
    Ok(())
}

// book: split-brain-resolver
/// Passes the changes of one member to a resolver, until that member must stop.
fn resolve(node: NodeId, cluster: &Cluster, changes: &Receiver<Change>, decided: &Sender<()>) {
    // The wait must cover all failures of a partition, which are noticed one by one.
    let mut resolver = Resolver::new(Strategy::KeepMajority, Duration::from_secs(6));
    loop {
        let wait = resolver.poll_timeout().map(|at| at.saturating_duration_since(cluster.now()));
        if let Ok(change) = changes.recv_timeout(wait.unwrap_or(Duration::MAX)) {
            resolver.observe(cluster.now(), &change);
        } else if let Some(decision) = resolver.decide(cluster.now()) {
            if decision.nodes_to_down(resolver.cluster()).contains(&node) {
                println!("{node} stops: {decision:?}");
                cluster.leave();
                _ = decided.send(());
                return;
            }
            println!("{node} continues: {decision:?}");
            _ = decided.send(());
        }
    }
}
// book: end

/// Returns an address that forwards to `member`. After the cut, only `neighbors` get through.
fn start_firewall(member: SocketAddr, neighbors: Vec<SocketAddr>) -> io::Result<SocketAddr> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let address = socket.local_addr()?;
    thread::spawn(move || {
        let mut buffer = [0; 2048];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            if !IS_CUT.load(Ordering::Relaxed) || neighbors.contains(&from) {
                _ = socket.send_to(&buffer[..length], member);
            }
        }
    });
    Ok(address)
}
