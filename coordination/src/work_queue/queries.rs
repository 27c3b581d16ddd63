//! The reads of the queues. Their names and fields cross the network, so they never change.

use std::sync::Arc;

use bytes::Bytes;
use quorate::{Node, Query};
use serde::{Deserialize, Serialize};

use super::{JobId, QueueStats, QueueStore};
use crate::queries::{FIELD_BYTES, fill_page};

/// The numbers of jobs. Ready once a job is.
#[derive(Deserialize, Serialize)]
pub(super) struct Stats {
    pub(super) queue: Arc<str>,
}

/// One page of dead letters.
#[derive(Deserialize, Serialize)]
pub(super) struct DeadLetters {
    pub(super) queue: Arc<str>,
    pub(super) after: Option<JobId>,
}

/// A dead letter whose job is still encoded.
#[derive(Deserialize, Serialize)]
pub(super) struct Letter {
    pub(super) id: JobId,
    pub(super) body: Bytes,
    pub(super) attempts: u32,
    pub(super) reason: String,
}

/// The names of all queues.
#[derive(Deserialize, Serialize)]
pub(super) struct Names {}

/// Lets `node` answer all queries.
pub(super) fn serve(node: &Node<QueueStore>) {
    node.serve::<Stats>();
    node.serve::<DeadLetters>();
    node.serve::<Names>();
}

impl Query<QueueStore> for Stats {
    const NAME: &str = "quorate-coordination/queue/stats";
    type Answer = QueueStats;

    fn run(self, store: &QueueStore) -> QueueStats {
        store.stats(&self.queue)
    }

    fn is_ready(&self, store: &QueueStore) -> bool {
        store.stats(&self.queue).ready > 0
    }
}

impl Query<QueueStore> for DeadLetters {
    const NAME: &str = "quorate-coordination/queue/dead-letters";
    type Answer = Vec<Letter>;

    fn run(self, store: &QueueStore) -> Vec<Letter> {
        let letters = store.dead_letters(&self.queue, self.after.map_or(JobId(0), JobId::next));
        fill_page(letters, |letter| letter.body.len() + letter.reason.len() + FIELD_BYTES).0
    }
}

impl Query<QueueStore> for Names {
    const NAME: &str = "quorate-coordination/queue/names";
    type Answer = Vec<String>;

    fn run(self, store: &QueueStore) -> Vec<String> {
        store.names()
    }
}
