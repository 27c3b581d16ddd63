//! Records the changes that an application makes through the handle of one part.
//!
//! The handle applies such a change itself, so that the caller gets the errors of its protocol. The
//! record has the wish beforehand, so the hosts finish the change if the caller dies.

use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use quorate_core::{Certainty, NodeId, RequestError, Runtime as _};

use super::POLL_INTERVAL;
use super::steps::Progress;
use crate::server::record::{Addition, Record, Removal, Role, Stage, Wish};
use crate::server::{Part, Shared};

/// A change of the members of one part.
#[derive(Clone, Debug)]
pub(crate) enum PartChange {
    Add { node: NodeId, address: String, role: Role },
    Remove { node: NodeId, removal: Removal },
}

/// The record before and after a change was written to it.
struct Begun {
    former: Record,
    recorded: Record,
}

impl Part {
    /// Records `change`, and then runs `changing`, which applies it to the part. If that fails
    /// without an effect, the record is set back. `convert` wraps the errors of the record.
    pub(crate) async fn record_change<E: Certainty>(
        &self,
        change: PartChange,
        changing: impl Future<Output = Result<(), E>>,
        convert: impl Fn(RequestError) -> E,
    ) -> Result<(), E> {
        self.wait_for_release().await.map_err(|reason| convert(RequestError::not_ready(reason)))?;
        let begun = self.begin_change(change.clone()).await;
        let begun = begun.unwrap_or(Err(RequestError::Stopped)).map_err(convert)?;

        let outcome = changing.await;
        match &outcome {
            Ok(()) => _ = self.end_change(change, None).await,
            Err(error) if error.is_definite() => _ = self.end_change(change, Some(begun)).await,
            Err(_) => {}
        }
        outcome
    }

    /// Makes the peers in the settings the only hosts, without asking any of them.
    #[cfg_attr(not(feature = "replication"), expect(dead_code, reason = "it has no other user"))]
    pub(crate) async fn replace_hosts(&self) -> Result<(), String> {
        let host = self.shared().ok_or("the host has stopped")?;
        let peers = host.context.configured_hosts();
        let new_identity = self.runtime().random().max(1);
        let node = self.node();

        let edited = host.edit_catalog(move |catalog| {
            catalog.found(catalog.identity.unwrap_or(new_identity));
            catalog.agreement.overrule(|record| {
                record.places.clear();
                record
                    .hosts
                    .retain(|host, it| it.stage < Stage::Leaving || !peers.contains_key(host));
                for gone in record.listed().iter().filter(|host| !peers.contains_key(host)) {
                    record.finish_removal(*gone);
                }
                record.insert_founders(&peers, true);
                record.recover(node, true);
            });
        });
        edited.await.map_err(|error| format!("cannot store the hosts: {error}"))
    }

    fn begin_change(&self, change: PartChange) -> oneshot::Receiver<Result<Begun, RequestError>> {
        let part = self.clone();
        self.on_host(move |host| async move {
            let mut former = None;
            let update = host.update_record(|record| {
                former.get_or_insert_with(|| record.clone());
                part.edit(record, &change)
            });
            let recorded = match &change {
                PartChange::Add { node, address, .. } => {
                    host.with_candidate(*node, address.clone(), update).await?
                }
                PartChange::Remove { .. } => update.await?,
            };

            if recorded.incarnation_of(part.name(), change.node()) > 0 {
                // A host that still runs on its old files must stop them before the part dials it.
                host.exchange_with(change.node()).await;
            }
            Ok(Begun { former: former.unwrap_or_default(), recorded })
        })
    }

    fn end_change(&self, change: PartChange, refused: Option<Begun>) -> oneshot::Receiver<()> {
        let name = self.name().to_owned();
        self.on_host(move |host| async move {
            match refused {
                Some(begun) => host.undo(&name, change.node(), &begun).await,
                None => host.finish(&name, &change).await,
            }
        })
    }

