//! The connections that a node uses, decided by the identities in their hellos.
//!
//! | this node | the peer | the connection is used |
//! |---|---|---|
//! | member | member | if both have the same identity |
//! | member | empty | if this node has dialed, so that a stranger cannot take the id of a member |
//! | empty | member | if the member has dialed, and a dial of this node has found its cluster |
//! | empty | empty | unless their cluster names differ |
//!
//! An empty node without other peers cannot dial, and accepts any cluster that its name allows.
//!
//! A member that knows a leader appends the ids of the members to its credentials, as a varint
//! count and varints. The transport may cut that list. A rival that finds itself there may have to
//! yield.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};
use futures::channel::mpsc;
use quorate_core::{NodeId, Wire as _, varint};
use quorate_transport::tcp::Gate;

use crate::ClusterId;
use crate::engine::admin::status::Reason;
use crate::engine::config::NodeConfig;
use crate::engine::protocol::identity::{Credentials, Identity};
use crate::engine::protocol::relay::{Contact, Rival};
use crate::server::WeakPart;

/// The gate of one node.
#[derive(Debug)]
pub(crate) struct IdentityGate {
    node: NodeId,
    has_other_peers: bool,
    part: WeakPart,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    own: Credentials,
    /// The members of the cluster while it has a leader, and otherwise none.
    working_members: Vec<NodeId>,
    /// The cluster that the last dial to each peer has found, while this node is empty.
    found: BTreeMap<NodeId, u64>,
    contacts: mpsc::Sender<Contact>,
}

impl IdentityGate {
    /// Returns the gate of an empty node, and the receiver of its reports.
    pub(crate) fn new(config: &NodeConfig) -> (Self, mpsc::Receiver<Contact>) {
        let (contacts, receiver) = mpsc::channel(CONTACTS_MAX);
        let own = Credentials::Empty { name: config.cluster };
        let state = Mutex::new(State {
            own,
            working_members: Vec::new(),
            found: BTreeMap::new(),
            contacts,
        });
        let has_other_peers = config.peers.keys().any(|peer| *peer != config.node);
        (
            Self { node: config.node, has_other_peers, part: config.part().downgrade(), state },
            receiver,
        )
    }

    pub(crate) fn set_identity(&self, identity: Identity) {
        self.state().own = Credentials::Member(identity);
    }

    pub(crate) fn set_working_members(&self, members: Vec<NodeId>) {
        self.state().working_members = members;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Passes a report to the node. A report that is dropped is repeated by the next dial.
    fn report(&mut self, contact: Contact) {
        _ = self.contacts.try_send(contact);
    }

    /// Returns why an empty peer is refused. `name` is the cluster name in its configuration.
    fn refusal_of_empty(&self, name: Option<u64>, is_dialed: bool) -> Option<Reason> {
        match &self.own {
            // The empty peer is configured for a cluster with another name.
            Credentials::Member(own) if !own.is_allowed_by(name) => {
                Some(Reason::OtherName { name })
            }
            // Any empty node can claim the id of a member. Only its address proves it.
            Credentials::Member(_) if !is_dialed => Some(Reason::EmptyCaller),
            // Both nodes are empty, and have different cluster names.
            Credentials::Empty { name: own } if own.is_some() && name.is_some() && *own != name => {
                Some(Reason::OtherName { name })
            }
            Credentials::Member(_) | Credentials::Empty { .. } => None,
        }
    }
}

impl Gate for IdentityGate {
    fn credentials(&self) -> Bytes {
        let mut out = BytesMut::new();
        let state = self.state();
        state.own.encode(&mut out);

        if !state.working_members.is_empty() {
            varint::put(state.working_members.len() as u64, &mut out);
            for member in &state.working_members {
                varint::put(member.0, &mut out);
            }
        }
        out.freeze()
    }

    fn admits(&self, node: NodeId, credentials: Option<Bytes>, is_dialed: bool) -> bool {
        // Later versions may append further bytes.
        let mut rest = credentials.unwrap_or_default();
        let Ok(theirs) = Credentials::decode(&mut rest) else { return false };

        let mut state = self.state();
        let identity = match theirs {
            Credentials::Member(identity) => identity,
            Credentials::Empty { name } => {
                let Some(reason) = state.refusal_of_empty(name, is_dialed) else { return true };
                state.report(Contact::Refused { node, is_dialed, reason });
                return false;
            }
        };
        let is_admitted = match state.own {
            // Both nodes are members: they need the same identity.
            Credentials::Member(ref own) if own.id == identity.id => return true,
            Credentials::Member(_) => false,
            // This node is empty, and configured for a cluster with another name.
            Credentials::Empty { name } if !identity.is_allowed_by(name) => false,
            // A member refuses empty callers, so this dial only finds its cluster.
            Credentials::Empty { .. } if is_dialed => {
                state.found.insert(node, identity.id);
                false
            }
            // A member calls. Its cluster must be one that a configured peer belongs to.
            Credentials::Empty { .. } => {
                !self.has_other_peers || state.found.values().any(|id| *id == identity.id)
            }
        };

        let claims_this_node = lists(rest, self.node);
        state.report(Contact::Cluster(Rival { node, is_dialed, identity, claims_this_node }));
        is_admitted
    }

    fn dial_failed(&self, node: NodeId, address: &str, cause: &dyn Display) {
        let Some(part) = self.part.upgrade() else { return };
        let reason = if let Some(identity) = part.foreign_identity(node) {
            Reason::OtherCluster { identity: ClusterId(identity) }
        } else {
            // A held part dials no peer, so only its host knows whether that peer runs.
            let of_host = part.hold_reason().and_then(|_| part.why_unreachable(node));
            let cause = of_host.unwrap_or_else(|| cause.to_string());
            Reason::Unreachable { address: address.to_owned(), cause }
        };
        self.state().report(Contact::Refused { node, is_dialed: true, reason });
    }

    fn peer_went_back(&self, node: NodeId, _: &str, _: &dyn Display) {
        let reason = Reason::LogWentBack;
        self.state().report(Contact::Refused { node, is_dialed: true, reason });
    }
}

/// Returns whether the list of `members` after some credentials has `node`.
fn lists(mut members: Bytes, node: NodeId) -> bool {
    let count = varint::take("members", &mut members).unwrap_or(0);
    let mut ids = (0..count).map_while(|_| varint::take("member", &mut members).ok());
    ids.any(|id| id == node.0)
}

/// The number of reports that wait for the node.
const CONTACTS_MAX: usize = 64;
