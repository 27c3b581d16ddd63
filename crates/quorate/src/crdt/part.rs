//! Named values as a part of a host.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_core::{NodeId, RequestError};
use quorate_crdt::Timestamp;
use quorate_transport::directory::StartError;

use super::service::{self, Core, Service};
use super::waiters::{self, Wait};
use super::{Replicated, members};
use crate::running::{CoreConfig, Family};
use crate::server::{Host, Kind, MemberChange, Members, PartStatus, Value, gauge};

impl Replicated {
    /// Starts a node as the part `name` of `host`. A later host keeps its writes to itself until a
    /// member has [added](Self::add_member) it. A part without values is ready once it has caught
    /// up with one peer.
    ///
    /// Its table in the settings may have `sync_interval`, `copy_timeout`, `ack_timeout`,
    /// `audit_interval`, `max_buffered_bytes`, `max_message_bytes`, `max_entry_bytes` and
    /// `max_requests`.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on(host: &Host, name: &str) -> Result<Self, StartError> {
        Self::on_with(host, name, |_| {}).await
    }

    /// Like [`on`](Self::on), and lets `tune` change the defaults. The table has priority.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on_with(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut quorate_crdt::Config),
    ) -> Result<Self, StartError> {
        let kind = Kind { is_local_first: true, ..Kind::new("replicated", Members::Managed) };
        let opening = host.open_part(name, kind).await?;
        let mut table = opening.part().settings();
        let config = CoreConfig::of_part(opening.part(), &mut table)?;

        let mut settings = Self::settings(&config, tune);
        table.set("sync_interval", &mut settings.sync_interval, Value::duration)?;
        table.set("copy_timeout", &mut settings.copy_timeout, Value::duration)?;
        table.set("ack_timeout", &mut settings.ack_timeout, Value::duration)?;
        table.set("audit_interval", &mut settings.audit_interval, Value::duration)?;
        table.set("max_buffered_bytes", &mut settings.max_buffered_bytes, Value::bytes)?;
        table.set("max_message_bytes", &mut settings.max_message_bytes, Value::bytes)?;
        table.set("max_entry_bytes", &mut settings.max_entry_bytes, Value::bytes)?;
        table.check_rest()?;

        let node = Self::launch(config, settings).await?;
        let family = ReplicatedPart(node.clone());
        Ok(Self { running: node.running.attach(opening, family).await? })
    }
}

/// Returns the peers that a start adds to the list of members.
pub(super) fn configured_members(config: &CoreConfig, is_empty: bool) -> BTreeMap<NodeId, String> {
    let mut peers = config.peers.clone();
    let part = &config.part;
    if !part.members().contains(&config.node) {
        return BTreeMap::new();
    }

    // A host does not become a member by running the part.
    peers.retain(|node, _| part.members().contains(node));
    if is_empty && peers.len() == 1 {
        // Only later members can rebuild this node.
        return config.peers.clone();
    }
    peers
}

struct ReplicatedPart(Replicated);

impl ReplicatedPart {
    async fn apply(&self, change: MemberChange) -> Result<(), RequestError> {
        let members = self.0.members().await?;
        match change {
            MemberChange::Add { node, address } => {
                // The hosts store a new address themselves.
                if !members.contains_key(&node) {
                    self.0.add_member(node, address).await?;
                }
                self.fill(node).await
            }
            MemberChange::Remove { node, is_forced } if members.contains_key(&node) => {
                if !is_forced && node != self.0.status().node {
                    self.catch_up_with(node).await?;
                }
                self.0.remove_member(node).await
            }
            // The request is a repeat.
            MemberChange::Remove { .. } => Ok(()),
        }
    }

    /// Waits until `peer` has all changes that this node has now, unless it stays unreachable.
    async fn fill(&self, peer: NodeId) -> Result<(), RequestError> {
        let running = &self.0.running;
        let seen = running.with(|core, _, _| core.seen()).await?;
        loop {
            let seen = seen.clone();
            let filled = Wait::until(move |core, _| !core.is_lacking(peer, &seen));
            if waiters::wait(running, |_, _, _| filled.at_most(CATCH_UP_TIMEOUT)).await? {
                return Ok(());
            }
            if let Some(reason) = running.status().unreachable.get(&peer) {
                return Err(RequestError::unknown(format!("{peer} gets no values: {reason}")));
            }
        }
    }

    /// Waits until a peer has the last writes of this node.
    async fn flush_if_leaving(&self) -> Result<(), RequestError> {
        let running = &self.0.running;
        if running.at_once(|_, service| service.is_leaving).await != Ok(true) {
            return Ok(());
        }

        let flushed = running.runtime().within(CATCH_UP_TIMEOUT, self.0.flush()).await;
        flushed.ok_or_else(|| {
            RequestError::refused("no peer takes its last writes: start one, or use force")
        })?
    }

    /// Waits until this node has all changes of `peer`.
    async fn catch_up_with(&self, peer: NodeId) -> Result<(), RequestError> {
        let tcp = self.0.running.environment().tcp().clone();
        let caught_up = Wait::until(move |core, _| {
            tcp.is_connected(peer) && !core.peers_ahead().contains(&peer)
        });
        if waiters::wait(&self.0.running, |_, _, _| caught_up.at_most(CATCH_UP_TIMEOUT)).await? {
            return Ok(());
        }
        Err(RequestError::refused(format!(
            "{peer} may have the only copy of some writes: run it without load, or use force"
        )))
    }
}

impl Family<Core, Service> for ReplicatedPart {
    const ACKNOWLEDGES_ALONE: bool = true;

    fn describe(core: &mut Core, service: &mut Service, status: &mut PartStatus) {
        status.summary = format!("{} keys and elements", core.value().key_count());
        if let Err(RequestError::NotReady { reason } | RequestError::Refused { reason }) =
            service.check_writable()
        {
            status.members.remove(&service.config.node);
            status.set_unready(reason);
        }

        service.check_rebuild(core);
        if service.is_rebuilding {
            status.set_unready("it has started empty, and has not caught up with a peer yet");
        }
    }

    fn metrics(core: &mut Core, _: &mut Service) -> String {
        let keys = core.value().key_count() as u64;
        let ahead = core.peers_ahead().len() as u64;
        gauge("replicated_keys", "Keys and elements of all values", keys)
            + &gauge("replicated_peers_ahead", "Peers whose changes may be missing here", ahead)
    }

    fn change(&self, change: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.apply(change).await.map_err(|error| error.to_string()) })
    }

    fn learn_member(&self, node: NodeId, address: String) -> BoxFuture<'_, ()> {
        // The node may then connect. With the least timestamp, any other listing wins, including a
        // removal.
        let found = BTreeMap::from([(node, address)]);
        let written = service::write(&self.0.running, move |core, now, _| {
            let list = |listed: &mut _| members::list_configured(listed, &found);
            core.write_named(now, Timestamp::MIN, members::NAME, list)
        });
        // After a failure, the host calls again.
        Box::pin(async { _ = written.await })
    }

    fn prepare_removal(_: &mut Core, service: &mut Service) -> Result<(), String> {
        service.is_leaving = !service.is_removed() && !service.is_outsider;
        Ok(())
    }

    fn hand_over(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.flush_if_leaving().await.map_err(|error| error.to_string()) })
    }

    fn cancel_removal(_: &mut Core, service: &mut Service) {
        service.is_leaving = false;
    }

    fn handle_new_hosts(&self) {
        // A node that has stopped needs no peers.
        _ = self.0.running.post(|core, service, now| service.handle_new_hosts(core, now));
    }
}

/// Many times the default `sync_interval`.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
