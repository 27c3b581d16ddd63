//! Applies the commands that concern many keys of one range.

use bytes::Bytes;
use quorate::internal::{Buffered, encode_result};
use quorate_core::Wire;
use quorate_partitioning::range_map::KeyRange;

use super::{ReplicaMeta, keys};
use crate::command::SpanCommand;

/// Returns the encoded result. Fails if this binary cannot read the command.
pub(super) fn apply(
    store: &mut Buffered,
    meta: &mut ReplicaMeta,
    key: &Bytes,
    command: Bytes,
) -> Result<Option<Bytes>, String> {
    let next = match SpanCommand::from_bytes(command).map_err(|error| error.to_string())? {
        SpanCommand::Pin { backup, at, lease_millis } => {
            super::pins::set(store, meta, backup, at, lease_millis);
            None
        }
        SpanCommand::RaiseHorizon { horizon } => {
            if let Err(refusal) = super::pins::check(store, meta, horizon) {
                return Ok(Some(encode_result(&Err(refusal))));
            }
            meta.horizon = meta.horizon.max(horizon);
            meta.descriptor.keys.end.clone()
        }
        SpanCommand::Delete { end } => {
            let (own, next_range) = meta.descriptor.part_of(KeyRange { start: key.clone(), end });
            delete(store, meta.space, &own).or(next_range)
        }
    };
    Ok(Some(encode_result(&Ok(next.to_bytes()))))
}

/// Deletes whole keys from the beginning of `span`, and returns the first one that is left.
fn delete(store: &mut Buffered, space: u32, span: &KeyRange) -> Option<Bytes> {
    let stored = keys::span(space, span);
    let mut doomed: Vec<Bytes> = Vec::new();
    let mut bytes = 0;
    let mut next = None;
    for (key, value) in store.data.range(&stored.start, &stored.end) {
        let is_enough = doomed.len() >= STEP_PAIRS || bytes >= STEP_BYTES;
        if is_enough && doomed.last().is_some_and(|last| keys::owner(last) != keys::owner(&key)) {
            next = Some(keys::owner(&key));
            break;
        }
        bytes += key.len() + value.len();
        doomed.push(key);
    }
    for key in doomed {
        store.data.delete(key);
    }
    next
}

/// All replicas must delete the same keys, so these two limits are a part of the format.
const STEP_PAIRS: usize = 1024;
const STEP_BYTES: usize = 4 << 20;
