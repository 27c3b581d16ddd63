//! The limit for the transactions, statements and results of one node together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::error::{Code, Result};

#[derive(Clone, Debug)]
pub(crate) struct Memory {
    used_bytes: Arc<AtomicUsize>,
    max_bytes: usize,
}

/// A share of the memory, until it is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    memory: Memory,
    bytes: usize,
}

impl Memory {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { used_bytes: Arc::default(), max_bytes }
    }

    pub(crate) fn empty_reservation(&self) -> Reservation {
        Reservation { memory: self.clone(), bytes: 0 }
    }

    pub(crate) fn reserve(&self, bytes: usize) -> Result<Reservation> {
        let mut reservation = self.empty_reservation();
        reservation.resize(bytes)?;
        Ok(reservation)
    }
}

impl Reservation {
    /// Fails at once instead of waiting, because two waiting transactions could block each other.
    pub(crate) fn resize(&mut self, bytes: usize) -> Result<()> {
        // Rounding down leaves small holders alone, so that a full node still serves them.
        let bytes = bytes - bytes % STEP_BYTES;
        if bytes == self.bytes {
            return Ok(());
        }
        let Memory { used_bytes, max_bytes } = &self.memory;
        let update = |used: usize| Some(used - self.bytes + bytes).filter(|it| it <= max_bytes);
        if used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, update).is_err() {
            return Err(Code::OutOfMemory.error(format!(
                "out of memory: the clients of this node may hold {} MiB together; try later, or \
                 raise --max-memory-mib",
                max_bytes >> 20
            )));
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Returns the part above `bytes` to the node.
    pub(crate) fn shrink(&mut self, bytes: usize) {
        let kept = self.bytes.min(bytes - bytes % STEP_BYTES);
        self.memory.used_bytes.fetch_sub(self.bytes - kept, Ordering::Relaxed);
        self.bytes = kept;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

const STEP_BYTES: usize = 64 << 10;
