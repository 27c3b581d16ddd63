//! The background task that sends events.

use std::time::Duration;

use quorate_core::exponential_backoff;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::sender::{BLOCKED, Sender, Verdicts};
use super::table::{Cursor, Failure, Receipt, Table};
use super::{Config, Event};
use crate::events::event;
use crate::meter::{Count, Timed};
use crate::worker::{ERROR_PAUSE_MIN, POLL_PAUSE_MIN, Stop, Worker};
use crate::{BoxError, Database, Error};

/// Sends the events of the outbox. Start one in each replica: one of them has the lease, and the
/// others take over if it stops, dies or cannot send. Dropping the last handle stops it.
///
/// # Invariants
///
/// - An event is sent only after its position is durable.
/// - A batch begins directly after the last event that is confirmed or set aside. So a replaced
///   relay can repeat events, but never skips one.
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
    /// Starts a thread that keeps the lease. `send` gets one batch at a time, on the present tokio
    /// runtime.
    ///
    /// `send` must deliver the events in their order, and return `Ok` only when all are stored at
    /// the destination. After an error, a panic or a timeout, the events that it has not
    /// [confirmed](Event::confirm) are repeated in smaller batches. An event that fails alone is
    /// named in [`Database::problems`], and is repeated until it is [set aside](Event::set_aside).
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
        let own_database = database.clone();

        let prepare = |link, stop| async move {
            let runner = Runner {
                max_events: config.max_batch,
                table: own_database.in_time(Table::open(link, config)).await?,
                database: own_database,
                sender,
                successes: 0,
                receipt: None,
                leads: false,
                stop,
            };
            Ok(runner.run())
        };
        Worker::start(database, prepare).await.map(Self)
    }

    /// Waits for the running call of `send`, and gives up the lease. Another replica then continues
    /// within a second, without a repeat. Unsent events stay in the outbox.
    pub async fn stop(&self) {
        self.0.stop().await;
    }
}

struct Runner {
    database: Database,
    table: Table,
    sender: Sender,
    /// The size of the next batch.
    max_events: usize,
    /// The batches that have succeeded since the last failure.
    successes: u32,
    /// The last batch that was sent, until the database knows that.
    receipt: Option<Receipt>,
    leads: bool,
    stop: Stop,
}

impl Runner {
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
            _ = self.database.in_time(self.table.release(self.receipt.as_ref(), None)).await;
        }
        self.database.end_problem(self.table.owner);
    }

    /// Sends one batch, or waits for events or for the lease.
    async fn turn(&mut self) -> Result<(), BoxError> {
        if !self.leads && self.sender.is_blocked() {
            return Err(BLOCKED.into());
        }

        let lease = self.database.config().lease;
        let renewed_at = Instant::now();
        let cursor = self.database.in_time(self.table.advance(self.receipt.as_ref())).await?;
        self.receipt = None;
        self.note_lease(cursor.is_some());
        let Some(cursor) = cursor else {
            self.pause(STANDBY_PAUSE.min(lease / 3)).await;
            return Ok(());
        };

        let mut events = self.read(cursor).await?;
        if events.is_empty() {
            self.database.end_problem(self.table.owner);
            return Ok(self.await_news(cursor.numbered, renewed_at + lease / 3).await?);
        }
        match events.iter().position(|it| Some(it.position.cast_signed()) == cursor.set_aside) {
            Some(0) => {
                _ = events[0].set_aside("an operator has set it aside");
                self.note_verdicts(cursor, &Verdicts::of(&events));
                return Ok(());
            }
            Some(index) => events.truncate(index),
            None => {}
        }

        let config = &self.table.config;
        let bytes: usize = events.iter().map(|event| event.payload.len()).sum();
        let is_small = events.len() < self.max_events && bytes < config.max_batch_bytes / 2;
        let next_turn = renewed_at + config.poll_interval.min(lease / 3);
        self.deliver(events, cursor, renewed_at).await?;
        if is_small {
            // Many small batches would take the time of the server from the writers.
            self.pause(next_turn - Instant::now()).await;
        }
        Ok(())
    }

    async fn read(&mut self, cursor: Cursor) -> Result<Vec<Event>, BoxError> {
        if cursor.sent >= cursor.numbered {
            return Ok(Vec::new());
        }
        // Another replica may have narrowed the failure down.
        if cursor.failures > 0 {
            self.max_events = 1;
        }

        match self.database.in_time(self.table.read(cursor.sent, self.max_events)).await {
            Ok(mut events) => {
                if let Some(first) = events.first_mut() {
                    first.delivery.failures = cursor.failures;
                }
                Ok(events)
            }
            Err(error) => {
                // The link may be too slow for so many events.
                self.max_events = self.max_events.div_ceil(2);
                Err(self.make_way(Failure { error: error.to_string(), position: None }).await)
            }
        }
    }

    /// Calls the function of the user, and keeps the lease meanwhile. Fails only without progress.
    async fn deliver(
        &mut self,
        events: Vec<Event>,
        cursor: Cursor,
        renewed_at: Instant,
    ) -> Result<(), BoxError> {
        let began = Instant::now();
        if began >= renewed_at + self.database.config().lease {
            // The process was suspended.
            return Ok(());
        }

        let count = events.len();
        let position = (count == 1).then(|| events[0].position.cast_signed());
        let verdicts = Verdicts::of(&events);
        let result = tokio::select! {
            biased;
            result = self.sender.send(events) => result,
            () = keep_lease(&self.database, &mut self.table, renewed_at) => {
                // The receipt counts if no other replica has taken over.
                self.note_verdicts(cursor, &verdicts);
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
        self.note_verdicts(cursor, &verdicts);
        if self.receipt.is_some() {
            return Ok(());
        }

        let error = match result {
            Err(error) if !verdicts.is_first_set_aside() => error,
            _ => CANNOT_SET_ASIDE.to_owned(),
        };
        Err(self.make_way(Failure { error, position }).await)
    }

    /// Doubles the batches if twice as many events will arrive in time. A slow destination gets a
    /// try now and then, because its time may not depend on the size.
    fn grow_batches(&mut self, elapsed: Duration) {
        let config = &self.table.config;
        self.successes = self.successes.saturating_add(1);
        if elapsed < config.send_timeout / 3 || self.successes >= SLOW_SUCCESSES_MIN {
            self.max_events = self.max_events.saturating_mul(2).min(config.max_batch);
        }
    }

    fn note_verdicts(&mut self, cursor: Cursor, verdicts: &Verdicts) {
        self.receipt = verdicts.receipt(cursor.sent, self.database.is_extended());
        let Some(receipt) = &self.receipt else { return };

        self.database.meter().add(Count::SentEvents, receipt.confirmed);
        let name = &self.table.config.name;
        for it in &receipt.set_aside {
            event!(warn, "event set aside", relay = name, event = it.position, reason = it.reason);
        }
    }

    /// Gives up the lease after `failure`, because another replica may have better links.
    async fn make_way(&mut self, failure: Failure) -> BoxError {
        self.leads = false;
        // If this fails, the next turn tries again.
        _ = self.database.in_time(self.table.release(None, Some(&failure))).await;
        match failure.position {
            Some(position) => format!("event {position}: {}", failure.error).into(),
            None => failure.error.into(),
        }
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

/// The slow batches that must succeed before a larger one is tried.
const SLOW_SUCCESSES_MIN: u32 = 4;

const CANNOT_SET_ASIDE: &str =
    "the schema has no table for set-aside events: apply the new migration, and restart";
