//! Opens a part in two steps, before and after its handle starts.
//!
//! `Host::open_part` reserves the name, inspects the directory, and chooses the members. The handle
//! then starts on the resulting `Part`, and `Opening::attach` registers it with the host. A part
//! without data starts *held*, without connections, until the rules in `bootstrap.rs` release it.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _, select};
use parking_lot::Mutex;
use quorate_core::{NodeId, Runtime as _};
use quorate_transport::directory::StartError;
use quorate_wal::data_dir::{Contents, DataDir, Place};
use scopeguard::ScopeGuard;
use tokio::sync::Notify;

use super::bootstrap::{Decision, Hold, View, list};
use super::catalog::key_of;
use super::context::{Context, failed};
use super::part::PartState;
use super::part_file::PartFile;
use super::preamble::check_part_name;
use super::restore::{
    Recovery, import_restored, is_restore_unconfirmed, is_restoring, mark_recovery,
};
use super::{Attached, Host, Kind, Members, Operations, Part, PartConfig};
use crate::server::config::check_name;

/// A part whose handle is starting. Dropping it frees the name.
#[doc(hidden)]
#[derive(Debug)]
pub struct Opening {
    part: Part,
    reservation: Reservation,
}

/// Keeps a name in `Registry::opening`, so that a part cannot be opened twice at once.
#[derive(Debug)]
struct Reservation {
    host: Host,
    name: String,
}

/// The content of the directory of a part.
enum Stored {
    Nothing,
    /// The part has started here, but was never released.
    Held(PartFile),
    /// The part has been released here, and may have acknowledged data.
    Active(PartFile),
    /// A standalone handle of release 0.1 has run here. The handle validates the data itself.
    Standalone,
}

#[doc(hidden)]
impl Host {
    /// Prepares the part `name`. A part that has ended can be opened again.
    pub fn open_part<'a>(
        &'a self,
        name: &'a str,
        kind: Kind,
    ) -> BoxFuture<'a, Result<Opening, StartError>> {
        self.open_part_of(name, kind, None)
    }

    /// Like `open_part`. With `founders`, the handle names the initial members itself.
    pub(crate) fn open_part_of<'a>(
        &'a self,
        name: &'a str,
        kind: Kind,
        founders: Option<BTreeSet<NodeId>>,
    ) -> BoxFuture<'a, Result<Opening, StartError>> {
        Box::pin(async move {
            check_part_name(name)?;
            check_name("protocol", &kind.name)?;
            let reservation = Reservation::take(self, name)?;

            let context = Arc::clone(&self.shared.context);
            let runtime = context.runtime.clone();
            let mut config = context.config.parts.get(name).cloned().unwrap_or_default();
            if founders.is_some() {
                config.members.clone_from(&founders);
            }

            // The checks below depend on what the peers know, and a host may have been added.
            self.shared.first_survey().await;
            let mut recovery = self.shared.recoveries.lock().take(name);

            // Two survivors would each continue as a cluster of their own.
            let view = self.shared.view();
            if recovery == Some(Recovery::Survivor)
                && let Some(other) = view.other_survivor(name)
            {
                let reason =
                    format!("{other} is also the survivor: name the same one at all hosts");
                return Err(refusal(name, reason));
            }

            // The note of a recovery may be older than the writes of these peers.
            if recovery == Some(Recovery::Survivor)
                && let Some(running) = view.running_majority(name)
            {
                recovery = None;
                let warning = format!(
                    "`{name}` was not recovered, because {} run it: to replace their data, stop \
                     them, and repeat `quorate recover`; otherwise restart this host",
                    list(&running)
                );
                context.set_warning("recovery", Some(warning));
            }

            if view.own.catalog.record().retired.contains(name) {
                return Err(refusal(name, "it was retired: take another name"));
            }
            if view.own.catalog.is_outdated(name, view.own.node) {
                self.renew_directory(name, recovery == Some(Recovery::Survivor)).await?;
            }

            let plan =
                Plan { context, name: name.to_owned(), kind, config, founders, view, recovery };
            let part = runtime.blocking(move || plan.prepare()).await;
            Ok(Opening { part: part.map_err(StartError::Thread)??, reservation })
        })
    }

    /// Sets aside the files that the part `name` had before this host was removed from it. The
    /// survivor of a recovery keeps them.
    async fn renew_directory(&self, name: &str, is_survivor: bool) -> Result<(), StartError> {
        let context = Arc::clone(&self.shared.context);
        let node = context.config.node;
        let own_name = name.to_owned();
        let set_aside = move || {
            let place = context.disks.of_part(&own_name)?;
            let directory = DataDir::find(&place).map_err(failed(&place))?;
            if let Some(directory) = directory.filter(|_| !is_survivor) {
                directory.set_aside(|_| true).map_err(failed(&place))?;
            }
            Ok::<_, StartError>(place)
        };
        let runtime = &self.shared.context.runtime;
        let place = runtime.blocking(set_aside).await.map_err(StartError::Thread)??;

        let name = name.to_owned();
        let renewed = self.shared.edit_catalog(move |catalog| {
            let incarnation = catalog.record().incarnation_of(&name, node);
            catalog.incarnations.insert(name, incarnation);
        });
        renewed.await.map_err(failed(&place))
    }
}

