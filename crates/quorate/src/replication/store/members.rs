//! Adds and removes the members of a running store. `plan.rs` decides each step, and
//! `agreement.rs` commits it.

use std::collections::BTreeSet;

use quorate_core::{NodeId, RequestError, Timer as _};

use super::Store;
use super::agreement::Setback;
use super::plan::{Goal, Step};
use crate::replication::change::{self, Change, PROBE_INTERVAL, unfinished};
use crate::server::{PartChange, Removal};

impl Store {
    /// Adds a running node, and waits until it has all keys. Call it at any member, while all
    /// members run. Requests continue meanwhile, and need their copies among both the present and
    /// the future members.
    ///
    /// Start the node on an empty directory, with all members and itself as its peers. The members
    /// store its address, so they need no restart.
    ///
    /// Start a member that has lost its directory in the same way.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] for an address that cannot be
    /// used, a node of another store, or a 65th member. The same unless the node answers at
    /// `address`, all members answer, and other changes have finished. Nothing has changed then.
    ///
    /// `Unknown` after five times `request_timeout`, as for the copy of a large store. The members
    /// then finish the change by themselves, as they do if the future is dropped. Repeat the call
    /// to wait for that, or undo it with `remove_member`.
    ///
    /// # Examples
    ///
    /// Node 4 replaces node 3:
    ///
    /// ```rust,no_run
    /// use quorate::NodeId;
    /// use quorate::host::Config;
    /// use quorate::replication::Store;
    ///
    /// async fn replace(member: &Store) -> Result<Store, Box<dyn std::error::Error>> {
    ///     let peers = [1, 2, 3, 4].map(|n| (NodeId(n), format!("127.0.0.1:710{n}")));
    ///     let fourth = Store::start(Config::new(NodeId(4), "store/4", peers)).await?;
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
        self.record_change(Goal { change, is_expulsion: false }).await
    }

    /// Removes a running member, once the others have copied its keys. Call it at another member,
    /// and switch the node off once the call has succeeded. It can be added again after a restart,
    /// which sets its files aside.
    ///
    /// A node whose addition is unfinished need not run, if a majority remains without it. For
    /// other dead members, see [`expel_member`](Self::expel_member).
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] for this node or an unknown one. The
    /// same unless all members answer, and other changes have finished. `Unknown` as for
    /// [`add_member`](Self::add_member): repeat the call.
    #[doc(alias = "decommission")]
    pub async fn remove_member(&self, node: NodeId) -> Result<(), RequestError> {
        self.record_change(Goal { change: Change::Remove(node), is_expulsion: false }).await
    }

    /// Removes a dead member, also during another change. **Writes that only this node has
    /// are lost**, as those with [`Copies::One`](quorate_replication::Copies::One) may be. Quorum
    /// writes are kept.
    ///
    /// Keep the node switched off. If it returns, it accepts such writes until it reaches a member.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] for an unknown node or one that answers.
    /// The same unless a majority answers, so one of two members cannot be expelled: start a node
    /// with its id on an empty directory instead.
    ///
    /// `Unknown` as for [`add_member`](Self::add_member), and while another member is dead: start
    /// or expel that one too.
    #[doc(alias = "removenode")]
    pub async fn expel_member(&self, node: NodeId) -> Result<(), RequestError> {
        self.record_change(Goal { change: Change::Remove(node), is_expulsion: true }).await
    }

    /// Returns the members, as far as this node knows them. Joining and leaving ones are included.
    #[must_use]
    pub fn members(&self) -> BTreeSet<NodeId> {
        self.view.borrow().members.clone()
    }

    async fn record_change(&self, goal: Goal) -> Result<(), RequestError> {
        let removal = if goal.is_expulsion { Removal::Forced } else { Removal::Safe };
        self.change(Some(goal.change.to_record(removal)), goal).await
    }

    pub(super) async fn change(
        &self,
        to_record: Option<PartChange>,
        goal: Goal,
    ) -> Result<(), RequestError> {
        change::run_detached(&self.running, &self.changing, to_record, |running| {
            let store = Self { running, ..self.clone() };
            async move {
                let mut has_begun = false;
                let outcome = store.run_change(&goal, &mut has_begun).await;
                _ = store.running.post(|core, callers, _| callers.peers.set_pending(core, None));
                if has_begun { outcome.map_err(unfinished) } else { outcome }
            }
        })
        .await
    }

    async fn run_change(&self, goal: &Goal, has_begun: &mut bool) -> Result<(), RequestError> {
        let runtime = self.running.runtime();
        let deadline = runtime.now() + self.settings.request_timeout * TIMEOUTS_PER_CHANGE;
        loop {
            let began_at = runtime.now();
            let obstacle = match self.take_step(goal, has_begun).await {
                Ok(()) => return Ok(()),
                Err(Setback::Fatal(error)) => return Err(error),
                Err(Setback::Obstacle(obstacle)) => obstacle,
                Err(Setback::Contended) => {
                    self.give_way(runtime.now() - began_at).await;
                    "another member is making a change: repeat the call".to_owned()
                }
            };

            if runtime.now() >= deadline {
                let status = self.status().await.map_err(|_| RequestError::Stopped)?;
                return Err(RequestError::refused(format!("{obstacle}; {status}")));
            }
            runtime.sleep(PROBE_INTERVAL).await;
        }
    }

    /// Succeeds once `goal` is reached. Sets `has_begun` as soon as the change may take effect.
    async fn take_step(&self, goal: &Goal, has_begun: &mut bool) -> Result<(), Setback> {
        // This node may have an outdated layout. Without a quorum, that still shows most mistakes.
        let advanced = self.advance().await;
        if matches!(advanced, Err(Setback::Contended)) {
            return advanced;
        }
        // A recovery is confirmed only once each member has answered, or has been expelled.
        let is_survivor = self.running.environment().part().is_recovering_survivor();
        if advanced.is_err() && goal.is_expulsion && is_survivor {
            let goal = goal.clone();
            self.running
                .with(move |core, callers, now| goal.overrule(core, &mut callers.peers, now))
                .await??;
        }

        let step = self.plan(goal).await?;
        *has_begun |= matches!(step, Step::Copying | Step::Done { .. });
        advanced?;

        match step {
            Step::Blocked(obstacle) => return Err(Setback::Obstacle(obstacle)),
            // The caller may switch a node off next. A write shows that a quorum has stored the
            // layout, and so no longer needs that node.
            Step::Done { version } => return self.prepare(version).await.map(drop),
            Step::Copying => {}
            Step::Propose { version, next } => {
                self.probe(goal).await?;
                let ballot = self.prepare(version).await?;
                *has_begun = true;
                self.choose(ballot, *next).await?;
            }
        }
        Err(Setback::Obstacle("the members are copying the keys: repeat the call".to_owned()))
    }

    /// Checks that the nodes which the change needs stay connected.
    async fn probe(&self, goal: &Goal) -> Result<(), Setback> {
        // A node that refuses this one is connected for a moment after each attempt.
        for _ in 0..STEADY_PROBES {
            self.running.runtime().sleep(PROBE_INTERVAL).await;
            if let Step::Blocked(obstacle) = self.plan(goal).await? {
                return Err(Setback::Obstacle(obstacle));
            }
        }
        Ok(())
    }

    async fn plan(&self, goal: &Goal) -> Result<Step, Setback> {
        let goal = goal.clone();
        self.running.with(move |core, callers, _| goal.plan(core, &mut callers.peers)).await?
    }
}

/// A change takes up to three choices, new connections and a copy.
const TIMEOUTS_PER_CHANGE: u32 = 5;

/// Together, these probes outlast a round trip between continents.
const STEADY_PROBES: usize = 5;
