//! The prepared statements of a node. Drivers prepare an evicted one again.
//!
//! ```text
//! id   digest of the keyspace and the text | fingerprint of each column with a marker ..
//! ```
//!
//! Bound values have no types, so the id tells for which types the driver has encoded them. If
//! these have changed, the answer is Invalid. After Unprepared, the Node.js driver would keep the
//! old id, and encode for the new types. The fingerprints let even a restarted node see this.
//!
//! The ids of 0.1.1 are only the digest. Migrated columns therefore add no fingerprint while they
//! keep their types, so that running applications keep their statements.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use crate::catalog::Catalog;
use crate::error::{Error, Result, check_limit, invalid};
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
    id: Bytes,
    plan: Arc<Plan>,
    /// An estimate of the memory.
    bytes: usize,
}

impl Prepared {
    /// Returns the id of the statement.
    pub(super) fn insert(
        &mut self,
        digest: Uuid,
        plan: Arc<Plan>,
        text_bytes: usize,
        catalog: &Catalog,
    ) -> Result<Bytes> {
        check_limit("columns with bind markers", plan.origins.len(), ORIGINS_MAX)?;
        let fingerprints = plan.origins.difference(&catalog.schema.migrated_columns);
        let suffix = fingerprints.flat_map(|it| it.to_be_bytes());
        let id: Bytes = digest.0.into_iter().chain(suffix).collect();

        let fields = plan.markers.len() + plan.result_fields().len();
        let bytes = text_bytes * BYTES_PER_CHARACTER + (fields + 1) * FIELD_BYTES;
        while self.bytes + bytes > BYTES_MAX {
            let Some(oldest) = self.order.pop_front() else { break };
            self.bytes -= self.entries.remove(&oldest).map_or(0, |entry| entry.bytes);
        }
        self.bytes += bytes;
        match self.entries.insert(digest, Entry { id: id.clone(), plan, bytes }) {
            Some(replaced) => self.bytes -= replaced.bytes,
            None => self.order.push_back(digest),
        }
        Ok(id)
    }

    /// Returns `None` if the statement is unknown, or was planned for another schema.
    pub(super) fn find(&self, id: &[u8], catalog: &Catalog) -> Result<Option<Arc<Plan>>> {
        let entry = id.first_chunk().and_then(|digest| self.entries.get(&Uuid(*digest)));
        match entry.filter(|entry| entry.plan.is_valid_in(catalog)) {
            // No PREPARE can give this id, so Unprepared would make drivers loop.
            Some(entry) if entry.id != id => Err(outdated()),
            entry => Ok(entry.map(|entry| Arc::clone(&entry.plan))),
        }
    }
}

/// Returns the error for an id that [`Prepared::find`] has no plan for.
pub(super) fn missing(id: &Bytes, catalog: &Catalog) -> Error {
    let (fingerprints, _) = id.get(size_of::<Uuid>()..).unwrap_or_default().as_chunks();
    let mut unknown: BTreeSet<_> = fingerprints.iter().copied().map(i64::from_be_bytes).collect();
    for table in catalog.tables.values() {
        if unknown.is_empty() {
            break;
        }
        for (_, column) in table.layout.columns() {
            unknown.remove(&table.fingerprint(column));
        }
    }
    if unknown.is_empty() { Error::Unprepared(id.clone()) } else { outdated() }
}

fn outdated() -> Error {
    invalid(
        "the statement was prepared for columns that were dropped or have other types; prepare \
        it again (in Node.js, call client.metadata.clearPrepared())",
    )
}

/// An id has at most 65,535 bytes.
const ORIGINS_MAX: usize = 8000;

const BYTES_MAX: usize = 64 << 20;
const BYTES_PER_CHARACTER: usize = 32;
const FIELD_BYTES: usize = 320;
