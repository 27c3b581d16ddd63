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

use super::bootstrap::{Decision, Hold, View};
use super::catalog::key_of;
use super::context::{Context, failed};
use super::part::PartState;
use super::part_file::PartFile;
use super::preamble::check_part_name;
use super::restore::{
    Recovery, import_restored, is_restoring, mark_recovery, read_pending_members,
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
    /// A handle has run here without a host. The handle validates the data itself.
    Standalone,
}

#[doc(hidden)]
impl Host {
    /// Waits up to a second for the peers that have not been asked since the start.
    pub fn hear_from_peers(&self) -> BoxFuture<'_, ()> {
        self.shared.first_survey().boxed()
    }

    /// Prepares the part `name`. A part that has ended can be opened again.
    pub fn open_part<'a>(
        &'a self,
        name: &'a str,
        kind: Kind,
    ) -> BoxFuture<'a, Result<Opening, StartError>> {
        Box::pin(async move {
            check_part_name(name)?;
            check_name("protocol", kind.name)?;
            let reservation = Reservation::take(self, name)?;

            let context = Arc::clone(&self.shared.context);
            let runtime = context.runtime.clone();
            let config = context.config.parts.get(name).cloned().unwrap_or_default();
            let is_main = context.config.is_main_part(name);
            if is_main && kind.members != Members::Managed {
                return Err(refusal(name, NO_MAIN_PART));
            }
            let mut former_port = None;
            if let Some(address) = config.former_port(self.node()) {
                let failed = |source| StartError::Listen { address: address.to_owned(), source };
                former_port = Some(runtime.resolve(address).await.map_err(failed)?);
            }

            // A main part, and a shared part with its own data, can start at once. In all other
            // cases, the checks below depend on what the peers know.
            let is_stored = self.shared.registry.lock().stored.contains_key(name);
            let was_restored = context.catalog.lock().restored.contains_key(name);
            let recovery = self.shared.recoveries.lock().take(name);
            let is_local = kind.members == Members::Local;
            let may_be_held = !is_stored && !is_main;
            let needs_peers = may_be_held || is_local || was_restored || recovery.is_some();
            if needs_peers && kind.members != Members::Stateless {
                self.shared.first_survey().await;
            }

            // Two survivors would each continue as a cluster of their own.
            let view = self.shared.view();
            if recovery == Some(Recovery::Survivor)
                && let Some(other) = view.other_survivor(name)
            {
                let reason =
                    format!("{other} is also the survivor: name the same one at all hosts");
                return Err(refusal(name, reason));
            }

            let plan = Plan { context, name: name.to_owned(), kind, config, view, recovery };
            let part = runtime.blocking(move || plan.prepare(former_port)).await;
            Ok(Opening { part: part.map_err(StartError::Thread)??, reservation })
        })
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

        // Disarm the guard. If the part was restored, it adds its other members in the background.
        let attached = Attached { part, operations: ScopeGuard::into_inner(stop_on_drop) };
        runtime.spawn(async move {
            select(pin!(attached.add_members_after_restore()), attached.operations.stopped()).await;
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
    view: View,
    recovery: Option<Recovery>,
}

impl Plan {
    /// Builds the `Part` from its directory, which is created if it is missing. Blocks on disk I/O.
    fn prepare(mut self, former_port: Option<std::net::SocketAddr>) -> Result<Part, StartError> {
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
        let is_member = members.contains(&self.view.own.node);

        // An empty part skips the hold only with the operator's consent. For a local part, a
        // recovery counts as consent, because no peer could rebuild it.
        let has_consent = self.config.bootstrap || (is_local && self.recovery.is_some());
        let is_main = self.context.config.is_main_part(&self.name);
        let skips_hold = is_main || (is_member && has_consent);

        // A restored part is held too. This host stays in the list until the peers confirm the
        // restore.
        let pending_members = match stored {
            Stored::Active(_) => read_pending_members(&place).map_err(failed(&place))?,
            _ => Vec::new(),
        };
        let is_held = (is_empty && !skips_hold) || pending_members.contains(&self.view.own.node);

        // A host without data for this part cannot be its survivor.
        let recovery =
            self.recovery.map(|role| if is_empty { Recovery::AcceptsLoss } else { role });

        let part = Part(Arc::new(PartState {
            host: Arc::clone(&self.context),
            name: self.name.clone(),
            kind: self.kind,
            config: self.config.clone(),
            runtime: self.context.runtime.of_part(&self.name),
            peers: self.peers(&members),
            members,
            place,
            former_port,
            may_bootstrap: !is_main || self.may_bootstrap_main_part(),
            hold: Arc::new(Hold::new(is_held)),
            recovery,
            must_match_backup,
            pending_members: Mutex::new(pending_members),
            dialed: Mutex::default(),
            recalled: self.view.recalled_claims(&key_of(&self.name, self.kind, self.view.own.node)),
            directory: Mutex::default(),
        }));
        if is_main {
            // The part votes from its start on, so its files must never be marked as held.
            DataDir::create(&part.0.place).map_err(failed(&part.0.place))?;
        } else if is_empty {
            self.prepare_empty(&part, stored)?;
        }
        Ok(part)
    }

    /// After a restore or a recovery, one host has the data, and the empty ones must wait for it.
    fn may_bootstrap_main_part(&self) -> bool {
        let was_restored = self.view.own.catalog.restored.contains_key(&self.name);
        self.context.config.bootstrap && !was_restored && self.recovery.is_none()
    }

    /// Creates the directory of a part that has no data, and marks it as held.
    fn prepare_empty(&self, part: &Part, stored: Stored) -> Result<(), StartError> {
        // A hold only blocks connections, and a sole member bootstraps without any. So decide now,
        // before the handle starts.
        let is_alone = part.peers().len() == 1 && self.kind.members != Members::Local;
        if is_alone && part.0.hold.is_held() {
            match self.view.decide(&part.candidate()) {
                Decision::Release => part.release(),
                Decision::Wait(why) | Decision::Outsider(why) => {
                    return Err(refusal(&self.name, why));
                }
            }
        }

        // Mark the directory as held, or the next start would mistake the handle's files for data.
        let file = PartFile { is_held: true, ..part.active_file() };
        let place = part.place();
        let directory = DataDir::create(&place).map_err(failed(&place))?;
        if matches!(stored, Stored::Held(former) if former != file) {
            // An earlier held start guessed other members, and the handle has stored them.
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
        let Self { context, config, view, .. } = self;
        if context.config.is_main_part(&self.name) {
            let all = || context.config.peers.keys().copied().collect();
            return config.members.clone().unwrap_or_else(all);
        }
        if let Stored::Active(file) = stored {
            return file.members.clone();
        }
        if self.kind.members == Members::Local {
            return [view.own.node].into();
        }

        // Members that the cluster already knows take priority over the settings, unless the
        // operator forces a new bootstrap. The default is all hosts.
        let former: BTreeSet<NodeId> = config.former_peers.keys().copied().collect();
        let configured = config.members.clone().or_else(|| (!former.is_empty()).then_some(former));
        let known = view.known_members(&self.name);
        let chosen = if config.bootstrap { configured.or(known) } else { known.or(configured) };
        chosen.unwrap_or_else(|| view.hosts.iter().copied().chain([view.own.node]).collect())
    }

    /// Returns the nodes and addresses with which the handle is configured, including this node.
    fn peers(&self, members: &BTreeSet<NodeId>) -> BTreeMap<NodeId, String> {
        let Self { view, .. } = self;
        if self.context.config.is_main_part(&self.name) {
            return self.context.config.peers.clone();
        }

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

        // Prefer the standalone addresses. A handle may replicate them to peers that have not
        // migrated yet, and those cannot dial a host.
        let address_of = |node| match self.config.former_peers.get(&node) {
            Some(former) => former.clone(),
            None => self.context.addresses_of(node).into_iter().next().unwrap_or_default(),
        };
        nodes.into_iter().map(|node| (node, address_of(node))).collect()
    }
}

pub(super) fn has_data(directory: &DataDir) -> std::io::Result<bool> {
    Ok(directory.owner()?.is_some() || directory.contents()? != Contents::NoLog)
}

fn refusal(name: &str, reason: impl Into<String>) -> StartError {
    StartError::Part { name: name.to_owned(), reason: reason.into() }
}

const NO_MAIN_PART: &str = "a `main_part` needs Raft: name another part, or none";

const STOPPED: &str = "its host has stopped: start a new one";
