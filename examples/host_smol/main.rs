//! Raft and a CRDT on smol, with a custom transport and storage. No tokio runtime is started.
//!
//! The conformance kits check both first. Three hosts then take writes, and are stopped. One of
//! them returns alone with its data, and Raft continues once a second one is back.
//!
//! Run with `cargo example host_smol -p quorate-host-smol`.

#![expect(clippy::print_stdout, reason = "the example prints its story")]

#[path = "../core/file_storage.rs"]
mod file_storage;
mod udp;

use std::error::Error;
use std::path::Path;

use quorate::crdt::{OrSet, Replicated, Value};
use quorate::{Bytes, Config, Host, Node, NodeId, StateMachine};
use quorate_core::File;
use quorate_sim::kit;
use quorate_transport::Smol;
use quorate_wal::Directory;
use serde::{Deserialize, Serialize};

use crate::file_storage::FileStorage;
use crate::udp::{FRAME_BYTES, Udp};

#[derive(Clone, Default, Deserialize, Serialize)]
struct Total(u64);

impl StateMachine for Total {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }
}

struct Service {
    host: Host,
    total: Node<Total>,
    cart: Value<OrSet<String>>,
}

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

impl Service {
    async fn start(root: &Path, node: NodeId, udp: &Udp) -> Outcome<Self> {
        let data = root.join(node.to_string());
        let config = Config::new(node, &data, udp.peers.clone());

        // book: start
        let host = Host::builder(config)
            .runtime(Smol)
            .transport(udp.clone())
            .storage(move |part| {
                let directory = Directory::new(data.join(part))?;
                FileStorage::open(&directory, File::sync_data)
            })
            .start()
            .await?;

        let total = Node::on(&host, "total").await?;
        let cart = Replicated::on(&host, "carts").await?.value("ann");
        // book: end
        Ok(Self { host, total, cart })
    }

    /// Also drops the handles, because the last one closes the storages.
    async fn stop(self) {
        self.host.stop().await;
    }
}

fn main() -> Outcome {
    check_conformance();
    let root = tempfile::tempdir()?;
    smol::block_on(write_and_restart(root.path()))
}

fn check_conformance() {
    // book: kits
    let connect = || Udp::connect([NodeId(1), NodeId(2)]).expect("there are free ports");
    kit::transport::check_up_to(FRAME_BYTES, connect).expect_passed();

    let disk = quorate_sim::Disk::new();
    let open = || FileStorage::open(&disk, File::sync_data).expect("the disk works");
    let record = |number: u64| Bytes::from(number.to_string());
    let mut seed = 0;
    let cut_power = || {
        seed += 1;
        disk.crash(seed);
    };
    kit::storage::check_with_crash(open, record, cut_power).expect_passed();
    // book: end
    println!("the transport and the storage pass their kits");
}

async fn write_and_restart(root: &Path) -> Outcome {
    let network = Udp::connect([1, 2, 3].map(NodeId))?;
    let mut services = Vec::new();
    for (node, udp) in &network {
        services.push(Service::start(root, *node, udp).await?);
    }

    services[0].cart.write(|cart| cart.add("tea".to_owned())).await?;
    for service in &services {
        println!(
            "{} adds 10: the total is {}",
            service.host.node(),
            service.total.write(10).await?
        );
    }
    for service in services {
        service.stop().await;
    }

    // No peer runs, so the cart can only come from the storage.
    let [(n1, udp1), (n2, udp2), _] = &network;
    let first = Service::start(root, *n1, udp1).await?;
    assert!(first.cart.read(|cart| cart.contains(&"tea".to_owned())).await?);
    println!("all have stopped; {n1} is back alone, and has tea in its cart");

    let second = Service::start(root, *n2, udp2).await?;
    assert_eq!(second.total.write(1).await?, 31);
    println!("{n2} is back too, and adds 1: the total is 31");

    first.stop().await;
    second.stop().await;
    Ok(())
}
