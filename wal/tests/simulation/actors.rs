//! Other users of the log: tails, holds and snapshots.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::SplitMix64;
use quorate_wal::snapshot::{InstallError, Keep};
use quorate_wal::{Hold, Index, SnapshotConfig, Snapshots, Tail, TailError, Visible, Wal};

use super::Busy;
#[cfg(feature = "compact")]
use super::compaction::Compacting;
use super::view::View;

/// The readers and holds of one process. They end with it.
#[derive(Default)]
pub(super) struct Actors {
    /// The tails, and the records that each one has returned since its last truncation.
    tails: Vec<(Visible, Tail<Busy>)>,
    holds: Vec<Hold<Busy>>,
    #[cfg(feature = "compact")]
    pub(super) compacting: Option<Compacting>,
}

impl Actors {
    /// Begins a tail at a random index.
    pub(super) fn follow(&mut self, wal: &Wal<Busy>, random: &mut SplitMix64) {
        let see = if random.below(2) == 0 { Visible::Durable } else { Visible::Written };
        let from = Index(1 + random.below(wal.next_index().0));
        self.tails.push((see, wal.tail(from, see)));
        if 3 < self.tails.len() {
            drop(self.tails.remove(0));
        }
    }

    /// Takes, advances or drops a hold.
    pub(super) fn hold(&mut self, wal: &Wal<Busy>, random: &mut SplitMix64) {
        let first = wal.first_index().0;
        let next = wal.next_index().0;
        let reach = if random.below(2) == 0 { 8 } else { next - first + 1 };
        let at = first + random.below(reach);
        match (random.below(3), self.holds.last()) {
            (0, _) if self.holds.len() < 2 => self.holds.push(wal.hold(Index(at))),
            (1, Some(hold)) => hold.advance(Index(at)),
            _ => drop(self.holds.pop()),
        }
    }

    /// Returns the index of the first held record.
    pub(super) fn held(&self) -> Option<u64> {
        self.holds.iter().map(|hold| hold.from().0).min()
    }

    /// Reads all available records, and compares them with `views`. The last view is the current
    /// log, and the first is the oldest one that may be durable. Removes views that contradict the
    /// durable records.
    pub(super) fn look(&mut self, views: &mut Vec<View>) -> Result<(), String> {
        for (see, tail) in &mut self.tails {
            for _ in 0..64 {
                match tail.next_timeout(Duration::ZERO) {
                    Ok(None) => break,
                    Ok(Some((index, record))) => check(*see, index, &record, views)?,
                    Err(TailError::Truncated { .. } | TailError::Compacted { .. }) => {}
                    Err(error) => return Err(format!("a tail of a sound log: {error:?}")),
                }
            }
        }
        Ok(())
    }
}

fn check(see: Visible, index: Index, record: &Bytes, views: &mut Vec<View>) -> Result<(), String> {
    let has = |view: &View| view.had(index.0, record);
    if see == Visible::Written {
        let is_there = views.last().is_some_and(has);
        return if is_there { Ok(()) } else { Err(format!("a tail invented record {index}")) };
    }
    let Some(at) = views.iter().position(has) else {
        return Err(format!("a tail of durable records returned the wrong record {index}"));
    };
    // No crash removes records that were returned as durable.
    views.drain(..at);
    Ok(())
}

/// The snapshots of the log, on the same disk.
#[derive(Default)]
pub(super) struct Snapshotter {
    store: Option<Snapshots<Busy>>,
    /// The content of each snapshot, and whether it was finished.
    begun: BTreeMap<u64, (Vec<u8>, bool)>,
}

impl Snapshotter {
    /// Opens the snapshots, and checks that the newest is the last finished one, or a later one.
    pub(super) fn open(&mut self, disk: Busy, wal: &Wal<Busy>) -> Result<(), String> {
        let default = SnapshotConfig::default();
        let mut config = default;
        config.keep = Keep::Records(3);
        let store = Snapshots::open_on(disk, wal, config);
        let store = store.map_err(|error| format!("snapshots after a crash: {error:?}"))?;
        let newest = store.newest().map_err(|error| format!("the newest snapshot: {error:?}"))?;
        if !newest.damaged.is_empty() {
            return Err(format!("a crash damaged a snapshot: {:?}", newest.damaged));
        }
        let finished = self.begun.iter().rfind(|(_, (_, is_finished))| *is_finished);
        let finished = finished.map_or(0, |(index, _)| *index);
        let Some(mut reader) = newest.reader else {
            return if finished == 0 {
                self.store = Some(store);
                Ok(())
            } else {
                Err(format!("snapshot {finished} is lost"))
            };
        };
        let index = reader.index().0;
        let mut content = Vec::new();
        while let Some(chunk) = reader.next_chunk().map_err(|error| format!("{error:?}"))? {
            content.extend_from_slice(&chunk);
        }
        let expected = self.begun.get(&index).map(|(content, _)| content);
        if index < finished || expected != Some(&content) {
            return Err(format!("snapshot {index}, finished was {finished}, or other content"));
        }
        drop(reader);
        self.begun.retain(|begun, _| *begun <= index);
        if let Some((_, is_finished)) = self.begun.get_mut(&index) {
            *is_finished = true;
        }
        self.store = Some(store);
        Ok(())
    }

    pub(super) fn close(&mut self) {
        self.store = None;
    }

    /// Writes a snapshot at `index`. An error is allowed, because the disk may fail.
    pub(super) fn take(&mut self, index: Index, content: Vec<u8>) -> Result<(), String> {
        if self.begun.keys().any(|begun| index.0 <= *begun) {
            return Ok(());
        }
        let Some(store) = &self.store else { return Ok(()) };
        self.begun.insert(index.0, (content.clone(), false));
        let mut writer = store.create(index, b"meta").map_err(|error| format!("{error:?}"))?;
        writer.append(&content).map_err(|error| format!("{error:?}"))?;
        writer.finish().map_err(|error| format!("{error:?}"))?;
        self.begun.insert(index.0, (content, true));
        Ok(())
    }

    /// Installs the newest snapshot. Returns the new low-water mark.
    pub(super) fn install(&self) -> Option<Result<Index, InstallError>> {
        let finished = self.begun.iter().rfind(|(_, (_, is_finished))| *is_finished)?;
        Some(self.store.as_ref()?.install(Index(*finished.0)))
    }

    /// Returns the low-water mark that installing the newest snapshot should set.
    pub(super) fn target(&self, next: u64) -> Option<u64> {
        let (index, _) = self.begun.iter().rfind(|(_, (_, is_finished))| *is_finished)?;
        let behind = index + 1;
        Some(if next < behind { behind } else { behind.saturating_sub(3) })
    }
}
