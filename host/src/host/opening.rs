//! Checks the name and the directory of a part before its handle starts, and registers it after.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _, select};
use parking_lot::Mutex;
use quorate_core::{NodeId, Runtime as _};
use quorate_wal::data_dir::{Contents, DataDir, Place};
use scopeguard::ScopeGuard;

use super::bootstrap::{Decision, Hold, View};
use super::catalog::key_of;
use super::context::{Context, failed};
use super::part::PartState;
use super::part_file::PartFile;
use super::preamble::check_part_name;
use super::restore::{Recovery, import_restored, is_restoring, read_regrowing};
use super::{Attached, Host, Kind, Members, Operations, Part, PartConfig};
use crate::StartError;
use crate::config::check_name;

/// A part whose handle is starting. Dropping it frees the name.
#[doc(hidden)]
#[derive(Debug)]
pub struct Opening {
    part: Part,
    reservation: Reservation,
}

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
    Active(PartFile),
    /// The data of a handle that has run without a host. That handle checks them.
    Standalone,
}

#[doc(hidden)]
impl Host {
    /// Prepares the part `name`. A part that has ended can be opened again.
    #[must_use]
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
            let mut former_port = None;
            if let Some(address) = config.former_port(self.node()) {
                let failed = |source| StartError::Listen { address: address.to_owned(), source };
                former_port = Some(runtime.resolve(address).await.map_err(failed)?);
            }

            let is_stored = self.shared.registry.lock().stored.contains(name);
            let was_restored = context.catalog.lock().restored.contains_key(name);
            let recovery = self.shared.recoveries.lock().take(name);
            let is_local = kind.members == Members::Local;
            let needs_peers = !is_stored || is_local || was_restored || recovery.is_some();
            if needs_peers && kind.members != Members::Stateless {
                self.shared.first_survey().await;
            }

            let view = self.shared.view();
            if recovery == Some(Recovery::Survivor)
                && let Some(other) = view.other_survivor(name)
            {
                let reason = format!("{other} is its survivor too: name the same one at all hosts");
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

    /// Registers the started handle, and releases it if the answers of the peers allow that.
    /// Returns the host, which the handle of the user keeps running. `operations` must not own a
    /// `Host`, because that cycle would keep it running for good.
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
            Ok(registry.attached.insert(part.name().to_owned(), attached))
        };
        if let Err(error) = registered.await {
            operations.stop().await;
            return Err(error);
        }

        // The hosts may have changed during the start.
        part.refresh_addresses();
        operations.handle_new_hosts();

        // If this future is dropped, the user gets no handle, and must be able to try again.
        let runtime = &host.shared.context.runtime;
        let stop_on_drop = scopeguard::guard(operations, |operations| {
            runtime.spawn(async move { operations.stop().await });
        });
        host.shared.reconcile().await;
        host.shared.surveyor.announce();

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

        let is_running = registry.attached.get(name).is_some_and(|it| it.end().is_none());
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

/// The inputs for the checks of a directory.
struct Plan {
    context: Arc<Context>,
    name: String,
    kind: Kind,
    config: PartConfig,
    view: View,
    recovery: Option<Recovery>,
}

impl Plan {
    /// Checks the directory, and creates it if it is missing. Blocks.
    fn prepare(self, former_port: Option<std::net::SocketAddr>) -> Result<Part, StartError> {
        let is_stateless = self.kind.members == Members::Stateless;
        let place = self.context.disks.of_part(&self.name)?;
        let must_match_backup = self.check_backup(&place)?;
        let stored = self.read_directory(&place)?;
        let is_empty = matches!(stored, Stored::Nothing | Stored::Held(_)) && !is_stateless;
        let members = self.members(&stored);
        let is_member = members.contains(&self.view.own.node);

        // No peer can refill a local part, so its recovery begins it anew.
        let is_local = self.kind.members == Members::Local;
        let has_consent = self.config.bootstrap || (is_local && self.recovery.is_some());
        let may_bootstrap = is_member && has_consent;
        let regrowing = match stored {
            Stored::Active(_) => read_regrowing(&place).map_err(failed(&place))?,
            _ => Vec::new(),
        };
        let is_held = (is_empty && !may_bootstrap) || regrowing.contains(&self.view.own.node);

        // The surviving host may have been no member of this part.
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
            place: place.clone(),
            former_port,
            hold: Arc::new(Hold::new(is_held)),
            recovery,
            must_match_backup,
            regrowing: Mutex::new(regrowing),
            dialed: Mutex::default(),
            recalled: self.view.recalled_claims(&key_of(&self.name, self.kind, self.view.own.node)),
            directory: Mutex::default(),
        }));
        if !is_empty {
            return Ok(part);
        }

        // A sole member needs no connection to bootstrap, so a hold would not stop it.
        let is_alone = part.peers().len() == 1 && !is_local;
        if is_alone && part.0.hold.is_held() {
            match self.view.decide(&part.candidate()) {
                Decision::Release => part.release(),
                Decision::Wait(why) | Decision::Outsider(why) => {
                    return Err(refusal(&self.name, why));
                }
            }
        }

        // Without this file, the next start would take the directory for one with data.
        let file = PartFile { is_held: true, ..part.active_file() };
        let directory = DataDir::create(&place).map_err(failed(&place))?;
        if matches!(stored, Stored::Held(former) if former != file) {
            // The handle has stored members that were only a guess.
            directory.set_aside(|_| true).map_err(failed(&place))?;
        }
        file.save(&place).map_err(failed(&place))?;
        Ok(part)
    }

    /// Refuses a mix of backups, in which a transaction could have only some of its effects.
    /// Returns whether the rule applies: to a shared part that has not run since its restore.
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

    /// Finishes a restore. Refuses the directory of another part, and leaves it unchanged.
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

    fn members(&self, stored: &Stored) -> BTreeSet<NodeId> {
        let Self { config, view, .. } = self;
        if let Stored::Active(file) = stored {
            return file.members.clone();
        }
        if self.kind.members == Members::Local {
            return [view.own.node].into();
        }

        let former: BTreeSet<NodeId> = config.former_peers.keys().copied().collect();
        let configured = config.members.clone().or_else(|| (!former.is_empty()).then_some(former));
        let known = view.known_members(&self.name);
        let chosen = if config.bootstrap { configured.or(known) } else { known.or(configured) };
        chosen.unwrap_or_else(|| view.hosts.iter().copied().chain([view.own.node]).collect())
    }

    fn peers(&self, members: &BTreeSet<NodeId>) -> BTreeMap<NodeId, String> {
        let Self { view, .. } = self;
        let mut nodes = match self.kind.members {
            Members::Fixed | Members::Local => members.clone(),
            // A bootstrap waits for each peer, and other hosts need not run the part.
            Members::Managed if members.contains(&view.own.node) => {
                let running = view.running(&self.name).map(|(node, _)| node);
                members.intersection(&view.hosts).copied().chain(running).collect()
            }
            Members::Managed | Members::AllHosts | Members::Stateless => view.hosts.clone(),
        };
        nodes.insert(view.own.node);

        // A handle may replicate these addresses to peers that run without a host.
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

const STOPPED: &str = "its host has stopped: start a new one";
