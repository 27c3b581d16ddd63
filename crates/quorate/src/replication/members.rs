//! Adds and removes the members of a running log. `combined/membership.rs` has the protocol.

use std::collections::BTreeSet;

use quorate_core::{NodeId, RequestError, Timer as _};

use super::Replica;
use super::change::{self, Change, PROBE_INTERVAL, START_NEW_NODE, unfinished};
use crate::server::{PartChange, Removal};

/// The condition that ends a series of probes.
#[derive(Clone, Copy, PartialEq)]
enum Goal {
    /// The future members have answered. Nothing is proposed.
    Reachable,
    /// They have stored a roster with the change.
    Stored,
}

impl Replica {
    /// Adds a running node as a replica and a voter, and waits until it is in sync. Call it at any
    /// member. Appends continue meanwhile.
    ///
    /// Start the node on an empty directory, with all members and itself as its peers. The members
    /// store its address, so they need no restart. A founder that is down during the first change
    /// votes again only once it has heard from all members.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] for an address that cannot be
    /// used, or a 17th member, and unless the node answers at `address` and a majority of the
    /// future members answers. Nothing has changed then.
    ///
    /// `Unknown` if a step takes longer than `append_timeout`, as the copy of a long log does. The
    /// copy continues then. Repeat the call, or undo it with `remove_member`.
    ///
    /// # Examples
    ///
    /// Node 4 replaces node 3:
    ///
    /// ```rust,no_run
    /// use quorate::NodeId;
    /// use quorate::host::Config;
    /// use quorate::replication::Replica;
    ///
    /// async fn replace(member: &Replica) -> Result<Replica, Box<dyn std::error::Error>> {
    ///     let peers = [1, 2, 3, 4].map(|n| (NodeId(n), format!("127.0.0.1:710{n}")));
    ///     let fourth = Replica::start(Config::new(NodeId(4), "log/4", peers)).await?;
    ///
    ///     member.add_member(NodeId(4), "127.0.0.1:7104").await?;
    ///     member.remove_member(NodeId(3)).await?;
    ///     Ok(fourth)
    /// }
    /// ```
    pub async fn add_member(
        &self,
        node: NodeId,
        address: impl ToString,
    ) -> Result<(), RequestError> {
        let change = Change::add(self.running.environment().part(), node, address.to_string())?;
        self.change(Some(change.to_record(Removal::Safe)), change).await?;
        self.wait_for(move |view| view.roles.as_ref()?.in_sync.get(&node).map(drop)).await
    }

    /// Removes a member, whether it runs or not. Call it at another member, and switch the node off
    /// once the call has succeeded. It can be added again after a restart, which sets its files
    /// aside. With an external authority, its id cannot be used again.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] for this node or an unknown one, and a working
    /// primary, which must [`transfer`](Self::transfer) first. The same if too few copies would
    /// remain, or no majority of the remaining members answers. `Unknown` if a step takes longer
    /// than `append_timeout`: repeat the call.
    pub async fn remove_member(&self, node: NodeId) -> Result<(), RequestError> {
        let change = Change::Remove(node);
        self.change(Some(change.to_record(Removal::Safe)), change).await
    }

    /// Returns the replicas and the witnesses, as far as this node knows them.
    #[must_use]
    pub fn members(&self) -> BTreeSet<NodeId> {
        self.view.borrow().roster.members.keys().copied().collect()
    }

    pub(super) async fn change(
        &self,
        to_record: Option<PartChange>,
        change: Change,
    ) -> Result<(), RequestError> {
        change::run_detached(&self.running, &self.changing, to_record, |running| {
            let replica = Self { running, ..self.clone() };
            async move {
                let outcome = replica.run_change(&change).await;
                _ = replica.running.post(|core, callers, _| callers.set_change(core, None));
                outcome
            }
        })
        .await
    }

    async fn run_change(&self, change: &Change) -> Result<(), RequestError> {
        // A node that has just started may have an outdated roster.
        self.wait_for(|view| view.roles.clone().filter(|roles| roles.generation.0 > 0)).await?;
        self.command(|core, _, _| core.begin_probe()).await?;
        self.probe_until(Goal::Reachable, change).await?;

        // Every replica is a member at all times, which decides the order of the steps.
        match *change {
            Change::Add { node, .. } => {
                self.probe_until(Goal::Stored, change).await.map_err(unfinished)?;
                self.change_replicas(|replicas| replicas | &[node].into()).await.map_err(unfinished)
            }
            Change::Remove(node) => {
                self.check_remaining(node)?;
                if !self.running.status().connected.contains(&node) {
                    // A dead primary cannot transfer its role, so wait for the failover.
                    self.wait_for(move |view| view.primary().filter(|id| *id != node)).await?;
                }
                self.change_replicas(|replicas| replicas - &[node].into()).await?;
                self.probe_until(Goal::Stored, change).await.map_err(unfinished)
            }
        }
    }

    /// Refuses a removal after which `Copies::All` could never succeed.
    pub(super) fn check_remaining(&self, removed: NodeId) -> Result<(), RequestError> {
        let needed = self.config.min_in_sync;
        if let Some(roles) = &self.view.borrow().roles
            && roles.replicas.contains(&removed)
            && roles.replicas.len() <= needed
        {
            let reason = format!("`min_in_sync` needs {needed} replicas: add another one first");
            return Err(RequestError::refused(reason));
        }
        Ok(())
    }

    async fn probe_until(&self, goal: Goal, change: &Change) -> Result<(), RequestError> {
        let runtime = self.running.runtime();
        let deadline = runtime.now() + self.config.append_timeout;
        while let Some(obstacle) = self.probe(goal, change.clone()).await? {
            if runtime.now() >= deadline {
                return Err(RequestError::refused(format!("{obstacle}; {}", self.status())));
            }
            runtime.sleep(PROBE_INTERVAL).await;
        }
        Ok(())
    }

    /// Takes one step toward `goal`, and returns why it is not reached yet.
    async fn probe(&self, goal: Goal, change: Change) -> Result<Option<String>, RequestError> {
        let connected = self.running.status().connected;
        let step = self.command(move |core, callers, _| {
            if let Some(reason) = core.refusal(&change) {
                return Err(RequestError::refused(reason));
            }
            callers.set_change(core, Some(change.clone()));

            // A member whose disk is not named in the roster loses its vote until it has heard from
            // all others, so wait for the answer of each one that runs.
            let silent = core.probe(&change);
            if let Some(node) = silent.intersection(&connected).next() {
                return Ok(Some(format!("{node} does not answer: see its status")));
            }
            if let Change::Add { node, address } = &change
                && silent.contains(node)
            {
                return Ok(Some(format!("{node} does not answer at {address}: {START_NEW_NODE}")));
            }
            if !core.has_quorum(&change) {
                return Ok(Some(NO_QUORUM.to_owned()));
            }
            if goal == Goal::Stored && !core.has_applied(&change) {
                core.propose_change(&change);
                return Ok(Some("a majority of the present members must agree".to_owned()));
            }
            Ok(None)
        });
        step.await?
    }
}

const NO_QUORUM: &str = "too few nodes answer: start or remove dead members first";
