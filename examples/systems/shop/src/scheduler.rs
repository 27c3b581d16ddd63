//! Runs the periodic jobs of the shop. One of the three schedulers leads.
//!
//! A suspended leader does not notice that it has lost its lock, and writes once more when it
//! resumes. The ledger refuses that write by its fencing token.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::try_join_all;
use quorate::coordination::{Client, Lock, WorkQueue};
use quorate_replication::primary::Index;
use quorate_systems::Failure;
use tokio::time::sleep;

use crate::config::SCHEDULER_ELECTION;
use crate::database::{Answer, Database, Query};
use crate::ledger::{Command, Order};
use crate::monitor::{Figure, Observed, Report, Role, Status};
use crate::plan::Tier;
use crate::process::Settings;
use crate::queue::{self, Job};
use crate::telemetry;

struct Scheduler {
    database: Database,
    queue: WorkQueue<Job>,
    /// 0 unless this process believes that it leads.
    token: AtomicU64,
    rounds: AtomicU64,
}

pub(crate) async fn run(settings: &Settings) -> Result<(), Failure> {
    let config = Client::new(settings.client_config(Tier::Config))?.with_ttl(LOCK_TTL);
    let scheduler = Arc::new(Scheduler {
        database: Database::connect(settings)?,
        queue: queue::connect(settings)?,
        token: AtomicU64::new(0),
        rounds: AtomicU64::new(0),
    });
    settings.monitor(Arc::clone(&scheduler))?;
    loop {
        match config.campaign(SCHEDULER_ELECTION, settings.name.to_string()).await {
            Ok(lock) => {
                let token = lock.token().0;
                tracing::info!(token, "this scheduler leads");
                scheduler.token.store(token, Ordering::Relaxed);
                tokio::select! {
                    () = scheduler.run_rounds(&lock) => {}
                    () = scheduler.send_overdue_orders() => {}
                }
                scheduler.token.store(0, Ordering::Relaxed);
                tracing::info!(token, "this scheduler no longer leads");
            }
            Err(error) => tracing::warn!(%error, "the campaign has failed"),
        }
        sleep(ROUND_INTERVAL).await;
    }
}

impl Scheduler {
    /// Ends when the lock is lost, or when the ledger refuses its token.
    async fn run_rounds(&self, lock: &Lock) {
        let token = lock.token().0;
        let mut number = 1;
        while lock.lost().now_or_never().is_none() {
            // The process may be suspended here for any time, which no check before can prevent.
            sleep(ROUND_INTERVAL).await;
            let round = Command::Round { token, number };
            match self.database.write(round, WRITE_WITHIN).await.map(|written| written.outcome) {
                Ok(Ok(_)) => {
                    number += 1;
                    self.rounds.fetch_add(1, Ordering::Relaxed);
                }
                Ok(Err(refusal)) => {
                    tracing::warn!(token, %refusal, "the round was refused");
                    return;
                }
                Err(error) => tracing::warn!(token, %error, "the round is repeated"),
            }
        }
    }

    /// Finishes the work of applications that have stored an order, but have not sent it. The open
    /// orders are their outbox. Sending is idempotent, so it needs no token. Never ends.
    async fn send_overdue_orders(&self) {
        loop {
            sleep(ROUND_INTERVAL).await;
            let read = self.database.read(Index(0), Query::Overdue { age: OVERDUE_AFTER }).await;
            let Ok(Answer::Orders(orders)) = read.map(|read| read.answer) else { continue };
            let send = |order: &Order| {
                let parent = order.request.traceparent.as_deref();
                queue::send(
                    &self.queue,
                    order.number,
                    parent.and_then(telemetry::parse_traceparent),
                )
            };
            if let Err(error) = try_join_all(orders.iter().map(send)).await {
                tracing::warn!(%error, "overdue orders are sent later");
            }
        }
    }
}

impl Observed for Scheduler {
    async fn report(&self) -> Report {
        let token = self.token.load(Ordering::Relaxed);
        let role = if token > 0 { Role::Leader } else { Role::Standby };
        let figures = vec![
            Figure::gauge("fencing_token", "The token of this scheduler, if it leads", token),
            Figure::counter("rounds", "Accepted rounds", self.rounds.load(Ordering::Relaxed)),
        ];
        let status = Status { is_ready: true, role: Some(role), ..Status::default() };
        Report { status, figures, meter: None }
    }
}

/// With less, an election in the configuration service could cost a healthy leader its lock.
const LOCK_TTL: Duration = Duration::from_secs(5);
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const WRITE_WITHIN: Duration = Duration::from_secs(4);
const OVERDUE_AFTER: Duration = Duration::from_secs(3);
