//! The background task that sends the events of the outbox.
//!
//! In each round, the relay records the previous batch as sent, renews its lease, assigns positions
//! to new events, and passes the next batch to the user's function. `table.rs` has the SQL, and
//! `sender.rs` calls the function.

use std::time::Duration;

use quorate_core::exponential_backoff;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::sender::{BLOCKED, Sender, Verdicts};
use super::table::{Cursor, Failure, Receipt, SetAside, Table};
use super::{Config, Event};
use crate::events::event;
use crate::meter::{Count, Timed};
use crate::worker::{ERROR_PAUSE_MIN, POLL_PAUSE_MIN, Stop, Worker};
use crate::{BoxError, Database, Error};

/// Sends the events of the outbox. Dropping the last handle stops it.
///
/// Start a relay in every replica. One of them holds the lease, and another takes over if that one
/// stops, dies or cannot send.
///
/// # Invariants
///
/// - An event is sent only after its position is durable.
/// - A batch begins directly after the last event that was confirmed or set aside. A takeover can
///   therefore duplicate events, but never skips one.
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
///             let text = str::from_utf8(&event.payload).map_err(|error| event.set_aside(error))?;
///             println!("{} {text}", event.position);
///             event.confirm();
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
    /// Starts the relay on its own thread. `send` is called with one batch at a time, on the
    /// current tokio runtime.
    ///
    /// `send` must deliver the events in order, and return `Ok` only when the destination has
    /// stored them all. After an error, a panic or a timeout, the events that it has not
    /// [confirmed](Event::confirm) are retried in smaller batches. An event that fails on its own
    /// appears in [`Database::problems`], and is retried until it is [set aside](Event::set_aside).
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
        let sender = Sender::new(config.clone(), database.config().lease, send);
        let runner_database = database.clone();

        let prepare = |link, stop| async move {
            let runner = Runner {
                max_events: config.max_batch,
                table: runner_database.with_timeout(Table::open(link, config)).await?,
                database: runner_database,
                sender,
                successes: 0,
                receipt: None,
                has_lease: false,
                stop,
            };
            Ok(runner.run())
        };
        Worker::start(database, prepare).await.map(Self)
    }

    /// Waits for the current call of `send`, and releases the lease. Another replica continues
    /// within a second, without duplicates. Unsent events stay in the outbox.
    pub async fn stop(&self) {
        self.0.stop().await;
    }
}

/// The state of the background task.
struct Runner {
    database: Database,
    table: Table,
    sender: Sender,
    /// The size of the next batch.
    max_events: usize,
    /// The number of successful batches since the last failure.
    successes: u32,
    /// The progress of the last batch, until the next transaction has stored it.
    receipt: Option<Receipt>,
    has_lease: bool,
    stop: Stop,
}

impl Runner {
    async fn run(mut self) {
        let mut failures = 0_u32;
        while !self.stop.is_requested() {
            if let Err(problem) = self.round().await {
                let task = format!("relay {}", self.table.config.name);
                self.database.report_problem(self.table.owner, &task, problem);
                let max_pause = self.table.config.max_pause;
                self.pause(exponential_backoff(ERROR_PAUSE_MIN, max_pause, failures)).await;
                failures = failures.saturating_add(1);
            } else {
                self.database.clear_problem(self.table.owner);
                failures = 0;
            }
        }

        event!(info, "relay stopped", relay = self.table.config.name);
        if self.has_lease {
            // If this fails, the lease expires.
            _ = self.database.with_timeout(self.table.release(self.receipt.as_ref(), None)).await;
        }
        self.database.clear_problem(self.table.owner);
    }

