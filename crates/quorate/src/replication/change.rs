//! The rules for a change of members that a log and a store have in common.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::{NodeId, RequestError};
use tokio::sync::{Mutex, oneshot};

use crate::running::{Environment, Running};
use crate::server::{Part, PartChange, Removal, Role};

/// A change of the members.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Change {
    /// Adds a member, which has no data yet.
    Add {
        /// The id of the member.
        node: NodeId,
        /// The address at which the others dial it.
        address: String,
    },
    /// Removes a member. In a log, it must not be a replica.
    Remove(NodeId),
}

/// The members, as far as `node` knows them.
pub(super) struct Membership {
    pub(super) node: NodeId,
    pub(super) members: BTreeSet<NodeId>,
    pub(super) removed: BTreeSet<NodeId>,
    /// The addresses of the members, and of further nodes in the settings.
    pub(super) peers: BTreeMap<NodeId, String>,
}

impl Change {
    /// Returns an addition, if `address` has a valid form.
    pub(super) fn add(part: &Part, node: NodeId, address: String) -> Result<Self, RequestError> {
        if address.len() > ADDRESS_BYTES_MAX {
            let reason = format!("an address has at most {ADDRESS_BYTES_MAX} bytes");
            return Err(RequestError::refused(reason));
        }
        part.check_address(&address).map_err(RequestError::refused)?;
        Ok(Self::Add { node, address })
    }

    pub(super) fn to_record(&self, removal: Removal) -> PartChange {
        match self.clone() {
            Self::Add { node, address } => PartChange::Add { node, address, role: Role::Voter },
            Self::Remove(node) => PartChange::Remove { node, removal },
        }
    }
}

impl Membership {
    /// Returns why this node must not propose `change`.
    pub(super) fn refusal(&self, change: &Change) -> Option<String> {
        let Self { members, removed, peers, .. } = self;
        if !members.contains(&self.node) {
            return Some("this node is not a member: ask one that is".to_owned());
        }

        match change {
            Change::Remove(node) if *node == self.node => {
                Some("a node cannot remove itself: ask another member".to_owned())
            }
            Change::Remove(node) if !members.contains(node) && !removed.contains(node) => {
                Some(format!("{node} is not a member"))
            }
            Change::Remove(_) => None,
            Change::Add { node, address } => {
                // Either the id has another address, or the address has another id.
                let (peer, known) =
                    peers.iter().find(|(peer, known)| (*peer == node) != (*known == address))?;
                Some(format!("{peer} has the address {known}: to move it, change `peers`"))
            }
        }
    }

    /// Dials the members, and a node that `pending` is about to add. Removed nodes are not dialed
    /// and dial nobody, but either side may call to learn of the removal.
    pub(super) fn connect(self, environment: &Environment, pending: Option<&Change>) {
        let mut peers = self.peers;
        let mut candidate = None;
        if let Some(Change::Add { node, address }) = pending {
            peers.insert(*node, address.clone());
            // The node dials too, and an answer on its own connection would hide a wrong address.
            candidate = Some(*node);
        }
        environment.set_candidate(candidate);

        let mut guests = self.removed;
        guests.retain(|node| Some(*node) != candidate);
        if guests.contains(&self.node) {
            guests.extend(std::mem::take(&mut peers).into_keys());
        }
        environment.set_guests(guests);
        environment.set_peers(&peers);
    }
}

/// Runs a change on the node's runtime, which has timers and cleans up after a caller that has
/// dropped its future. Changes take turns, because a node probes one candidate at a time.
/// `to_record` is `None` if the record of the hosts has the change already.
pub(super) async fn run_detached<P, A, F>(
    running: &Running<P, A>,
    changing: &Arc<Mutex<()>>,
    to_record: Option<PartChange>,
    run: impl FnOnce(Running<P, A>) -> F,
) -> Result<(), RequestError>
where
    F: Future<Output = Result<(), RequestError>> + Send + 'static,
{
    let turn = Arc::clone(changing).lock_owned().await;
    let part = running.environment().part().clone();
    let (sender, outcome) = oneshot::channel();
    running.spawn(|running| {
        let changing = run(running);
        async move {
            let outcome = with_record(&part, to_record, changing).await;
            drop(turn);
            _ = sender.send(outcome);
        }
    });
    outcome.await.map_err(|_| RequestError::unknown("the replica has stopped"))?
}

/// Runs `changing`, and keeps the record of the hosts in step with it.
async fn with_record(
    part: &Part,
    change: Option<PartChange>,
    changing: impl Future<Output = Result<(), RequestError>>,
) -> Result<(), RequestError> {
    let Some(mut change) = change else { return changing.await };
    let mut newcomer = None;
    if let PartChange::Add { node, address, .. } = &mut change {
        // A known host keeps its address, because the change may be refused.
        match part.hosts().remove(node) {
            Some(known) => *address = known,
            None => newcomer = Some(*node),
        }
    }

    let explained = async {
        let mut outcome = changing.await;
        if let Err(RequestError::Refused { reason }) = &mut outcome
            && let Some(cause) = newcomer.and_then(|node| part.why_unreachable(node))
        {
            *reason = format!("{reason} ({cause})");
        }
        outcome
    };
    part.record_change(change, explained, std::convert::identity).await
}

/// A failure after the first step may have left a part of the change in effect.
pub(super) fn unfinished(error: RequestError) -> RequestError {
    match error {
        RequestError::Refused { reason } => RequestError::unknown(reason),
        unknown @ RequestError::Unknown { .. } => unknown,
        other => RequestError::unknown(other),
    }
}

pub(super) const START_NEW_NODE: &str =
    "correct the address, or start the node there with an empty directory and the members as peers";

pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// Room for the longest DNS name with a port. Each record of the register repeats the addresses.
const ADDRESS_BYTES_MAX: usize = 300;
