//! The methods that add and remove nodes, and move the leadership.

use quorate_consensus::raft::ChangeError;
use quorate_core::{NodeId, RequestError};

use super::{AnyNode, Node};
use crate::engine::admin::meter::Kind;
use crate::engine::error::WriteError;
use crate::engine::protocol::entry::Member;
use crate::engine::protocol::relay::{Content, Relay};
use crate::engine::state::Caller;
use crate::engine::state::machine::Machine;
use crate::server::{PartChange, Removal, Role};

impl<S: Machine> Node<S> {
    /// Adds `node` to the cluster, and waits until it votes. For a member, changes its address. A
    /// read replica becomes a voter.
    ///
    /// ```text
    /// add --> entry --> every node:  learns the new member, and its address
    ///                   leader:      sends it the state, then makes it a voter
    /// ```
    ///
    /// Start the node with a member among its peers, before or after this call. It
    /// votes once it has the state. A node that was removed sets its files aside when it starts,
    /// and then waits to be added. If the node is removed before it votes, this ends as well.
    ///
    /// The wait has no time limit, because a large state takes long. Meanwhile,
    /// [`Status::peer_problems`] says if the node cannot be reached.
    ///
    /// # Errors
    ///
    /// [`WriteError`]. After [`Unknown`](WriteError::Unknown), call this again.
    ///
    /// [`Status::peer_problems`]: crate::Status::peer_problems
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Config, Node, NodeId, StateMachine, StartError, WriteError};
    ///
    /// // On the new machine.
    /// async fn join<S: StateMachine>(config: Config) -> Result<Node<S>, StartError> {
    ///     Node::start(config).await
    /// }
    ///
    /// // On any member.
    /// async fn grow<S: StateMachine>(member: &Node<S>) -> Result<(), WriteError> {
    ///     member.add(NodeId(4), "db-4.internal:7100").await
    /// }
    /// ```
    pub async fn add(&self, node: NodeId, address: impl ToString) -> Result<(), WriteError> {
        self.any().add_member(Member::new(node, true, address.to_string())).await
    }

    /// Adds `node` as a read replica: a member that receives all entries, and never votes. A voter
    /// becomes one, and [`add`](Self::add) makes it a voter again.
    ///
    /// A read replica serves both kinds of reads, and forwards writes. It delays no commit, so it
    /// may be far away or often down. This call does not wait until it has the state: its
    /// [`health`](Self::health) shows that. Start it as for `add`.
    ///
    /// # Errors
    ///
    /// [`WriteError::NoMajority`] if the voters that remain and answer would be no majority. After
    /// [`Unknown`](WriteError::Unknown), call this again.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, NodeId, StateMachine, WriteError};
    ///
    /// async fn serve_asia<S: StateMachine>(member: &Node<S>) -> Result<(), WriteError> {
    ///     member.add_reader(NodeId(10), "tokyo-1.internal:7100").await
    /// }
    /// ```
    #[doc(alias = "learner", alias = "observer", alias = "non-voter")]
    pub async fn add_reader(&self, node: NodeId, address: impl ToString) -> Result<(), WriteError> {
        self.any().add_reader(node, address.to_string()).await
    }

    /// Makes `to` the leader, or any other voter for `None`, and waits until this node has heard of
    /// it. Any node accepts this call. Writes wait meanwhile, usually for a round trip.
    ///
    /// # Errors
    ///
    /// [`WriteError::NotTransferred`] if the target is no voter, is down, or lags too far.
    /// [`WriteError::Unknown`] if the leader was asked, and this node has lost it since.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, NodeId, StateMachine, WriteError};
    ///
    /// async fn lead_near_the_clients<S: StateMachine>(node: &Node<S>) -> Result<(), WriteError> {
    ///     node.transfer(Some(NodeId(2))).await
    /// }
    /// ```
    #[doc(alias = "move_leader", alias = "transfer_leadership")]
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<(), WriteError> {
        self.any().transfer(to).await
    }

    /// Removes `node` from the cluster. It ends with [`Removed`](crate::StopError::Removed).
    ///
    /// # Errors
    ///
    /// [`WriteError::NoMajority`] if the voters that remain and answer would be no majority: remove
    /// the failed members first. After [`Unknown`](WriteError::Unknown), call this again. It then
    /// returns [`ChangeError::Unknown`](quorate_consensus::raft::ChangeError::Unknown) if the node
    /// is already removed.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, NodeId, StateMachine, WriteError};
    ///
    /// async fn replace_failed<S: StateMachine>(member: &Node<S>) -> Result<(), WriteError> {
    ///     member.remove(NodeId(3)).await?;
    ///     member.add(NodeId(4), "db-4.internal:7100").await
    /// }
    /// ```
    pub async fn remove(&self, node: NodeId) -> Result<(), WriteError> {
        self.any().remove_member(node, false).await
    }

    /// Like [`remove`](Self::remove), even if the cluster then has no leader until a failed member
    /// returns.
    ///
    /// # Errors
    ///
    /// As for [`remove`](Self::remove), except [`WriteError::NoMajority`].
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, NodeId, StateMachine, WriteError};
    ///
    /// async fn retire<S: StateMachine>(member: &Node<S>, node: NodeId) -> Result<(), WriteError> {
    ///     match member.remove(node).await {
    ///         Err(WriteError::NoMajority { absent }) => {
    ///             eprintln!("the cluster pauses until enough of {absent:?} run again");
    ///             member.force_remove(node).await
    ///         }
    ///         result => result,
    ///     }
    /// }
    /// ```
    pub async fn force_remove(&self, node: NodeId) -> Result<(), WriteError> {
        self.any().remove_member(node, true).await
    }
}