    /// Sends one batch, or waits for events or for the lease.
    async fn round(&mut self) -> Result<(), BoxError> {
        // Do not take the lease while an earlier call of the user's function is still stuck.
        if !self.has_lease && self.sender.is_blocked() {
            return Err(BLOCKED.into());
        }

        let lease = self.database.config().lease;
        let renewed_at = Instant::now();
        let cursor = self.database.with_timeout(self.table.advance(self.receipt.as_ref())).await?;
        self.receipt = None;
        self.set_has_lease(cursor.is_some());
        let Some(cursor) = cursor else {
            // Another replica holds the lease.
            self.pause(STANDBY_PAUSE.min(lease / 3)).await;
            return Ok(());
        };

        let mut events = self.read(cursor).await?;
        if events.is_empty() {
            self.database.clear_problem(self.table.owner);
            return Ok(self.wait_for_events(cursor.numbered, renewed_at + lease / 3).await?);
        }

        // An operator may have asked to set an event aside. Send the events before it first, so
        // that it is at the front of the next batch.
        match events.iter().position(|event| Some(event.position.cast_signed()) == cursor.set_aside)
        {
            Some(0) => {
                _ = events[0].set_aside("an operator has set it aside");
                self.record_receipt(cursor, &Verdicts::of(&events));
                return Ok(());
            }
            Some(index) => events.truncate(index),
            None => {}
        }

        let config = &self.table.config;
        let bytes: usize = events.iter().map(|event| event.payload.len()).sum();
        let is_small = events.len() < self.max_events && bytes < config.max_batch_bytes / 2;
        let next_round = renewed_at + config.poll_interval.min(lease / 3);
        self.deliver(events, cursor, renewed_at).await?;
        if is_small {
            // Let events accumulate. Many tiny batches would put needless load on the server.
            self.pause(next_round - Instant::now()).await;
        }
        Ok(())
    }

    /// Reads the next batch. If that fails, gives up the lease.
    async fn read(&mut self, cursor: Cursor) -> Result<Vec<Event>, BoxError> {
        if cursor.sent >= cursor.numbered {
            return Ok(Vec::new());
        }
        // The next event has already failed on its own, possibly on another replica. Send it alone.
        if cursor.failures > 0 {
            self.max_events = 1;
        }

        match self.database.with_timeout(self.table.read(cursor.sent, self.max_events)).await {
            Ok(mut events) => {
                if let Some(first) = events.first_mut() {
                    first.delivery.failures = cursor.failures;
                }
                Ok(events)
            }
            Err(error) => {
                // The batch may be too large to load within the timeout.
                self.max_events = self.max_events.div_ceil(2);
                Err(self.yield_lease(Failure { error: error.to_string(), position: None }).await)
            }
        }
    }

    /// Passes a batch to the user's function, and renews the lease while it runs. Returns an error
    /// only if the function fails without any progress.
    async fn deliver(
        &mut self,
        events: Vec<Event>,
        cursor: Cursor,
        renewed_at: Instant,
    ) -> Result<(), BoxError> {
        let began = Instant::now();
        if began >= renewed_at + self.database.config().lease {
            // The lease has expired, probably because the process was suspended.
            return Ok(());
        }

        let count = events.len();
        // A failure can only be attributed to an event that is sent alone.
        let position = (count == 1).then(|| events[0].position.cast_signed());
        let verdicts = Verdicts::of(&events);
        let result = tokio::select! {
            biased;
            result = self.sender.send(events) => result,
            () = keep_lease(&self.database, &mut self.table, renewed_at) => {
                // The lease is lost. Keep the partial progress, which the database still accepts if
                // no other replica has taken over.
                self.record_receipt(cursor, &verdicts);
                return Ok(());
            }
        };
        self.database.meter().time(Timed::Send, began.elapsed());

        if let Err(reason) = &result {
            event!(info, "batch failed", relay = self.table.config.name, reason = reason);
            self.database.meter().add(Count::SendFailures, 1);
            self.max_events = count.div_ceil(2);
            self.successes = 0;
        } else {
            verdicts.confirm_rest();
            self.grow_batches(began.elapsed());
        }
        self.record_receipt(cursor, &verdicts);

        match result {
            // No progress: the first event has failed.
            Err(error) if self.receipt.is_none() => {
                Err(self.yield_lease(Failure { error, position }).await)
            }
            _ => Ok(()),
        }
    }

