//! One saga on a directory, as its callers and operators reach it.

use super::internal::{Outgoing, check_not_parked, result_of, saga_id};
use super::{Entry, Error, Receipt, Resolution, Status, Value, Workflows, history};
use crate::saga::{Executor, SagaId};

/// The name and the id of one saga, from [`Workflows::saga`]. Each change is durable when its
/// method returns. Each method may fail as [`Error::Unavailable`].
#[derive(Clone, Debug)]
pub struct Handle {
    pub(super) workflows: Workflows,
    pub(super) name: String,
    pub(super) id: String,
}

impl Handle {
    /// Waits until the saga has ended or is parked, and returns its output.
    ///
    /// # Errors
    ///
    /// [`Error::Failed`] after the compensations, [`Error::Parked`], [`Error::Abandoned`] or
    /// [`Error::UnknownSaga`]. [`Error::Type`] if the saga has succeeded, but its output is no `O`.
    pub async fn result<O: Value>(&self) -> Result<O, Error> {
        let number = self.number()?;
        let look = move |executor: &mut Executor, _| match executor.history(number) {
            Some(_) => Ok(executor.outcome(number)),
            None => Err(Error::UnknownSaga),
        };
        loop {
            let outcome = self.workflows.sagas().run_to_outcome(number, look).await;
            if let Some(result) =
                result_of(&outcome.map_err(|error| self.workflows.explain(error))?)
            {
                return result;
            }
            // An operator may have resumed the saga already.
            check_not_parked(self.status().await?)?;
        }
    }

    /// Stores the signal `name` until the function waits for it. A repeat changes nothing, even
    /// after the end of the saga. So a saga gets each name once: for more, take
    /// [`signal_with_key`](Self::signal_with_key).
    ///
    /// # Errors
    ///
    /// [`Error::UnknownSaga`] before the start, and [`Error::Ended`] after the function. A repeat
    /// gets [`Error::NeedsKey`] if the function waits for `name` again, and [`Error::Mismatch`] if
    /// it has another value. [`Error::TooLarge`], [`Error::TooManySignals`] or
    /// [`Error::HistoryFull`] at a limit.
    pub async fn signal(&self, name: &str, value: impl Value) -> Result<Receipt, Error> {
        self.signal_with_key(name, "", value).await
    }

    /// Stores one of several signals with the same name. The function gets them in the order of
    /// their arrival. `key` is the idempotency key, such as the id of a webhook's event.
    ///
    /// # Errors
    ///
    /// The errors of [`signal`](Self::signal).
    pub async fn signal_with_key(
        &self,
        name: &str,
        key: &str,
        value: impl Value,
    ) -> Result<Receipt, Error> {
        let number = self.number()?;
        let outgoing = Outgoing::new(name, key, value, self.workflows.max_value_bytes)?;
        self.workflows.check_disk()?;

        let signal = outgoing.signal.clone();
        let store = move |executor: &mut Executor, now| {
            executor.signal(now, number, signal).map_err(Error::from)
        };
        let first = self
            .workflows
            .sagas()
            .run_durably(store)
            .await
            .map_err(|error| self.workflows.explain(error))?;
        first.map_or(Ok(Receipt::First), |first| outgoing.check_repeat(&first))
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
        self.workflows.check_disk()?;
        self.workflows
            .sagas()
            .cancel(self.number()?)
            .await
            .map_err(|error| self.workflows.explain(error))
    }

    /// Parks the saga at a compensation or a step that [`cancel`](Self::cancel) cannot end.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the saga runs none of these.
    pub async fn park(&self) -> Result<(), Error> {
        self.workflows.check_disk()?;
        self.workflows
            .sagas()
            .park(self.number()?)
            .await
            .map_err(|error| self.workflows.explain(error))
    }

    /// Continues a parked saga, or abandons any open one. The [module](super#parked-sagas) lists
    /// the resolutions for each cause.
    ///
    /// # Errors
    ///
    /// [`Error::Command`] if the resolution does not suit the saga.
    pub async fn resume(&self, to: Resolution) -> Result<(), Error> {
        self.workflows.check_disk()?;
        self.workflows
            .sagas()
            .resume(self.number()?, to)
            .await
            .map_err(|error| self.workflows.explain(error))
    }

    /// Returns the state of the saga, without waiting for its end.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownSaga`].
    pub async fn status(&self) -> Result<Status, Error> {
        let number = self.number()?;
        self.workflows
            .read(move |executor| executor.status(number))
            .await?
            .ok_or(Error::UnknownSaga)
    }

    /// Returns all events of the saga, oldest first. The last ones may not be durable yet.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownSaga`], also after the retention.
    pub async fn history(&self) -> Result<Vec<Entry>, Error> {
        let number = self.number()?;
        let changes = self.workflows.read(move |executor| executor.history(number).map(Vec::from));
        Ok(history::entries(&changes.await?.ok_or(Error::UnknownSaga)?))
    }

    fn number(&self) -> Result<SagaId, Error> {
        saga_id(&self.name, &self.id)
    }
}
