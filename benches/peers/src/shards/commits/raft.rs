//! `raft` with `raft-engine`: three nodes, each with one poller thread.

use std::path::Path;
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

use tokio::sync::oneshot;

use super::poller::{Disk, Input, Poller, Report};
use super::writer::Writer;
use super::{Cluster, NODES, Size, leader_of};
use crate::shards::{Outcome, engine};

/// `HAS_WRITER` chooses between the two modes of TiKV: `store-io-pool-size` is 1 or 0.
pub struct Nodes<const HAS_WRITER: bool> {
    inboxes: Vec<Sender<Input>>,
    pollers: Vec<JoinHandle<Outcome<()>>>,
}

impl<const HAS_WRITER: bool> Nodes<HAS_WRITER> {
    fn send(&self, node: u32, input: Input) -> Outcome<()> {
        self.inboxes[node as usize - 1].send(input).map_err(|_| "a poller has stopped".into())
    }

    async fn report(&self, node: u32) -> Outcome<Report> {
        let (answer, report) = oneshot::channel();
        self.send(node, Input::Report(answer))?;
        Ok(report.await?)
    }
}

impl<const HAS_WRITER: bool> Cluster for Nodes<HAS_WRITER> {
    async fn start(directory: &Path, size: Size) -> Outcome<Self> {
        let (inboxes, queues): (Vec<_>, Vec<_>) = NODES.iter().map(|_| channel()).unzip();
        let mut nodes = Self { inboxes, pollers: Vec::new() };
        let create = |node: u32| {
            engine::with_recycled_files(&directory.join(node.to_string()), size.entries)
        };
        for ((node, engine), queue) in NODES.into_iter().zip(NODES.map(create)).zip(queues) {
            let engine = engine?;
            let disk =
                if HAS_WRITER { Disk::Writer(Writer::start(engine)) } else { Disk::Inline(engine) };
            let poller = Poller::new(node, size.groups, nodes.inboxes.clone(), disk)?;
            nodes.pollers.push(thread::spawn(move || poller.run(&queue)));
        }
        Ok(nodes)
    }

    async fn is_elected(&self) -> Outcome<bool> {
        for node in NODES {
            if !self.report(node).await?.leads_its_groups {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn write(&self, group: u32, payload: Vec<u8>) -> Outcome<()> {
        let (done, is_done) = oneshot::channel();
        self.send(leader_of(group), Input::Propose { group, payload, done })?;
        Ok(is_done.await?)
    }

    async fn applied(&self, node: u32) -> Outcome<Vec<u64>> {
        // Followers would otherwise learn of the last commits only after seconds.
        for leader in NODES {
            self.send(leader, Input::Ping)?;
        }
        Ok(self.report(node).await?.applied)
    }
}

impl<const HAS_WRITER: bool> Drop for Nodes<HAS_WRITER> {
    fn drop(&mut self) {
        for inbox in &self.inboxes {
            _ = inbox.send(Input::Stop);
        }
        for poller in self.pollers.drain(..) {
            if let Ok(Err(error)) = poller.join() {
                eprintln!("shards: a poller of raft has failed: {error}");
            }
        }
    }
}
