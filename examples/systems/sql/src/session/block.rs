//! The transaction of a session, from its first statement to its end.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use quorate_shards::transactions::{Attempts, Isolation};
use tokio::time::timeout_at;

use super::Session;
use super::wire::Message;
use crate::clock::{self, Past};
use crate::error::{Code, Result};
use crate::node::Node;
use crate::sql::{Level, Modes};
use crate::transaction::{Transaction, too_old};

pub(super) struct Block {
    pub(super) phase: Phase,
    pub(super) level: Level,
    pub(super) is_read_only: bool,
    as_of: Option<Past>,
    /// The value of `CURRENT_TIMESTAMP`.
    pub(super) began_at: i64,
    /// Whether a statement has succeeded in this block.
    has_statements: bool,
    /// The first statement that needs a snapshot takes it.
    transaction: Option<Box<Transaction>>,
    /// Whether the transaction was dropped for its age. The client hears that at its next use.
    has_expired: bool,
    /// Clients may set and release savepoints, but an attempt to return to one fails the block.
    savepoints: Vec<String>,
    /// The keys to prefetch with the snapshot.
    pub(super) likely_keys: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Phase {
    /// The block ends with its query, or at the next `Sync`.
    Implicit,
    /// After `BEGIN`.
    Explicit,
    /// After an error in an explicit block, which then only waits for its end.
    Failed,
}

impl Session {
    /// Returns the open block, and opens an implicit one if there is none.
    pub(super) fn block(&mut self) -> &mut Block {
        self.block.get_or_insert_with(|| Block {
            phase: Phase::Implicit,
            level: self.settings.default_level(),
            is_read_only: self.settings.is_read_only_by_default(),
            as_of: None,
            began_at: clock::now(),
            has_statements: false,
            transaction: None,
            has_expired: false,
            savepoints: Vec::new(),
            likely_keys: self.last_definitions.clone(),
        })
    }

    pub(super) async fn transaction(&mut self) -> Result<&mut Transaction> {
        let node = Arc::clone(&self.node);
        let database = Arc::clone(&self.database);
        self.block().transaction(&node, &database).await
    }

    /// Waits for a message. Meanwhile it frees a transaction that outlives the retention, so that
    /// forgotten sessions do not keep the memory of the node.
    pub(super) async fn read(&mut self) -> Result<Option<Message>> {
        let mut reading = pin!(self.wire.read());
        if let Some(block) = &mut self.block
            && let Some(transaction) = &block.transaction
        {
            if let Ok(message) = timeout_at(transaction.expires_at, &mut reading).await {
                return message;
            }
            block.transaction = None;
            block.has_expired = true;
            self.portals.clear();
        }
        reading.await
    }

    pub(super) async fn commit_implicit(&mut self) -> Result<()> {
        if self.phase() == Phase::Implicit { self.commit().await } else { Ok(()) }
    }

    /// Ends the block, also if the commit fails.
    pub(super) async fn commit(&mut self) -> Result<()> {
        self.portals.clear();
        let has_expired = self.block.as_ref().is_some_and(|block| block.has_expired);
        let transaction = self.block.take().and_then(|block| block.transaction);
        if let Some(transaction) = &transaction {
            self.last_definitions = transaction.definition_keys();
        }

        let result = match transaction {
            Some(transaction) => transaction.commit().await,
            None if has_expired => Err(too_old()),
            None => Ok(()),
        };
        self.settings.end_transaction(result.is_ok());
        result
    }

    pub(super) fn roll_back(&mut self) {
        self.portals.clear();
        self.block = None;
        self.settings.end_transaction(false);
    }

