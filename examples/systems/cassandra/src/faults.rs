//! `--faults`: files in the directory of a node that break its links, for tests and the demo.
//!
//! | file | content | effect |
//! |---|---|---|
//! | `SIDE` | ids, such as `4,5` | the node exchanges nothing with nodes outside this list |
//! | `SLOW` | bytes per second | its store receives no more than that |
//!
//! The sockets of Raft are not cut, but a node that sees no majority does not use Raft.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate_core::{Closed, NodeId, Transport};
use quorate_systems::Failure;
use quorate_transport::tcp::Tcp;
use tokio::time::{Instant, sleep};

use crate::node::Node;

/// The connections of the store.
#[derive(Clone)]
pub(crate) struct Links {
    pub(crate) tcp: Tcp,
    faults: Arc<RwLock<Faults>>,
    next_frame_at: Arc<Mutex<Instant>>,
}

#[derive(Default, PartialEq)]
struct Faults {
    side: BTreeSet<NodeId>,
    bytes_per_second: Option<u32>,
}

impl Links {
    pub(crate) fn new(tcp: Tcp) -> Self {
        Self { tcp, faults: Arc::default(), next_frame_at: Arc::new(Mutex::new(Instant::now())) }
    }

    pub(crate) fn is_cut(&self, peer: NodeId) -> bool {
        let side = &self.faults.read().side;
        !side.is_empty() && !side.contains(&peer)
    }
}

impl Transport for Links {
    async fn send(&self, to: NodeId, frame: Bytes) {
        if !self.is_cut(to) {
            self.tcp.send(to, frame).await;
        }
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        loop {
            // The pause comes before the next frame, because the driver may drop this future.
            let rate = || self.faults.read().bytes_per_second;
            while rate().is_some() && Instant::now() < *self.next_frame_at.lock() {
                sleep(Duration::from_millis(1)).await;
            }

            let (from, frame) = self.tcp.recv().await?;
            if let Some(rate) = rate() {
                let pause = Duration::from_secs(frame.len() as u64) / rate.max(1);
                *self.next_frame_at.lock() = Instant::now() + pause;
            }
            if !self.is_cut(from) {
                return Ok((from, frame));
            }
        }
    }
}

pub(crate) async fn follow_files(node: Arc<Node>, directory: PathBuf) -> Result<(), Failure> {
    let read = |name| fs::read_to_string(directory.join(name)).unwrap_or_default();
    let id = |text: &str| u64::from_str_radix(text.trim(), 16).ok().map(NodeId);
    loop {
        let side = read("SIDE").split(',').filter_map(id).collect();
        let faults = Faults { side, bytes_per_second: read("SLOW").trim().parse().ok() };
        if faults != *node.links.faults.read() {
            *node.links.faults.write() = faults;
            node.report("faults have changed");
        }
        sleep(POLL_INTERVAL).await;
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(20);
