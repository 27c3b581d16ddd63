//! A log as the [`Storage`] of a core.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::{fmt, iter};

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_clocks::Generation;
use quorate_core::{DecodeError, Storage, StorageError, Wire, WriteId};

use super::cursor::AtEnd;
use super::records::Records;
use super::writer::{Change, cost_of};
use super::{APPEND_BYTES_MAX, Log};
use crate::{Bucket, Error, driver};

/// A [`Log`] with records of the type `R`, for `Sagas::over` and other users of a [`Storage`].
/// [`Bucket::storage`] and [`Bucket::storages`] open one.
///
/// A sync is one commit, or several if it is large. It fails with [`StorageError::Fenced`] after
/// another process has opened the log, and with [`StorageError::Failed`] after an outage of
/// [`timeout`](crate::Config::timeout). Both are final. A replay blocks while it downloads, and
/// returns nothing after the first append.
pub struct LogStorage<R> {
    log: Log,
    name: String,
    state: Mutex<State>,
    /// Outlives a dropped sync, so that the next sync neither loses nor repeats its records.
    running_append: tokio::sync::Mutex<Option<BoxFuture<'static, Result<u64, Error>>>>,
    record: PhantomData<fn(R) -> R>,
}

#[derive(Default)]
struct State {
    unsent: VecDeque<Bytes>,
    last_write: WriteId,
    last_durable: WriteId,
    failure: Option<Error>,
}

impl<R> LogStorage<R> {
    pub(crate) async fn open(
        bucket: &Bucket,
        name: &str,
        token: Generation,
    ) -> Result<Self, Error> {
        Ok(Self {
            log: bucket.log(name, token).await?,
            name: name.to_owned(),
            state: Mutex::default(),
            running_append: tokio::sync::Mutex::default(),
            record: PhantomData,
        })
    }

    /// Returns the last index of the former runs. Write `n` of this run is `n` records after it.
    fn last_former_index(&self) -> u64 {
        self.log.0.opened.manifest.tail.end - 1
    }

    /// Returns the log in chunks, and blocks for each one. The iterator ends after an error.
    fn download(&self) -> impl Iterator<Item = Result<Records, Error>> + use<R> {
        // If a successor truncates meanwhile, the replay must fail and not begin later.
        let start = self.log.0.opened.manifest.low_water_mark;
        let is_unwritten = self.state.lock().last_write == WriteId(0);
        let mut idle_reader =
            is_unwritten.then(|| self.log.0.bucket.reader(&self.name).starting_at(start));

        iter::from_fn(move || {
            let mut reader = idle_reader.take()?;
            let read = async { Ok((reader.next_records(AtEnd::Return).await?, reader)) };
            match driver::block_on(read) {
                Ok((records, reader)) => {
                    idle_reader = Some(reader);
                    records.map(Ok)
                }
                Err(error) => Some(Err(error)),
            }
        })
    }

    /// Takes the unsent records that fit one commit, and returns the future that appends them.
    fn next_append(&self) -> BoxFuture<'static, Result<u64, Error>> {
        let mut state = self.state.lock();
        let mut records = Vec::new();
        let mut bytes = 0;
        while bytes < self.log.0.bucket.config.max_batch_bytes
            && let Some(record) = state.unsent.pop_front()
        {
            bytes += cost_of(&record);
            records.push(record);
        }

        let log = self.log.clone();
        async move { log.submit(Change::Append(records)).await }.boxed()
    }

    fn last_durable(&self) -> Result<WriteId, Error> {
        let state = self.state.lock();
        state.failure.clone().map_or(Ok(state.last_durable), Err)
    }

    /// A later record must never follow one that has failed.
    fn fail(&self, error: Error) -> Error {
        self.state.lock().failure.get_or_insert(error).clone()
    }
}

impl<R: Wire> Storage<R> for LogStorage<R> {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<R, StorageError>> {
        let mut chunks = self.download();
        let mut unread = Records::empty_at(1);
        iter::from_fn(move || {
            loop {
                if let Some(entry) = unread.next() {
                    return Some(decode_whole(entry.data).map_err(StorageError::failed));
                }
                match chunks.next()? {
                    Ok(records) => unread = records,
                    Err(error) => return Some(Err(error.into())),
                }
            }
        })
    }

    fn append(&self, write: WriteId, record: R) -> Result<(), StorageError> {
        let mut encoded = BytesMut::new();
        record.encode(&mut encoded);
        Error::check_length(encoded.len(), APPEND_BYTES_MAX).map_err(|error| self.fail(error))?;

        let mut state = self.state.lock();
        if let Some(failure) = &state.failure {
            return Err(failure.clone().into());
        }
        assert_eq!(write.0, state.last_write.0 + 1, "{write} does not follow {}", state.last_write);
        state.last_write = write;
        state.unsent.push_back(encoded.freeze());
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        let last_write = self.state.lock().last_write;
        let mut running = self.running_append.lock().await;

        while self.last_durable()? < last_write {
            let appended = running.get_or_insert_with(|| self.next_append()).await;
            *running = None;

            let last_index = appended.map_err(|error| self.fail(error))?;
            self.state.lock().last_durable = WriteId(last_index - self.last_former_index());
        }
        Ok(self.last_durable()?)
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        // Write 0 says that the records of the former runs are still needed.
        if before == WriteId(0) {
            return Ok(());
        }

        // A failure only leaves garbage for the next compaction. The next write reports a fence.
        if let Err(error) = self.log.truncate_prefix(self.last_former_index() + before.0).await {
            driver::warn(&error);
        }
        Ok(())
    }
}

impl<R> fmt::Debug for LogStorage<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LogStorage").field(&self.log).finish()
    }
}

fn decode_whole<R: Wire>(mut data: Bytes) -> Result<R, DecodeError> {
    let record = R::decode(&mut data)?;
    if !data.is_empty() {
        return Err(DecodeError::Mismatch { field: "length of the record" });
    }
    Ok(record)
}
