//! Raft nodes with large entries and a large state, whose content does not matter.

use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::raft::{Body, Config, Delivery, Event, Message, Raft, Recovered};
use quorate_consensus::{Index, Membership, NodeId, Term};
use quorate_core::Storage as _;
use quorate_sim::{Boot, Done, Invoked, Node, OpId, Records, Refused, System};

use crate::simulation::raft::RaftStorage;

/// The settings of a cluster in which n1 leads term 1.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bulky {
    pub(super) state_bytes: usize,
    pub(super) snapshot_after_bytes: usize,
    pub(super) cached_bytes: usize,
    /// Turns `paxos_elections` on. After a restart, this node votes, but never campaigns.
    pub(super) passive_voter: Option<NodeId>,
}

/// The number of snapshots that a node has received since its start.
#[derive(Debug, Default)]
pub(crate) struct Installed(pub(super) u64);

/// A part of a message that the receiver needs once.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Part {
    Entry(Index),
    /// A block of a snapshot. Pieces would not do, because a repeat may cut them differently.
    Block {
        snapshot: Index,
        number: u64,
    },
}

impl System for Bulky {
    type Core = Raft;
    type Storage = Records<Raft>;
    type Application = Installed;
    type Operation = u64;
    type Return = u64;

    fn boot(&self, boot: &Boot<'_, Raft>) -> Result<(Raft, Records<Raft>), Refused> {
        let storage = <Records<Raft>>::open(boot).map_err(Refused)?;
        let records = storage.replay().collect::<Result<Vec<_>, _>>().map_err(Refused::new)?;
        let mut config = Config::new(boot.id());
        config.snapshot_after_bytes = self.snapshot_after_bytes;
        config.cached_bytes = self.cached_bytes;
        config.trailing_entries = 0;
        config.paxos_elections = self.passive_voter.is_some();
        if self.passive_voter == Some(boot.id()) && boot.incarnation() > 1 {
            config.election_timeout = Duration::from_secs(3600)..Duration::from_secs(7200);
        }
        let members = Membership::of(boot.ids().iter().copied());
        let raft = if boot.incarnation() == 1 {
            Raft::new(config, members, boot.seed(), boot.now()).map_err(Refused::new)?
        } else if records.is_empty() {
            Raft::refill(config, members, Term(1), boot.seed(), boot.now()).map_err(Refused::new)?
        } else {
            Raft::restore(config, records, Recovered::default(), boot.seed(), boot.now())
                .map_err(Refused::new)?
        };
        Ok((raft, storage))
    }

    fn invoke(&self, _: &mut Node<Self>, _: OpId, _: &u64, _: &mut Done<u64>) -> Invoked {
        Invoked::BUSY
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, _: &mut Done<u64>) {
        if let Delivery::Snapshot { last: true, .. } = delivery {
            node.application.0 += 1;
        }
    }

    fn event(&self, node: &mut Node<Self>, event: Event, _: &mut Done<u64>) {
        if let Event::SnapshotDue { .. } = event {
            self.take_snapshot(node);
        }
    }

    fn bytes(&self, message: &Message) -> u64 {
        let payload = match &message.body {
            Body::Install { data, .. } => data.len() as u64,
            _ => parts(message).iter().map(|(_, bytes)| bytes).sum(),
        };
        HEADER_BYTES + payload
    }
}

impl Bulky {
    pub(super) fn take_snapshot(&self, node: &mut Node<Self>) {
        let now = node.now();
        if node.core.begin_snapshot(node.core.status().last_delivered).is_ok() {
            let written = node.core.write_snapshot(now, zeros(self.state_bytes), true);
            written.expect("little waits for the disk");
        }
    }
}

/// Returns the entries and the blocks of snapshots in `message`, with their sizes.
pub(super) fn parts(message: &Message) -> Vec<(Part, u64)> {
    match &message.body {
        Body::Append { entries, .. } | Body::Pulled { entries, .. } => {
            entries.iter().map(|it| (Part::Entry(it.index), it.cost_bytes() as u64)).collect()
        }
        Body::Install { meta, offset, data, .. } if !data.is_empty() => {
            // A block counts for the piece that has its first byte.
            let end = offset + data.len() as u64;
            let numbers = offset.div_ceil(BLOCK_BYTES)..end.div_ceil(BLOCK_BYTES);
            let snapshot = meta.last.index;
            numbers.map(|number| (Part::Block { snapshot, number }, BLOCK_BYTES)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns a payload that needs no memory of its own.
pub(super) fn zeros(bytes: usize) -> Bytes {
    static ZEROS: std::sync::LazyLock<Vec<u8>> = std::sync::LazyLock::new(|| vec![0; 60 << 20]);
    Bytes::from_static(&ZEROS[..bytes])
}

const HEADER_BYTES: u64 = 64;

const BLOCK_BYTES: u64 = 4096;
