//! Operator commands, such as cancelling or resuming a saga.
//!
//! A command is either a method call, or a word written to the column `command` of the view
//! `open_sagas`, which replicas poll. It changes the saga directly in the database, and increments
//! the fencing token so that the current owner cannot overwrite the change.

use quorate_core::Instant;
use quorate_transactions::saga::detached::RestoreError;
use sqlx::Row as _;

use super::batch::{Batch, Lease, Update};
use super::queue::{self, id_of};
use super::submission::stored_hashes;
use super::{CommandError, Context, Outcome, Resolution, SagaId, Sagas};
use crate::Error;
use crate::events::event;
use crate::link::{Link, Session};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Command {
    Cancel,
    Park,
    Resume(Resolution),
}

impl Sagas {
    /// Cancels a saga that has not reached its pivot. Its compensations run afterwards.
    ///
    /// Like all commands, this is durable when it returns, and works on any replica that has the
    /// definition. Running attempts are aborted within a third of a lease, with an unknown effect.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the saga is not open, is already compensating, or has reached its
    /// pivot. After [`Error::Database`], the outcome is unknown: check the
    /// [`status`](Self::status).
    pub async fn cancel(&self, id: SagaId) -> Result<(), Error> {
        self.command(id, Command::Cancel).await
    }

    /// Parks a saga whose pivot, retryable step or compensation keeps failing.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the saga runs none of these, and the errors of `cancel`.
    pub async fn park(&self, id: SagaId) -> Result<(), Error> {
        self.command(id, Command::Park).await
    }

    /// Continues or ends a parked saga.
    ///
    /// `Retry` also ends the backoff of a retrying saga. `Abandon` ends any open saga as it is,
    /// even without its definition. `Undo` also compensates a saga whose step keeps crashing before
    /// the pivot.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the resolution does not apply to the saga, [`Error::Corrupt`] if its
    /// rows are corrupt, and the errors of `cancel`.
    pub async fn resume(&self, id: SagaId, to: Resolution) -> Result<(), Error> {
        self.command(id, Command::Resume(to)).await
    }

    async fn command(&self, id: SagaId, command: Command) -> Result<(), Error> {
        let context = &*self.context;
        let transaction = async {
            let mut tx = Session::pooled(&context.database).await?;
            let verdict = command.apply(&mut tx, context, id).await?;
            tx.commit().await?;
            Ok(verdict)
        };
        context.database.with_timeout(transaction).await??;

        command.report(id);
        context.has_work.notify_one();
        Ok(())
    }
}

/// Executes one pending command from the view `open_sagas`, and returns whether there was one.
pub(super) async fn run_pending_command(link: &mut Link, context: &Context) -> sqlx::Result<bool> {
    let mut tx = link.begin().await?;
    let definitions = stored_hashes(&context.rules);
    let Some(row) =
        tx.query(NEXT_COMMAND).bind(definitions).fetch_optional(tx.connection()).await?
    else {
        tx.commit().await?;
        return Ok(false);
    };

    let id = id_of(&row)?;
    let verdict = match Command::parse(row.try_get("command")?) {
        Some(command) => command.apply(&mut tx, context, id).await?.map(|()| command),
        None => Err(Error::Invalid("this version of quorate-postgres does not know the command")),
    };

    // Clear the command either way. The operator finds a refusal in `command_error`.
    let refusal = verdict.as_ref().err().map(Error::to_string);
    tx.query(CLEAR).bind(id.0.to_string()).bind(refusal).execute(tx.connection()).await?;
    tx.commit().await?;
    if let Ok(command) = verdict {
        command.report(id);
    }
    Ok(true)
}

impl Command {
    fn parse(word: &str) -> Option<Self> {
        WORDS.iter().find(|(known, _)| *known == word).map(|(_, command)| *command)
    }

