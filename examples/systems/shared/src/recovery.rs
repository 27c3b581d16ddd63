//! The check before `--recover` replaces the Raft group of a system.

use quorate::host::Founding;
use quorate::{ClusterId, Host, Node, StartError, StateMachine};

use crate::{Failure, Site, say};

/// Starts the node once by `open`, and returns the identity of its cluster if the directory tells
/// it. The messages call the node `noun`.
///
/// # Errors
///
/// If the cluster still has a majority, or the directory is empty or in use.
pub async fn check_recovery<S: StateMachine>(
    site: &mut Site,
    noun: &str,
    open: impl AsyncFnOnce(&Host) -> Result<Node<S>, StartError>,
) -> Result<Option<ClusterId>, Failure> {
    if let Some(path) = site.main_part().data.as_ref().filter(|it| !it.join("NODE").exists()) {
        let remedy = format!("run --recover at the {noun} that still has its data");
        return Err(format!("{} is empty: {remedy}", path.display()).into());
    }

    site.config.founding = Founding::Never;
    let host = site.start_host().await?;
    let outcome = match open(&host).await {
        Ok(node) => {
            say("checking that the cluster has no majority");
            match node.read(|_| ()).await {
                Ok(()) => {
                    let remedy = format!("start this {noun} without --recover");
                    Err(format!("the cluster has a majority: {remedy}").into())
                }
                Err(_) => Ok(node.summary().identity),
            }
        }
        // A recovery accepts some directories that a start refuses, such as a log without its end.
        Err(StartError::Open { .. } | StartError::Restore(_) | StartError::OtherState { .. }) => {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    };
    host.stop().await;
    outcome
}
