//! The producers whose first batch for a partition was refused, and will be repeated.
//!
//! The partition does not know such a producer, and answers its pipelined batches with
//! `UnknownProducerId`. That error is fatal for a client with an open batch. These batches get
//! `OutOfOrderSequenceNumber` instead, after which the client sends all of them again.

use std::collections::BTreeSet;

use kafka_protocol::messages::TopicName;
use parking_lot::Mutex;

use crate::batch::Sequence;
use crate::errors::{Error, Result};

#[derive(Default)]
pub(crate) struct RefusedStarts {
    starts: Mutex<BTreeSet<Start>>,
}

/// Ordered by producer first, so the lowest one is about the oldest.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct Start {
    producer: u64,
    topic: TopicName,
    partition: i32,
}

impl RefusedStarts {
    /// Takes the outcomes of a connection in their order, and returns each one for the client.
    pub(super) fn review<T>(
        &self,
        topic: &TopicName,
        partition: i32,
        sequence: Sequence,
        outcome: Result<T>,
    ) -> Result<T> {
        let start = || Start { producer: sequence.producer, topic: topic.clone(), partition };
        match &outcome {
            Err(error) if sequence.first == 0 && error.is_retriable() => {
                let mut starts = self.starts.lock();
                if starts.len() >= STARTS_MAX {
                    starts.pop_first();
                }
                starts.insert(start());
            }
            _ if sequence.first == 0 => {
                self.starts.lock().remove(&start());
            }
            Err(Error::UnknownProducerId) if self.starts.lock().contains(&start()) => {
                return Err(Error::OutOfOrderSequenceNumber);
            }
            _ => {}
        }
        outcome
    }
}

const STARTS_MAX: usize = 4096;
