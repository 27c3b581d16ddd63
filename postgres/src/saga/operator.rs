//! The commands of operators, which arrive as calls or through the view `open_sagas`.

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
    /// Turns a saga back before its pivot. Its undos run afterwards.
    ///
    /// Each command is durable when it returns. It works on any replica that has the definition.
    /// Running attempts are dropped within a third of the lease, and their effect is unknown.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the saga is not open, has turned back or has reached its pivot. After
    /// [`Error::Database`], the outcome is unknown: ask for the [`status`](Self::status).
    pub async fn cancel(&self, id: SagaId) -> Result<(), Error> {
        self.command(id, Command::Cancel).await
    }

    /// Parks a saga whose pivot, retryable step or undo keeps failing.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the saga runs none of these, and the errors of `cancel`.
    pub async fn park(&self, id: SagaId) -> Result<(), Error> {
        self.command(id, Command::Park).await
    }

    /// Continues or ends a parked saga.
    ///
    /// `Retry` also ends the pause of a retrying saga. `Abandon` ends any open saga as it is, even
    /// without its definition. `Undo` also turns back a saga whose undoable step keeps crashing.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the resolution does not suit the saga, [`Error::Corrupt`] if its rows
    /// are damaged, and the errors of `cancel`.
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
        context.database.in_time(transaction).await??;
        command.report(id);
        context.has_work.notify_one();
        Ok(())
    }
}

/// Carries out one command from the view, and returns whether there was one.
pub(super) async fn obey_view(link: &mut Link, context: &Context) -> sqlx::Result<bool> {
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
        None => Err(Error::Invalid("this version of quorate-postgres lacks the command")),
    };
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

    /// Changes the saga under the lock of its row. The inner error is a refusal, which has written
    /// nothing.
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
        let mut batch = Batch::default();
        if self == Self::Resume(Resolution::Abandon) {
            batch.finish(id, Outcome::Parked, Vec::new());
            return batch.write(tx).await.map(Ok);
        }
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
            // An attempt is running, which is all that the command asks for.
            Self::Resume(Resolution::Retry) if !saga.is_parked() && is_leased => return Ok(Ok(())),
            // The saga pauses, or its rows were repaired. The write below makes it due.
            Self::Resume(Resolution::Retry) if !saga.is_parked() => {
                saga.end_pauses();
                Ok(())
            }
            Self::Resume(to) => saga.resume(to),
        };
        if let Err(error) = verdict {
            return Ok(Err(error.into()));
        }
        // A replica that runs the saga finds the new token, drops its attempts, and ends its lease.
        tx.query(FENCE).bind(id.0.to_string()).execute(tx.connection()).await?;
        let lease = if is_leased { Lease::Keep } else { Lease::Release };
        batch.push(now, &Update { id, saga: &saga, stored_changes, lease });
        batch.write(tx).await.map(Ok)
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

const LOCK: &str = "
    select owner is not null and run_at > statement_timestamp() is true
    from {schema}.saga_queue where id = $1::numeric for no key update";

const FENCE: &str = "
    update {schema}.saga_queue set token = token + 1, command = null, command_error = null
    where id = $1::numeric";

const CLEAR: &str = "
    update {schema}.saga_queue set command = null, command_error = command || ': ' || $2
    where id = $1::numeric";
