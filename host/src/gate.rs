//! Admits the known peers of the same protocol and cluster, and notes why others fail.
//!
//! ```text
//! credentials   protocol | space | cluster | 0 | u64 directory | u64 accepted at
//!               | u8 count | u64 rejection, .. | u64 latest time of a directory | u64 program
//! ```
//!
//! Integers are little-endian. The transport cuts long credentials, so the fields after the count
//! may be missing. Release 0.1.1 sends no latest time and no program. Only nodes that answer
//! trials send a program. Later versions may append further bytes.
//!
//! A node sends its credentials before it knows who has dialed. So they list the nodes that it has
//! rejected most recently, and such a node finds itself there at its next attempt. A rejection is a
//! u64 made of the id and the directory, so that it does not apply after a repair.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::witness::Witness as _;
use quorate_core::{Bytes, BytesMut, NodeId, SplitMix64};
use quorate_transport::tcp::Gate;
use quorate_wal::data_dir::Run;

use crate::pins::{Pin, Pins, Succession};

#[derive(Debug)]
pub(crate) struct PeerGate {
    node: NodeId,
    /// The protocol and the cluster, separated by a space.
    names: String,
    pub(crate) peers: Mutex<Peers>,
}

#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// The known peers, each with the reason that it would have if it had no connection.
    pub(crate) reasons: BTreeMap<NodeId, String>,
    /// Former peers, which are told that they are rejected.
    pub(crate) removed: BTreeSet<NodeId>,
    /// `None` if a peer may have any directory.
    pub(crate) pins: Option<Pins>,
    pub(crate) succession: Succession,
    /// The newest rejection comes first, because the transport cuts long credentials.
    rejected: VecDeque<u64>,
    /// The peers whose last hello has rejected this node.
    pub(crate) rejecting: BTreeSet<NodeId>,
    /// `None` until the logs are open.
    pub(crate) run: Option<Arc<Run>>,
    /// Whether this start has created the directory, and the node exchanges claims.
    pub(crate) may_supersede: bool,
    /// The hash of this program, if the node answers trials.
    pub(crate) own_program: Option<u64>,
    /// The program in the last hello of each peer. Release 0.1.1 names none.
    pub(crate) programs: BTreeMap<NodeId, Option<u64>>,
    /// The peers that have let a trial time out, and have not answered or connected since.
    pub(crate) silent: BTreeSet<NodeId>,
}

/// The content of the credentials of a peer.
#[derive(Debug, PartialEq)]
struct Credentials {
    pin: Pin,
    rejects_this_node: bool,
    /// No directory that the peer knows was accepted later.
    latest_millis: Option<u64>,
    program: Option<u64>,
}

impl PeerGate {
    pub(crate) fn new(node: NodeId, protocol: &str, cluster: &str) -> Self {
        Self { node, names: format!("{protocol} {cluster}"), peers: Mutex::default() }
    }

    /// Returns `None` for the credentials of another protocol or cluster.
    fn read(&self, credentials: &[u8], own: Pin) -> Option<Credentials> {
        let rest = credentials.strip_prefix(self.names.as_bytes())?.strip_prefix(&[0])?;
        let (number, rest) = rest.split_first_chunk()?;
        let (time, rest) = rest.split_first_chunk()?;
        let (count, rest) = rest.split_first()?;
        let number = u64::from_le_bytes(*number);
        let pin = Pin { number, accepted_at_millis: u64::from_le_bytes(*time) };

        let (numbers, _cut) = rest.as_chunks();
        let mut numbers = numbers.iter().map(|bytes| u64::from_le_bytes(*bytes));
        let rejections: Vec<u64> = numbers.by_ref().take(usize::from(*count)).collect();
        let rejects_this_node = rejections.contains(&rejection(self.node, own));
        let latest_millis = numbers.next();
        Some(Credentials { pin, rejects_this_node, latest_millis, program: numbers.next() })
    }
}

impl Peers {
    fn own_pin(&self) -> Pin {
        self.pins.as_ref().map(Pins::own).unwrap_or_default()
    }

    fn reject(&mut self, peer: NodeId, pin: Pin) {
        self.rejected.push_front(rejection(peer, pin));
        self.rejected.truncate(REJECTED_MAX);
    }

    /// Dates a new directory after all that `peer` knows, because a wrong clock may have dated the
    /// former one. Returns whether it did.
    fn supersede(&mut self, peer: NodeId, latest_millis: u64) -> bool {
        // A peer that has admitted this directory before rejects it for one that really is newer.
        let was_never_admitted = self.run.as_ref().is_some_and(|run| run.recall(peer).is_empty());
        match &mut self.pins {
            Some(pins) if self.may_supersede && was_never_admitted => {
                pins.supersede(latest_millis);
                true
            }
            _ => false,
        }
    }

    fn explain(&mut self, peer: NodeId, text: impl Display) {
        if let Some(reason) = self.reasons.get_mut(&peer) {
            *reason = text.to_string();
        }
    }
}

impl Gate for PeerGate {
    fn credentials(&self) -> Bytes {
        let peers = self.peers.lock();
        let own = peers.own_pin();

        let mut out = BytesMut::from(self.names.as_str());
        out.extend_from_slice(&[0]);
        out.extend_from_slice(&own.number.to_le_bytes());
        out.extend_from_slice(&own.accepted_at_millis.to_le_bytes());
        let count = u8::try_from(peers.rejected.len()).expect("there are at most `REJECTED_MAX`");
        out.extend_from_slice(&[count]);
        for rejection in &peers.rejected {
            out.extend_from_slice(&rejection.to_le_bytes());
        }
        out.extend_from_slice(&peers.pins.as_ref().map_or(0, Pins::latest_millis).to_le_bytes());
        if let Some(program) = peers.own_program {
            out.extend_from_slice(&program.to_le_bytes());
        }
        out.freeze()
    }

