//! One saga, as its callers and operators reach it.

use quorate_transactions::workflow::internal::{check_not_parked, result_of, saga_id};

use super::{Error, Resolution, Value, Workflows};
use crate::saga::SagaId;

/// The name and the id of one saga, from [`Workflows::saga`]. It works at any replica. Each method
/// may fail as [`Error::Unavailable`].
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
    /// [`Error::UnknownSaga`]. [`Error::Type`] if the saga has succeeded, but its output is no `O`.
    pub async fn result<O: Value>(&self) -> Result<O, Error> {
        loop {
            if let Some(result) = result_of(&self.workflows.sagas.outcome(self.number()?).await?) {
                return result;
            }
            // An operator may have resumed the saga already.
            check_not_parked(self.status().await?)?;
        }
    }

    /// Drops the function where it waits, and runs the compensations.
    ///
    /// A running step without a compensation ends first. If it was the last one, the saga succeeds
    /// after all, so ask for the [`result`](Self::result).
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the saga is not open, is cancelled already, or has begun its pivot.
    pub async fn cancel(&self) -> Result<(), Error> {
        Ok(self.workflows.sagas.cancel(self.number()?).await?)
    }

    /// Parks the saga at a compensation or a step that [`cancel`](Self::cancel) cannot end.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the saga runs none of these.
    pub async fn park(&self) -> Result<(), Error> {
        Ok(self.workflows.sagas.park(self.number()?).await?)
    }

    /// Continues a [parked](quorate_transactions::workflow#parked-sagas) saga, or abandons any open
    /// one. `Retry` also ends the pause of a retrying saga.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the resolution does not suit the saga.
    pub async fn resume(&self, to: Resolution) -> Result<(), Error> {
        Ok(self.workflows.sagas.resume(self.number()?, to).await?)
    }

    pub(super) fn number(&self) -> Result<SagaId, Error> {
        saga_id(&self.name, &self.id)
    }
}
