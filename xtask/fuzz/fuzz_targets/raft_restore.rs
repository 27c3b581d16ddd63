//! Restores a Raft node from any records. The result is an error, or a node that works.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_consensus::raft::{Config, Raft, Record, Recovered};
use quorate_consensus::{Index, Instant, NodeId, Protocol as _};
use quorate_core::Wire as _;

fuzz_target!(|input: (u8, Option<u8>, &[u8])| {
    let (applied, damaged, bytes) = input;
    let mut bytes = Bytes::copy_from_slice(bytes);
    let records = std::iter::from_fn(|| Record::decode(&mut bytes).ok()).take(RECORDS_MAX);
    let recovered = Recovered {
        applied: Index(applied.into()),
        damaged: damaged.map(|index| Index(index.into())),
    };
    let now = Instant::default();
    let restored = Raft::restore(Config::new(NodeId(1)), records, recovered, 1, now);
    let Ok(mut raft) = restored else { return };
    raft.campaign(now);
    for _ in 0..OUTPUTS_MAX {
        _ = raft.poll_output();
    }
});

const RECORDS_MAX: usize = 100;
const OUTPUTS_MAX: usize = 100;
