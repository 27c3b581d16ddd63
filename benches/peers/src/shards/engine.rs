//! The configuration of `raft-engine`, with new files or with the recycled ones of a long run.

use std::fs::{self, File};
use std::path::Path;

use raft::eraftpb::Entry;
use raft_engine::{Config, Engine, LogBatch, ReadableSize};

use super::Outcome;
use crate::adapters::raft::Entries;

/// Creates an engine whose recycled files have room for `entries`. A sync of such a file changes
/// no metadata, and is faster than that of a new one.
pub fn with_recycled_files(directory: &Path, entries: u64) -> Outcome<Engine> {
    let files = (entries * ENTRY_BYTES_MAX).div_ceil(FILE_BYTES);
    let prefill_limit = Some(ReadableSize((files + 1) * FILE_BYTES));
    let config = Config { prefill_for_recycle: true, prefill_limit, ..config(directory)? };
    let engine = Engine::open(config)?;

    // The first file is never a recycled one, so one large entry fills it.
    let data = vec![0; FILE_BYTES as usize].into();
    for entry in [Entry { index: 1, data, ..Entry::new() }, Entry { index: 2, ..Entry::new() }] {
        let mut batch = LogBatch::default();
        batch.add_entries::<Entries>(FILLER_GROUP, &[entry])?;
        engine.write(&mut batch, true)?;
    }
    for file in fs::read_dir(directory)? {
        File::open(file?.path())?.sync_all()?;
    }
    Ok(engine)
}

/// Opens an engine, or creates one that writes new files.
pub fn open(directory: &Path) -> Outcome<Engine> {
    Ok(Engine::open(config(directory)?)?)
}

fn config(directory: &Path) -> Outcome<Config> {
    Ok(Config {
        dir: directory.to_str().ok_or("the path is not UTF-8")?.to_owned(),
        target_file_size: ReadableSize(FILE_BYTES),
        // Turns compression off, which would only cost time with random payloads.
        batch_compression_threshold: ReadableSize(0),
        ..Config::default()
    })
}

/// Smaller than the default, so that a round prepares its files quickly.
const FILE_BYTES: u64 = 16 << 20;

/// The size of an entry in a file, with its index and the state of its group.
const ENTRY_BYTES_MAX: u64 = 384;

const FILLER_GROUP: u64 = 1 << 32;
