//! Two workers announce their shards as keys, and a router follows them as a shard moves.
//!
//! ```text
//! cargo example membership_keys
//! ```

use std::error::Error;
use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use quorate_membership::{Change, Cluster, Config, NodeId};

fn main() -> Result<(), Box<dyn Error>> {
    let (sender, changes) = mpsc::channel();
    let router = start(1, &[], move |change| {
        if matches!(change, Change::Key { .. } | Change::Down { .. }) {
            _ = sender.send(change);
        }
    })?;
    let second = start(2, &[router.address()], |_| {})?;
    let third = start(3, &[router.address()], |_| {})?;

    // book: gossip
    println!("the workers announce their shards");
    // Each worker is a `Cluster`, and writes only its own keys.
    second.set("shard/a", "ready".into())?;
    second.set("shard/b", "ready".into())?;
    third.set("shard/c", "ready".into())?;
    // book: end
    follow(&router, &changes, 3)?;

    println!("shard b moves");
    third.set("shard/b", "ready".into())?;
    second.remove("shard/b");
    follow(&router, &changes, 2)?;

    println!("n2 leaves, and its keys are dropped");
    second.leave();
    follow(&router, &changes, 1)
}

fn start(
    id: u64,
    seeds: &[SocketAddr],
    on_change: impl FnMut(Change) + Send + 'static,
) -> Result<Cluster, Box<dyn Error>> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let config = Config::new(NodeId(id), socket.local_addr()?);
    Ok(Cluster::join("demo", config, socket, seeds, on_change)?)
}

/// Waits for `count` changes, and prints the routes that result.
fn follow(router: &Cluster, changes: &Receiver<Change>, count: u32) -> Result<(), Box<dyn Error>> {
    for _ in 0..count {
        println!("  {}", changes.recv_timeout(Duration::from_secs(30))?);
    }
    // book: gossip
    // The router is a `Cluster` too. It reads its local copy of all keys.
    for member in router.members() {
        for (shard, _) in router.keys(member.node) {
            println!("  route {shard} -> {}", member.node);
        }
    }
    // book: end
    Ok(())
}
