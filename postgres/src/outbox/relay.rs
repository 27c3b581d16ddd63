//! The background task that sends events.

use std::time::Duration;

use quorate_core::exponential_backoff;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::table::{Receipt, Table};
use super::{Config, Event};
use crate::events::{event, in_span};
use crate::link::Link;
use crate::meter::{Count, Timed};
use crate::worker::{ERROR_PAUSE_MIN, POLL_PAUSE_MIN, Stop, Worker, new_owner, supervise};
use crate::{BoxError, Database, Error};

/// Sends the events of the outbox. Start one in each replica: one of them has the lease, and the
/// others take over if it stops, dies or cannot send. Dropping the last handle stops it.
///
/// # Invariants
///
/// - An event is sent only after its position is durable.
/// - A batch begins directly after the last event whose delivery is confirmed. So a replaced relay
///   can repeat events, but never skips one.
///
/// # Examples
///
/// ```no_run
/// use quorate_postgres::outbox::{Config, Relay};
/// use quorate_postgres::{Database, Error};
///
/// async fn print_events(database: &Database) -> Result<Relay, Error> {
///     Relay::start(database, Config::new("printer"), |events| async move {
///         for event in events {
///             println!("{} {}", event.position, event.topic);
///         }
///         Ok(())
///     })
///     .await
/// }
/// ```
#[derive(Clone, Debug)]
#[must_use = "the relay stops when its last handle is dropped"]
pub struct Relay(Worker);

impl Relay {
    /// Starts a task on the present tokio runtime, which calls `send` with one batch at a time.
    ///
    /// `send` must deliver the events in their order, and return `Ok` only when all are stored at
    /// the destination. After an error, a panic or a timeout, the batch is repeated without end, so
    /// `send` must set aside an event that can never be delivered.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] for a wrong setting, or an error of the database. Later errors are
    /// retried, and shown by [`Database::problems`].
    pub async fn start<F>(
        database: &Database,
        config: Config,
        send: impl FnMut(Vec<Event>) -> F + Send + 'static,
    ) -> Result<Self, Error>
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        config.check()?;
        let mut table = Table { link: Link::open(database).await?, config, owner: new_owner() };
        database.in_time(table.register()).await?;
        let (worker, stop) = Worker::new(database);
        let database = database.clone();
        tokio::spawn(Runner { database, table, send, receipt: None, leads: false, stop }.run());
        Ok(Self(worker))
    }

    /// Waits for the running call of `send`, and gives up the lease. Another replica then continues
    /// within a second, without a repeat. Unsent events stay in the outbox.
    pub async fn stop(&self) {
        self.0.stop().await;
    }
}

struct Runner<S> {
    database: Database,
    table: Table,
    send: S,
    /// The last batch that was sent, until the database knows that.
    receipt: Option<Receipt>,
    leads: bool,
    stop: Stop,
}

impl<S: FnMut(Vec<Event>) -> F, F: Future<Output = Result<(), BoxError>>> Runner<S> {
    async fn run(mut self) {
        let mut failures = 0_u32;
        while !self.stop.is_requested() {
            if let Err(problem) = self.turn().await {
                let task = format!("relay {}", self.table.config.name);
                self.database.note_problem(self.table.owner, &task, problem);
                let max_pause = self.table.config.max_pause;
                self.pause(exponential_backoff(ERROR_PAUSE_MIN, max_pause, failures)).await;
                failures = failures.saturating_add(1);
            } else {
                self.database.end_problem(self.table.owner);
                failures = 0;
            }
        }
        event!(info, "relay stopped", relay = self.table.config.name);
        if self.leads {
            // If this fails, the lease expires.
            _ = self.database.in_time(self.table.release(self.receipt, None)).await;
        }
        self.database.end_problem(self.table.owner);
    }

