//! A participant as a part of a host, whose peers follow the hosts.

use std::collections::BTreeSet;

use futures::future::{BoxFuture, FutureExt as _};
use quorate_core::{NodeId, RequestError};
use quorate_transactions::ledger::{Ledger, Resource};
use quorate_transactions::two_phase;
use quorate_transport::directory::StartError;

use super::{Participant, Waiting};
use crate::running::{CoreConfig, Family};
use crate::server::{Host, Kind, Members, Part, PartStatus, Risk, Value, gauge};

impl<R: Resource> Participant<R> {
    /// Starts a node as the part `name` of `host`. Its peers are all hosts, including later ones.
    ///
    /// A draining host votes no, and begins no transaction. It can be removed once its decisions
    /// are delivered, unless its resource differs from the default: no other host has that data.
    /// After a forced removal, the status warns of each transaction that the host has left in
    /// doubt.
    ///
    /// Its table in the settings may have `vote_timeout`, `max_transactions`, `max_bytes`,
    /// `max_work_bytes`, `checkpoint_after` and `max_requests`.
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
        tune: impl FnOnce(&mut two_phase::Config),
    ) -> Result<Self, StartError> {
        let opening = host.open_part(name, Kind::new("participant", Members::AllHosts)).await?;
        let mut table = opening.part().settings();
        let config = CoreConfig::of_part(opening.part(), &mut table)?;

        let mut settings = two_phase::Config::new(config.node);
        tune(&mut settings);
        table.set("vote_timeout", &mut settings.vote_timeout, Value::duration)?;
        table.set("max_transactions", &mut settings.max_transactions, Value::count)?;
        table.set("max_bytes", &mut settings.max_bytes, Value::bytes)?;
        table.set("max_work_bytes", &mut settings.max_work_bytes, Value::bytes)?;
        table.set("checkpoint_after", &mut settings.checkpoint_after, Value::count)?;
        table.check_rest()?;

        let participant = Self::launch(config, settings).await?;
        participant.running.each_second(|ledger, waiting, _| follow_hosts(ledger, waiting));
        let family = ParticipantPart(participant.clone());
        Ok(Self { running: participant.running.attach(opening, family).await?, ..participant })
    }
}

impl Waiting {
    /// Fails at a draining host, whose transactions would stay in doubt once it is switched off.
    pub(super) fn check_host(&self) -> Result<(), RequestError> {
        if self.environment.part().is_draining() {
            return Err(RequestError::refused("this host is being removed: use another one"));
        }
        Ok(())
    }
}

struct ParticipantPart<R: Resource>(Participant<R>);

impl<R: Resource> ParticipantPart<R> {
    fn examine(
        &self,
        examine: impl FnOnce(&Ledger<R>, &Waiting) -> Risk + Send + 'static,
    ) -> BoxFuture<'_, Risk> {
        let risk = self.0.running.at_once(|ledger, waiting| examine(ledger, waiting));
        risk.map(|risk| risk.unwrap_or_else(|_| Risk::Unsure("it has stopped".to_owned()))).boxed()
    }
}

impl<R: Resource> Family<Ledger<R>, Waiting> for ParticipantPart<R> {
    fn describe(ledger: &mut Ledger<R>, waiting: &mut Waiting, status: &mut PartStatus) {
        status.summary = format!("{} transactions in doubt", ledger.promised().count());
        if let Err(RequestError::Refused { reason }) = waiting.check_directory() {
            status.set_unready(reason);
        }
    }

    fn metrics(ledger: &mut Ledger<R>, waiting: &mut Waiting) -> String {
        let in_doubt = ledger.promised().count() as u64;
        let incidents = waiting.incidents.len() as u64;
        gauge("participant_in_doubt", "Promises without a decision", in_doubt)
            + &gauge("participant_incidents", "Transactions that need an operator", incidents)
    }

    fn prepare_stop(ledger: &mut Ledger<R>, _: &mut Waiting) {
        ledger.prepare_stop();
    }

    fn set_draining(ledger: &mut Ledger<R>, _: &mut Waiting, is_draining: bool) {
        ledger.set_leaving(is_draining);
    }

    fn drain(&self, _: &Part) -> BoxFuture<'_, Risk> {
        self.examine(|ledger, waiting| {
            if let Err(RequestError::Refused { reason }) = waiting.check_directory() {
                return Risk::Final(reason);
            }
            match (ledger.open_count(), ledger.has_data()) {
                (0, false) => Risk::Safe,
                (0, true) => Risk::Final("it has the only copy of its resource".to_owned()),
                (open, _) => Risk::Loss(format!(
                    "{open} of its transactions have not ended at all their hosts: start those"
                )),
            }
        })
    }

    /// A coordinator does not remember its aborts, so only the participants know of those.
    fn loss_without(&self, part: &Part, node: NodeId, _: bool) -> BoxFuture<'_, Risk> {
        let own = part.node();
        self.examine(move |ledger, _| {
            match ledger.promised().filter(|(id, _)| id.coordinator == node).count() {
                0 => Risk::Safe,
                count => Risk::Loss(format!("{own} waits for {count} decisions of {node}")),
            }
        })
    }

    fn handle_new_hosts(&self) {
        // If the queue is full, the next second has another try.
        _ = self.0.running.post(|ledger, waiting, _| follow_hosts(ledger, waiting));
    }
}

fn follow_hosts<R: Resource>(ledger: &Ledger<R>, waiting: &Waiting) {
    let environment = &waiting.environment;
    let part = environment.part();
    let mut peers = part.hosts();

    let coordinators = ledger.promised().map(|(id, _)| id.coordinator);
    let removed: BTreeSet<NodeId> = coordinators.filter(|it| !peers.contains_key(it)).collect();
    let warning = removed.first().map(|node| {
        format!(
            "transactions are in doubt, and their coordinator {node} has been removed: run it \
             until `in_doubt` is empty, or call `resolve`"
        )
    });
    environment.set_warning("removed coordinator", warning);

    // A removed host that still runs may have a decision, or may wait for one.
    let status = environment.status();
    for node in removed.union(&status.connected) {
        peers.entry(*node).or_insert_with(|| part.address_of(*node).unwrap_or_default());
    }
    peers.remove(&status.node);
    let present: BTreeSet<_> = status.connected.iter().chain(status.unreachable.keys()).collect();
    if !peers.keys().eq(present) {
        environment.set_peers(&peers);
    }
}
