//! Runs a log replica as a *part* of a `Host`, where it shares a port, a directory and a status
//! with other services.

use std::fmt::Display;

use futures::FutureExt as _;
use quorate_replication::primary::{Role, Roles};
use quorate_transport::directory::StartError;

use super::authority::consult;
use super::callers::Callers;
use super::combined::Combined;
use super::start::{Authority, launch};
use super::{Replica, ReplicaConfig};
use crate::running::{Config, Family};
use crate::server::{Host, Kind, Members, Opening, PartStatus, Recovery, Value, gauge};

impl Replica {
    /// Starts a replica as the part `name` of `host`. The members are fixed at the bootstrap, so a
    /// new machine takes the id of the one that it replaces.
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
        let opening = host.open_part(name, KIND).await?;
        let authority = match opening.part().recovery() {
            Some(Recovery::Survivor) => Authority::NewRegister,
            Some(Recovery::AcceptsLoss) | None => Authority::Register,
        };
        Self::start_part(&opening, tune, authority).await?.attach(opening).await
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
        let opening = host.open_part(name, KIND).await?;
        let replica = Self::start_part(&opening, tune, Authority::External).await?;
        replica.running.spawn_for_user(|running| consult(running, authority).map(drop))?;
        replica.attach(opening).await
    }

    async fn start_part(
        opening: &Opening,
        tune: impl FnOnce(&mut ReplicaConfig),
        authority: Authority,
    ) -> Result<Self, StartError> {
        let mut table = opening.part().settings();
        let config = Config::of_part(opening.part(), &mut table)?;

        let mut tuned = ReplicaConfig::tuned(&config, tune);
        let settings = &mut tuned.replica;
        table.set("min_in_sync", &mut settings.min_in_sync, Value::count)?;
        table.set("heartbeat_interval", &mut settings.heartbeat_interval, Value::duration)?;
        table.set("primary_timeout", &mut settings.primary_timeout, Value::duration)?;
        table.set("max_lag", &mut settings.max_lag, Value::duration)?;
        table.set("append_timeout", &mut settings.append_timeout, Value::duration)?;
        table.set("max_entry_bytes", &mut settings.max_entry_bytes, Value::bytes)?;
        table.set("max_cache_bytes", &mut settings.max_cache_bytes, Value::bytes)?;
        table.check_rest()?;

        launch(config, tuned, authority).await
    }

    async fn attach(self, opening: Opening) -> Result<Self, StartError> {
        Ok(Self { running: self.running.attach(opening, ReplicaPart).await?, ..self })
    }
}

/// Supplies the replica's readiness and metrics to the host.
struct ReplicaPart;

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
            status.require_majority();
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
}

const KIND: Kind = Kind { name: "replica", members: Members::Fixed };
