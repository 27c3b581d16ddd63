//! The handle through which callers and operators control one workflow.

use quorate_transactions::workflow::internal::{check_not_parked, result_of, saga_id};

use super::{Error, Resolution, Value, Workflows};
use crate::saga::SagaId;

/// A handle to one saga, from [`Workflows::saga`]. It works on any replica. Every method may fail
/// with [`Error::Unavailable`].
#[derive(Clone, Debug)]
pub struct Handle {
    pub(super) workflows: Workflows,
    pub(super) name: String,
    pub(super) id: String,
}

impl Handle {
    /// Waits until the saga has ended or is parked, and returns its output. The call holds no
    /// connection, and keeps waiting while the database is down: put a timeout around it.
    ///
    /// # Errors
    ///
    /// [`Error::Failed`] after the compensations, [`Error::Parked`], [`Error::Abandoned`] or
    /// [`Error::UnknownSaga`]. [`Error::Type`] if the saga succeeded, but its output is not an `O`.
    pub async fn result<O: Value>(&self) -> Result<O, Error> {
        loop {
            let outcome = self.workflows.sagas.outcome(self.row_id()?).await?;
            if let Some(result) = result_of(&outcome) {
                return result;
            }
            // The saga was parked or abandoned, and its status has the details for the error. If an
            // operator has resumed it in the meantime, keep waiting.
            check_not_parked(self.status().await?)?;
        }
    }

    /// Stops the function at its current await point, and runs the compensations.
    ///
    /// A running step that has no compensation is allowed to finish. If it was the last step, the
    /// saga still succeeds, so check the [`result`](Self::result).
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the saga is not open, is cancelled already, or has begun its pivot.
    pub async fn cancel(&self) -> Result<(), Error> {
        Ok(self.workflows.sagas.cancel(self.row_id()?).await?)
    }

    /// Parks the saga at a compensation or a step that [`cancel`](Self::cancel) cannot end.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the saga runs none of these.
    pub async fn park(&self) -> Result<(), Error> {
        Ok(self.workflows.sagas.park(self.row_id()?).await?)
    }

    /// Continues a [parked](quorate_transactions::workflow#parked-sagas) saga, or abandons any open
    /// one. `Retry` also ends the pause of a retrying saga.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the resolution does not apply to the saga.
    pub async fn resume(&self, to: Resolution) -> Result<(), Error> {
        Ok(self.workflows.sagas.resume(self.row_id()?, to).await?)
    }

    /// Returns the primary key of the saga, which is derived from its name and id.
    pub(super) fn row_id(&self) -> Result<SagaId, Error> {
        saga_id(&self.name, &self.id)
    }
}
