//! Acts on what a host has learned from its peers: saves the catalog, and releases held parts.
//!
//! `survey.rs` gathers the information, and `bootstrap.rs` makes the decisions. This module does
//! the disk writes, one at a time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use quorate_core::Runtime as _;

use super::bootstrap::{Cause, Decision, View};
use super::catalog::{Catalog, key_of};
use super::{Members, Part, Shared};

impl Shared {
    /// Merges the peers' catalogs into this host's, and releases the parts that may start. A
    /// failure becomes a warning, and is retried after the next survey.
    pub(super) async fn reconcile(self: &Arc<Self>) {
        self.check_refusals();

        let host = Arc::clone(self);
        let written = self.write_exclusively(async move {
            let view = host.view();
            if host.follow_restore(&view).await {
                return Ok(());
            }

            // Continue after an error, so that one full disk does not block the other parts.
            let new_identity = host.context.runtime.random().max(1);
            let mut outcome =
                match view.next_catalog(new_identity, &host.context.configured_hosts()) {
                    Some(catalog) => host.save_catalog(catalog).await,
                    None => Ok(()),
                };

            let view = host.view();
            for attached in &host.attached() {
                if attached.part.0.hold.is_held() {
                    outcome = outcome.and(host.release_if_allowed(&attached.part, &view).await);
                }
            }

            // List a part only after its release. If it were listed while still empty, it would
            // look as if it had lost its data, and would be held forever.
            let mut catalog = view.own.catalog;
            for part in host.active_parts() {
                part.list_in(&mut catalog);
            }
            outcome.and(host.save_catalog(catalog).await)
        });

        // Writes are expected to fail while the host is stopping.
        let error = written.await.err().filter(|_| !self.registry.lock().is_stopping);
        let warning = error.map(|error| format!("new parts and hosts cannot be stored: {error}"));
        self.context.set_warning("catalog", warning);
    }

    /// Returns the result of `edit` once the edited catalog is saved.
    pub(super) async fn edit_catalog<T: Send + 'static>(
        self: &Arc<Self>,
        edit: impl FnOnce(&mut Catalog) -> T + Send + 'static,
    ) -> io::Result<T> {
        let host = Arc::clone(self);
        let written = self.write_exclusively(async move {
            let mut catalog = host.context.catalog.lock().clone();
            let former = catalog.record().clone();
            let result = edit(&mut catalog);
            catalog.drop_parts_of_removed_hosts(&former);
            host.save_catalog(catalog).await.map(|()| result)
        });
        written.await
    }

    /// Waits for the last write of a host that is stopping.
    pub(super) async fn finish_writes(&self) {
        self.context.runtime.within(WRITE_WITHIN, self.write_lock.lock()).await;
    }

    /// Runs `write` under `write_lock`, in a separate task and with a timeout. Canceling the caller
    /// therefore cannot interrupt a write, and a hung disk cannot block the status or a shutdown.
    pub(super) async fn write_exclusively<T: Send + 'static>(
        &self,
        write: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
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

        let hangs = || io::Error::other("the disk hangs or is full");
        runtime.within(WRITE_WITHIN, written).await.ok_or_else(hangs)?
    }

    /// Releases a held part, or records why it has to stay held.
    async fn release_if_allowed(&self, part: &Part, view: &View) -> io::Result<()> {
        let (cause, reason) = match view.decide(&part.candidate()) {
            Decision::Release => {
                // The release must be durable before the part can acknowledge anything.
                part.save_as_active().await.inspect_err(|error| {
                    let reason = format!("its directory cannot be written: {error}");
                    part.0.hold.explain(&reason, Cause::Data);
                })?;
                part.confirm_restore().await?;

                part.release();
                self.surveyor.announce();
                #[cfg(feature = "tracing")]
                tracing::info!(node = part.node().0, part = part.name(), "part released");
                return Ok(());
            }
            Decision::Hold(cause, reason) => (cause, reason),
        };

        let is_new = part.0.hold.explain(&reason, cause);
        if is_new {
            #[cfg(feature = "tracing")]
            tracing::warn!(node = part.node().0, part = part.name(), reason, "part held");
        }
        Ok(())
    }

    /// Saves `catalog`, and only then publishes it in memory. The caller must hold `write_lock`.
    async fn save_catalog(&self, mut catalog: Catalog) -> io::Result<()> {
        catalog.drop_retired_parts();
        let former = self.context.catalog.lock().clone();
        // Until the host is established, release 0.1 must be able to open its directory again.
        if former == catalog || catalog.identity.is_none() {
            return Ok(());
        }

        let has_joined = former.identity.is_none();
        let has_new_hosts = former.record() != catalog.record();
        let has_proposal = catalog.agreement.has_proposal();
        // Ignore the claims here. They change with every write of their part, so announcing them
        // would keep the hosts surveying each other without a pause.
        let has_news = catalog != Catalog { claims: catalog.claims.clone(), ..former };

        let context = Arc::clone(&self.context);
        let save = move || -> io::Result<()> {
            catalog.save(&context.disks.of_host().map_err(io::Error::other)?)?;
            context.set_catalog(catalog);
            Ok(())
        };
        self.context.runtime.blocking(save).await??;

        if has_joined || has_new_hosts {
            self.report_new_hosts();
        }
        if has_joined || has_new_hosts || has_proposal {
            self.wake_steps.notify_one();
        }
        if has_joined {
            for attached in self.attached() {
                attached.part.reconnect();
            }
        }
        if has_news {
            self.surveyor.announce();
        }
        Ok(())
    }
}

impl Part {
    fn list_in(&self, catalog: &mut Catalog) {
        if self.0.kind.members == Members::Local && catalog.record().has_removed(self.node()) {
            return;
        }

        let name = self.name();
        let key = key_of(name, &self.0.kind, self.node());
        let is_new = catalog.parts.insert(key, self.members().clone()).is_none();
        let lacks_host = !catalog.record().listed().is_subset(self.members());
        if is_new && lacks_host && self.0.config.members.is_some() {
            catalog.limited.insert(name.to_owned());
        }

        if self.0.kind.returns_empty() {
            let incarnation = catalog.record().incarnation_of(name, self.node());
            catalog.incarnations.entry(name.to_owned()).or_insert(incarnation);
        }
    }
}

/// The timeout for a write, which needs a few syncs.
const WRITE_WITHIN: Duration = Duration::from_secs(5);
