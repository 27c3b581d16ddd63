//! Keeps the snapshots of running backups from garbage collection.
//!
//! Each collection raises the horizon of the first range before any other, and ends if that is
//! refused. So the pins need to be only there, as cells of the empty key:
//!
//! ```text
//! name                           value
//! 254 | u64 backup, big-endian   timestamp: u64 | end of the lease, in cluster time: u64
//! ```

use quorate::ClientError;
use quorate::internal::Buffered;
use quorate_core::Wire;

use super::{ReplicaMeta, keys};
use crate::form::Varint;

/// Sets, renews or, with a lease of 0, ends the pin of `backup`.
pub(super) fn set(
    store: &mut Buffered,
    meta: &ReplicaMeta,
    backup: u64,
    at: u64,
    lease_millis: u64,
) {
    let name = [&prefix(meta)[..], &backup.to_be_bytes()].concat();
    let lease_end = meta.time.saturating_add(lease_millis);
    store.data.put(name, (Varint(at), Varint(lease_end)).to_bytes());
}

/// Fails if a backup reads a snapshot before `horizon`. Deletes expired pins.
pub(super) fn check(
    store: &mut Buffered,
    meta: &ReplicaMeta,
    horizon: u64,
) -> Result<(), ClientError> {
    // The halves of a split share their space.
    if !meta.descriptor.keys.start.is_empty() {
        return Ok(());
    }

    for (name, value) in Vec::from_iter(store.data.with_prefix(prefix(meta))) {
        let (Varint::<u64>(at), Varint::<u64>(lease_end)) =
            Wire::from_bytes(value).unwrap_or_default();
        if meta.time >= lease_end {
            store.data.delete(name);
        } else if horizon > at {
            let reason = "a running backup needs the old versions: collect after its end";
            return Err(ClientError::Refused { reason: reason.to_owned() });
        }
    }
    Ok(())
}

fn prefix(meta: &ReplicaMeta) -> Vec<u8> {
    [keys::scope(meta.space, &[]), vec![254]].concat()
}
