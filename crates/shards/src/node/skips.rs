//! Carries out the order of an operator to skip a command. `relay/halts.rs` has the protocol.

use futures::StreamExt as _;
use futures::channel::mpsc;
use quorate::internal::{NodeConfig, write_skip_note};
use quorate::{ClientError, Index, NodeId};
use quorate_core::Timer as _;
use quorate_transport::Handle;

use super::{Dispatcher, Node};
use crate::halt::{Cause, Halt, Position};
use crate::relay::Relay;

impl Node {
    /// Returns the nodes that hang in the command, and skip it at their next start.
    pub(crate) async fn skip(
        &self,
        range: u64,
        index: Index,
        is_forced: bool,
    ) -> Result<Vec<NodeId>, ClientError> {
        // No range has the id 0.
        let id = u32::try_from(range).unwrap_or(0);
        let mut halts = self.halts_at(id, index).await?;
        if halts.is_empty() {
            let reason = format!(
                "no replica of range {range} has halted at a command in entry {index}: see \
                 `quorate ranges`"
            );
            return Err(ClientError::Refused { reason });
        }

        if !is_forced {
            self.check_unanswered(id, halts[0].1.at).await?;
        }

        let config = &self.setup.config;
        let deadline = self.runtime().now() + config.election_timeout.end.saturating_mul(2);
        let waits_for_restart = |halt: &Halt| halt.cause == Cause::Hang && halt.consent.is_some();
        while !halts.iter().all(|(_, halt)| waits_for_restart(halt)) {
            if self.runtime().now() >= deadline {
                return Err(ClientError::Unknown);
            }
            for (_, Halt { at, .. }) in halts {
                _ = self
                    .inspect(move |relay| {
                        // A further write of the entry may fail on only some members.
                        if is_forced || relay.possible_applier(id, at).is_none() {
                            relay.order_skip(id, at);
                        }
                    })
                    .await;
            }
            self.runtime().sleep(config.heartbeat_interval).await;
            halts = self.halts_at(id, index).await.map_err(|_| ClientError::Unknown)?;
        }
        Ok(halts.into_iter().map(|(node, _)| node).collect())
    }

    async fn check_unanswered(&self, range: u32, at: Position) -> Result<(), ClientError> {
        // The reports of the other replicas may be on their way.
        let config = &self.setup.config;
        let deadline = self.runtime().now() + config.election_timeout.start;

        while let Some(node) = self.inspect(move |relay| relay.possible_applier(range, at)).await? {
            if self.runtime().now() >= deadline {
                let reason = format!(
                    "n{node} may have applied and acknowledged the command: run all nodes with a \
                     version that applies it, or accept its loss with `quorate skip --force`"
                );
                return Err(ClientError::Refused { reason });
            }
            self.runtime().sleep(config.heartbeat_interval).await;
        }
        Ok(())
    }

    async fn halts_at(&self, range: u32, index: Index) -> Result<Vec<(NodeId, Halt)>, ClientError> {
        self.inspect(move |relay| {
            let of_range = relay.reported_halts().filter(|(_, it)| it.range == range);
            let halts = of_range.map(|(node, it)| (NodeId(node.into()), it.halt.clone()));
            halts
                .filter(|(_, halt)| halt.at.index == index && halt.cause != Cause::Diverged)
                .collect()
        })
        .await
    }
}

/// Writes the file `SKIP` for the relay, which performs no I/O.
pub(super) async fn write_notes(
    config: NodeConfig,
    driver: Handle<Relay, Dispatcher>,
    mut notes: mpsc::Receiver<String>,
) {
    while let Some(note) = notes.next().await {
        let written = write_skip_note(&config, note.clone()).await;
        // An error of the driver means that the node has ended.
        _ = driver.with(move |relay, dispatcher, _| match written {
            Ok(()) => relay.handle_skip_file_written(&note),
            Err(error) => dispatcher.resources.log_change(&format!("cannot note a skip: {error}")),
        });
    }
}
