//! Runs a log replica as a *part* of a `Host`, where it shares a port, a directory and a status
//! with other services.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use quorate_core::NodeId;
use quorate_replication::primary::{Role, Roles};
use quorate_transport::directory::StartError;

use super::authority::consult;
use super::callers::Callers;
use super::change::Change;
use super::combined::Combined;
use super::start::{Authority, launch};
use super::{Replica, ReplicaConfig};
use crate::running::{CoreConfig, Family};
use crate::server::{
    self, Host, Kind, MemberChange, Members, Opening, Part, PartStatus, Recovery, Risk, Value,
    gauge,
};

impl Replica {
    /// Starts a replica as the part `name` of `host`. [`Host::add`] and [`Host::remove`] change
    /// its members too.
    ///
    /// The part's table in the host settings accepts `min_in_sync`, `heartbeat_interval`,
    /// `primary_timeout`, `max_lag`, `append_timeout`, `max_entry_bytes`, `max_cache_bytes` and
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
        tune: impl FnOnce(&mut ReplicaConfig),
    ) -> Result<Self, StartError> {
        let (opening, replica) = Self::open(host, name, tune, Authority::Register).await?;
        replica.attach(opening).await
    }

    /// Like [`on_with`](Self::on_with), with an `authority` as for
    /// [`start_with_authority`](Self::start_with_authority).
    ///
    /// The authority's futures run on a separate thread, within the caller's tokio runtime if there
    /// is one. If the authority owns a handle of another part, dropping the other handles does not
    /// stop the host: call [`Host::stop`].
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on_with_authority<F, E>(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut ReplicaConfig),
        authority: impl FnMut(Roles) -> F + Send + 'static,
    ) -> Result<Self, StartError>
    where
        F: Future<Output = Result<Roles, E>> + Send + 'static,
        E: Display + 'static,
    {
        let (opening, replica) = Self::open(host, name, tune, Authority::External).await?;
        replica.running.spawn_for_user(|running| consult(running, authority).map(drop))?;
        replica.attach(opening).await
    }

    pub(super) async fn open(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut ReplicaConfig),
        mut authority: Authority,
    ) -> Result<(Opening, Self), StartError> {
        let mut tuned = ReplicaConfig::tuned(host.node(), host.path_of(name).as_deref(), tune);
        let founders = Some(tuned.founders.clone()).filter(|founders| !founders.is_empty());
        let kind = Kind { names_founders: true, ..Kind::new("replica", Members::Managed) };
        let opening = host.open_part_of(name, kind, founders).await?;
        if authority == Authority::NewRegister {
            prepare_recovery(opening.part()).await?;
        }
        if authority == Authority::Register && opening.part().recovery() == Some(Recovery::Survivor)
        {
            authority = Authority::NewRegister;
        }

        let mut table = opening.part().settings();
        let config = CoreConfig::of_part(opening.part(), &mut table)?;

        let settings = &mut tuned.replica;
        table.set("min_in_sync", &mut settings.min_in_sync, Value::count)?;
        table.set("heartbeat_interval", &mut settings.heartbeat_interval, Value::duration)?;
        table.set("primary_timeout", &mut settings.primary_timeout, Value::duration)?;
        table.set("max_lag", &mut settings.max_lag, Value::duration)?;
        table.set("append_timeout", &mut settings.append_timeout, Value::duration)?;
        table.set("max_entry_bytes", &mut settings.max_entry_bytes, Value::bytes)?;
        table.set("max_cache_bytes", &mut settings.max_cache_bytes, Value::bytes)?;
        table.check_rest()?;

        Ok((opening, launch(config, tuned, authority).await?))
    }

    pub(super) async fn attach(self, opening: Opening) -> Result<Self, StartError> {
        let family = ReplicaPart(self.clone());
        Ok(Self { running: self.running.attach(opening, family).await?, ..self })
    }
}

/// Makes the peers in the settings the hosts of a log that `Replica::recover` continues.
async fn prepare_recovery(part: &Part) -> Result<(), StartError> {
    if !part.has_data() {
        return Err(StartError::NoData { path: part.place().path().to_owned() });
    }
    let peers = &part.host_config().peers;
    if !part.members().iter().eq(peers.keys()) {
        let reason = "a recovery makes the peers the founders: list them, at all nodes".to_owned();
        return Err(StartError::Invalid { key: "founders", reason });
    }

    let failed = |reason| StartError::Part { name: part.name().to_owned(), reason };
    part.replace_hosts().await.map_err(failed)
}

/// Supplies the replica's readiness and metrics to the host.
struct ReplicaPart(Replica);

