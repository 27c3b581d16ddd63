//! The handle that reads a log. `cursor.rs` has the rule.

use std::fmt;

use bytes::Bytes;

use super::cursor::{AtEnd, Cursor};
use super::keys::Keys;
use super::records::Records;
use crate::driver::Driver;
use crate::{Bucket, Error};

/// Reads the committed records of a log, in order. It writes nothing, and fences no writer.
///
/// Dropping a future of a reader loses no record. After an error, the next call tries the same
/// record again.
///
/// # Examples
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), quorate_object_store::Error> {
/// # let bucket = quorate_object_store::Bucket::from_url("memory://").await?;
/// let log = bucket.log("orders", quorate_object_store::Generation(1)).await?;
/// log.append("order 16").await?;
/// let index = log.append("order 17").await?;
///
/// let mut reader = bucket.reader("orders").starting_at(index);
/// assert_eq!(reader.follow().await?.data, "order 17");
/// assert_eq!(reader.next().await?, None);
/// # Ok(())
/// # }
/// ```
#[must_use = "a reader does nothing before `next` or `follow`"]
pub struct Reader {
    bucket: Bucket,
    name: String,
    start: Option<u64>,
    /// `None` before the first read.
    driver: Option<Driver<Cursor>>,
    unread: Records,
}

/// A record of a log.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Entry {
    /// Its position. The first record of a log has the index 1.
    pub index: u64,
    /// The appended bytes. They share the memory of their whole segment.
    pub data: Bytes,
}

impl Reader {
    pub(crate) fn new(bucket: Bucket, name: &str) -> Self {
        let unread = Records::empty_at(1);
        Self { bucket, name: name.to_owned(), start: None, driver: None, unread }
    }

    /// Moves the reader to the record `index`, which is at most one after the last record. 0 means
    /// the same as 1.
    pub fn starting_at(self, index: u64) -> Self {
        Self { start: Some(index.max(1)), ..Self::new(self.bucket, &self.name) }
    }

    /// Returns the next record. Returns `None` if the reader has had all records that were
    /// acknowledged before this call.
    ///
    /// # Errors
    ///
    /// [`Error::Truncated`] if the record is below the low-water mark, and [`Error::NoLog`] if no
    /// writer has opened the log yet. [`Error::Missing`], [`Error::Corrupt`] or
    /// [`Error::RolledBack`] if another program has changed its objects.
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        self.next_entry(AtEnd::Return).await
    }

    /// Returns the next record, and waits for it at the end of the log.
    ///
    /// # Errors
    ///
    /// The errors of [`next`](Self::next).
    #[doc(alias = "tail")]
    pub async fn follow(&mut self) -> Result<Entry, Error> {
        loop {
            if let Some(entry) = self.next_entry(AtEnd::Wait).await? {
                return Ok(entry);
            }
        }
    }

    async fn next_entry(&mut self, at_end: AtEnd) -> Result<Option<Entry>, Error> {
        if self.unread.first == self.unread.end
            && let Some(records) = self.next_records(at_end).await?
        {
            self.unread = records;
        }
        Ok(self.unread.next())
    }

    pub(super) async fn next_records(&mut self, at_end: AtEnd) -> Result<Option<Records>, Error> {
        let driver = match &mut self.driver {
            Some(driver) => driver,
            None => {
                let poll_interval = self.bucket.config.poll_interval;
                let cursor = Cursor::new(Keys::new(&self.name)?, poll_interval, self.start);
                self.driver.insert(self.bucket.drive(cursor)?)
            }
        };
        driver.command(|cursor, _| cursor.read(at_end));
        driver.next().await
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("name", &self.name).finish_non_exhaustive()
    }
}