    fn admits(&self, peer: NodeId, credentials: Option<Bytes>, _is_dialed: bool) -> bool {
        let mut peers = self.peers.lock();
        let credentials = credentials.unwrap_or_default();
        let Some(theirs) = self.read(&credentials, peers.own_pin()) else {
            let found = credentials.split(|byte| *byte == 0).next().unwrap_or_default();
            let found = found.escape_ascii();
            peers.explain(peer, format_args!("it runs `{found}`, and this node `{}`", self.names));
            return false;
        };
        let Credentials { pin, rejects_this_node, latest_millis, program } = theirs;
        // If the peer is still unwelcome, it is listed again as the newest rejection.
        peers.rejected.retain(|it| *it != rejection(peer, pin));

        if !peers.reasons.contains_key(&peer) {
            if peers.removed.contains(&peer) {
                peers.reject(peer, pin);
            }
            return false;
        }

        let is_by_age = peers.succession == Succession::ByAge;
        let has_right_directory = peers.pins.as_mut().is_none_or(|pins| pins.admit(peer, pin));
        if !has_right_directory {
            peers.reject(peer, pin);
            peers.explain(peer, if is_by_age { FORMER_DIRECTORY } else { OTHER_DIRECTORY });
            return false;
        }

        if rejects_this_node {
            if is_by_age && latest_millis.is_some_and(|latest| peers.supersede(peer, latest)) {
                // The next dial shows the new time.
                return false;
            }
            peers.rejecting.insert(peer);
        } else if peers.rejecting.contains(&peer) {
            // This node was added again, which a peer that is down cannot confirm.
            peers.rejecting.clear();
        }

        peers.programs.insert(peer, program);
        peers.silent.remove(&peer);
        let rejection = if is_by_age { REJECTS_AS_FORMER } else { REJECTS };
        peers.explain(peer, if rejects_this_node { rejection } else { CLOSED });
        !rejects_this_node
    }

    fn refuses_foreign_directories(&self) -> bool {
        true
    }

    fn dial_failed(&self, peer: NodeId, address: &str, cause: &dyn Display) {
        self.peers.lock().explain(peer, format_args!("cannot connect to {address}: {cause}"));
    }
}

fn rejection(node: NodeId, pin: Pin) -> u64 {
    let parts = [node.0, pin.number, pin.accepted_at_millis];
    parts.into_iter().fold(0, |hash, part| SplitMix64::new(hash ^ part).next_u64())
}

pub(crate) const NOT_ANSWERED: &str = "it has not answered yet";
const CLOSED: &str = "it has closed the connection: this node may not be among its peers";
const REJECTS: &str = "it rejects this node, which was removed or has another directory";
const OTHER_DIRECTORY: &str = "it has another directory than before: start it on the former one, \
                               or once with `accept_lost_records`";

const FORMER_DIRECTORY: &str = "it has a former directory, or one of the two is from another \
                                cluster: start the node that most peers reject on an empty one";
const REJECTS_AS_FORMER: &str = "it rejects this directory as a former one: if most peers do, \
                                 start this node on an empty one";

/// About so many fit into a hello with short names.
const REJECTED_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_keep_their_format() {
        let directory = tempfile::tempdir().unwrap();
        let sender = PeerGate::new(NodeId(1), "notes", "shop");
        sender.peers.lock().pins =
            Some(Pins::read(&directory.path().into(), NodeId(1), SENDER).unwrap());
        sender.peers.lock().reject(NodeId(2), RECEIVER);
        let stored = [HEAD, &[1], REJECTION, &3_u64.to_le_bytes()].concat();
        assert_eq!(sender.credentials(), stored);
        assert_eq!(read(&stored), (true, Some(3)));

        sender.peers.lock().own_program = Some(6);
        let with_program = [&stored[..], &6_u64.to_le_bytes()].concat();
        assert_eq!(sender.credentials(), with_program);
        assert_eq!(sender.read(&with_program, RECEIVER).unwrap().program, Some(6));
        assert_eq!(sender.read(&stored, RECEIVER).unwrap().program, None);
    }

    #[test]
    fn appended_bytes_are_no_rejections_and_cut_ones_are_skipped() {
        assert!(!read(&[HEAD, &[0], REJECTION].concat()).0);
        assert_eq!(read(&[HEAD, &[2], REJECTION, &[0xaa]].concat()), (true, None));
    }

    #[test]
    fn credentials_without_a_latest_time_are_read() {
        assert_eq!(read(&[HEAD, &[1], REJECTION].concat()), (true, None));
    }

    /// Returns whether the sender rejects the receiver, and its latest time.
    fn read(credentials: &[u8]) -> (bool, Option<u64>) {
        let found = PeerGate::new(NodeId(2), "notes", "shop").read(credentials, RECEIVER).unwrap();
        assert_eq!(found.pin, SENDER);
        (found.rejects_this_node, found.latest_millis)
    }

    const SENDER: Pin = Pin { number: 7, accepted_at_millis: 3 };
    const RECEIVER: Pin = Pin { number: 9, accepted_at_millis: 5 };
    const HEAD: &[u8] = b"notes shop\0\x07\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0";
    const REJECTION: &[u8] = &0x12c0_ad4d_6c71_4060_u64.to_le_bytes();
}
