//! The connections that a node uses, decided by the identities in their hellos.
//!
//! | this node | the peer | the connection is used |
//! |---|---|---|
//! | member | member | if both have the same identity |
//! | member | empty | if this node has dialed, so that a stranger cannot take the id of a member |
//! | empty | member | if the member has dialed, and a dial of this node has found its cluster |
//! | empty | empty | unless their cluster names differ |
//! | any | older version | unless the identity is random |
//!
//! An empty node without other peers cannot dial, and accepts any cluster that its name allows.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};
use futures::channel::mpsc;
use quorate_core::{NodeId, Wire as _};
use quorate_transport::tcp::Gate;

use crate::addresses::explain_other_port;
use crate::config::Config;
use crate::identity::{Credentials, Identity};
use crate::relay::Contact;
use crate::status::Reason;

/// The gate of one node.
#[derive(Debug)]
pub(crate) struct IdentityGate {
    has_other_peers: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    own: Credentials,
    /// The cluster that the last dial to each peer has found, while this node is empty.
    found: BTreeMap<NodeId, u64>,
    contacts: mpsc::Sender<Contact>,
}

impl IdentityGate {
    /// Returns the gate of an empty node, and the receiver of its reports.
    pub(crate) fn new(config: &Config) -> (Self, mpsc::Receiver<Contact>) {
        let (contacts, receiver) = mpsc::channel(CONTACTS_MAX);
        let own = Credentials::Empty { name: config.cluster };
        let state = Mutex::new(State { own, found: BTreeMap::new(), contacts });
        let has_other_peers = config.peers.keys().any(|peer| *peer != config.node);
        (Self { has_other_peers, state }, receiver)
    }

    pub(crate) fn set_identity(&self, identity: Identity) {
        self.state().own = Credentials::Member(identity);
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

    /// Returns why a peer without an identity is refused. Its credentials are `None` if it runs an
    /// older version.
    fn refusal(&self, theirs: Option<&Credentials>, is_dialed: bool) -> Option<Reason> {
        match (&self.own, theirs) {
            // An older version cannot store a random identity.
            (Credentials::Member(own), None) if own.is_random() => Some(Reason::OldVersion),
            // The empty peer is configured for a cluster with another name.
            (Credentials::Member(own), Some(Credentials::Empty { name }))
                if !own.is_allowed_by(*name) =>
            {
                Some(Reason::OtherName { name: *name })
            }
            // Any empty node can claim the id of a member. Only its address proves it.
            (Credentials::Member(_), Some(Credentials::Empty { .. })) if !is_dialed => {
                Some(Reason::EmptyCaller)
            }
            // Both nodes are empty, and have different cluster names.
            (
                Credentials::Empty { name: Some(own) },
                Some(Credentials::Empty { name: Some(name) }),
            ) if name != own => Some(Reason::OtherName { name: Some(*name) }),
            _ => None,
        }
    }
}

impl Gate for IdentityGate {
    fn credentials(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.state().own.encode(&mut out);
        out.freeze()
    }

    fn admits(&self, node: NodeId, credentials: Option<Bytes>, is_dialed: bool) -> bool {
        let theirs = match credentials {
            // Later versions may append further bytes.
            Some(mut bytes) => match Credentials::decode(&mut bytes) {
                Ok(theirs) => Some(theirs),
                Err(_) => return false,
            },
            None => None,
        };
        let mut state = self.state();
        let Some(Credentials::Member(identity)) = theirs else {
            // The peer is empty, or runs an older version.
            let Some(reason) = state.refusal(theirs.as_ref(), is_dialed) else { return true };
            state.report(Contact::Refused { node, is_dialed, reason });
            return false;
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
        state.report(Contact::Cluster { node, is_dialed, identity });
        is_admitted
    }

    fn dial_failed(&self, node: NodeId, address: &str, cause: &dyn Display) {
        let cause = explain_other_port(cause.to_string(), "clients");
        let reason = Reason::Unreachable { address: address.to_owned(), cause };
        self.state().report(Contact::Refused { node, is_dialed: true, reason });
    }
}

/// The number of reports that wait for the node.
const CONTACTS_MAX: usize = 64;
