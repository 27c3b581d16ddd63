//! Runs the operations that coordinators send to this replica.

use quorate_replication::Copies;

use super::Node;
use super::transactions::Step;
use crate::call::Outcome;
use crate::operation::{Answer, Operation, Task};
use crate::replica::Spread;

impl Node {
    /// Rare tasks are boxed, so that they do not enlarge the future of every request.
    pub(super) async fn perform(&self, operation: Operation) -> Outcome {
        let copies = operation.needed.into();
        let replica = &self.replica;
        match operation.task {
            Task::Read(slice) => {
                let layout = self.layout();
                return replica.read(&slice, copies, layout.current()).await.map(Answer::Rows);
            }
            Task::SerialRead { key, slice } => {
                return Box::pin(self.run_serially(&key, Step::Read(&slice), copies)).await;
            }
            Task::Transact(transaction) => {
                let step = Step::Transact(&transaction);
                return Box::pin(self.run_serially(&transaction.update.key, step, copies)).await;
            }
            Task::OldestLogged => return self.oldest_logged().await.map(Answer::OldestLogged),

            Task::Write(update) => {
                let spread = self.spread(&update.key.prefix, copies);
                replica.write(update, spread).await?;
            }
            Task::Commit(update) => {
                let spread = self.spread(&update.key.prefix, copies);
                replica.commit(update, spread).await?;
            }
            Task::Admit(update) => replica.admit(update).await?,
            Task::Import(update) => replica.write_parts(update, copies).await?,
            Task::Increment { key, edits } => {
                Box::pin(replica.increment(&key, edits, copies)).await?;
            }
            Task::Log { key, entry } => replica.set(key, entry, copies).await?,
        }
        Ok(Answer::Done)
    }

    pub(super) fn spread(&self, key: &[u8], copies: Copies) -> Spread {
        let layout = self.layout();
        let mut spread = Spread {
            from: self.id,
            copies,
            at_least_quorum: Copies::Quorum,
            has_quorum: true,
            has_all: true,
        };
        for placement in [layout.current()].into_iter().chain(layout.target()) {
            let replicas = placement.replicas(key);
            let quorum = replicas.len() / 2 + 1;
            let available = replicas.iter().filter(|id| self.is_available(**id)).count();
            spread.has_quorum &= available >= quorum;
            spread.has_all &= available == replicas.len();
            if copies == Copies::All || matches!(copies, Copies::Number(it) if it > quorum) {
                spread.at_least_quorum = Copies::All;
            }
        }
        spread
    }
}
