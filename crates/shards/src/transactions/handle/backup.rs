//! Reads all rows at one timestamp for a backup, and writes them in a restore.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use quorate::{ClientError, Data, DiskMachine as _};
use quorate_core::{Instant, Runtime as _, Timer as _};
use quorate_transactions::percolator::{self, ClientId, Lock, Owner, Write};

use super::{Shared, Transactions};
use crate::KeyRange;
use crate::backup::{Cursor, Record, Snapshot};
use crate::command::SpanCommand;
use crate::node::Node;
use crate::transactions::access::Access;
use crate::transactions::driver::Driver;
use crate::transactions::rows::{Command, CommandKind, Encoded, RowMachine};
use crate::transactions::{Clock, Error, Isolation, Timestamp, Transaction};

/// The handles of a node. A backup needs the clock of one, but must not keep the node running.
#[derive(Default)]
pub(crate) struct Handles(Mutex<Vec<Weak<Shared>>>);

/// Dropping the cursor ends its pin.
pub(crate) struct RowCursor {
    node: Arc<Node>,
    backup: u64,
    pub(crate) snapshot: Snapshot,
    pinned_at: Option<Instant>,
    next: Option<Bytes>,
}

impl Transactions {
    pub(super) fn serve_backups(self) -> Self {
        if let Ok(shards) = self.0.driver.access.shards() {
            let mut handles = shards.node().transactions.0.lock();
            handles.retain(|handle| handle.strong_count() > 0);
            handles.push(Arc::downgrade(&self.0));
        }
        self
    }

    /// Returns a timestamp that sees all commits which have ended.
    async fn present(&self) -> Result<u64, ClientError> {
        Ok(self.begin(Isolation::Snapshot).await.map_err(convert)?.snapshot().as_u64())
    }

    /// Like `begin_at`, with keys as the ranges know them, so that a hashed layout can be scanned.
    async fn begin_placed(&self, at: u64) -> Result<Transaction, ClientError> {
        let access = Access::Placed(self.0.driver.access.shards()?.clone());
        let driver = Driver { access, ..self.0.driver.clone() };
        let mut config = self.0.config.client_config(&driver.access);
        config.max_key_bytes = usize::MAX;

        let runtime = driver.runtime();
        let id = ClientId(runtime.random());
        let client =
            percolator::Client::begin_at(config, id, runtime.now(), Timestamp::from_u64(at));
        Transaction::open(driver, client).await.map_err(convert)
    }

    async fn pin(&self, backup: u64, at: u64, lease_millis: u64) -> Result<(), ClientError> {
        let command = SpanCommand::Pin { backup, at, lease_millis };
        self.0.driver.access.write_span(Bytes::new(), &command).await.map(drop)
    }
}

impl Handles {
    fn any(&self) -> Result<Transactions, ClientError> {
        let shared = self.0.lock().iter().find_map(Weak::upgrade);
        shared.map(Transactions).ok_or_else(|| ClientError::Refused {
            reason: "a backup needs a clock: call `Transactions::new`, and keep the handle".into(),
        })
    }
}

impl RowCursor {
    pub(crate) async fn begin(node: Arc<Node>) -> Result<Self, ClientError> {
        let handle = node.transactions.any()?;
        let is_bound = matches!(handle.0.config.clock, Clock::Bound(_));
        let snapshot = Snapshot { at: handle.present().await?, is_bound };
        let backup = node.runtime().random();
        let mut cursor = Self { node, backup, snapshot, pinned_at: None, next: Some(Bytes::new()) };

        // Pin first, and then take the real snapshot: a collection may have passed the first one.
        cursor.renew_pin(&handle).await?;
        cursor.snapshot.at = handle.present().await?;
        Ok(cursor)
    }

    /// Without a pin, a backup fails if it outlasts the retention.
    async fn renew_pin(&mut self, handle: &Transactions) -> Result<(), ClientError> {
        let now = self.node.runtime().now();
        let is_due = self.pinned_at.is_none_or(|at| now >= at + RENEW_AFTER);
        if is_due {
            self.pinned_at = Some(now);
            handle.pin(self.backup, self.snapshot.at, LEASE_MILLIS).await?;
        }
        Ok(())
    }
}

impl Cursor for RowCursor {
    async fn next_page(&mut self) -> Result<Option<Bytes>, ClientError> {
        let Some(start) = self.next.clone() else { return Ok(None) };
        let handle = self.node.transactions.any()?;
        self.renew_pin(&handle).await?;

        let mut transaction = handle.begin_placed(self.snapshot.at).await?;
        let page =
            transaction.scan(KeyRange { start, end: None }, PAGE_ROWS).await.map_err(convert)?;
        self.next = page.next;

        let mut out = BytesMut::new();
        for (key, value) in page.items {
            Record::Row { key, value }.append_to(&mut out);
        }
        Ok(Some(out.freeze()))
    }
}

impl Drop for RowCursor {
    fn drop(&mut self) {
        let backup = self.backup;
        if self.pinned_at.is_some()
            && let Ok(handle) = self.node.transactions.any()
        {
            // After a failure, the lease ends the pin.
            self.node.runtime().spawn(async move { _ = handle.pin(backup, 0, 0).await });
        }
    }
}

impl Snapshot {
    /// Makes `value` the only version of an empty row.
    pub(crate) fn restore_row(self, row: &mut Data, value: Bytes) {
        let at = Timestamp::from_u64(self.at);
        let owner = Owner { start: Timestamp::MIN, client: ClientId(0) };
        let lock = Lock { owner, primary: None, expires: at };

        for write in [Write::Prewrite { lock, value: Some(value) }, Write::Commit { owner, at }] {
            RowMachine::apply(row, Command(CommandKind::Row(Encoded(write))));
        }
    }

    /// Creates an oracle that is ahead of all restored rows, whatever the wall clocks show.
    pub(crate) fn restore_oracle(self, row: &mut Data) {
        let wall_nanos = (Timestamp::from_u64(self.at).millis() + 1).saturating_mul(1_000_000);
        RowMachine::apply(row, Command(CommandKind::Tick { is_bound: self.is_bound, wall_nanos }));
    }
}

fn convert(error: Error) -> ClientError {
    match error {
        Error::Unavailable { .. } => ClientError::NoLeader,
        other => ClientError::Refused { reason: other.to_string() },
    }
}

/// A page delays the transactions of its node for a few milliseconds.
const PAGE_ROWS: usize = 2000;
const RENEW_AFTER: Duration = Duration::from_secs(60);
/// Outlasts the ten minutes for which the destination of a backup may stall.
const LEASE_MILLIS: u64 = 12 * 60 * 1000;
