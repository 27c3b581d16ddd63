//! The check before `--recover` replaces the Raft group of a system.

use quorate::{ClusterId, Config, Node, StartError, StateMachine};

use crate::{Failure, say};

/// Starts the node once, and returns the identity of its cluster if the directory tells it. The
/// messages call the node `noun`.
///
/// # Errors
///
/// If the cluster still has a majority, or the directory is empty or in use.
pub async fn check_recovery<S: StateMachine>(
    config: &Config,
    noun: &str,
) -> Result<Option<ClusterId>, Failure> {
    let node = match Node::<S>::start(config.clone()).await {
        Ok(node) => node,
        Err(StartError::NoDirectory { path }) => {
            let remedy = format!("run --recover at the {noun} that still has its data");
            return Err(format!("{} is empty: {remedy}", path.display()).into());
        }
        // A recovery accepts some directories that a start refuses, such as a log without its end.
        Err(StartError::Open { .. } | StartError::Restore(_) | StartError::OtherState { .. }) => {
            return Ok(None);
        }
        Err(error) => return Err(error.into()),
    };

    say("checking that the cluster has no majority");
    let works = node.read(|_| ()).await.is_ok();
    let identity = node.summary().identity;
    node.stop().await;
    if works {
        return Err(
            format!("the cluster has a majority: start this {noun} without --recover").into()
        );
    }
    Ok(identity)
}
