//! The periodic work for a replica: retention, the preferred leader, and reports to the operator.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use quorate::quorate_core::exponential_backoff;
use quorate_replication::primary::{Role, Status};
use tokio::time::Instant;

use super::Partition;
use super::inspection::Findings;
use super::retention::Retention;
use crate::broker::{Broker, Problem};
use crate::catalog::TopologyChange;

struct Upkeep<'a> {
    broker: &'a Broker,
    partition: &'a Partition,
    /// The last time at which the partition had a leader.
    led_at: Instant,
    /// The time since which the preferred broker could lead in place of this one.
    standing_in_since: Instant,
    /// Each attempt interrupts producers, so attempts that do not last become rare.
    returns: u32,
    problem: Option<Problem>,
    findings: Findings,
}

/// `may_take_over` is cleared once the partition has a leader.
pub(super) async fn run(
    broker: &Broker,
    partition: &Partition,
    may_take_over: &mut bool,
) -> Infallible {
    let now = Instant::now();
    let mut upkeep = Upkeep {
        broker,
        partition,
        led_at: now,
        standing_in_since: now,
        returns: 0,
        problem: None,
        findings: Findings::default(),
    };
    let mut retention = Retention::default();
    let mut had_leader = false;
    loop {
        broker.next_tick().await;
        let reader = Arc::clone(&partition.reader);
        let asking = partition.call(move |replica, sequencer, _| {
            reader.store.protect(replica);
            sequencer.advance(replica);
            (replica.status(), sequencer.is_disk_full)
        });
        let Some((status, is_disk_full)) = asking.await else { continue };

        if status.primary.is_some() {
            upkeep.led_at = Instant::now();
            // A replica follows its leader for a round trip before it finds another history.
            if had_leader {
                *may_take_over = false;
            }
        }
        had_leader = status.primary.is_some();
        // Without a majority, not even a replica in sync can become the leader.
        if broker.node.summary().leader.is_none() {
            upkeep.led_at = Instant::now();
        }

        let can_take_over = matches!(status.role, Role::Backup | Role::Forked);
        if *may_take_over && upkeep.is_leaderless() && can_take_over {
            broker.report(format_args!("{}: taking over", partition.log));
            partition.call(|replica, _, now| replica.take_over(now)).await;
            upkeep.led_at = Instant::now();
        }

        upkeep.take_over_after_recovery().await;
        upkeep.report_problem(&status, is_disk_full);
        upkeep.publish_held_backups(&status).await;
        upkeep.take_findings().await;
        upkeep.move_leader(&status).await;
        retention.tick(broker, partition).await;
    }
}

