//! Prints each step of a node, and stops the node at one of them.
//!
//! ```text
//! records    append Prepared, buffered Prepared, written Prepared, durable Prepared
//! messages   send Yes to n1, sent Yes to n1, receive Yes from n2
//! account    begin, deliver Commit
//! ```
//!
//! `append`, `send`, `begin` and `deliver` come before their action. A kill loses a record that is
//! only `buffered`. A `written` record is in the file, but not synced.

use std::convert::Infallible;
use std::fmt::Display;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::{Closed, NodeId, Storage, StorageError, Transport, Wire as _, WriteId};
use quorate_transactions::two_phase::{Message, Record};
use quorate_transport::tcp::Tcp;
use quorate_wal::RecordStore;

/// The step at which this process stops, and how often it must still occur.
static STOP_AT: Mutex<Option<(String, usize)>> = Mutex::new(None);

pub(super) fn set(stop_at: Option<(String, usize)>) {
    *STOP_AT.lock() = stop_at;
}

/// Prints a step. At the chosen step, blocks the driver until the process is killed. The sockets
/// have other threads, so messages that were sent before still leave.
pub(super) fn step(step: impl Display) {
    let step = step.to_string();
    println!("{step}");
    if let Some((_, count)) = STOP_AT.lock().as_mut().filter(|(chosen, _)| *chosen == step) {
        *count -= 1;
        if *count == 0 {
            println!("stopped at {step}");
            loop {
                std::thread::park();
            }
        }
    }
}

/// Returns the kind of a record, a message or a delivery, as its `Display` shows it.
pub(super) fn kind(value: &impl Display) -> &'static str {
    let text = value.to_string();
    let mut words = text.split(|it: char| !it.is_alphabetic());
    words.find_map(|word| KINDS.split(' ').find(|kind| *kind == word)).unwrap_or("Other")
}

/// A transport or a storage whose steps are printed.
pub(super) struct Traced<T> {
    inner: T,
    /// The kinds of the records since the last sync.
    unsynced: Mutex<Vec<&'static str>>,
}

impl<T> Traced<T> {
    pub(super) const fn new(inner: T) -> Self {
        Self { inner, unsynced: Mutex::new(Vec::new()) }
    }
}

impl Transport for Traced<Tcp> {
    async fn send(&self, to: NodeId, frame: Bytes) {
        let kind = kind_of_frame(frame.clone());
        step(format_args!("send {kind} to {to}"));
        self.inner.send(to, frame).await;
        step(format_args!("sent {kind} to {to}"));
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        let (from, frame) = self.inner.recv().await?;
        step(format_args!("receive {} from {from}", kind_of_frame(frame.clone())));
        Ok((from, frame))
    }
}

impl Storage<Record> for Traced<RecordStore<Record>> {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.inner.replay()
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        let kind = kind(&record);
        step(format_args!("append {kind}"));
        self.inner.append(write, record)?;
        step(format_args!("buffered {kind}"));
        self.unsynced.lock().push(kind);
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        let kinds = std::mem::take(&mut *self.unsynced.lock());
        self.inner.wal().flush().map_err(StorageError::failed)?;
        kinds.iter().for_each(|kind| step(format_args!("written {kind}")));
        let durable = self.inner.sync().await?;
        kinds.iter().for_each(|kind| step(format_args!("durable {kind}")));
        Ok(durable)
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        self.inner.compact(before).await
    }
}

fn kind_of_frame(mut frame: Bytes) -> &'static str {
    Message::decode(&mut frame).map_or("Other", |message| kind(&message))
}

const KINDS: &str = "Started Committed Ended Prepared Decided \
                     Prepare Yes No ReadOnly Commit Abort Acknowledge InDoubt";
