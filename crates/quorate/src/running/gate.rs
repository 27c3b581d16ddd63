//! Decides which peers may connect, and records for the status why the others cannot.
//!
//! Each side sends *credentials* in its hello, the first frame of a connection. The gate admits a
//! peer if it is known, runs the same protocol and cluster, and has the expected data directory. A
//! directory is identified by its *pin*: a random number and a timestamp (see `pins.rs`).
//!
//! ```text
//! credentials   protocol | space | cluster | 0 | u64 directory | u64 accepted at
//!               | u8 count | u64 rejection, .. | u64 latest time of a directory | u64 binary
//! ```
//!
//! Integers are little-endian. The transport truncates long credentials, so the fields after the
//! count may be missing. `binary` is the hash of the executable, and is sent only by nodes that
//! take part in compatibility checks. Later versions may append more.
//!
//! A node sends its credentials before it knows who has dialed, so it cannot address a rejection to
//! the dialer. Instead it lists its most recent rejections, and a rejected node finds itself in
//! that list on its next attempt. Each entry is a hash of the node id and the pin, so it stops
//! matching once the operator has corrected the directory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::witness::Witness as _;
use quorate_core::{Bytes, BytesMut, NodeId, SplitMix64};
use quorate_transport::tcp::Gate;
use quorate_wal::data_dir::Run;

use crate::running::pins::{Pin, Pins, Succession};
use crate::server::{Part, WeakPart};

#[derive(Debug)]
pub(crate) struct PeerGate {
    node: NodeId,
    /// The protocol and the cluster, separated by a space.
    names: String,
    /// `None` only in tests.
    part: Option<WeakPart>,
    pub(crate) peers: Mutex<Peers>,
}

/// The state that the gate shares with the `Environment` and the compatibility checks.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// All known peers, each with the explanation that the status shows while it is disconnected.
    pub(crate) reasons: BTreeMap<NodeId, String>,
    /// Former peers, which are told that they are rejected.
    pub(crate) removed: BTreeSet<NodeId>,
    /// Nodes that may connect although they are not peers.
    pub(crate) guests: BTreeSet<NodeId>,
    /// A peer that is about to be added. Its calls are refused, so a connection proves its address.
    pub(crate) candidate: Option<NodeId>,
    /// Whether this node may be a candidate. `false` until the log is replayed.
    pub(crate) is_newcomer: bool,
    /// `None` if a peer may have any directory.
    pub(crate) pins: Option<Pins>,
    pub(crate) succession: Succession,
    /// The rejections that this node has issued. Newest first, so that truncation drops the oldest.
    rejected: VecDeque<u64>,
    /// The peers whose last hello has rejected this node.
    pub(crate) rejecting: BTreeSet<NodeId>,
    /// The peers that were found to have the directory of another cluster.
    pub(crate) foreign: BTreeSet<NodeId>,
    /// The state of this node's data directory. `None` until the logs are open.
    pub(crate) run: Option<Arc<Run>>,
    /// Whether `supersede` is allowed: the directory was created by this start, and rollback
    /// detection is on.
    pub(crate) may_supersede: bool,
    /// The hash of this binary, if the node takes part in compatibility checks.
    pub(crate) own_binary: Option<u64>,
    /// The hash of each peer's binary, from its last hello. `None` if the hello had none.
    pub(crate) binaries: BTreeMap<NodeId, Option<u64>>,
    /// The peers whose compatibility check timed out, and that have not answered or reconnected
    /// since.
    pub(crate) silent: BTreeSet<NodeId>,
}

/// The content of the credentials of a peer.
#[derive(Debug, PartialEq)]
struct Credentials {
    pin: Pin,
    rejects_this_node: bool,
    /// The latest timestamp among all pins that the peer knows.
    latest_millis: Option<u64>,
    binary: Option<u64>,
}

impl PeerGate {
    pub(crate) fn new(node: NodeId, protocol: &str, cluster: &str, part: Option<WeakPart>) -> Self {
        Self { node, names: format!("{protocol} {cluster}"), part, peers: Mutex::default() }
    }

    fn part(&self) -> Option<Part> {
        self.part.as_ref()?.upgrade()
    }

