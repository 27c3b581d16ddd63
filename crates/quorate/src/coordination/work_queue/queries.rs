//! The reads of the queues. Their names and fields cross the network, so they never change.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{JobId, QueueStats, QueueStore};
use crate::coordination::queries::{FIELD_BYTES, fill_page};
use crate::{Node, Query};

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

/// Whether the store has neither been seeded nor had a job.
#[derive(Deserialize, Serialize)]
pub(super) struct IsUnused {}

/// Lets `node` answer all queries.
pub(super) fn serve(node: &Node<QueueStore>) {
    node.serve::<Stats>();
    node.serve::<DeadLetters>();
    node.serve::<Names>();
    node.serve::<IsUnused>();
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

impl Query<QueueStore> for IsUnused {
    const NAME: &str = "quorate-coordination/queue/is-unused";
    type Answer = bool;

    fn run(self, store: &QueueStore) -> bool {
        store.last_number() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::conformance::check_query;

    #[test]
    fn the_queries_of_queues_keep_their_bytes() {
        check_query::<QueueStore, Stats>(
            "quorate-coordination/queue/stats",
            b"\x81\xa5queue\xa1q",
            b"\x86\xa5ready\x01\xa7delayed\x02\xa9in_flight\x03\xa4dead\x04\xa5bytes\
              \x05\xa6limits\x84\xacmax_attempts\x06\xa8max_jobs\x07\xa9max_bytes\
              \x08\xa8max_keys\x09",
        );
        check_query::<QueueStore, DeadLetters>(
            "quorate-coordination/queue/dead-letters",
            b"\x82\xa5queue\xa1q\xa5after\x02",
            b"\x91\x84\xa2id\x03\xa4body\xc4\x01b\xa8attempts\x04\xa6reason\xa1r",
        );
        check_query::<QueueStore, Names>("quorate-coordination/queue/names", b"\x80", b"\x91\xa1q");
        check_query::<QueueStore, IsUnused>(
            "quorate-coordination/queue/is-unused",
            b"\x80",
            b"\xc3",
        );
    }
}
