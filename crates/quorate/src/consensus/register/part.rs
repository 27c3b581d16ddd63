//! A register as a part of a host.

use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate_consensus::paxos;
use quorate_core::NodeId;
use quorate_transport::directory::StartError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{LOST_QUORUM, Register, Waiting};
use crate::running::{CoreConfig, Family};
use crate::server::{Host, Kind, Members, Part, PartStatus, Risk, Value, gauge};

impl<T: Serialize + DeserializeOwned + Send> Register<T> {
    /// Starts a voter as the part `name` of `host`. The members are fixed at the bootstrap, so a
    /// new machine takes the id of the one that it replaces.
    ///
    /// Its table in the settings may have `timeout`, `max_value_bytes` and `max_requests`.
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
        tune: impl FnOnce(&mut paxos::Config),
    ) -> Result<Self, StartError> {
        let kind = Kind { needs_all_founders: true, ..Kind::new("register", Members::Fixed) };
        let opening = host.open_part(name, kind).await?;
        let mut table = opening.part().settings();
        let config = CoreConfig::of_part(opening.part(), &mut table)?;

        let mut settings = Self::settings(&config, tune);
        table.set("timeout", &mut settings.timeout, Value::duration)?;
        table.set("max_value_bytes", &mut settings.max_value_bytes, Value::bytes)?;
        table.check_rest()?;

        let register = Self::launch(config, settings).await?;
        Ok(Self { running: register.running.attach(opening, RegisterPart).await?, ..register })
    }
}

struct RegisterPart;

impl Family<paxos::Register, Waiting> for RegisterPart {
    fn describe(core: &mut paxos::Register, _: &mut Waiting, status: &mut PartStatus) {
        status.summary = if core.is_voter() { "voter" } else { "no voter yet" }.to_owned();
        if core.has_lost_quorum() {
            status.set_unready(LOST_QUORUM);
        }
        if !core.is_voter() {
            status.set_unready("its directory is new or restored, so it needs all voters");
        }
        status.require_majority(&Vec::from_iter(status.members.clone()));
    }

    fn drain(&self, part: &Part) -> BoxFuture<'_, Risk> {
        ready(Risk::of_fixed_member(part, part.node())).boxed()
    }

    fn loss_without(&self, part: &Part, node: NodeId, _: bool) -> BoxFuture<'_, Risk> {
        ready(Risk::of_fixed_member(part, node)).boxed()
    }

    fn metrics(_: &mut paxos::Register, waiting: &mut Waiting) -> String {
        gauge("register_requests", "Requests in progress", waiting.callers.len() as u64)
    }
}