impl AnyNode {
    pub(crate) async fn add_reader(&self, node: NodeId, address: String) -> Result<(), WriteError> {
        let member = Member::reader(node, address);
        let is_last_voter = self.inspect(move |relay, _| relay.is_last_voter(node)).await;
        if is_last_voter.ok_or(WriteError::Stopped)? {
            return Err(ChangeError::LastVoter.into());
        }
        self.add_member(member).await
    }

    pub(crate) async fn transfer(&self, to: Option<NodeId>) -> Result<(), WriteError> {
        let open = move |relay: &mut Relay, now| relay.transfer(now, to);
        self.observe(Kind::Change, self.request(open, Caller::Change)).await
    }

    pub(crate) async fn add_member(&self, member: Member) -> Result<(), WriteError> {
        let bytes = member.address.len();
        if bytes > ADDRESS_BYTES_MAX {
            return Err(WriteError::TooLarge { bytes, max: ADDRESS_BYTES_MAX });
        }
        if self.config.part.is_some() {
            self.check_address(member.node, &member.address).await?;
        }

        let role = if member.is_reader { Role::Reader } else { Role::Voter };
        let change = PartChange::Add { node: member.node, address: member.address.clone(), role };
        self.record_change(change, Content::Member { member, is_forced: false }).await
    }

    /// Applies a change that the record of the hosts has already.
    pub(crate) async fn apply_change(
        &self,
        mut member: Member,
        is_forced: bool,
    ) -> Result<(), WriteError> {
        if !member.is_added {
            member.address = self.removable_address(member.node).await?;
        }
        self.change(Content::Member { member, is_forced }).await
    }

    async fn record_change(&self, change: PartChange, content: Content) -> Result<(), WriteError> {
        let Some(part) = &self.config.part else { return self.change(content).await };
        let convert = |error| match error {
            RequestError::Refused { reason } => WriteError::NotChanged { reason },
            RequestError::Unknown { .. } => WriteError::Unknown,
            RequestError::Stopped => WriteError::Stopped,
            _ => WriteError::NoLeader,
        };
        part.record_change(change, self.change(content), convert).await
    }

    async fn removable_address(&self, node: NodeId) -> Result<String, WriteError> {
        let address = self.inspect(move |relay, _| relay.removable_address(node)).await;
        Ok(address.ok_or(WriteError::Stopped)??)
    }

    async fn check_address(&self, node: NodeId, address: &str) -> Result<(), WriteError> {
        if let Err(error) = self.config.check_address(address) {
            let address = error.address().to_owned();
            let reason = error.reason().to_owned();
            return Err(WriteError::Address { address, reason });
        }
        let new_address = address.to_owned();
        let occupant = self.inspect(move |relay, _| relay.member_at(&new_address, node)).await;
        if let Some(other) = occupant.ok_or(WriteError::Stopped)? {
            let reason = format!("the member {other} runs there");
            return Err(WriteError::Address { address: address.to_owned(), reason });
        }
        Ok(())
    }

    pub(crate) async fn remove_member(
        &self,
        node: NodeId,
        is_forced: bool,
    ) -> Result<(), WriteError> {
        let member = Member::new(node, false, self.removable_address(node).await?);
        let removal = if is_forced { Removal::Forced } else { Removal::Safe };
        let change = PartChange::Remove { node, removal };
        self.record_change(change, Content::Member { member, is_forced }).await
    }
}

/// The length of the longest address.
const ADDRESS_BYTES_MAX: usize = 1024;
