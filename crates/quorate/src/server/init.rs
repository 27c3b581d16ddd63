//! Founds a cluster at the request of an operator. `founding.rs` has the rules.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_core::Timer as _;

use super::admin::{AdminError, Request};
use super::backup::Archive;
use super::founding::{Obstacle, invited_by};
use super::{Host, Shared};

/// The outcome of an `init` that has not failed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a cluster is new, or it is not")]
pub enum Init {
    /// This call has founded the cluster.
    Founded,
    /// The cluster existed before, and nothing has changed.
    Existed,
}

impl Host {
    /// Founds a cluster, whose first members are the [`peers`](crate::Config::peers). All of them
    /// must run on empty directories. `quorate init` does the same.
    ///
    /// Call this once in the life of a cluster, as a command of its operator, and **never at each
    /// start**. Hosts whose volumes are not mounted would otherwise found an empty cluster, and
    /// accept writes. A repeat is harmless, also at another host or at the same time.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if a first member does not answer within 5 s, has other peers, or has data
    /// that belongs to no cluster yet. Also if the [place for backups](crate::Config::backup) has
    /// some, which may belong to a cluster that has lost its volumes. Nothing has changed then. If
    /// a disk or a connection fails later, the cluster may exist, and a repeat tells you so.
    #[doc(alias = "bootstrap", alias = "found")]
    pub async fn init(&self) -> Result<Init, AdminError> {
        self.shared.init(false).await.map_err(AdminError::failed)
    }

    /// Like [`init`](Self::init), although the place for backups has some. The new cluster leaves
    /// those alone.
    ///
    /// # Errors
    ///
    /// As for `init`.
    pub async fn force_init(&self) -> Result<Init, AdminError> {
        self.shared.init(true).await.map_err(AdminError::failed)
    }
}

/// What a survey of the first members has shown.
#[derive(PartialEq)]
enum FirstMembers {
    AllEmpty,
    HaveCluster,
}

impl Shared {
    /// Asks the lowest first member to found the cluster, so that two operators found only one.
    pub(super) async fn init(self: &Arc<Self>, is_forced: bool) -> Result<Init, String> {
        if self.wait_for_first_members().await? == FirstMembers::HaveCluster {
            self.wait_until_joined().await;
            return Ok(Init::Existed);
        }

        if !is_forced && self.context.config.backup.is_some() {
            let names = self.with_archive(Archive::list).await;
            let names = names.map_err(|error| format!("cannot list the backups: {error}"))?;
            if let Some(last) = names.last() {
                return Err(format!(
                    "the place for backups has {last}: run `quorate restore`, or use force to \
                     found an empty cluster"
                ));
            }
        }

        let lowest = *self.context.config.peers.keys().next().expect("the settings were checked");
        let outcome = self.call(lowest, &Request::Found, FOUND_WITHIN).await?;
        self.wait_until_joined().await;
        Ok(outcome)
    }

    /// Draws and stores the identity of a new cluster. Only the lowest first member may do this.
    pub(super) async fn found(self: &Arc<Self>) -> Result<Init, String> {
        let config = &self.context.config;
        if config.peers.keys().next() != Some(&config.node) {
            return Err(format!("{} has other peers: list the same at all hosts", config.node));
        }
        if self.wait_for_first_members().await? == FirstMembers::HaveCluster {
            return Ok(Init::Existed);
        }

        let identity = self.context.runtime.random().max(1);
        let first_members = self.context.configured_hosts();
        let stored = self.edit_catalog(move |catalog| {
            // Another operator may have been faster.
            if catalog.identity.is_none() {
                catalog.found_with(identity, &first_members);
            }
        });
        let failed = |error| format!("{} cannot store the new identity: {error}", config.node);
        stored.await.map_err(failed)?;

        let is_own = self.context.identity() == Some(identity);
        Ok(if is_own { Init::Founded } else { Init::Existed })
    }

    /// Fails unless all first members run, and are empty.
    pub(super) async fn check_all_empty(self: &Arc<Self>) -> Result<(), String> {
        match self.wait_for_first_members().await? {
            FirstMembers::AllEmpty => Ok(()),
            FirstMembers::HaveCluster => {
                Err("the cluster exists: to replace its data, start all hosts on empty directories"
                    .to_owned())
            }
        }
    }

    /// Waits briefly for silent hosts, because a script calls `init` right after it has started
    /// them.
    async fn wait_for_first_members(self: &Arc<Self>) -> Result<FirstMembers, String> {
        let runtime = &self.context.runtime;
        let deadline = runtime.now() + START_WITHIN;
        loop {
            self.ask_all().await;
            match self.view().check_founding() {
                Ok(()) => return Ok(FirstMembers::AllEmpty),
                Err(Obstacle::AlreadyMember(_)) => return Ok(FirstMembers::HaveCluster),
                Err(Obstacle::Other(reason)) => return Err(reason),
                // An invitation may come from the `init` of another operator, since the last
                // survey.
                Err(Obstacle::Silent(_) | Obstacle::Invited(_)) if runtime.now() < deadline => {}
                Err(Obstacle::Invited(caller)) => return Err(invited_by(caller)),
                Err(Obstacle::Silent(_)) => {
                    let silent = self.surveyor.unreachable().into_iter();
                    let reasons =
                        Vec::from_iter(silent.map(|(node, why)| format!("{node}: {why}")));
                    return Err(format!("all first members must run: {}", reasons.join("; ")));
                }
            }
            runtime.sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits briefly until every host that answers has stored the identity.
    async fn wait_until_joined(self: &Arc<Self>) {
        let runtime = &self.context.runtime;
        let joined = async {
            loop {
                self.ask_all().await;
                if self.view().surveys().all(|survey| survey.catalog.identity.is_some()) {
                    return;
                }
                runtime.sleep(POLL_INTERVAL).await;
            }
        };
        runtime.within(JOIN_WITHIN, joined).await;
    }

    async fn ask_all(self: &Arc<Self>) {
        join_all(self.peers().into_iter().map(|peer| self.reach(peer))).await;
        self.reconcile().await;
    }
}

/// The time for all first members to answer.
const START_WITHIN: Duration = Duration::from_secs(5);

/// How long `init` waits for the hosts to store the identity. They do so later without it.
const JOIN_WITHIN: Duration = Duration::from_secs(5);

/// Enough for `START_WITHIN`, one more survey, and a write.
const FOUND_WITHIN: Duration = Duration::from_secs(20);

const POLL_INTERVAL: Duration = Duration::from_millis(20);
