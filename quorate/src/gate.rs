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
    fn objection(&self, theirs: Option<&Credentials>, is_dialed: bool) -> Option<Reason> {
        match (&self.own, theirs) {
            (Credentials::Member(own), None) => own.is_random().then_some(Reason::OldVersion),
            (Credentials::Member(own), Some(Credentials::Empty { name })) => {
                if own.is_allowed_by(*name) {
                    (!is_dialed).then_some(Reason::EmptyCaller)
                } else {
                    Some(Reason::OtherName { name: *name })
                }
            }
            (Credentials::Empty { name: Some(own) }, Some(Credentials::Empty { name })) => {
                name.is_some_and(|name| name != *own).then_some(Reason::OtherName { name: *name })
            }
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
        // Later versions may append further bytes.
        let Ok(theirs) = credentials.map(|mut bytes| Credentials::decode(&mut bytes)).transpose()
        else {
            return false;
        };
        let mut state = self.state();
        let Some(Credentials::Member(identity)) = theirs else {
            let Some(reason) = state.objection(theirs.as_ref(), is_dialed) else { return true };
            state.report(Contact::Refused { node, is_dialed, reason });
            return false;
        };
        let is_admitted = match state.own {
            Credentials::Member(ref own) if own.id == identity.id => return true,
            Credentials::Member(_) => false,
            Credentials::Empty { name } if !identity.is_allowed_by(name) => false,
            Credentials::Empty { .. } if is_dialed => {
                state.found.insert(node, identity.id);
                false
            }
            Credentials::Empty { .. } => {
                !self.has_other_peers || state.found.values().any(|id| *id == identity.id)
            }
        };
        state.report(Contact::Cluster { node, is_dialed, identity });
        is_admitted
    }

    fn dial_failed(&self, node: NodeId, address: &str, cause: &dyn Display) {
        let reason = Reason::Unreachable { address: address.to_owned(), cause: cause.to_string() };
        self.state().report(Contact::Refused { node, is_dialed: true, reason });
    }
}

/// The number of reports that wait for the node.
const CONTACTS_MAX: usize = 64;
