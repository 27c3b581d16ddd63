//! Applies a one-phase commit: all of its writes, or none.

use bytes::Bytes;
use quorate::ClientError;
use quorate_clocks::Timestamp;
use quorate_transactions::percolator::{Lock, Read, Response, Write};

use super::{RangeMemory, StoredRows};
use crate::transactions::protocol::{Decision, OnePhaseCommit};

impl RangeMemory {
    pub(super) fn commit(
        &mut self,
        rows: &mut StoredRows<'_>,
        primary: &Bytes,
        commit: OnePhaseCommit,
    ) -> Result<Decision, ClientError> {
        let OnePhaseCommit { fence, owner, at, writes } = commit;

        // An earlier copy may have committed, or a reader may have rolled the transaction back.
        let status = rows.row(primary).read(Read::Status { owner })?;
        if status != Response::Missing {
            return Ok(Decision::Status(status));
        }
        // Another leader or range has not known the reservation, and may have served a reader.
        if fence != rows.fence() {
            return Ok(Decision::Fenced);
        }

        let lock = Lock { owner, primary: None, expires: at };
        let mut prewrites = Vec::new();
        for (user_key, value) in writes {
            let Some(key) = rows.place(&user_key) else {
                return Ok(Decision::Fenced);
            };
            let effect = rows.row(&key).effect_of(Write::Prewrite { lock: lock.clone(), value })?;
            if effect.response != Response::Held {
                // Without the mark, a late copy could commit after the other lock is gone.
                rows.write(primary, Write::Abort { owner, now: Timestamp::MAX })?;
                self.reservations.remove(owner);
                return Ok(Decision::Conflict { key: user_key });
            }
            prewrites.push((key, effect.changes));
        }

        for (key, changes) in prewrites {
            self.tombstones.forget(&key);
            rows.change(&key, changes);
            rows.write(&key, Write::Commit { owner, at })?;
        }
        self.reservations.remove(owner);
        Ok(Decision::Status(Response::Committed(at)))
    }
}
