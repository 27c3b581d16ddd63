//! The requests of an operator whose ranges have lost their quorum.

use quorate::internal::{NodeConfig, Running, end_recovery, is_recovering};
use quorate::{ClientError, ConfigError, StartError};
use quorate_core::Timer as _;

use super::{Node, Remote};
use crate::recovery::{Choice, RecoveryPlan, Survey, wait_for_end};

impl Node {
    pub(crate) async fn plan_recovery(&self) -> Result<RecoveryPlan, ClientError> {
        Ok(Choice::new(&self.survey().await?, self.setup.layout).plan())
    }

    pub(crate) async fn begin_recovery(&self, code: u64) -> Result<(), ClientError> {
        let survey = self.survey().await?;
        self.inspect(move |relay| relay.begin_recovery(&survey, code)).await?
    }

    /// Fails if a replica of `node` cannot move, for longer than a restart of a peer takes.
    pub(super) async fn check_quorums(&self, node: u32) -> Result<(), ClientError> {
        let config = &self.setup.config;
        let deadline = self.runtime().now() + 2 * config.election_timeout.end;

        while let Ok(Some(range)) = self.inspect(move |relay| relay.stuck_range_of(node)).await {
            if self.runtime().now() >= deadline {
                let reason = format!(
                    "range {range} has no quorum, so it cannot leave n{node}: start its nodes, or \
                     run `quorate recover --online` if their disks are lost"
                );
                return Err(ClientError::Refused { reason });
            }
            self.runtime().sleep(config.heartbeat_interval).await;
        }
        Ok(())
    }

    async fn survey(&self) -> Result<Survey, ClientError> {
        if self.inspect(|relay| relay.catalog.ranges.is_empty()).await? {
            return Err(ClientError::NoLeader);
        }

        let config = &self.setup.config;
        let deadline = self.runtime().now() + 3 * config.election_timeout.end;
        let first_round = self.inspect(|relay| relay.begin_survey()).await?;
        loop {
            self.runtime().sleep(config.heartbeat_interval).await;
            match self.inspect(move |relay| relay.finished_survey(first_round)).await? {
                Ok(survey) => return Ok(survey),
                Err(node) if self.runtime().now() >= deadline => {
                    let reason = format!("n{node} runs, but lists no replicas: check its link");
                    return Err(ClientError::Refused { reason });
                }
                // The request may be lost, or the node has only just started.
                Err(_) => self.inspect(|relay| relay.begin_survey()).await?,
            };
        }
    }

    async fn recover_alone(&self) -> Result<(), ClientError> {
        let layout = self.setup.layout;
        let survey = self.inspect(|relay| relay.survey_alone()).await?;
        let plan = Choice::new(&survey, layout).plan();
        if !plan.is_needed() {
            return Ok(());
        }

        // The operator has accepted the loss of some writes, but not that of whole ranges.
        if !plan.lost_keys.is_empty() {
            let lost = Vec::from_iter(plan.lost_keys.iter().map(|keys| plan.describe(keys)));
            let reason = format!(
                "this node cannot recover alone, because it has no replica of {}: start all nodes \
                 that have data, and run `quorate recover --online`",
                lost.join(", ")
            );
            return Err(ClientError::Refused { reason });
        }

        self.inspect(move |relay| relay.begin_recovery(&survey, plan.code)).await??;
        wait_for_end(&plan, self.runtime(), || self.plan_recovery()).await
    }
}

/// Carries out the note of `quorate::recover_alone`, if there is one. Stops the node on an error.
pub(super) async fn finish_offline(running: &Running<Remote>) -> Result<(), StartError> {
    let node = &running.backend.ranges.0;
    let recover = async {
        let config = node.setup.config.clone();
        let has_note = node.runtime().blocking(move || take_note(&config)).await;
        if !has_note.map_err(StartError::Thread)?? {
            return Ok(());
        }

        node.recover_alone().await.map_err(|error| {
            let reason = match error {
                ClientError::Refused { reason } => reason,
                _ => "the node has stopped during its recovery: start it to see why".to_owned(),
            };
            ConfigError::Invalid { key: "data", reason }.into()
        })
    };

    let result = recover.await;
    if result.is_err() {
        node.stop();
        _ = running.ending.clone().await;
    }
    result
}

/// Deletes the note first. A later start must not recover again, and fence the rebuilt nodes.
fn take_note(config: &NodeConfig) -> Result<bool, StartError> {
    let has_note = is_recovering(config)?;
    end_recovery(config)?;
    Ok(has_note)
}