#[doc(hidden)]
impl Opening {
    #[must_use]
    pub const fn part(&self) -> &Part {
        &self.part
    }

    /// Registers the started handle, and releases the part if the peers' answers allow it.
    ///
    /// Returns a `Host` for the user's handle to hold, which keeps the host running. `operations`
    /// must not own one, because the reference cycle would keep the host running forever.
    pub fn attach(
        self,
        operations: impl Operations,
    ) -> BoxFuture<'static, Result<Host, StartError>> {
        self.attach_any(Arc::new(operations)).boxed()
    }

    async fn attach_any(self, operations: Arc<dyn Operations>) -> Result<Host, StartError> {
        let Self { part, reservation } = self;
        let host = reservation.host.clone();

        let registered = async {
            if !part.0.hold.is_held() && part.0.kind.members != Members::Stateless {
                part.save_as_active().await.map_err(failed(&part.0.place))?;
            }
            let mut registry = host.shared.registry.lock();
            if registry.is_stopping {
                return Err(refusal(part.name(), STOPPED));
            }
            let attached = Attached { part: part.clone(), operations: Arc::clone(&operations) };

            // Return the entry of a previous run, so that it is dropped outside the lock.
            Ok(registry.attached.insert(part.name().to_owned(), attached))
        };
        if let Err(error) = registered.await {
            operations.stop().await;
            return Err(error);
        }

        host.shared.learn_old_members(&part, &*operations).await;

        // The hosts may have changed during the start.
        part.refresh_addresses();
        operations.handle_new_hosts();

        // If this future is canceled, the user gets no handle. Stop the part in that case, so that
        // it can be opened again.
        let runtime = &host.shared.context.runtime;
        let stop_on_drop = scopeguard::guard(operations, |operations| {
            runtime.spawn(async move { operations.stop().await });
        });
        host.shared.reconcile().await;
        host.shared.surveyor.announce();

        // Disarm the guard. From now on, the members of the part follow the record.
        let attached = Attached { part, operations: ScopeGuard::into_inner(stop_on_drop) };
        runtime.spawn(async move {
            select(pin!(attached.keep_converging()), attached.operations.stopped()).await;
        });
        Ok(host)
    }
}

impl Reservation {
    fn take(host: &Host, name: &str) -> Result<Self, StartError> {
        let mut registry = host.shared.registry.lock();
        if registry.is_stopping {
            return Err(refusal(name, STOPPED));
        }

        let is_running =
            registry.attached.get(name).is_some_and(|entry| entry.exit_result().is_none());
        if is_running || registry.opening.contains(name) {
            return Err(refusal(
                name,
                "it is open already: clone its handle, or take another name",
            ));
        }
        registry.opening.insert(name.to_owned());
        Ok(Self { host: host.clone(), name: name.to_owned() })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.host.shared.registry.lock().opening.remove(&self.name);
    }
}

/// Everything needed to prepare a part, bundled so that it can move to a blocking thread.
struct Plan {
    context: Arc<Context>,
    name: String,
    kind: Kind,
    config: PartConfig,
    founders: Option<BTreeSet<NodeId>>,
    view: View,
    recovery: Option<Recovery>,
}

