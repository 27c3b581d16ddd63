//! Passes the proposals of a replica to an authority of the user.

use std::fmt::Display;
use std::time::Duration;

use quorate_host::{RequestError, Running};

use super::callers::Callers;
use super::combined::Combined;
use crate::primary::Roles;

/// Runs until the replica stops. The first proposal has version 0, and serves as a read.
pub(super) async fn consult<F, E>(
    running: Running<Combined, Callers>,
    mut authority: impl FnMut(Roles) -> F,
) -> Result<(), RequestError>
where
    F: Future<Output = Result<Roles, E>>,
    E: Display,
{
    // The authority stores the first proposal, and a held part has only guessed its replicas.
    running.until_release().await;
    let Ok(mut proposal) = running.at_once(|_, callers| callers.proposal.subscribe()).await else {
        return Err(RequestError::Stopped);
    };

    loop {
        let proposed = proposal.borrow_and_update().clone();
        let is_read = proposed.version == 0;
        let outcome = match running.runtime().within(CALL_TIMEOUT, authority(proposed)).await {
            Some(outcome) => outcome.map_err(|error| format!("the authority has failed: {error}")),
            None => Err(format!("the authority has not answered within {CALL_TIMEOUT:?}")),
        };
        running.environment().set_warning("authority", outcome.clone().err());
        match outcome {
            // Waiting appends may have taken all turns for requests.
            Ok(roles) => running.post(|core, _, now| core.replica.assign(now, roles))?,
            Err(_) if is_read => {
                running.runtime().sleep(RETRY_PAUSE).await;
                continue;
            }
            // The replica repeats a proposal that it still needs.
            Err(_) => {}
        }
        proposal.changed().await.map_err(|_| RequestError::Stopped)?;
    }
}

/// A call that hangs must not prevent all later failovers.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_PAUSE: Duration = Duration::from_millis(200);
