//! Runs a leaderless store as a *part* of a `Host`, where it shares a port, a directory and a
//! status with other services.

use std::collections::BTreeMap;

use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate_core::NodeId;
use quorate_replication::leaderless::{self, Condition, Refused};
use quorate_transport::directory::StartError;

use super::plan::Goal;
use super::start::launch;
use super::{Callers, Store, visible_status};
use crate::replication::change::Change;
use crate::running::{CoreConfig, Family};
use crate::server::{
    Host, Kind, MemberChange, Members, Part, PartStatus, Risk, Role, Value, gauge,
};

impl Store {
    /// Starts a replica as the part `name` of `host`. [`Host::add`] and [`Host::remove`] change
    /// its members too. The part is ready while it is
    /// complete, and reaches a majority.
    ///
    /// The part's table in the host settings accepts `request_timeout`, `exchange_interval`,
    /// `tombstone_age`, `max_key_bytes`, `max_value_bytes`, `max_siblings`, `max_store_bytes` and
    /// `max_requests`.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on(host: &Host, name: &str) -> Result<Self, StartError> {
        Self::on_with(host, name, |_| {}).await
    }

    /// Like [`on`](Self::on), but `tune` can change the defaults. The host settings override it.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on_with(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut leaderless::Config),
    ) -> Result<Self, StartError> {
        let hosts = host.hosts();
        let mut settings = leaderless::Config::new(host.node(), hosts.iter().copied());
        tune(&mut settings);
        if settings.id != host.node() {
            let reason = "keep `id`, which follows from `node`".to_owned();
            return Err(StartError::Invalid { key: "replicas", reason });
        }

        let founders = Some(settings.replicas.clone()).filter(|replicas| *replicas != hosts);
        let kind = Kind { names_founders: true, ..Kind::new("store", Members::Managed) };
        let opening = host.open_part_of(name, kind, founders).await?;
        let mut table = opening.part().settings();
        let config = CoreConfig::of_part(opening.part(), &mut table)?;

        // Other peers than the founders show that the store has changed. Founders that have all
        // lost their disks must not begin a second store then.
        settings.replicas.clone_from(opening.part().members());
        settings.is_joining |= !settings.replicas.iter().eq(config.peers.keys());

        table.set("request_timeout", &mut settings.request_timeout, Value::duration)?;
        table.set("exchange_interval", &mut settings.exchange_interval, Value::duration)?;
        table.set("tombstone_age", &mut settings.tombstone_age, Value::duration)?;
        table.set("max_key_bytes", &mut settings.max_key_bytes, Value::bytes)?;
        table.set("max_value_bytes", &mut settings.max_value_bytes, Value::bytes)?;
        table.set("max_siblings", &mut settings.max_siblings, Value::count)?;
        table.set("max_store_bytes", &mut settings.max_store_bytes, |size| {
            Ok(size.bytes()? as u64)
        })?;
        table.check_rest()?;

        let store = launch(config, settings).await?;
        let family = StorePart(store.clone());
        Ok(Self { running: store.running.attach(opening, family).await?, ..store })
    }
}

/// Supplies the store's readiness and metrics to the host.
struct StorePart(Store);

impl Family<leaderless::Store, Callers> for StorePart {
    fn describe(core: &mut leaderless::Store, _: &mut Callers, status: &mut PartStatus) {
        let store = visible_status(core);
        status.summary = format!("{} keys in {} bytes", store.keys, store.bytes);
        match store.condition {
            Condition::Outdated => status.set_unready(Refused::Outdated.to_string()),
            Condition::NoMember => status.set_unready(Refused::NoMember.to_string()),
            Condition::Complete => {
                status.require_majority(&Vec::from_iter(core.layout().members()));
            }
            _ => status.set_unready(Refused::Refilling.to_string()),
        }
    }

    fn metrics(core: &mut leaderless::Store, _: &mut Callers) -> String {
        let store = visible_status(core);
        [
            gauge("store_keys", "Keys at this replica", store.keys as u64),
            gauge("store_bytes", "The size that `max_store_bytes` limits", store.bytes),
            gauge("store_tombstones", "Deleted keys that are still kept", store.tombstones as u64),
            gauge("store_hints", "Writes that wait for another replica", store.hints as u64),
        ]
        .concat()
    }

    /// The removal itself copies the keys, and ends only once the other members have them.
    fn drain(&self, _: &Part) -> BoxFuture<'_, Risk> {
        ready(Risk::Safe).boxed()
    }

    fn loss_without(&self, part: &Part, node: NodeId, has_drained: bool) -> BoxFuture<'_, Risk> {
        let own = part.node();
        let risk = self.0.running.at_once(move |core, callers| {
            let silent = callers.peers.silent(core);
            let has_keys = core.layout().current().nodes().contains(&node);
            if has_keys && (!has_drained || silent.contains(&node)) {
                return Risk::Loss(format!(
                    "{node} may have the only copy of writes without a quorum: start it with this \
                     part"
                ));
            }
            match (callers.peers.readiness(core), silent.iter().find(|it| **it != node)) {
                (Err(refused), _) => Risk::Unsure(format!("at {own}, {refused}")),
                (Ok(()), Some(other)) if has_keys => {
                    Risk::Unsure(format!("a removal needs all members: start {other}"))
                }
                (Ok(()), _) => Risk::Safe,
            }
        });
        risk.map(|risk| risk.unwrap_or_else(|_| Risk::Unsure("it has stopped".to_owned()))).boxed()
    }

    fn members(&self) -> BoxFuture<'_, Option<BTreeMap<NodeId, Role>>> {
        let members = self.0.running.at_once(|core, _| {
            let layout = core.layout();
            let has_keys = |node| layout.current().replicas(&[]).contains(&node);
            let role_of = |node| if has_keys(node) { Role::Voter } else { Role::Reader };
            layout.members().map(|node| (node, role_of(node))).collect()
        });
        members.map(Result::ok).boxed()
    }

    fn change(&self, change: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        let Self(store) = self;
        let goal = match change {
            MemberChange::Add { node, address } => {
                let address =
                    store.running.environment().addresses().remove(&node).unwrap_or(address);
                Goal { change: Change::Add { node, address }, is_expulsion: false }
            }
            // A member that answers keeps its writes, even if the removal is forced.
            MemberChange::Remove { node, is_forced } => {
                let is_expulsion =
                    is_forced && !store.running.environment().tcp().is_connected(node);
                Goal { change: Change::Remove(node), is_expulsion }
            }
        };
        store.change(None, goal).map(|outcome| outcome.map_err(|error| error.to_string())).boxed()
    }
}
