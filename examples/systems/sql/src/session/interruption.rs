//! Cancel requests, and `statement_timeout`.

use std::future::pending;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::Session;
use crate::error::{Code, Error, Result};
use crate::execute::Outcome;

/// Ends the work of one statement. Commits run without it, so that their outcome stays known.
pub(super) struct Interruption {
    cancellations: watch::Receiver<()>,
    deadline: Option<Instant>,
}

impl Session {
    /// Requests that have arrived before this call have no effect.
    pub(super) fn interruption(&self) -> Interruption {
        let deadline = self.settings.statement_timeout().map(|timeout| Instant::now() + timeout);
        Interruption { cancellations: self.cancellations.subscribe(), deadline }
    }

    /// Returns `None` if writes were committed, which an error would now deny.
    pub(super) fn interruption_of_rows(&self, outcome: &Outcome) -> Option<Interruption> {
        (!outcome.has_committed_writes).then(|| self.interruption())
    }
}

impl Interruption {
    pub(super) async fn guard<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let expiry = async {
            match self.deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        let cause = tokio::select! {
            biased;
            _ = self.cancellations.changed() => "user request",
            () = expiry => "statement timeout",
            result = work => return result,
        };
        Err(canceled(cause))
    }

    /// Fails after a cancel request.
    pub(super) fn check(&self) -> Result<()> {
        match self.cancellations.has_changed() {
            Ok(true) => Err(canceled("user request")),
            _ => Ok(()),
        }
    }
}

fn canceled(cause: &str) -> Error {
    Code::Canceled.error(format!("canceling statement due to {cause}"))
}