    /// Sends one batch, or waits for events or for the lease.
    async fn turn(&mut self) -> Result<(), BoxError> {
        let lease = self.database.config().lease;
        let renewed_at = Instant::now();
        let cursor = self.database.in_time(self.table.advance(self.receipt)).await?;
        self.receipt = None;
        self.note_lease(cursor.is_some());
        let Some(cursor) = cursor else {
            self.pause(STANDBY_PAUSE.min(lease / 3)).await;
            return Ok(());
        };
        let mut events = Vec::new();
        if cursor.sent < cursor.numbered {
            events = match self.database.in_time(self.table.read(cursor.sent)).await {
                Ok(events) => events,
                Err(error) => return Err(self.make_way(error.to_string()).await),
            };
        }
        let Some(last) = events.last() else {
            self.database.end_problem(self.table.owner);
            return Ok(self.await_news(cursor.numbered, renewed_at + lease / 3).await?);
        };
        let receipt = Receipt { after: cursor.sent, last: last.position.cast_signed() };
        let config = &self.table.config;
        let bytes: usize = events.iter().map(|event| event.payload.len()).sum();
        let is_small = events.len() < config.max_batch && bytes < config.max_batch_bytes / 2;
        let next_turn = renewed_at + config.poll_interval.min(lease / 3);
        self.deliver(events, receipt, renewed_at).await?;
        if is_small {
            // Many small batches would take the time of the server from the writers.
            self.pause(next_turn - Instant::now()).await;
        }
        Ok(())
    }

    /// Calls the function of the user, and keeps the lease meanwhile.
    async fn deliver(
        &mut self,
        events: Vec<Event>,
        receipt: Receipt,
        renewed_at: Instant,
    ) -> Result<(), BoxError> {
        let Self { database, table, send, .. } = self;
        let began = Instant::now();
        if began >= renewed_at + database.config().lease {
            // The process was suspended.
            return Ok(());
        }
        let count = events.len() as u64;
        let sending = supervise(table.config.send_timeout, async move { send(events).await });
        let sending = in_span!(sending, "send", relay = table.config.name, events = count);
        let result = tokio::select! {
            biased;
            result = sending => result,
            () = keep_lease(database, table, renewed_at) => return Ok(()),
        };
        database.meter().time(Timed::Send, began.elapsed());
        if let Err(failed) = result {
            database.meter().add(Count::SendFailures, 1);
            return Err(self.make_way(failed.text).await);
        }
        database.meter().add(Count::SentEvents, count);
        self.receipt = Some(receipt);
        Ok(())
    }

    /// Gives up the lease after `error`, because another replica may have better links.
    async fn make_way(&mut self, error: String) -> BoxError {
        self.leads = false;
        // If this fails, the next turn tries again.
        _ = self.database.in_time(self.table.release(None, Some(&error))).await;
        error.into()
    }

    /// Polls until there is an event after the position `numbered`, or until `end`.
    async fn await_news(&mut self, numbered: i64, end: Instant) -> Result<(), Error> {
        let mut pause = POLL_PAUSE_MIN;
        while Instant::now() < end && !self.stop.is_requested() {
            self.pause(pause.min(end - Instant::now())).await;
            if self.database.in_time(self.table.has_news(numbered)).await? {
                break;
            }
            pause = (2 * pause).min(self.table.config.poll_interval);
        }
        Ok(())
    }

    async fn pause(&mut self, duration: Duration) {
        // The caller asks whether a stop has ended the pause.
        _ = timeout(duration, self.stop.requested()).await;
    }

    fn note_lease(&mut self, leads: bool) {
        if leads && !self.leads {
            event!(info, "relay lease taken", relay = self.table.config.name);
        } else if self.leads && !leads {
            self.database.meter().add(Count::LostLeases, 1);
            event!(warn, "relay lease lost", relay = self.table.config.name);
        }
        self.leads = leads;
    }
}

/// Renews the lease, and returns when it is lost.
async fn keep_lease(database: &Database, table: &mut Table, mut renewed_at: Instant) {
    let lease = database.config().lease;
    loop {
        sleep_until(renewed_at + lease / 3).await;
        let began = Instant::now();
        if began >= renewed_at + lease {
            return;
        }
        match timeout_at(renewed_at + lease, database.in_time(table.renew())).await {
            Ok(Ok(true)) => renewed_at = began,
            Ok(Err(_)) => sleep(lease / 20).await,
            Ok(Ok(false)) | Err(_) => return,
        }
    }
}

/// The pause between two tries to take the lease.
const STANDBY_PAUSE: Duration = Duration::from_millis(500);