    /// Runs `work` in a task, which finishes even if the caller drops its future or the part ends.
    fn on_host<F: Future<Output: Send + 'static> + Send + 'static>(
        &self,
        work: impl FnOnce(Arc<Shared>) -> F,
    ) -> oneshot::Receiver<F::Output> {
        let (sender, outcome) = oneshot::channel();
        if let Some(working) = self.shared().map(work) {
            self.runtime().spawn(async move { _ = sender.send(working.await) });
        }
        outcome
    }

    fn edit(&self, record: &mut Record, change: &PartChange) -> Result<(), String> {
        match change.clone() {
            PartChange::Add { node, mut address, role } => {
                if self.0.host.has_user_transport {
                    address = node.to_string();
                }
                let parts = [self.name().to_owned()].into();
                record.add(&Addition { node, address, role, parts })
            }
            // The part explains the removal of a node that is no host.
            PartChange::Remove { node, .. } if !record.lists(node) => Ok(()),
            PartChange::Remove { node, removal } => {
                record.leave_part(self.name(), node, removal);
                Ok(())
            }
        }
    }
}

impl PartChange {
    const fn node(&self) -> NodeId {
        let (Self::Add { node, .. } | Self::Remove { node, .. }) = self;
        *node
    }
}

impl Shared {
    /// Returns whether the cluster has no stored part but `name`, whose members are then its hosts.
    pub(super) fn is_sole_part(&self, name: &str) -> bool {
        self.context.catalog.lock().parts.keys().all(|key| key == name)
    }

    /// Sets the entries of `node` back, unless they have changed again.
    async fn undo(self: &Arc<Self>, name: &str, node: NodeId, begun: &Begun) {
        let Begun { former, recorded } = begun;
        let undo = |record: &mut Record| {
            if record.place_of(name, node) != recorded.place_of(name, node) {
                return Ok(());
            }
            let key = (name.to_owned(), node);
            match former.places.get(&key) {
                Some(place) => record.places.insert(key, *place),
                None => record.places.remove(&key),
            };

            if record.hosts.get(&node) == recorded.hosts.get(&node) {
                match former.hosts.get(&node) {
                    Some(entry) => record.hosts.insert(node, entry.clone()),
                    None => record.hosts.remove(&node),
                };
            }
            Ok(())
        };
        // After a failure, the status shows the wish, and why the part refuses it.
        _ = self.update_record(undo).await;
    }

    /// Takes the last steps at once, because the caller may stop a host next. After a failure, the
    /// voters take them.
    async fn finish(self: &Arc<Self>, name: &str, change: &PartChange) {
        let is_sole_part = self.is_sole_part(name);
        let finish = |record: &mut Record| match *change {
            PartChange::Add { node, role, .. } => {
                let is_wanted = record.wish_of(name, node) == Some(Wish::In(role));
                if is_sole_part && is_wanted { record.set_role(node, role) } else { Ok(()) }
            }
            PartChange::Remove { node, .. } => {
                if record.stage_of(node) != Some(Stage::Leaving) {
                    record.finish_leaving_part(name, node, is_sole_part);
                }
                Ok(())
            }
        };
        let Ok(record) = self.update_record(finish).await else { return };

        let node = change.node();
        let is_new_voter = matches!(change, PartChange::Add { role: Role::Voter, .. })
            && record.stage_of(node) == Some(Stage::Joining);
        let runtime = &self.context.runtime;
        let joining = async {
            while is_new_voter && !matches!(self.advance(node).await, Progress::Done(_)) {
                if !self.view().answers.contains_key(&node) {
                    return;
                }
                runtime.sleep(POLL_INTERVAL).await;
            }
        };
        runtime.within(JOIN_WITHIN, joining).await;
    }
}

/// Enough for a host that has the data to report that it is ready.
const JOIN_WITHIN: Duration = Duration::from_secs(5);