impl Family<Combined, Callers> for ReplicaPart {
    fn describe(_: &mut Combined, callers: &mut Callers, status: &mut PartStatus) {
        let view = callers.view.borrow();
        status.summary = view.log.to_string();
        if let Some(problem) = view.problem(callers.config.min_in_sync) {
            status.set_unready(problem);
        }

        let Some(roles) = &view.roles else { return };
        if view.log.role == Role::Backup && !roles.in_sync.contains(&callers.config.id) {
            status.set_unready("it copies the log, and is not in sync yet");
        }
        // Without a majority, the primary cannot take a lost backup out of the in-sync set.
        if roles.in_sync.iter().any(|node| status.unreachable.contains_key(node)) {
            status.require_majority(&Vec::from_iter(view.roster.members.keys().copied()));
        }
    }

    fn metrics(core: &mut Combined, _: &mut Callers) -> String {
        let log = core.replica.status();
        let in_sync = core.replica.roles().map_or(0, |roles| roles.in_sync.len());
        [
            gauge("replica_is_primary", "Whether it leads", (log.role == Role::Primary).into()),
            gauge("replica_commit_index", "The last committed entry", log.commit_index.0),
            gauge("replica_in_sync", "Replicas that are in sync", in_sync as u64),
        ]
        .concat()
    }

    fn step_down(&self) -> BoxFuture<'_, ()> {
        let runtime = self.0.running.runtime();
        // After a failure, the peers find out as after a crash.
        runtime.within(STEP_DOWN_WITHIN, self.transfer_away()).map(drop).boxed()
    }

    fn drain(&self, _: &Part) -> BoxFuture<'_, Risk> {
        let risk = self.transfer_away().map(|outcome| match outcome {
            Ok(()) => Risk::Safe,
            Err(reason) => Risk::Loss(format!("it is the primary, and {reason}")),
        });
        risk.boxed()
    }

    fn loss_without(&self, part: &Part, node: NodeId, _: bool) -> BoxFuture<'_, Risk> {
        let Self(replica) = self;
        let own = part.node();
        let connected = replica.running.status().connected;
        let view = replica.view.borrow().clone();
        let problem = view.problem(replica.config.min_in_sync);

        let remaining = Vec::from_iter(view.roster.members.keys().filter(|it| **it != node));
        let answering = remaining.iter().filter(|it| ***it == own || connected.contains(it));
        let risk = match (replica.check_remaining(node), &view.roles, problem) {
            (Err(error), _, _) => Risk::Impossible(error.to_string()),
            (_, _, Some(problem)) => Risk::Unsure(format!("at {own}, {problem}")),
            (_, Some(roles), _) if roles.primary == node => {
                Risk::Unsure(format!("{node} is still the primary"))
            }
            _ if 2 * answering.count() <= remaining.len() => {
                Risk::Unsure(format!("no majority would run without {node}"))
            }
            _ => Risk::Safe,
        };
        ready(risk).boxed()
    }

    fn members(&self) -> BoxFuture<'_, Option<BTreeMap<NodeId, server::Role>>> {
        let view = self.0.view.borrow().clone();
        let members = view.roles.map(|roles| {
            let role_of = |node: &NodeId| match roles.replicas.contains(node) {
                true => (*node, server::Role::Voter),
                false => (*node, server::Role::Reader),
            };
            view.roster.members.keys().map(role_of).collect()
        });
        ready(members).boxed()
    }

    fn change(&self, change: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        let Self(replica) = self;
        let change = match change {
            MemberChange::Add { node, address } => {
                let address =
                    replica.running.environment().addresses().remove(&node).unwrap_or(address);
                Change::Add { node, address }
            }
            MemberChange::Remove { node, .. } => Change::Remove(node),
        };
        replica.change(None, change).map(|outcome| outcome.map_err(|it| it.to_string())).boxed()
    }
}

impl ReplicaPart {
    /// Makes a backup that stays the primary, if this replica is the primary.
    async fn transfer_away(&self) -> Result<(), String> {
        let Self(replica) = self;
        let own = replica.config.id;
        let roles = replica.view.borrow().roles.clone();
        let Some(roles) = roles.filter(|roles| roles.primary == own) else { return Ok(()) };

        let staying = replica.running.environment().part().staying_hosts();
        let heirs = &(&staying & &roles.in_sync) & &replica.running.status().connected;
        let heir = heirs.first().ok_or("no backup that stays is in sync")?;
        replica.transfer(*heir).await.map_err(|error| error.to_string())
    }
}

/// Enough for a transfer in a working cluster.
const STEP_DOWN_WITHIN: Duration = Duration::from_secs(2);
