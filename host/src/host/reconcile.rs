//! The writes of a running host: its catalog, and the release of held parts.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use quorate_core::Runtime as _;

use super::bootstrap::{Decision, View};
use super::catalog::{Catalog, key_of};
use super::{MemberChange, Part, Shared};

impl Shared {
    /// Merges the catalogs of the peers into the own one, and releases the parts that may start. A
    /// failure becomes a warning, and the next survey tries again.
    pub(super) async fn reconcile(self: &Arc<Self>) {
        let host = Arc::clone(self);
        let written = self.write_exclusively(async move {
            // The full disk of one part must not keep the others waiting.
            let merged = host.view().merged_catalog(host.context.runtime.random());
            let mut outcome = host.save_catalog(merged).await;

            let view = host.view();
            for attached in host.attached().iter().filter(|it| it.part.0.hold.is_held()) {
                outcome = outcome.and(host.release_if_allowed(&attached.part, &view).await);
            }

            // A part is listed after its release. A listed part without data would wait for good.
            let mut catalog = view.own.catalog;
            for part in host.active_parts() {
                let key = key_of(part.name(), part.0.kind, part.node());
                catalog.parts.insert(key, part.members().clone());
            }
            outcome.and(host.save_catalog(catalog).await)
        });

        let error = written.await.err().filter(|_| !self.registry.lock().is_stopping);
        let warning = error.map(|error| format!("new parts and hosts cannot be stored: {error}"));
        self.context.set_warning("catalog", warning);
    }

    /// Adds, moves or removes a host, durably. The others copy the change.
    pub(super) async fn change_host(self: &Arc<Self>, change: MemberChange) -> io::Result<()> {
        let edited = self.edit_catalog(|catalog| {
            let entry = catalog.hosts.entry(change.node()).or_default();
            entry.change = entry.change.saturating_add(1);
            entry.is_removed = matches!(change, MemberChange::Remove { .. });
            if let MemberChange::Add { address, .. } = change {
                entry.address = address;
            }
        });
        edited.await
    }

    pub(super) async fn edit_catalog(
        self: &Arc<Self>,
        edit: impl FnOnce(&mut Catalog) + Send + 'static,
    ) -> io::Result<()> {
        let host = Arc::clone(self);
        let written = self.write_exclusively(async move {
            let mut catalog = host.context.catalog.lock().clone();
            edit(&mut catalog);
            host.save_catalog(catalog).await
        });
        written.await
    }

    /// Waits for the last write of a host that is stopping.
    pub(super) async fn finish_writes(&self) {
        self.context.runtime.within(WRITE_WITHIN, self.write_lock.lock()).await;
    }

    /// Runs `write` under the lock, in a task. A caller that gives up therefore leaves no write
    /// half done, and a disk that hangs blocks neither the status nor a stop.
    async fn write_exclusively(
        &self,
        write: impl Future<Output = io::Result<()>> + Send + 'static,
    ) -> io::Result<()> {
        let runtime = &self.context.runtime;
        let stopped = || io::Error::other("the host has stopped");
        let written = async {
            let lock = Arc::clone(&self.write_lock).lock_owned().await;
            if self.registry.lock().is_stopping {
                return Err(stopped());
            }

            let (sender, outcome) = oneshot::channel();
            runtime.spawn(async move {
                _ = sender.send(write.await);
                drop(lock);
            });
            outcome.await.map_err(|_| stopped())?
        };
        let hangs = || io::Error::other("the disk hangs, or waits for room");
        runtime.within(WRITE_WITHIN, written).await.ok_or_else(hangs)?
    }

    async fn release_if_allowed(&self, part: &Part, view: &View) -> io::Result<()> {
        let (reason, is_outsider) = match view.decide(&part.candidate()) {
            Decision::Release => {
                part.save_as_active().await.inspect_err(|error| {
                    part.0
                        .hold
                        .explain(&format!("its directory cannot be written: {error}"), false);
                })?;
                part.note_regrown(part.node()).await?;
                part.release();
                self.surveyor.announce();
                #[cfg(feature = "tracing")]
                tracing::info!(node = part.node().0, part = part.name(), "part released");
                return Ok(());
            }
            Decision::Wait(reason) => (reason, false),
            Decision::Outsider(reason) => (reason, true),
        };

        let is_new = part.0.hold.explain(&reason, is_outsider);
        if is_new {
            #[cfg(feature = "tracing")]
            tracing::warn!(node = part.node().0, part = part.name(), reason, "part held");
        }
        Ok(())
    }

    /// Makes `catalog` durable, and then shows it. The caller holds `write_lock`.
    async fn save_catalog(&self, catalog: Catalog) -> io::Result<()> {
        let former = self.context.catalog.lock().clone();
        if former == catalog {
            return Ok(());
        }
        let has_new_hosts = former.hosts != catalog.hosts;
        // Claims change with each write of their part, so announcing them would never end.
        let has_news = catalog != Catalog { claims: catalog.claims.clone(), ..former };

        let context = Arc::clone(&self.context);
        let save = move || -> io::Result<()> {
            catalog.save(&context.disks.of_host().map_err(io::Error::other)?)?;
            *context.catalog.lock() = catalog;
            Ok(())
        };
        self.context.runtime.blocking(save).await??;

        if has_new_hosts {
            for attached in self.attached() {
                attached.part.refresh_addresses();
                attached.operations.handle_new_hosts();
            }
        }
        if has_news {
            self.surveyor.announce();
        }
        Ok(())
    }
}

/// A write has a few syncs.
const WRITE_WITHIN: Duration = Duration::from_secs(5);