    /// Doubles the batch size if a batch twice as large should finish within the timeout.
    ///
    /// After several successes, it doubles regardless, because the latency of a slow destination
    /// may not depend on the batch size.
    fn grow_batches(&mut self, elapsed: Duration) {
        let config = &self.table.config;
        self.successes = self.successes.saturating_add(1);
        if elapsed < config.send_timeout / 3 || self.successes >= SLOW_SUCCESSES_MIN {
            self.max_events = self.max_events.saturating_mul(2).min(config.max_batch);
        }
    }

    /// Remembers which events were confirmed or set aside, for the next transaction to store.
    fn record_receipt(&mut self, cursor: Cursor, verdicts: &Verdicts) {
        self.receipt = verdicts.receipt(cursor.sent);
        let Some(receipt) = &self.receipt else { return };

        self.database.meter().add(Count::SentEvents, receipt.confirmed);
        let name = &self.table.config.name;
        for SetAside { position, reason } in &receipt.set_aside {
            event!(warn, "event set aside", relay = name, event = *position, reason = reason);
        }
    }

    /// Records `failure` and gives up the lease, because another replica may have better
    /// connectivity. Returns the error to report.
    async fn yield_lease(&mut self, failure: Failure) -> BoxError {
        self.has_lease = false;
        // If this fails, the next round tries again.
        _ = self.database.with_timeout(self.table.release(None, Some(&failure))).await;
        match failure.position {
            Some(position) => format!("event {position}: {}", failure.error).into(),
            None => failure.error.into(),
        }
    }

    /// Polls until there is an event after the position `numbered`, or until `end`.
    async fn wait_for_events(&mut self, numbered: i64, end: Instant) -> Result<(), Error> {
        let mut pause = POLL_PAUSE_MIN;
        while Instant::now() < end && !self.stop.is_requested() {
            self.pause(pause.min(end - Instant::now())).await;
            if self.database.with_timeout(self.table.has_new_events(numbered)).await? {
                break;
            }
            pause = (2 * pause).min(self.table.config.poll_interval);
        }
        Ok(())
    }

    /// Sleeps for `duration`, or until a stop is requested.
    async fn pause(&mut self, duration: Duration) {
        _ = timeout(duration, self.stop.requested()).await;
    }

    fn set_has_lease(&mut self, has_lease: bool) {
        if has_lease && !self.has_lease {
            event!(info, "relay lease taken", relay = self.table.config.name);
        } else if self.has_lease && !has_lease {
            self.database.meter().add(Count::LostLeases, 1);
            event!(warn, "relay lease lost", relay = self.table.config.name);
        }
        self.has_lease = has_lease;
    }
}

/// Renews the lease periodically. Returns only when the lease is lost.
async fn keep_lease(database: &Database, table: &mut Table, mut renewed_at: Instant) {
    let lease = database.config().lease;
    loop {
        sleep_until(renewed_at + lease / 3).await;
        let began = Instant::now();
        if began >= renewed_at + lease {
            return;
        }
        match timeout_at(renewed_at + lease, database.with_timeout(table.renew())).await {
            Ok(Ok(true)) => renewed_at = began,
            // A database error. Retry while the lease lasts.
            Ok(Err(_)) => sleep(lease / 20).await,
            // Another replica has taken over, or the lease expired during the renewal.
            Ok(Ok(false)) | Err(_) => return,
        }
    }
}

/// How often a standby relay tries to take the lease.
const STANDBY_PAUSE: Duration = Duration::from_millis(500);

/// How many slow batches must succeed before a larger one is tried.
const SLOW_SUCCESSES_MIN: u32 = 4;