impl Upkeep<'_> {
    /// The survivor may lack a part of its log, or have a later generation than its catalog.
    async fn take_over_after_recovery(&self) {
        let topology = self.broker.topology();
        let Some(log) = topology.logs.get(&self.partition.log.id) else { return };
        if !topology.take_overs.contains(&log.id) || log.roles.in_sync != [self.broker.id].into() {
            return;
        }

        let generation = log.roles.generation;
        let asking = self.partition.call(move |replica, _, now| {
            // The topology may lag, and a later take-over would lose messages.
            let status = replica.status();
            if status.generation == generation && status.role != Role::Primary {
                replica.take_over(now);
            }
        });
        asking.await;
    }

    /// Only the leader knows which backups lag, but every broker lists the in-sync replicas.
    async fn publish_held_backups(&self, status: &Status) {
        // Without a majority, the write would only delay the other work.
        if status.role != Role::Primary || self.broker.node.summary().leader.is_none() {
            return;
        }
        let topology = self.broker.topology();
        let Some(log) = topology.logs.get(&self.partition.log.id) else { return };
        if status.held_backups == 0 && log.held.is_empty() {
            return;
        }

        let asking =
            self.partition.call(|replica, _, _| replica.held_backups().iter().copied().collect());
        if let Some(held) = asking.await.filter(|held| *held != log.held) {
            let change =
                TopologyChange::SetHeld { log: log.id, generation: status.generation, held };
            // The next tick repeats a change that has failed.
            _ = self.broker.change_topology(change).await;
        }
    }

    async fn move_leader(&mut self, status: &Status) {
        let leads = status.role == Role::Primary;
        let has_failed = self.partition.reader.take_new_failure();
        if leads && has_failed {
            self.partition.resign().await;
            return;
        }
        let topology = self.broker.topology();
        let Some(log) = topology.logs.get(&self.partition.log.id) else { return };
        let preferred = log.replicas[0];
        let is_standing_in = leads
            && preferred != self.broker.id
            && self.partition.roles().in_sync.contains(&preferred);
        let pause = exponential_backoff(
            self.broker.options.settling_time(),
            RETURN_PAUSE_MAX,
            self.returns,
        );
        if !is_standing_in {
            self.standing_in_since = Instant::now();
        } else if self.standing_in_since.elapsed() >= pause {
            self.standing_in_since = Instant::now();
            self.returns = self.returns.saturating_add(1);
            self.partition.call(move |replica, _, now| replica.transfer(now, preferred)).await;
        }
    }

    async fn take_findings(&mut self) {
        let findings = self.partition.findings.lock().clone();
        if findings.mended > self.findings.mended {
            let log = &self.partition.log;
            self.broker.report(format_args!("{log}: a corrupt batch was repaired: check the disk"));
        }
        if findings.mended > self.findings.mended || findings.given_up > self.findings.given_up {
            // The next failed read reports any other cause again.
            self.partition.reader.set_failure(None);
        }

        if findings.needs_checkpoint {
            self.partition.call(|replica, sequencer, now| sequencer.checkpoint(replica, now)).await;
        }
        self.findings = findings;
    }

    fn report_problem(&mut self, status: &Status, is_disk_full: bool) {
        let problem = match (self.find_outage(status, is_disk_full), self.find_problem_of_files()) {
            (Some(outage), Some(of_files)) => Some(Problem::Outage(outage + "; " + &of_files)),
            (Some(outage), None) => Some(Problem::Outage(outage)),
            (None, of_files) => of_files.map(Problem::Warning),
        };
        if problem != self.problem {
            let text = problem.as_ref().map_or("the problem has ended", Problem::text);
            self.broker.report(format_args!("{}: {text}", self.partition.log));
            self.broker.note_problem(self.partition.log.id, problem.clone());
            self.problem = problem;
        }
    }

    fn find_problem_of_files(&self) -> Option<String> {
        let directory = || self.broker.directory_of(self.partition.log.id).display().to_string();
        if !self.findings.problems.is_empty() {
            return Some(format!("{}: {}", directory(), self.findings.problems.join("; ")));
        }
        let cause = self.partition.reader.failure()?;
        Some(format!("cannot read or write {} reliably ({cause}): {REFILL}", directory()))
    }

    fn find_outage(&self, status: &Status, is_disk_full: bool) -> Option<String> {
        let log = &self.partition.log;
        let directory = || self.broker.directory_of(log.id).display().to_string();
        if let Some(fork) = status.fork {
            Some(format!(
                "{fork}. This replica takes no part, and keeps its files. To continue with its \
                 messages, restart this broker once with --take-over {log}; the others save the \
                 batches that they cut. To continue without them, stop it, and move {} to a safe \
                 place",
                directory()
            ))
        } else if status.role == Role::Foreign {
            Some(format!("{} has another log: stop the broker, and move it away", directory()))
        } else if is_disk_full && !self.findings.has_deleted_file {
            Some("the disk is full".to_owned())
        } else if self.is_leaderless() && status.generation.0 > 0 {
            let in_sync: Vec<u64> = self.partition.roles().in_sync.iter().map(|id| id.0).collect();
            Some(format!(
                "no leader: start one of the brokers {in_sync:?} with its data, or accept a loss \
                 by --take-over {log}; this replica ends at entry {} of epoch {}",
                status.last.index.0, status.last.generation.0
            ))
        } else {
            None
        }
    }

    fn is_leaderless(&self) -> bool {
        self.led_at.elapsed() >= self.broker.options.settling_time()
    }
}

const RETURN_PAUSE_MAX: Duration = Duration::from_secs(300);

pub(super) const REFILL: &str =
    "if this lasts and another replica is in sync, stop the broker and move this directory away";
