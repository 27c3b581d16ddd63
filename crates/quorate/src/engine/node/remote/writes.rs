//! The writes of remote clients, before they are proposed and after they are applied.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_consensus::Index;
use quorate_core::NodeId;

use crate::codec;
use crate::engine::admin::meter::{Kind, Outcome, Stopwatch, Timed};
use crate::engine::client::ClientError;
use crate::engine::node::AnyNode;
use crate::engine::node::dispatcher::Progress;
use crate::engine::protocol::batch::{Batch, BatchAnswers};
use crate::engine::protocol::calls::Answer;
use crate::engine::protocol::relay::Relay;
use crate::engine::state::Caller;
use crate::engine::state::backlog::Backlog;
use crate::engine::state::machine::Machine;
use crate::engine::state::machine::erased::{self, AnyMachine};

impl AnyNode {
    pub(super) async fn write_remote(
        &self,
        batch: Batch,
        new_stamp: Option<Index>,
        patience: Duration,
        backlog: Arc<Backlog>,
    ) -> Result<Answer, ClientError> {
        if let Some(stale) = self.progress().check_stamp(new_stamp) {
            return Ok(stale);
        }
        let writes = batch.writes.len();
        let stopwatch = Stopwatch::start();
        let open = move |relay: &mut Relay, now| relay.write_batch(now, batch, patience);
        let result = self.request(open, |reply| Caller::Batch(reply, backlog)).await;

        // The node may have taken only the first writes.
        let writes = result.as_ref().map_or(writes, BatchAnswers::writes);
        let unknown = result.as_ref().map_or(0, BatchAnswers::unknown_writes);
        let meter = &self.progress().meter;
        meter.count(Kind::Write, Outcome::of(&result), writes.saturating_sub(unknown));
        meter.count(Kind::Write, Outcome::Unknown, unknown);
        meter.time(Timed::Write, stopwatch);
        Ok(result?.into())
    }
}

impl Progress {
    /// Returns the refusal of new writes that the state would skip because of their stamp. Their
    /// client can then renew the stamp, instead of ending them as unknown.
    pub(crate) fn check_stamp(&self, new_stamp: Option<Index>) -> Option<Answer> {
        let floor = self.floor.load(Ordering::Relaxed);
        let index = Index(self.applied.load(Ordering::Relaxed).max(floor));
        (new_stamp?.0 < floor).then_some(Answer::Stale { index })
    }
}

/// Checks that `node` reads each command of `batch` in full. An unreadable entry would stop the
/// cluster.
pub(crate) fn admit(
    machine: &dyn AnyMachine,
    batch: &Batch,
    node: NodeId,
    max_command_bytes: usize,
) -> Result<(), ClientError> {
    let bytes = match &batch.writes[..] {
        [write] => write.command.len(),
        _ => batch.bytes(),
    };
    if bytes > max_command_bytes {
        return Err(ClientError::TooLarge { bytes, max: max_command_bytes });
    }
    batch.writes.iter().try_for_each(|write| try_command(machine, &write.command, node))
}

/// Checks that `node`, which is this one, reads the command of a client without a loss.
#[doc(hidden)]
pub fn admit_command<S: Machine>(command: &[u8], node: NodeId) -> Result<(), ClientError> {
    try_command(erased::machine::<S>(), command, node)
}

fn try_command(machine: &dyn AnyMachine, command: &[u8], node: NodeId) -> Result<(), ClientError> {
    let read = || codec::with_stack_for(command, || machine.try_command(command));
    let reason = match catch_unwind(AssertUnwindSafe(read)) {
        Ok(Ok(None)) => return Ok(()),
        Ok(Ok(Some(echo))) => return Err(ClientError::Echo { node, echo }),
        Ok(Err(error)) => error.finding_without_variant(),
        Err(_) => "serde has panicked".to_owned(),
    };
    Err(ClientError::NotUpgraded { node, reason })
}
