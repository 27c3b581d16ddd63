//! Keeps the hosts in step with changes that an application makes through the handle of one part.

use futures::channel::oneshot;
use quorate_core::{NodeId, RequestError, Runtime as _};

use crate::server::{MemberChange, Part};

impl Part {
    /// Lists `node` as a host. Call this before the part adds it, because an empty host admits no
    /// peer until the cluster has called it.
    pub(crate) async fn list_host(&self, node: NodeId, address: &str) -> Result<(), RequestError> {
        self.wait_for_release().await.map_err(RequestError::not_ready)?;
        let host = self.shared().ok_or(RequestError::Stopped)?;

        let context = &host.context;
        let is_listed = context.catalog.lock().lists(node);
        let has_address = context.addresses_of(node).first().is_some_and(|it| it == address.trim());
        if is_listed && (has_address || context.has_user_transport) {
            return Ok(());
        }
        let change = MemberChange::Add { node, address: address.to_owned() };
        // The status of the host has the cause, once it writes its catalog again.
        host.change_host(change).await.map_err(|_| RequestError::DiskFull)
    }

    /// Makes the peers in the settings the only hosts, without asking any of them.
    #[cfg_attr(not(feature = "replication"), expect(dead_code, reason = "it has no other user"))]
    pub(crate) async fn replace_hosts(&self) -> Result<(), String> {
        let host = self.shared().ok_or("the host has stopped")?;
        let peers = host.context.configured_hosts();
        let new_identity = self.runtime().random().max(1);

        let edited = host.edit_catalog(move |catalog| {
            for (node, entry) in &mut catalog.hosts {
                entry.is_removed = !peers.contains_key(node);
                entry.version = entry.version.saturating_add(1);
            }
            catalog.found(catalog.identity.unwrap_or(new_identity), &peers);
        });
        edited.await.map_err(|error| format!("cannot store the hosts: {error}"))
    }

    /// Removes the host `node` after the part has removed it, unless the cluster has other parts.
    pub(crate) async fn unlist_host(&self, node: NodeId) {
        let Some(host) = self.shared() else { return };
        let is_unused = {
            let catalog = host.context.catalog.lock();
            catalog.lists(node) && catalog.parts.keys().all(|name| name == self.name())
        };
        if !is_unused {
            return;
        }

        // A task of its own finishes even if the caller drops its future.
        let (until_stored, stored) = oneshot::channel::<()>();
        self.runtime().spawn(async move {
            // After a failure, the status reports the host as unreachable, and `remove` mends that.
            _ = host.store_change(&MemberChange::Remove { node, is_forced: false }).await;
            drop(until_stored);
        });
        _ = stored.await;
    }
}
