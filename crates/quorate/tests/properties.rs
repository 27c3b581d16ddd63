//! Properties of the bytes that nodes read.

use bytes::Bytes;
use proptest::prelude::*;
use quorate::quorate_consensus::Payload;
use quorate::quorate_consensus::raft::Record;
use quorate::simulated::read_back;

use crate::conformance;
use crate::site::Words;

/// The entries and snapshots of a node.
fn stored() -> Vec<Bytes> {
    let records = ["records_1", "records_2", "remote_2"].into_iter().flat_map(conformance::read);
    let records = records.flat_map(|record| match record {
        Record::Entries(entries) => entries
            .into_iter()
            .filter_map(|entry| match entry.payload {
                Payload::Data(data) => Some(data),
                _ => None,
            })
            .collect(),
        // The label of a log is only a header.
        Record::SnapshotChunk { meta, data, .. } if meta.last.index.0 > 0 => vec![data],
        _ => Vec::new(),
    });
    records.collect()
}

#[test]
fn what_a_node_stores_is_read_back() {
    let stored = stored();
    assert!(stored.len() > 5);
    for bytes in stored {
        assert!(0 < read_back::<Words>(&bytes), "{bytes:?}");
    }
}

proptest! {
    #[test]
    fn damaged_bytes_are_refused_or_read_back(
        at in any::<prop::sample::Index>(),
        cut in any::<prop::sample::Index>(),
        flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
    ) {
        let stored = stored();
        let mut bytes = at.get(&stored).to_vec();
        bytes.truncate(cut.index(bytes.len() + 1));
        for (at, byte) in flips.into_iter().filter(|_| !bytes.is_empty()).collect::<Vec<_>>() {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        _ = read_back::<Words>(&bytes.into());
    }

    #[test]
    fn any_bytes_are_refused_or_read_back(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        _ = read_back::<Words>(&bytes.into());
    }
}
