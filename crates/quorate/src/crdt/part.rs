//! Named values as a part of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate_core::{NodeId, RequestError};
use quorate_transport::directory::StartError;

use super::Replicated;
use super::members::Listing;
use super::service::{self, Core, Service};
use super::waiters::{self, Wait};
use crate::running::{CoreConfig, Family};
use crate::server::{
    Host, Kind, MemberChange, Members, Part, PartStatus, Readers, Risk, Role, Value, gauge,
};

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
        let kind = Kind {
            is_local_first: true,
            needs_all_founders: false,
            readers: Readers::AsMembers,
            ..Kind::new("replicated", Members::Managed)
        };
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
    /// Waits until a host that stays has all changes of this node. Returns whether one has.
    async fn hand_over(&self, staying: BTreeSet<NodeId>) -> Result<bool, RequestError> {
        waiters::wait(&self.0.running, |core, service, now| {
            core.flush(now);
            let seen = core.seen();
            let heirs =
                Vec::from_iter(staying.into_iter().filter(|it| service.members.contains_key(it)));
            let has_heir =
                move |core: &Core, _: &Service| heirs.iter().any(|it| !core.is_lacking(*it, &seen));
            Wait::until(has_heir).at_most(HAND_OVER_WITHIN)
        })
        .await
    }
}

impl Family<Core, Service> for ReplicatedPart {
    fn describe(core: &mut Core, service: &mut Service, status: &mut PartStatus) {
        status.summary = format!("{} keys and elements", core.value().key_count());
        if let Err(RequestError::NotReady { reason } | RequestError::Refused { reason }) =
            service.check_member()
        {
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

    fn set_draining(_: &mut Core, service: &mut Service, is_draining: bool) {
        service.is_leaving = is_draining;
    }

    fn drain(&self, part: &Part) -> BoxFuture<'_, Risk> {
        let staying = part.staying_hosts();
        Box::pin(async {
            let is_empty = self.0.running.at_once(|core, _| service::is_empty(core)).await;
            if is_empty == Ok(true) {
                return Risk::Safe;
            }
            match self.hand_over(staying).await {
                Ok(true) => Risk::Safe,
                Ok(false) => Risk::Loss("no host that stays has its last writes".to_owned()),
                Err(error) => Risk::Unsure(error.to_string()),
            }
        })
    }

    fn loss_without(&self, _: &Part, node: NodeId, has_drained: bool) -> BoxFuture<'_, Risk> {
        let loss = format!("{node} may have the only copy of some writes: start it with this part");
        ready(if has_drained { Risk::Safe } else { Risk::Loss(loss) }).boxed()
    }

    fn members(&self) -> BoxFuture<'_, Option<BTreeMap<NodeId, Role>>> {
        let members = self.0.running.at_once(|_, service| {
            let members = service.members.keys().map(|node| (*node, Role::Voter));
            (!service.is_outsider).then(|| members.collect())
        });
        members.map(|members| members.ok().flatten()).boxed()
    }

    fn change(&self, change: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        let listed = match change {
            MemberChange::Add { node, address } => self.0.list(node, Listing::Added(address)),
            MemberChange::Remove { node, .. } => self.0.list(node, Listing::Removed),
        };
        listed.map(|outcome| outcome.map_err(|error| error.to_string())).boxed()
    }

    fn handle_new_hosts(&self) {
        // A node that has stopped needs no peers.
        _ = self.0.running.post(|core, service, now| service.handle_new_hosts(core, now));
    }
}

/// Many times the default `sync_interval`.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(5);