    /// Parses the credentials of a peer. Returns `None` if they are malformed, or belong to another
    /// protocol or cluster.
    fn read(&self, credentials: &[u8], own_pin: Pin) -> Option<Credentials> {
        let rest = credentials.strip_prefix(self.names.as_bytes())?.strip_prefix(&[0])?;
        let (number, rest) = rest.split_first_chunk()?;
        let (time, rest) = rest.split_first_chunk()?;
        let (count, rest) = rest.split_first()?;
        let number = u64::from_le_bytes(*number);
        let pin = Pin { number, accepted_at_millis: u64::from_le_bytes(*time) };

        let (numbers, _truncated) = rest.as_chunks();
        let mut numbers = numbers.iter().map(|bytes| u64::from_le_bytes(*bytes));
        let rejections: Vec<u64> = numbers.by_ref().take(usize::from(*count)).collect();
        let rejects_this_node = rejections.contains(&rejection(self.node, own_pin));
        let latest_millis = numbers.next();
        Some(Credentials { pin, rejects_this_node, latest_millis, binary: numbers.next() })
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

    /// Moves the timestamp of this node's new directory past `latest_millis`, and returns whether
    /// it did. Otherwise, a previous directory that was created under a fast clock would look
    /// newer, and `peer` would keep rejecting this one.
    fn supersede(&mut self, peer: NodeId, latest_millis: u64) -> bool {
        // If the peer once admitted this directory and now rejects it, a newer one really exists.
        let was_never_admitted = self.run.as_ref().is_some_and(|run| run.recall(peer).is_empty());
        match &mut self.pins {
            Some(pins) if self.may_supersede && was_never_admitted => {
                pins.supersede(latest_millis);
                true
            }
            _ => false,
        }
    }

    /// Records why `peer` is disconnected. Unknown nodes are ignored.
    fn explain(&mut self, peer: NodeId, text: impl Display) {
        if let Some(reason) = self.reasons.get_mut(&peer) {
            *reason = text.to_string();
        }
    }
}

impl Gate for PeerGate {
    fn credentials(&self) -> Bytes {
        let peers = self.peers.lock();
        let own_pin = peers.own_pin();

        let mut out = BytesMut::from(self.names.as_str());
        out.extend_from_slice(&[0]);
        out.extend_from_slice(&own_pin.number.to_le_bytes());
        out.extend_from_slice(&own_pin.accepted_at_millis.to_le_bytes());

        let count = u8::try_from(peers.rejected.len()).expect("there are at most `REJECTED_MAX`");
        out.extend_from_slice(&[count]);
        for rejection in &peers.rejected {
            out.extend_from_slice(&rejection.to_le_bytes());
        }

        out.extend_from_slice(&peers.pins.as_ref().map_or(0, Pins::latest_millis).to_le_bytes());
        if let Some(binary) = peers.own_binary {
            out.extend_from_slice(&binary.to_le_bytes());
        }
        out.freeze()
    }

    fn admits(&self, peer: NodeId, credentials: Option<Bytes>, is_dialed: bool) -> bool {
        let incarnation = self.part().and_then(|part| part.fresh_incarnation_of(peer)).unwrap_or(0);
        let mut peers = self.peers.lock();
        if !is_dialed && peers.candidate == Some(peer) {
            return false;
        }

        let credentials = credentials.unwrap_or_default();
        let Some(theirs) = self.read(&credentials, peers.own_pin()) else {
            let found = credentials.split(|byte| *byte == 0).next().unwrap_or_default();
            let found = found.escape_ascii();
            peers.explain(peer, format_args!("it runs `{found}`, and this node `{}`", self.names));
            return false;
        };
        let Credentials { pin, rejects_this_node, latest_millis, binary } = theirs;

        // Drop any earlier rejection. If it still applies, it is added again at the front.
        peers.rejected.retain(|entry| *entry != rejection(peer, pin));

        // Unknown nodes are refused, but only a removed member is told so.
        if !peers.reasons.contains_key(&peer) && !peers.guests.contains(&peer) {
            if peers.removed.contains(&peer) {
                peers.reject(peer, pin);
            }
            return false;
        }

        let is_by_age = peers.succession == Succession::ByAge;
        let has_right_directory =
            peers.pins.as_mut().is_none_or(|pins| pins.admit(peer, pin, incarnation));
        if !has_right_directory {
            peers.reject(peer, pin);
            peers.explain(peer, if is_by_age { FORMER_DIRECTORY } else { OTHER_DIRECTORY });
            return false;
        }

        // This node accepts the peer. Check whether the peer accepts this node too.
        if rejects_this_node {
            if is_by_age && latest_millis.is_some_and(|latest| peers.supersede(peer, latest)) {
                // The next attempt to connect will carry the new timestamp.
                return false;
            }
            peers.rejecting.insert(peer);
        } else if peers.rejecting.contains(&peer) {
            // The peer has stopped rejecting this node, so the node was added back. Forget all
            // rejections, because a peer that is down cannot withdraw its own.
            peers.rejecting.clear();
        }

        peers.binaries.insert(peer, binary);
        peers.silent.remove(&peer);
        let rejection = if is_by_age { REJECTS_AS_FORMER } else { REJECTS };
        peers.explain(peer, if rejects_this_node { rejection } else { CLOSED });
        !rejects_this_node
    }

