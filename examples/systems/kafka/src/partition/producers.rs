//! The deduplication table of a partition: the last batches of each producer, with their offsets.

use bytes::{Buf as _, Bytes, BytesMut};
use quorate::quorate_core::Wire as _;
use quorate_transactions::streams::Serial;
use quorate_transactions::{Offer, Sessions};

use crate::batch::{Batch, Sequence};
use crate::errors::{Error, Result};

#[derive(Clone)]
pub(super) struct Producers {
    sessions: Sessions,
}

pub(super) enum Verdict {
    New,
    Duplicate { offset: i64 },
}

impl Producers {
    pub(super) const fn new() -> Self {
        Self { sessions: Sessions::new(PRODUCERS_MAX) }
    }

    pub(super) fn decode(table: &mut Bytes) -> Option<Self> {
        Some(Self { sessions: Sessions::decode(table).ok()? })
    }

    pub(super) fn record(&mut self, batch: &Batch, offset: i64, serial: Option<Serial>) {
        let Some(Sequence { producer, epoch, first, count }) = batch.sequence() else { return };
        self.sessions.record(producer, epoch, first, count);

        let mut answer = offset.to_be_bytes().to_vec();
        if let Some(serial) = serial {
            answer.extend(serial.0.to_be_bytes());
        }
        self.sessions.answer(producer, answer);
    }

    pub(super) fn check(&self, batch: &Batch, serial: Option<Serial>) -> Result<Verdict> {
        let Some(Sequence { producer, epoch, first, count }) = batch.sequence() else {
            return Ok(Verdict::New);
        };
        match self.sessions.check(producer, epoch, first, count) {
            Offer::Execute => Ok(Verdict::New),
            Offer::Duplicate(mut answer) => {
                let offset = answer.try_get_i64().map_err(|_| Error::DuplicateSequenceNumber)?;
                // The original shares the fate of another transaction, which may be aborted.
                if answer.try_get_u64().ok().map(Serial) != serial {
                    return Err(Error::OutOfOrderSequenceNumber);
                }
                Ok(Verdict::Duplicate { offset })
            }
            Offer::OutOfOrder => Err(Error::OutOfOrderSequenceNumber),
            Offer::Fenced => Err(Error::InvalidProducerEpoch),
            Offer::Expired => Err(Error::UnknownProducerId),
            Offer::Invalid => Err(Error::InvalidRecord),
        }
    }

    pub(super) fn encode(&self, out: &mut BytesMut) {
        self.sessions.encode(out);
    }
}

/// A checkpoint takes up to 160 bytes for each.
const PRODUCERS_MAX: usize = 4096;
