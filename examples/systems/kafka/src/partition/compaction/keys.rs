//! Tells a compaction which keys an entry has, and rewrites batches that lose some of them.

use std::sync::Arc;

use bytes::Bytes;
use quorate_replication::primary::Index;
use quorate_replication::quorate_wal::Keyed;
use quorate_replication::quorate_wal::maintenance::Keying;

use crate::batch::Batch;
use crate::partition::aborts::Aborts;
use crate::partition::entry::{Content, Entry};

pub(super) struct Keys {
    aborts: Arc<Aborts>,
    high_water_mark: i64,
    /// The size of the log at the last entry that was read.
    pub(super) total_bytes: u64,
}

impl Keys {
    /// All transactions in the compacted entries must be decided, and `aborts` must cover them.
    pub(super) const fn new(aborts: Arc<Aborts>, high_water_mark: i64) -> Self {
        Self { aborts, high_water_mark, total_bytes: 0 }
    }
}

impl Keying for Keys {
    fn items(&mut self, data: &[u8], item: &mut dyn FnMut(Keyed<'_>)) {
        // The stand-in for a lost entry stays, so that consumers notice the loss.
        let Some(entry) = decode(data) else { return item(Keyed::Keep) };
        self.total_bytes = self.total_bytes.max(entry.mark.total_bytes);

        // An entry without items is removed, so aborted records never replace committed ones.
        if self.aborts.contains(&entry) {
            return;
        }
        match entry.content {
            Content::Batch(batch) | Content::Transactional { batch, .. } => {
                // Kafka never removes the last record, and Faust waits for it when it restores.
                let is_last = entry.mark.end_offset >= self.high_water_mark;
                records(&batch, &mut |keyed| match keyed {
                    Keyed::Tombstone(key) if is_last => item(Keyed::Value(key)),
                    keyed => item(keyed),
                });
            }
            // A replica that has the aborted batches must not miss their marker, as for a deletion.
            Content::Marker { abort: Some(_), .. } => {
                let key = [&[MARKER][..], &entry.mark.offset.to_be_bytes()].concat();
                item(Keyed::Tombstone(key.into()));
            }
            // A later checkpoint has all that these entries say.
            Content::Marker { abort: None, .. } | Content::Checkpoint(_) | Content::Barrier => {}
        }
    }

    fn retain(&mut self, data: &[u8], kept: &[bool]) -> Vec<u8> {
        let rewritten = decode(data).and_then(|entry| {
            let former = entry.content.batch()?;
            Some(Entry::with_batch(data, former, &former.retain(kept)?))
        });
        rewritten.expect("only a sound batch has several items")
    }
}

fn records(batch: &Batch, item: &mut dyn FnMut(Keyed<'_>)) {
    let mut prefixed = vec![RECORD];
    let outcome = batch.each_key(|key, is_tombstone| {
        let Some(key) = key else { return item(Keyed::Keep) };
        prefixed.truncate(1);
        prefixed.extend_from_slice(key);

        let key = prefixed.as_slice().into();
        item(if is_tombstone { Keyed::Tombstone(key) } else { Keyed::Value(key) });
    });

    // Like a record without a key, such a batch was accepted before the topic became compacted.
    if outcome.is_err() {
        item(Keyed::Keep);
    }
}

fn decode(data: &[u8]) -> Option<Entry> {
    // Compaction goes by offsets, and needs no index.
    Entry::decode(Index(0), Bytes::copy_from_slice(data))
}

/// The first byte of a key, so that no record can replace a marker.
const RECORD: u8 = 0;
const MARKER: u8 = 1;
