//! The log of a server: the events of the library and its own, on the standard error.
//!
//! A thread of its own writes the lines. A reader that stalls, such as a paused terminal, would
//! otherwise block the thread that sends the heartbeats.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

use clap::ValueEnum;
use tokio::time::Instant;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{Targets, filter_fn};
use tracing_subscriber::layer::SubscriberExt as _;

/// The least important events that are logged.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum LogLevel {
    Debug,
    Info,
    Warn,
    /// The aliases are levels of etcd.
    #[value(aliases = ["panic", "fatal"])]
    Error,
}

/// The way to the thread of the log. Dropping it waits briefly for the last lines.
pub(crate) struct Log(Queue);

#[derive(Clone)]
struct Queue {
    sender: SyncSender<Entry>,
    /// The lines that have found no room since the last report of that.
    dropped: Arc<AtomicU64>,
}

enum Entry {
    Line(Vec<u8>),
    /// Dropped once all earlier lines are written.
    Flush(#[expect(dead_code, reason = "only its drop matters")] mpsc::Sender<()>),
}

/// The reasons for refused connections that were logged recently, each with its time.
#[derive(Default)]
struct Refusals(BTreeMap<String, Instant>);

impl Log {
    /// Sends the events of this process to the standard error. Without a `level`, it leaves out
    /// first starts, elections and connections.
    pub(crate) fn start(level: Option<LogLevel>) -> io::Result<Self> {
        let queue = Queue::start(io::stderr())?;
        let filter = match level {
            Some(LogLevel::Debug) => Targets::new().with_default(Level::DEBUG),
            Some(LogLevel::Info) => Targets::new().with_default(Level::INFO),
            Some(LogLevel::Warn) => Targets::new().with_default(Level::WARN),
            Some(LogLevel::Error) => Targets::new().with_default(Level::ERROR),
            // The longest prefix of a target decides.
            None => Targets::new()
                .with_default(Level::INFO)
                .with_target("quorate", Level::WARN)
                .with_target("quorate::running", Level::ERROR)
                .with_target("quorate::server", Level::ERROR)
                .with_target("quorate_transport", Level::ERROR),
        };

        let writer = queue.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(Level::DEBUG)
            .with_target(false)
            .with_writer(move || writer.clone())
            .finish()
            .with(filter)
            .with(filter_fn(move |event| level.is_some() || !is_about_first_start(event)));
        tracing::subscriber::set_global_default(subscriber).map_err(io::Error::other)?;
        Ok(Self(queue))
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.0.wait_for_lines(LAST_LINES_WITHIN);
    }
}

impl Queue {
    fn start(out: impl Write + Send + 'static) -> io::Result<Self> {
        let (sender, entries) = mpsc::sync_channel(LINES_MAX);
        let queue = Self { sender, dropped: Arc::default() };

        let dropped = Arc::clone(&queue.dropped);
        let write = move || write_lines(&entries, &dropped, out);
        thread::Builder::new().name("log".to_owned()).spawn(write)?;
        Ok(queue)
    }

    fn wait_for_lines(&self, timeout: Duration) {
        let (flush, flushed) = mpsc::channel();
        // If the queue is full, this drops `flush`, and nothing is awaited.
        _ = self.sender.try_send(Entry::Flush(flush));
        _ = flushed.recv_timeout(timeout);
    }
}

impl Refusals {
    /// A refused peer dials several times a second, for as long as it waits to be added or has the
    /// wrong certificate.
    fn is_repetition(&mut self, line: &str, now: Instant) -> bool {
        let refusal = line.split_once("connection refused side=").map(|(_, fields)| fields);
        let Some((_, reason)) = refusal.and_then(|fields| fields.split_once("reason=")) else {
            return false;
        };

        self.0.retain(|_, logged_at| now - *logged_at < REFUSAL_INTERVAL);
        if self.0.contains_key(reason) {
            return true;
        }
        if self.0.len() < REASONS_MAX {
            self.0.insert(reason.to_owned(), now);
        }
        false
    }
}

/// The subscriber writes each event in one call.
impl Write for Queue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.sender.try_send(Entry::Line(line.to_vec())).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Recognizes the event `started without data`.
fn is_about_first_start(event: &Metadata<'_>) -> bool {
    event.fields().field("is_founder").is_some()
}

/// Errors are ignored, because a server must outlive the reader of its log.
fn write_lines(entries: &Receiver<Entry>, dropped: &AtomicU64, mut out: impl Write) {
    let mut refusals = Refusals::default();
    for entry in entries {
        if let Entry::Line(line) = &entry
            && !refusals.is_repetition(&String::from_utf8_lossy(line), Instant::now())
        {
            _ = out.write_all(line);
        }
        let count = dropped.swap(0, Ordering::Relaxed);
        if count > 0 {
            _ = writeln!(out, "{count} lines are missing, because the log was read too slowly");
        }
    }
}

/// About a MiB.
const LINES_MAX: usize = 4096;

/// The time between two lines about refusals with the same reason.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(10);

const REASONS_MAX: usize = 64;

const LAST_LINES_WITHIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_logged_once_in_each_interval() {
        let mut refusals = Refusals::default();
        let start = Instant::now();
        for (seconds, line, is_repetition) in [
            (0, "connection refused side=node peer=a:1 reason=expired", false),
            (1, "connection refused side=node peer=a:2 reason=expired", true),
            (1, "connection refused side=node peer=a:3 reason=unknown", false),
            (1, "host unreachable reason=expired", false),
            (10, "connection refused side=node peer=a:4 reason=expired", false),
        ] {
            let now = start + Duration::from_secs(seconds);
            assert_eq!(refusals.is_repetition(line, now), is_repetition, "{line}");
        }
    }

    #[test]
    fn a_stalled_reader_blocks_no_writer_and_learns_of_the_missing_lines() {
        let (reader, writer) = io::pipe().unwrap();
        let mut queue = Queue::start(writer).unwrap();
        let line = format!("{}\n", "x".repeat(1000));
        for _ in 0..2 * LINES_MAX {
            queue.write_all(line.as_bytes()).unwrap();
        }
        drop(queue);

        let text = io::read_to_string(reader).unwrap();
        let counts = text.lines().map(|line| match line.split_once(" lines are missing") {
            Some((count, _)) => count.parse().unwrap(),
            None => 1,
        });
        assert_eq!(counts.sum::<usize>(), 2 * LINES_MAX);
        assert!(text.contains("lines are missing"));
    }
}
