//! Changes of members. A request only writes the record, and then watches.
//!
//! ```text
//! steps      move a host from one stage to the next; any voter continues an unfinished change
//! losses     find out what would be lost with a draining host
//! converge   change the members of each part toward the record
//! declared   add and remove hosts until their number is that of the settings
//! of_part    record the changes that an application makes through the handle of one part
//! ```

mod converge;
mod declared;
mod losses;
mod of_part;
mod steps;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::{NodeId, Timer as _};

use self::steps::Progress;
use super::admin::{AdminError, Selection};
use super::bootstrap::{Survey, list};
use super::record::{Addition, Record, Removal, Role, Wish, describe};
use super::tunnel::check_address;
use super::{Host, MemberChange, Members, Shared};

pub(super) use self::losses::{Inquiry, Statement};
pub(crate) use self::of_part::PartChange;

impl Host {
    /// Adds the running host `node` to the cluster and its parts, and waits until it has caught up.
    /// Returns a line for each part. This also changes the address of a host, makes a reader a
    /// voter, and cancels the removal of a host that still drains.
    ///
    /// The hosts store the request first, and finish it even if this call or this host ends. Parts
    /// with fixed members, and those that are [limited](crate::host::PartConfig::members) to some
    /// hosts, do not change. A backup has no addresses, so add the host to the settings too.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if `node` does not answer at `address`, or no majority of the hosts does.
    /// Nothing has changed then. It also fails after 20 s in which something blocks the host, such
    /// as a part that it lacks. The host then stays joining, until that is fixed or it is removed.
    pub async fn add(&self, node: NodeId, address: impl ToString) -> Result<String, AdminError> {
        self.add_as(Role::Voter, node, address.to_string()).await
    }

    /// Like [`add`](Self::add), for a host that does not vote, or turns a voter into one. It gets
    /// the data of each `Node`, `ConsistentCore`, `WorkQueue` and `Replicated`. The other kinds of
    /// part have no readers, and stay as they are.
    ///
    /// # Errors
    ///
    /// As for [`add`](Self::add).
    #[doc(alias = "learner", alias = "observer", alias = "non-voter")]
    pub async fn add_reader(
        &self,
        node: NodeId,
        address: impl ToString,
    ) -> Result<String, AdminError> {
        self.add_as(Role::Reader, node, address.to_string()).await
    }

    /// Removes a host from all parts, and then from the cluster. Returns a line for each part.
    ///
    /// The host first *drains*: it takes no more work of which it would have the only copy, and
    /// hands over what it can. It leaves once nothing would be lost with it. The hosts finish this
    /// even if this call or this host ends.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if a loss remains after 20 s, such as an open saga, or a part that cannot be
    /// checked because a host is down. The host then takes work again, and nothing has changed. If
    /// something blocks the removal later, the error says so, and the removal continues.
    pub async fn remove(&self, node: NodeId) -> Result<String, AdminError> {
        self.change(MemberChange::Remove { node, is_forced: false }).await
    }

    /// Like [`remove`](Self::remove), and gives up the data that only this host has. The result and
    /// [`HostStatus::losses`](crate::host::HostStatus::losses) name that data.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if no majority of the hosts answers, or a part cannot do without the host.
    pub async fn force_remove(&self, node: NodeId) -> Result<String, AdminError> {
        self.change(MemberChange::Remove { node, is_forced: true }).await
    }

    /// Retires the part `name`, which no program opens any more. Removals and backups then ignore
    /// it, and its directories can be deleted. The name cannot be used again.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the cluster has no such part, a host still runs it, or no majority of the
    /// hosts answers.
    pub async fn retire(&self, name: &str) -> Result<(), AdminError> {
        self.shared.retire(name).await.map_err(AdminError::failed)
    }

    async fn add_as(
        &self,
        role: Role,
        node: NodeId,
        address: String,
    ) -> Result<String, AdminError> {
        let change = MemberChange::Add { node, address };
        self.shared.change(change, role, &Selection::default()).await.map_err(AdminError::failed)
    }

    async fn change(&self, change: MemberChange) -> Result<String, AdminError> {
        let all = Selection::default();
        self.shared.change(change, Role::Voter, &all).await.map_err(AdminError::failed)
    }
}

impl Shared {
    /// Records a change of the selected parts, waits for its end, and returns the report. `role`
    /// applies to an addition.
    pub(super) async fn change(
        self: &Arc<Self>,
        mut change: MemberChange,
        role: Role,
        selection: &Selection,
    ) -> Result<String, String> {
        self.open_changes.fetch_add(1, Ordering::Relaxed);
        let _open = scopeguard::guard((), |()| {
            self.open_changes.fetch_sub(1, Ordering::Relaxed);
        });

        let is_forced = matches!(change, MemberChange::Remove { is_forced: true, .. });
        if self.context.config.declared.is_some() && !is_forced {
            return Err(declared::EDIT_REPLICAS.to_owned());
        }
        if let MemberChange::Add { node, address } = &mut change {
            *address = self.wait_for_new_host(*node, address.trim()).await?;
        }
        if let Some(outcome) = self.delegate(&change, selection).await {
            return outcome;
        }
        self.check_selection(selection).await?;

        let node = change.node();
        let parts = selection.parts.clone();
        let record = match change {
            MemberChange::Add { address, .. } => {
                self.add(&Addition { node, address, role, parts }).await?
            }
            MemberChange::Remove { is_forced: false, .. } => {
                self.remove(node, Removal::Safe, &parts).await?
            }
            MemberChange::Remove { .. } => self.remove(node, Removal::Forced, &parts).await?,
        };
        Ok(self.report(&record, node, selection))
    }