    fn refuses_foreign_directories(&self) -> bool {
        true
    }

    fn peer_is_foreign(&self, peer: NodeId) {
        self.peers.lock().foreign.insert(peer);
    }

    fn is_newcomer(&self) -> bool {
        // A host that returns may have learned of its former removal on its new directory.
        self.part().is_some_and(|part| part.is_renewed()) || self.peers.lock().is_newcomer
    }

    fn expects_newcomer(&self, peer: NodeId) -> bool {
        self.peers.lock().candidate == Some(peer)
    }

    fn dial_failed(&self, peer: NodeId, address: &str, cause: &dyn Display) {
        self.peers.lock().explain(peer, format_args!("cannot connect to {address}: {cause}"));
    }
}

/// Returns the entry for `node` with the directory `pin` in a list of rejections.
fn rejection(node: NodeId, pin: Pin) -> u64 {
    let parts = [node.0, pin.number, pin.accepted_at_millis];
    parts.into_iter().fold(0, |hash, part| SplitMix64::new(hash ^ part).next_u64())
}

pub(crate) const NOT_ANSWERED: &str = "it has not answered yet";
const CLOSED: &str = "it has closed the connection: this node may not be among its peers";
const REJECTS: &str = "it rejects this node, which was removed or has another directory";
const OTHER_DIRECTORY: &str = "it has another directory than before: start it on the former one, \
                               or accept the loss there with `quorate recover --part`";

const FORMER_DIRECTORY: &str = "it has a former directory, or one of the two is from another \
                                cluster: start the node that most peers reject on an empty one";
const REJECTS_AS_FORMER: &str = "it rejects this directory as a former one: if most peers do, \
                                 start this node on an empty one";

/// Roughly the number of rejections that fit into a hello if the names are short.
const REJECTED_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_keep_their_format() {
        let directory = tempfile::tempdir().unwrap();
        let sender = PeerGate::new(NodeId(1), "notes", "shop", None);
        sender.peers.lock().pins =
            Some(Pins::read(&directory.path().into(), NodeId(1), SENDER).unwrap());
        sender.peers.lock().reject(NodeId(2), RECEIVER);
        let stored = [HEAD, &[1], REJECTION, &3_u64.to_le_bytes()].concat();
        assert_eq!(sender.credentials(), stored);
        assert_eq!(read(&stored), (true, Some(3)));

        sender.peers.lock().own_binary = Some(6);
        let with_binary = [&stored[..], &6_u64.to_le_bytes()].concat();
        assert_eq!(sender.credentials(), with_binary);
        assert_eq!(sender.read(&with_binary, RECEIVER).unwrap().binary, Some(6));
        assert_eq!(sender.read(&stored, RECEIVER).unwrap().binary, None);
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
        let found =
            PeerGate::new(NodeId(2), "notes", "shop", None).read(credentials, RECEIVER).unwrap();
        assert_eq!(found.pin, SENDER);
        (found.rejects_this_node, found.latest_millis)
    }

    const SENDER: Pin = Pin { number: 7, accepted_at_millis: 3 };
    const RECEIVER: Pin = Pin { number: 9, accepted_at_millis: 5 };
    const HEAD: &[u8] = b"notes shop\0\x07\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0";
    const REJECTION: &[u8] = &0x12c0_ad4d_6c71_4060_u64.to_le_bytes();
}