impl Plan {
    /// Builds the `Part` from its directory, which is created if it is missing. Blocks on disk I/O.
    fn prepare(mut self) -> Result<Part, StartError> {
        let is_stateless = self.kind.members == Members::Stateless;
        let is_local = self.kind.members == Members::Local;
        let place = self.context.disks.of_part(&self.name)?;
        let must_match_backup = self.check_backup(&place)?;
        if is_local && mark_recovery(&place, self.recovery.is_some()).map_err(failed(&place))? {
            self.recovery.get_or_insert(Recovery::AcceptsLoss);
        }

        let stored = self.read_directory(&place)?;
        let is_empty = matches!(stored, Stored::Nothing | Stored::Held(_)) && !is_stateless;
        let members = self.members(&stored);
        let has_data = !is_empty && !is_stateless;

        // For a local part, a recovery is the consent to start empty, because no peer could rebuild
        // it.
        if is_local && is_empty && self.recovery.is_some() {
            self.recovery = Some(Recovery::BeginsAnew);
        }

        // Data without an identity must not be replaced by a new cluster.
        let is_established = self.view.own.catalog.identity.is_some();
        if has_data && !is_established {
            self.context.old_data.lock().get_or_insert_default();
        }

        // A restored part is held too, until the peers confirm the restore.
        let is_restoring = matches!(stored, Stored::Active(_))
            && is_restore_unconfirmed(&place, self.view.own.node).map_err(failed(&place))?;
        let is_held = is_empty || is_restoring || (has_data && !is_established);

        // A host without data for this part cannot be its survivor.
        if is_empty && self.recovery == Some(Recovery::Survivor) {
            self.recovery = Some(Recovery::AcceptsLoss);
        }

        let part = Part(Arc::new(PartState {
            host: Arc::clone(&self.context),
            name: self.name.clone(),
            kind: self.kind.clone(),
            config: self.config.clone(),
            runtime: self.context.runtime.of_part(&self.name),
            peers: self.peers(&members, has_data),
            members,
            place,
            has_data,
            is_standalone: matches!(stored, Stored::Standalone),
            has_existed: self.view.has_existed(&self.name, &self.kind),
            hold: Arc::new(Hold::new(is_held)),
            recovery: self.recovery,
            must_match_backup,
            is_restore_unconfirmed: is_restoring.into(),
            wake: Notify::new(),
            obstacle: Mutex::default(),
            dialed: Mutex::default(),
            recalled: self.view.recalled_claims(&key_of(
                &self.name,
                &self.kind,
                self.view.own.node,
            )),
            directory: Mutex::default(),
        }));
        if is_empty {
            self.prepare_empty(&part, stored)?;
        }
        Ok(part)
    }

    /// Creates the directory of a part that has no data, and marks it as held.
    fn prepare_empty(&self, part: &Part, stored: Stored) -> Result<(), StartError> {
        // A sole member has no peer to wait for, so report at once what the operator must do.
        if part.peers().len() == 1 && self.kind.members != Members::Local {
            match self.view.decide(&part.candidate()) {
                Decision::Release => part.release(),
                Decision::Hold(_, _) if self.view.own.catalog.identity.is_none() => {}
                Decision::Hold(_, why) => return Err(refusal(&self.name, why)),
            }
        }

        // Mark the directory as held, or the next start would mistake the handle's files for data.
        let file = PartFile { is_held: true, ..part.active_file() };
        let place = part.place();
        let directory = DataDir::create(&place).map_err(failed(&place))?;
        // The handle may have stored what an earlier held start guessed: other members, or, as the
        // only founder without a peer, that it is complete. A local-first part keeps its files,
        // because it has acknowledged writes while it was held.
        if let Stored::Held(former) = stored
            && (former != file || (self.kind.names_founders && file.members.len() == 1))
            && !self.kind.is_local_first
        {
            directory.set_aside(|_| true).map_err(failed(&place))?;
        }
        file.save(&place).map_err(failed(&place))
    }