    pub(super) async fn retire(self: &Arc<Self>, name: &str) -> Result<(), String> {
        let statuses = self.statuses().await;
        let catalog = self.context.catalog.lock().clone();
        if !catalog.record().retired.contains(name) {
            Selection::of(&[name]).check(catalog.names())?;
        }
        if let Some((node, _)) = statuses.of_part(name).next() {
            return Err(format!("{node} runs `{name}`: first roll out a program without it"));
        }

        let retire = |record: &mut Record| {
            record.places.retain(|(part, _), _| part != name);
            record.retired.insert(name.to_owned());
            Ok(())
        };
        self.update(retire).await.map(drop)
    }

    async fn add(self: &Arc<Self>, addition: &Addition) -> Result<Record, String> {
        let node = addition.node;
        let add = |record: &mut Record| {
            let voters = record.voters();
            record.add(addition)?;
            if record.voters() == voters { Ok(()) } else { self.check_majority_of(record) }
        };
        let address = addition.address.clone();
        self.with_candidate(node, address, self.update(add)).await?;

        let record = self.watch(node).await.map_err(|obstacle| {
            format!("{node} is still joining, until it is ready or you remove it: {obstacle}")
        })?;
        if record.is_draining(node) {
            return Err(format!("another request has removed {node} meanwhile"));
        }
        Ok(record)
    }

    /// Removes `node` from the cluster, or only from the named `parts`.
    async fn remove(
        self: &Arc<Self>,
        node: NodeId,
        removal: Removal,
        parts: &BTreeSet<String>,
    ) -> Result<Record, String> {
        if !parts.is_empty() {
            return self.remove_from_parts(node, removal, parts).await;
        }
        self.update(|record| record.drain(node, removal)).await?;

        let outcome = self.watch(node).await;
        let record = match &outcome {
            Ok(record) => record.clone(),
            Err(_) => {
                let stay = |record: &mut Record| {
                    record.stay(node, removal);
                    Ok(())
                };
                self.update(stay).await?
            }
        };

        match outcome {
            _ if record.has_removed(node) => Ok(record),
            Ok(_) => Err(format!("another request has canceled the removal of {node}")),
            Err(obstacle) if record.is_draining(node) => {
                Err(format!("the removal of {node} continues once this is fixed: {obstacle}"))
            }
            Err(obstacle) => Err(format!("{node} stays, and nothing has changed: {obstacle}")),
        }
    }

    async fn remove_from_parts(
        self: &Arc<Self>,
        node: NodeId,
        removal: Removal,
        parts: &BTreeSet<String>,
    ) -> Result<Record, String> {
        // Such a removal has no stage in which it can be canceled, so check before it begins.
        for name in parts {
            let checked = self.wait_until_dispensable(node, name, removal).await;
            checked
                .map_err(|obstacle| format!("{node} stays, and nothing has changed: {obstacle}"))?;
        }

        let leave = |record: &mut Record| {
            if !record.lists(node) {
                return Err(format!("{node} is not a host"));
            }
            for name in parts {
                record.leave_part(name, node, removal);
            }
            Ok(())
        };
        self.update(leave).await?;
        self.watch(node).await.map_err(|obstacle| {
            format!("the removal of {node} continues once this is fixed: {obstacle}")
        })
    }

