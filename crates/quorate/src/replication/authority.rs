//! The task that connects a replica to a user-provided *authority*, the linearizable store that
//! holds the roles. It forwards each proposal, and assigns the resulting roles to the replica.

use std::fmt::Display;
use std::time::Duration;

use quorate_core::RequestError;
use quorate_replication::primary::Roles;

use super::callers::Callers;
use super::combined::Combined;
use crate::running::Running;

/// Runs until the replica stops. The first proposal has version 0, and serves as a read.
pub(super) async fn consult<F, E>(
    running: Running<Combined, Callers>,
    mut authority: impl FnMut(Roles) -> F,
) -> Result<(), RequestError>
where
    F: Future<Output = Result<Roles, E>>,
    E: Display,
{
    // Wait until the host lets this part start. Before that, the list of replicas is only a guess,
    // and the authority would store it permanently.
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
            // `post` bypasses the request limit, which waiting appends may have exhausted.
            Ok(roles) => running.post(|core, _, now| core.replica.assign(now, roles))?,
            // The replica cannot start without its first read, and does not retry that itself.
            Err(_) if is_read => {
                running.runtime().sleep(RETRY_PAUSE).await;
                continue;
            }
            // The replica retries any proposal that it still needs.
            Err(_) => {}
        }
        proposal.changed().await.map_err(|_| RequestError::Stopped)?;
    }
}

/// A call that hangs must not prevent all later failovers.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_PAUSE: Duration = Duration::from_millis(200);
