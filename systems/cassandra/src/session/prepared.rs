//! The prepared statements of a node. Drivers prepare an evicted one again.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::plan::Plan;
use crate::uuid::Uuid;

#[derive(Default)]
pub(crate) struct Prepared {
    entries: BTreeMap<Uuid, Entry>,
    /// Oldest first.
    order: VecDeque<Uuid>,
    bytes: usize,
}

struct Entry {
    plan: Arc<Plan>,
    /// An estimate of the memory.
    bytes: usize,
}

impl Prepared {
    pub(super) fn insert(&mut self, id: Uuid, plan: Arc<Plan>, text_bytes: usize) {
        let fields = plan.markers.len() + plan.result_fields().len();
        let bytes = text_bytes * BYTES_PER_CHARACTER + (fields + 1) * FIELD_BYTES;
        while self.bytes + bytes > BYTES_MAX {
            let Some(oldest) = self.order.pop_front() else { break };
            self.bytes -= self.entries.remove(&oldest).map_or(0, |entry| entry.bytes);
        }
        self.bytes += bytes;
        match self.entries.insert(id, Entry { plan, bytes }) {
            Some(replaced) => self.bytes -= replaced.bytes,
            None => self.order.push_back(id),
        }
    }

    pub(super) fn find(&self, id: &[u8]) -> Option<Arc<Plan>> {
        self.entries.get(&Uuid(id.try_into().ok()?)).map(|entry| Arc::clone(&entry.plan))
    }
}

const BYTES_MAX: usize = 64 << 20;
const BYTES_PER_CHARACTER: usize = 32;
const FIELD_BYTES: usize = 320;