    fn report(self, id: SagaId) {
        let word = WORDS.iter().find(|(_, command)| *command == self).map(|(word, _)| *word);
        event!(info, "saga commanded", saga = id.0, command = word);
    }

    /// Applies the command under the saga's row lock. The outer error is a database failure. The
    /// inner error means that the command was refused, and nothing was written.
    async fn apply(
        self,
        tx: &mut Session<'_>,
        context: &Context,
        id: SagaId,
    ) -> sqlx::Result<Result<(), Error>> {
        let lock = tx.query_scalar::<bool>(LOCK).bind(id.0.to_string());
        let Some(is_leased) = lock.fetch_optional(tx.connection()).await? else {
            return Ok(Err(CommandError::NotOpen.into()));
        };

        // Abandoning does not load the saga, so it also works if the saga is corrupt.
        let mut batch = Batch::default();
        if self == Self::Resume(Resolution::Abandon) {
            batch.finish(id, Outcome::Parked, Vec::new());
            return batch.write(tx).await.map(Ok);
        }

        // No time passes for the saga here, so loading and writing share one fixed instant.
        let now = Instant::default();
        let row = queue::load(tx, &[id], &context.rules, now).await?.remove(&id);
        let mut saga = match row.ok_or(sqlx::Error::RowNotFound)?.saga {
            Ok(saga) => saga,
            Err(RestoreError::NoDefinition) => return Ok(Err(CommandError::NoDefinition.into())),
            Err(error) => return Ok(Err(Error::Corrupt(error.to_string()))),
        };

        let stored_changes = saga.change_count();
        let verdict = match self {
            Self::Cancel => saga.cancel(),
            Self::Park => saga.park(),
            // The saga is already running, so there is nothing to do.
            Self::Resume(Resolution::Retry) if !saga.is_parked() && is_leased => return Ok(Ok(())),
            // The saga is backing off, or its rows were repaired. The write below makes it due.
            Self::Resume(Resolution::Retry) if !saga.is_parked() => {
                saga.end_pauses();
                Ok(())
            }
            Self::Resume(to) => saga.resume(to),
        };
        if let Err(error) = verdict {
            return Ok(Err(error.into()));
        }

        // Fence the current owner, if any, but leave it the lease. At its next write, it sees the
        // new token, aborts its attempts, and only then releases the saga.
        tx.query(FENCE).bind(id.0.to_string()).execute(tx.connection()).await?;
        let lease = if is_leased { Lease::Keep } else { Lease::Release };
        batch.push(now, &Update { id, saga: &saga, stored_changes, lease });
        batch.write(tx).await?;

        // Signals may have arrived while only the row was parked, as after a restore.
        if !is_leased && !saga.is_parked() && saga.next_attempt().is_none() {
            queue::release(tx, &[id]).await?;
        }
        Ok(Ok(()))
    }
}

/// The values of the column `command`.
const WORDS: [(&str, Command); 7] = [
    ("cancel", Command::Cancel),
    ("park", Command::Park),
    ("retry", Command::Resume(Resolution::Retry)),
    ("skip", Command::Resume(Resolution::Skip)),
    ("forward", Command::Resume(Resolution::Forward)),
    ("undo", Command::Resume(Resolution::Undo)),
    ("abandon", Command::Resume(Resolution::Abandon)),
];

const NEXT_COMMAND: &str = "
    select id::text, command from {schema}.saga_queue
    where command is not null and (command = 'abandon' or definition = any($1))
    limit 1 for no key update skip locked";

/// Locks the saga, and returns whether a replica holds an unexpired lease on it.
const LOCK: &str = "
    select owner is not null and run_at > statement_timestamp() is true
    from {schema}.saga_queue where id = $1::numeric for no key update";

const FENCE: &str = "
    update {schema}.saga_queue set token = token + 1, command = null, command_error = null
    where id = $1::numeric";

const CLEAR: &str = "
    update {schema}.saga_queue set command = null, command_error = command || ': ' || $2
    where id = $1::numeric";
