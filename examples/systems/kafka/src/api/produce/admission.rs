//! Asks the coordinator to which transaction the batches of one Produce belong.

use std::time::Duration;

use kafka_protocol::messages::TransactionalId;
use quorate_transactions::streams::{Producer, Serial};

use crate::api::transactions::{Receipts, error_of};
use crate::batch::Batch;
use crate::broker::Broker;
use crate::catalog::{Catalog, LogId};
use crate::errors::{Error, Result};

pub(super) struct Admission<'a> {
    broker: &'a Broker,
    receipts: &'a Receipts,
    name: Option<TransactionalId>,
    /// Whether the linearizable read of this request has succeeded, once there was one.
    is_current: Option<bool>,
}

impl<'a> Admission<'a> {
    pub(super) const fn new(
        broker: &'a Broker,
        receipts: &'a Receipts,
        name: Option<TransactionalId>,
    ) -> Self {
        Self { broker, receipts, name, is_current: None }
    }

    /// Returns the transaction of a batch, or `None` for a batch outside any.
    pub(super) async fn admit(&mut self, log: LogId, batch: &Batch) -> Result<Option<Serial>> {
        if !batch.is_transactional() {
            return Ok(None);
        }
        let (Some(name), Some(sequence)) = (self.name.clone(), batch.sequence()) else {
            return Err(Error::InvalidRecord);
        };

        let producer = Producer { id: sequence.producer, epoch: sequence.epoch };
        let ask = move |it: &Catalog| it.transactions.coordinator.admit(&name, producer, log.0);
        let node = &self.broker.node;
        let answer = match self.is_current {
            None => Box::pin(node.read(ask)).await,
            Some(true) => Box::pin(node.read_stale(Duration::MAX, ask)).await,
            Some(false) => return Err(RETRY),
        };
        self.is_current = Some(answer.is_ok());
        let ticket = answer.map_err(|_| RETRY)?.map_err(error_of)?;

        if let Some(last_abort) = ticket.last_abort {
            let is_after_abort = self.receipts.note_batch(last_abort, log, sequence);
            if !is_after_abort {
                return Err(RETRY);
            }
        }
        Ok(Some(ticket.serial))
    }
}

/// After this error, all clients know that the batch was not stored, and send it again.
const RETRY: Error = Error::NotEnoughReplicas;