    /// Undoes the block after an error.
    pub(super) fn fail(&mut self) {
        match &mut self.block {
            Some(block) if block.phase != Phase::Implicit => {
                block.phase = Phase::Failed;
                block.transaction = None;
                self.settings.end_transaction(false);
            }
            _ => self.roll_back(),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.block.as_ref().map_or(Phase::Implicit, |block| block.phase)
    }

    pub(super) fn check_not_failed(&self) -> Result<()> {
        if self.phase() == Phase::Failed {
            return Err(Code::FailedTransaction.error(
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        Ok(())
    }
}

impl Block {
    pub(super) fn apply(&mut self, modes: &Modes) -> Result<()> {
        let Modes { level, is_read_only, as_of } = modes;
        let changes_level = level.is_some_and(|level| level != self.level);
        let allows_writes = self.is_read_only && *is_read_only == Some(false);
        if self.transaction.is_some() && (changes_level || allows_writes || as_of.is_some()) {
            let message = "the mode of a transaction must be set before any query";
            return Err(Code::ActiveTransaction.error(message));
        }
        self.level = level.unwrap_or(self.level);
        self.is_read_only = is_read_only.unwrap_or(self.is_read_only);
        if let Some(time) = as_of {
            self.as_of = Some(Past::parse(time)?);
        }
        self.is_read_only |= self.as_of.is_some();
        Ok(())
    }

    pub(super) fn set_savepoint(&mut self, name: &str) -> Result<()> {
        self.check_explicit()?;
        if self.savepoints.len() == SAVEPOINTS_MAX {
            let message = format!("a transaction has {SAVEPOINTS_MAX} savepoints: release some");
            return Err(Code::LimitExceeded.error(message));
        }
        self.savepoints.push(name.to_owned());
        Ok(())
    }

    /// Also releases all later savepoints.
    pub(super) fn release_savepoint(&mut self, name: &str) -> Result<()> {
        self.check_explicit()?;
        let Some(position) = self.savepoints.iter().rposition(|it| it == name) else {
            return Err(
                Code::InvalidSavepoint.error(format!("savepoint \"{name}\" does not exist"))
            );
        };
        self.savepoints.truncate(position);
        Ok(())
    }

    pub(super) fn end_statement(&mut self) {
        self.has_statements = true;
        if let Some(transaction) = &mut self.transaction {
            transaction.end_statement();
        }
    }

    pub(super) fn enlist(&mut self, attempts: &Attempts) {
        if let Some(transaction) = &mut self.transaction {
            transaction.enlist(attempts);
        }
    }

    pub(super) fn check_writable(&self, verb: &str) -> Result<()> {
        if self.is_read_only {
            let message = format!("cannot execute {verb} in a read-only transaction");
            return Err(Code::ReadOnlyTransaction.error(message));
        }
        Ok(())
    }

    pub(super) fn has_snapshot(&self) -> bool {
        self.transaction.is_some()
    }

    pub(super) fn has_writes(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.has_writes)
    }

    /// Returns whether the present statement begins a transaction without `BEGIN`.
    pub(super) fn is_unused(&self) -> bool {
        self.phase == Phase::Implicit && !self.has_statements
    }

    fn check_explicit(&self) -> Result<()> {
        if self.phase == Phase::Implicit {
            return Err(Code::NoActiveTransaction.error("savepoints need a transaction block"));
        }
        Ok(())
    }

    async fn transaction(&mut self, node: &Arc<Node>, name: &Arc<str>) -> Result<&mut Transaction> {
        if self.has_expired {
            return Err(too_old());
        }
        let isolation = match self.level {
            Level::Serializable => Isolation::Serializable,
            _ => Isolation::Snapshot,
        };
        let mut transaction = match (self.transaction.take(), self.as_of) {
            (Some(open), _) => return Ok(self.transaction.insert(open)),
            (None, Some(at)) => Box::new(Box::pin(Transaction::begin_at(node, at)).await?),
            (None, None) => Box::new(Transaction::begin(node, isolation, &self.likely_keys).await?),
        };
        transaction.enter(name).await?;
        Ok(self.transaction.insert(transaction))
    }
}

const SAVEPOINTS_MAX: usize = 100;
