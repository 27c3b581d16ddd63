//! Lets a host take its identity and its peers from its main part.
//!
//! `HostConfig::main_part` describes the behavior. The members of the part can change without the
//! host, for example through a request of the application's own protocol. The host therefore polls
//! the part, and stores nothing that could contradict it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::NodeId;

use super::{Part, Shared};

/// The cluster of a main part, as its protocol knows it at this host.
#[doc(hidden)]
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "made by the families")]
pub struct Roster {
    /// `None` until the part has bootstrapped or joined a cluster.
    pub identity: Option<u64>,
    /// The address of each member. Empty until the part has learned them.
    pub members: BTreeMap<NodeId, String>,
}

/// The hosts of a cluster with a main part.
#[derive(Default)]
pub(super) struct MainPartHosts {
    /// The members of the main part. While this is empty, the `peers` of the settings apply.
    pub(super) members: BTreeMap<NodeId, String>,
    /// The hosts that this one is adding, and that may not be members yet.
    pub(super) joining: BTreeMap<NodeId, String>,
}

impl Shared {
    /// Follows the main part forever. Returns at once if the host has none.
    pub(super) async fn keep_following_main_part(self: Arc<Self>) {
        if self.context.config.main_part.is_none() {
            return;
        }
        loop {
            self.follow_main_part().await;

            let is_starting = self.context.catalog.lock().identity.is_none();
            let pause = if is_starting { INTERVAL_WITHOUT_IDENTITY } else { INTERVAL };
            self.context.runtime.sleep(pause).await;
        }
    }

    /// Copies the identity and the members of the main part, if it runs and is not held.
    pub(super) async fn follow_main_part(self: &Arc<Self>) {
        let Some(name) = &self.context.config.main_part else { return };
        let Ok(main) = self.running_part(name) else { return };
        let roster = self.context.runtime.within(ROSTER_WITHIN, main.operations.roster()).await;
        let Some(Some(Roster { identity, members })) = roster else {
            // The part hangs, or has stopped.
            return;
        };

        if self.context.catalog.lock().identity != identity {
            self.set_identity(identity).await;
        }
        self.context.set_warning("restore", self.why_main_part_waits(name));

        // A restored part begins alone, and needs the hosts of the settings to add the others.
        if !main.part.0.pending_members.lock().is_empty() {
            self.settle_pending_members(main.part, members.into_keys().collect()).await;
            return;
        }
        if self.context.main_part_hosts.lock().members == members {
            return;
        }
        self.context.main_part_hosts.lock().members = members;
        self.report_new_hosts();
        self.surveyor.ask_soon();
    }

    /// Returns why the part `name` finds no cluster, if it is the main part and a restore is the
    /// cause. The part itself would blame its settings or the network.
    pub(super) fn why_main_part_waits(&self, name: &str) -> Option<String> {
        let has_identity = self.context.catalog.lock().identity.is_some();
        if has_identity || !self.context.config.is_main_part(name) {
            return None;
        }
        self.running_part(name).ok()?;
        self.view().why_restore_stalls(name)
    }

    /// Leaves the pending members that Raft lists to Raft, which completes their addition. The host
    /// must not add them again, because the application may remove them.
    async fn settle_pending_members(&self, part: Part, listed: Vec<NodeId>) {
        let settled = self.write_exclusively(async move {
            for node in listed {
                part.remove_pending_member(node).await?;
            }
            Ok(())
        });
        // After an error, the next round tries again.
        _ = settled.await;
    }

    /// Counts `node` as a host until the returned guard is dropped.
    pub(super) fn admit_joining(&self, node: NodeId, address: &str) -> impl Sized + Send + use<> {
        self.context.main_part_hosts.lock().joining.insert(node, address.to_owned());
        self.report_new_hosts();

        scopeguard::guard(Arc::clone(&self.context), move |context| {
            context.main_part_hosts.lock().joining.remove(&node);
        })
    }
}

/// Short, because backups and membership changes need the identity.
const INTERVAL_WITHOUT_IDENTITY: Duration = Duration::from_millis(100);

/// A new member can reach the other parts at most this long after it has reached the main part.
const INTERVAL: Duration = Duration::from_secs(1);

/// A part that hangs must not keep its host from reporting that.
const ROSTER_WITHIN: Duration = Duration::from_secs(1);
