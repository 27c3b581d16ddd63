//! Makes a cluster of one from the backup that `quorate::restore` has left in the directory.
//!
//! The keys are written in many commits. The last one adds the identity, the catalog and the
//! replicas. A start that finds no identity begins the import again.

use std::io;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{Buf as _, Bytes, BytesMut};
use quorate::internal::{Buffered, StagedBackup, take_field};
use quorate::{ConfigError, Machine, StartError, StopError};
use quorate_core::Wire;
use quorate_partitioning::range_map::KeyRange;

use super::{ReplicaMeta, State, keys};
use crate::backup::{Header, Record};
use crate::catalog::{Member, Stage};
use crate::descriptor::Descriptor;
use crate::identity::{FOUNDING_NUMBER, Identity};
use crate::relay::Setup;

/// The fields of a staged backup.
struct Reader {
    backup: StagedBackup,
    unread: BytesMut,
}

struct RestoredRange {
    keys: KeyRange,
    bytes: u64,
}

impl<S: Machine> State<S> {
    /// Fills `store` if a restore is pending. `log_state` has the id of the directory.
    pub(crate) fn finish_restore(
        setup: &Setup,
        store: Buffered,
        mut log_state: Bytes,
    ) -> Result<Buffered, StartError> {
        let config = &setup.config;
        let backup = StagedBackup::open(config).map_err(|error| at_start(unreadable(error)))?;
        let Some(backup) = backup else { return Ok(store) };
        let directory_id = log_state.try_get_u64_le().map_err(|_| setup.mismatch())?;

        let mut state = Self::open(setup.clone(), store).map_err(at_start)?;
        match &state.identity {
            // A crash came between the last commit and the removal of the backup.
            Some(identity) if identity.directory_id == directory_id => {}
            Some(_) => return Err(setup.mismatch()),
            None => {
                let mut reader = Reader { backup, unread: BytesMut::new() };
                let header = reader.header().map_err(at_start)?;
                check_layout(header, setup)?;
                state
                    .guarded(|state| state.restore(reader, header, directory_id))
                    .map_err(at_start)?;
            }
        }

        StagedBackup::remove(config)?;
        Ok(state.store)
    }

    /// Calls `after_restore` for each of `keys` that has a state.
    pub(super) fn note_restore(&mut self, space: u32, keys: &KeyRange, time: SystemTime) {
        self.store.keep_somes(true);
        let mut rest = keys::span(space, keys);
        while let Some((stored, _)) = self.store.data.range(&rest.start, &rest.end).next() {
            let key = keys::owner(&stored);
            let scope = keys::scope(space, &key);
            let note = |store: &mut Buffered| {
                store.scoped(scope, |data| S::note_restore_of_key(data, time)).map_err(drop)
            };
            // After an error or a panic, the state stays as it is. Each start would fail otherwise.
            _ = self.store.atomically(note, drop);

            rest.start = keys::after(space, &key);
            self.make_room();
        }
    }

    fn restore(
        &mut self,
        reader: Reader,
        header: Header,
        directory_id: u64,
    ) -> Result<(), StopError> {
        // An interrupted import may have left keys.
        self.delete_prefix(&[]);
        let space = self.new_space();
        let ranges = self.import_records(reader, header, space)?;

        let config = self.setup.config.clone();
        match header.snapshot {
            #[cfg(feature = "transactions")]
            Some(snapshot) => {
                let key = self.setup.layout.place(&[]).expect("the empty key is short");
                self.store.scoped(keys::scope(space, &key), |row| snapshot.restore_oracle(row));
            }
            _ => {
                let time = UNIX_EPOCH + config.runtime().time_since_1970();
                self.note_restore(space, &KeyRange::default(), time);
            }
        }

        let identity = Identity {
            cluster: config.runtime().random().max(1),
            name: config.cluster,
            layout: self.setup.layout,
            directory_id,
            number: FOUNDING_NUMBER,
            bootstrap: None,
        };
        let member = Member {
            address: config.peers.get(&config.node).cloned().unwrap_or_default(),
            zone: config.zone.clone(),
            directory_id,
            number: FOUNDING_NUMBER,
            stage: Stage::Added,
        };
        self.begin_catalog(identity, &[(self.setup.node, member)]);

        // The backup has no older versions.
        let horizon = header.snapshot.map_or(0, |snapshot| snapshot.at);
        for (id, RestoredRange { keys, bytes }) in (FOUNDING_NUMBER + 1..).zip(ranges) {
            let voters = vec![self.id_of(id)];
            let range = Descriptor { id, keys, epoch: 1, voters, others: Vec::new() };
            self.begin_range(
                range,
                Some(&ReplicaMeta { space, bytes, horizon, ..Default::default() }),
            );
        }
        self.commit_now();
        Ok(())
    }