    /// Fails if the hosts have restored different backups, which could leave a transaction half
    /// applied. Returns whether the check applies: only on the first start of a shared part.
    fn check_backup(&self, place: &Place) -> Result<bool, StartError> {
        let is_missing = DataDir::find(place).map_err(failed(place))?.is_none();
        let is_first_start = is_missing || is_restoring(place).map_err(failed(place))?;
        if !is_first_start || self.kind.members == Members::Local {
            return Ok(false);
        }
        match self.view.why_backups_differ(&self.name) {
            Some(reason) => Err(refusal(&self.name, reason)),
            None => Ok(true),
        }
    }

    /// Classifies the directory, after importing any restored logs. Fails if it belongs to another
    /// part.
    fn read_directory(&self, place: &Place) -> Result<Stored, StartError> {
        let Some(directory) = DataDir::find(place).map_err(failed(place))? else {
            return Ok(Stored::Nothing);
        };
        let is_restored = import_restored(&directory).map_err(failed(place))?;
        let has_data = is_restored || has_data(&directory).map_err(failed(place))?;
        let Some(file) = PartFile::read(&directory).map_err(failed(place))? else {
            return Ok(if has_data { Stored::Standalone } else { Stored::Nothing });
        };

        let path = place.path().display();
        if file.name != self.name {
            let reason = format!("{path} belongs to the part `{}`: give each its own", file.name);
            return Err(refusal(&self.name, reason));
        }
        if has_data && file.kind != self.kind.name {
            let reason = format!(
                "{path} has the data of a `{}`, and not of a `{}`: take another name",
                file.kind, self.kind.name
            );
            return Err(refusal(&self.name, reason));
        }

        Ok(match (has_data, file.is_held) {
            (false, _) => Stored::Nothing,
            (true, true) => Stored::Held(file),
            (true, false) => Stored::Active(file),
        })
    }

    /// Returns the initial members of the part.
    fn members(&self, stored: &Stored) -> BTreeSet<NodeId> {
        let Self { config, view, .. } = self;
        if let Some(founders) = &self.founders {
            return founders.clone();
        }
        if let Stored::Active(file) = stored {
            return file.members.clone();
        }
        if self.kind.members == Members::Local {
            return [view.own.node].into();
        }

        // Members that the cluster already knows take priority over the settings, unless the
        // operator begins the part anew. The default is all hosts.
        let configured = config.members.clone();
        let known = view.known_members(&self.name);
        let chosen = if self.recovery == Some(Recovery::BeginsAnew) {
            configured.or(known)
        } else {
            known.or(configured)
        };
        let declared =
            self.context.declared_hosts().filter(|_| view.own.catalog.identity.is_none());
        chosen.or(declared).unwrap_or_else(|| view.default_members())
    }

    /// Returns the nodes and addresses with which the handle is configured, including this node.
    fn peers(&self, members: &BTreeSet<NodeId>, has_data: bool) -> BTreeMap<NodeId, String> {
        let Self { view, .. } = self;
        let mut nodes = match self.kind.members {
            Members::Fixed | Members::Local => members.clone(),
            // A bootstrap waits for every peer, so leave out the hosts that may never run this
            // part.
            Members::Managed if members.contains(&view.own.node) => {
                let running = view.running(&self.name).map(|(node, _)| node);
                members.intersection(&view.hosts).copied().chain(running).collect()
            }
            Members::Managed | Members::AllHosts | Members::Stateless => view.hosts.clone(),
        };
        nodes.insert(view.own.node);

        // Only later members can tell a founder that it has an old copy, or has lost its data.
        if self.kind.members == Members::Managed && (has_data || self.founders.is_some()) {
            nodes.extend(self.context.unlisted_peers());
        }

        let address_of =
            |node| self.context.addresses_of(node).into_iter().next().unwrap_or_default();
        let mut peers = BTreeMap::from_iter(nodes.into_iter().map(|node| (node, address_of(node))));

        // After a move, only the settings have the address of this host.
        if !self.context.has_user_transport {
            peers.insert(view.own.node, self.context.config.peers[&view.own.node].clone());
        }
        peers
    }
}

pub(super) fn has_data(directory: &DataDir) -> std::io::Result<bool> {
    Ok(directory.owner()?.is_some() || directory.contents()? != Contents::NoLog)
}

fn refusal(name: &str, reason: impl Into<String>) -> StartError {
    StartError::Part { name: name.to_owned(), reason: reason.into() }
}

const STOPPED: &str = "its host has stopped: start a new one";