    /// Waits until the part `name` can do without `node`. Fails with an objection that has lasted.
    async fn wait_until_dispensable(
        self: &Arc<Self>,
        node: NodeId,
        name: &str,
        removal: Removal,
    ) -> Result<(), String> {
        let runtime = &self.context.runtime;
        let deadline = runtime.now() + BLOCKED_WITHIN;
        loop {
            let record = self.read_record().await?;
            let has_begun =
                matches!(record.wish_of(name, node), Some(Wish::Leaving(_) | Wish::Gone));
            if has_begun || !record.lists(node) {
                return Ok(());
            }
            match self.find_losses(&record, node, Some(name)).await.check(removal) {
                Ok(()) => return Ok(()),
                Err(it) if it.is_final || runtime.now() >= deadline => return Err(it.text),
                Err(_) => runtime.sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Waits until `node` has no unfinished change. Fails with an obstacle that has lasted.
    async fn watch(self: &Arc<Self>, node: NodeId) -> Result<Record, String> {
        let runtime = &self.context.runtime;
        let mut deadline = runtime.now() + BLOCKED_WITHIN;
        loop {
            match self.advance(node).await {
                Progress::Done(record) => return Ok(record),
                Progress::Moved => continue,
                Progress::Working(_) => deadline = runtime.now() + BLOCKED_WITHIN,
                Progress::Blocked(_) if runtime.now() < deadline => {}
                Progress::Blocked(obstacle) | Progress::Refused(obstacle) => return Err(obstacle),
            }
            runtime.sleep(POLL_INTERVAL).await;
        }
    }

    /// Like `update_record`, with a text as the error.
    async fn update(
        self: &Arc<Self>,
        edit: impl FnMut(&mut Record) -> Result<(), String> + Send,
    ) -> Result<Record, String> {
        use quorate_core::RequestError::{NotReady, Refused};

        self.update_record(edit).await.map_err(|error| match error {
            Refused { reason } | NotReady { reason } => reason,
            other => other.to_string(),
        })
    }

    /// Fails unless a majority of the voters of `record` answers.
    fn check_majority_of(&self, record: &Record) -> Result<(), String> {
        let view = self.view();
        let mut silent = record.voters();
        let voters = silent.len();
        for survey in view.surveys().filter(|survey| !survey.catalog.agreement.abstains) {
            silent.remove(&survey.node);
        }
        if 2 * silent.len() >= voters {
            return Err(format!("no majority would run: start or remove {}", list(&silent)));
        }
        Ok(())
    }

    async fn check_selection(self: &Arc<Self>, selection: &Selection) -> Result<(), String> {
        if selection.parts.is_empty() {
            return Ok(());
        }
        let statuses = self.statuses().await;
        selection.check(statuses.part_names())?;

        for name in &selection.parts {
            if statuses.of_part(name).any(|(_, part)| part.rule != Some(Members::Managed)) {
                return Err(format!("`{name}` has no members of its own to change: name no part"));
            }
        }
        Ok(())
    }

    /// Leaves the whole change to a custom part, if one takes it.
    async fn delegate(
        &self,
        change: &MemberChange,
        selection: &Selection,
    ) -> Option<Result<String, String>> {
        for attached in self.attached() {
            let Some(custom) = attached.operations.custom() else { continue };
            let Some(changing) = custom.change(change) else { continue };

            let name = attached.part.name();
            if !selection.parts.is_empty() {
                return Some(Err(format!("`{name}` changes all parts together: name no part")));
            }
            let is_member = matches!(change, MemberChange::Add { .. });
            let line = format!("{name}: {}\n", membership(change.node(), is_member));
            return Some(changing.await.map(|()| line));
        }
        None
    }

    /// Returns a line for each selected part of this host, and one for the losses.
    fn report(&self, record: &Record, node: NodeId, selection: &Selection) -> String {
        let is_listed = record.lists(node);
        let mut report = String::new();
        for part in self.attached().into_iter().map(|attached| attached.part) {
            let outcome = match part.0.kind.members {
                _ if !selection.includes(part.name()) => continue,
                Members::Managed => {
                    membership(node, matches!(part.wish_in(record, node), Some(Wish::In(_))))
                }
                Members::Fixed => format!("its members are fixed as {}", list(part.members())),
                Members::AllHosts | Members::Stateless => membership(node, is_listed),
                Members::Local => "each host has its own".to_owned(),
            };
            report += &format!("{}: {outcome}\n", part.name());
        }

        let losses = record.hosts.get(&node).map(|entry| &entry.losses);
        if let Some(losses) = losses.filter(|losses| !is_listed && !losses.is_empty()) {
            report += &format!("given up: {}\n", describe(losses));
        }
        report
    }

    /// Returns the address to store, once `node` answers there. A script asks for the change right
    /// after it has started the host. With a mistyped address, it would never arrive.
    async fn wait_for_new_host(&self, node: NodeId, address: &str) -> Result<String, String> {
        let context = &self.context;
        let address = if context.has_user_transport {
            node.to_string()
        } else {
            check_address(address).map_err(|reason| format!("the address is wrong: {reason}"))?;
            address.to_owned()
        };
        let is_new_address = !context.addresses_of(node).contains(&address);
        if node == context.config.node && !is_new_address {
            return Ok(address);
        }

        let deadline = context.runtime.now() + START_WITHIN;
        let answer = loop {
            match self.ask_at(node, &address).await {
                Ok(answer) => break answer,
                Err(reason) if context.runtime.now() >= deadline => {
                    return Err(format!("start {node} at {address} first: {reason}"));
                }
                Err(_) => context.runtime.sleep(POLL_INTERVAL).await,
            }
        };

        let is_member = |it: &Survey| it.node == node && it.catalog.record().lists(node);
        if is_new_address && !is_member(&answer) && self.view().surveys().any(is_member) {
            return Err(format!(
                "another process runs as {node}: give the new host an id of its own, or stop that \
                 process to replace it"
            ));
        }
        Ok(address)
    }
}

fn membership(node: NodeId, is_member: bool) -> String {
    format!("{node} is {} member", if is_member { "a" } else { "not a" })
}

/// Enough for a host to open its port. A mistyped address costs this time.
const START_WITHIN: Duration = Duration::from_secs(5);

/// Enough for a restart, an election, or the end of short sagas and transactions.
const BLOCKED_WITHIN: Duration = Duration::from_secs(20);

const POLL_INTERVAL: Duration = Duration::from_millis(100);