    fn import_records(
        &mut self,
        mut reader: Reader,
        header: Header,
        space: u32,
    ) -> Result<Vec<RestoredRange>, StopError> {
        let layout = self.setup.layout;
        let first_range = |range| RestoredRange { keys: layout.keys_of(range), bytes: 0 };
        let mut ranges = Vec::from_iter((0..layout.first_ranges()).map(first_range));
        // The size after a split: the range has room to grow, and is too large to merge.
        let wanted_bytes = self.setup.config.max_range_bytes as u64 / 2;

        let mut at = 0;
        let mut last_key = Bytes::new();
        while let Some(record) = reader.next::<Record>()? {
            let key = record.key().clone();
            if key < last_key {
                return Err(unreadable("its keys are out of order"));
            }

            if layout.is_ordered() && key != last_key && ranges[at].bytes > wanted_bytes {
                let start = Bytes::copy_from_slice(&key);
                ranges[at].keys.end = Some(start.clone());
                ranges.push(RestoredRange { keys: KeyRange { start, end: None }, bytes: 0 });
            }
            while !ranges[at].keys.contains(&key) {
                at += 1;
            }

            ranges[at].bytes += self.import_record(record, header, space)?;
            last_key = key;
            self.make_room();
        }
        Ok(ranges)
    }

    /// Returns the size of the pairs that were added.
    fn import_record(
        &mut self,
        record: Record,
        header: Header,
        space: u32,
    ) -> Result<u64, StopError> {
        let scope = keys::scope(space, record.key());
        let bytes = match (record, header.snapshot) {
            (Record::Cell { name, value, .. }, None) => {
                self.store.data.put([&scope[..], &name].concat(), &value);
                scope.len() + name.len() + value.len()
            }
            (Record::Retract { .. }, None) => {
                self.delete_prefix(&scope);
                0
            }
            #[cfg(feature = "transactions")]
            (Record::Row { value, .. }, Some(snapshot)) => {
                // A version also has two timestamps, a client and some flags.
                let bytes = scope.len() + value.len() + 30;
                self.store.scoped(scope, |row| snapshot.restore_row(row, value));
                bytes
            }
            _ => return Err(unreadable("a record does not fit its layout")),
        };
        Ok(bytes as u64)
    }

    fn delete_prefix(&mut self, prefix: &[u8]) {
        let mut first = Bytes::copy_from_slice(prefix);
        while let Some((key, _)) = self.store.data.range_from(&first).next()
            && key.starts_with(prefix)
        {
            self.store.data.delete(&key);
            first = key;
            self.make_room();
        }
    }
}

impl Reader {
    fn header(&mut self) -> Result<Header, StopError> {
        self.next()?.ok_or_else(|| unreadable("it is empty"))
    }

    fn next<T: Wire>(&mut self) -> Result<Option<T>, StopError> {
        loop {
            if let Some(field) = take_field(&mut self.unread).map_err(unreadable)? {
                return T::from_bytes(field).map(Some).map_err(unreadable);
            }
            match self.backup.next_block().map_err(unreadable)? {
                Some(block) => self.unread.extend_from_slice(&block),
                None if self.unread.is_empty() => return Ok(None),
                None => return Err(unreadable("it ends within a record")),
            }
        }
    }
}

fn check_layout(Header { layout, .. }: Header, setup: &Setup) -> Result<(), ConfigError> {
    let own = setup.layout;
    if layout.is_ordered() == own.is_ordered()
        && layout.has_transactions() == own.has_transactions()
    {
        return Ok(());
    }
    let reason = format!(
        "the restored backup has {layout}: start with that layout and state; only the numbers of \
         ranges and replicas may differ"
    );
    Err(ConfigError::Invalid { key: "layout", reason })
}

fn unreadable(cause: impl std::fmt::Display) -> StopError {
    let reason = format!(
        "the file RESTORED cannot be read ({cause}): empty the directory, and retry the restore \
         with the version that has made the backup"
    );
    StopError::Store(Arc::new(io::Error::new(io::ErrorKind::InvalidData, reason)))
}

fn at_start(error: StopError) -> StartError {
    match error {
        StopError::Store(error) => StartError::Store(error),
        other => StartError::Store(Arc::new(io::Error::other(other))),
    }
}
