//! Keeps the backups of the program `quorate` in a directory of a bucket.
//!
//! Each backup is a new object, so none replaces another, and the store needs no conditional
//! writes. An object appears only when its upload is complete.
#![expect(clippy::missing_errors_doc, reason = "each method has the errors of the store")]

use std::fmt;
use std::io::{self, Read, Write};

use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;
use object_store::path::Path;
use object_store::{GetOptions, MultipartUpload, ObjectMeta, ObjectStoreExt as _};

use crate::Error;
use crate::bucket::explain::{Answer, explain, proves_absence};
use crate::bucket::url::{Location, Retries};

/// A directory of backups, or a single one. Its methods need a tokio runtime.
pub struct Backups(Location);

/// An object with a backup.
#[derive(Clone, Debug)]
pub struct StoredBackup {
    /// The last part of its key.
    pub name: String,
    /// Its URL, without a query.
    pub url: String,
    meta: ObjectMeta,
}

/// Why an upload or a download has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// The bucket has failed.
    #[error(transparent)]
    Store(#[from] Error),
    /// The local copy has failed.
    #[error("cannot use the temporary copy of the backup: set TMPDIR to a disk with room for it")]
    Local(#[from] io::Error),
    /// The caller has ended the upload.
    #[error("the backup was interrupted")]
    Interrupted,
}

impl Backups {
    /// Sends no request.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        let location = Location::parse(url, Retries::ByObjectStore)?;
        if location.root.starts_with("memory:") {
            return Err(Error::invalid(
                "a backup in memory would end with this process: use `s3://`",
            ));
        }
        Ok(Self(location))
    }

    /// Returns the object that the URL itself names, if there is one.
    pub async fn named(&self) -> Result<Option<StoredBackup>, Error> {
        if self.0.prefix.is_root() {
            return Ok(None);
        }
        match self.find(&self.0.prefix).await {
            // The usual policy for a directory covers only the keys below it. If the key itself is
            // wrong, the list fails next.
            Err(Error::Denied { .. }) => Ok(None),
            found => found,
        }
    }

    /// Returns the objects directly in the directory.
    pub async fn list(&self) -> Result<Vec<StoredBackup>, Error> {
        let listed =
            self.0.store.list_with_delimiter(Some(&self.0.prefix)).await.map_err(explain)?;
        Ok(listed.objects.into_iter().map(|meta| self.describe(meta)).collect())
    }

    /// Stores the `bytes` of `source` as the new object `name`, unless `interruption` ends first.
    pub async fn upload(
        &self,
        name: &str,
        source: impl Read,
        bytes: u64,
        interruption: impl Future,
    ) -> Result<StoredBackup, TransferError> {
        let path = self.0.prefix.clone().join(name);
        let mut interruption = std::pin::pin!(interruption);
        let mut upload = tokio::select! {
            upload = self.0.store.put_multipart(&path) => upload.map_err(explain)?,
            _ = &mut interruption => return Err(TransferError::Interrupted),
        };

        let work = async {
            upload_parts(&mut *upload, source, bytes).await?;
            let completed = upload.complete().await;

            // A completion whose answer was lost fails when it is repeated, so the object decides.
            let error = match (self.find(&path).await, completed) {
                (Ok(Some(stored)), _) if stored.bytes() == bytes => return Ok(stored),
                (_, Err(error)) => explain(error),
                (Err(error), Ok(_)) => error,
                (Ok(_), Ok(_)) => Error::Missing { object: name.to_owned() },
            };
            Err(error.into())
        };
        let result = tokio::select! {
            result = work => result,
            _ = interruption => Err(TransferError::Interrupted),
        };

        if result.is_err() {
            // The parts are invisible, but cost money. If this fails, a lifecycle rule frees them.
            _ = tokio::time::timeout(ABORT_TIMEOUT, upload.abort()).await;
        }
        result
    }

    /// Copies `backup` to `out`. Each part has its own timeout and retries.
    pub async fn download(
        &self,
        backup: &StoredBackup,
        mut out: impl Write,
    ) -> Result<(), TransferError> {
        let ObjectMeta { location, size, e_tag, .. } = &backup.meta;
        let mut start = 0;
        while start < *size {
            let end = (start + PART_BYTES).min(*size);
            let options =
                GetOptions::new().with_range(Some(start..end)).with_if_match(e_tag.clone());
            let part = self.0.store.get_opts(location, options).await.map_err(explain)?;
            out.write_all(&part.bytes().await.map_err(explain)?)?;
            start = end;
        }
        Ok(())
    }

    /// Succeeds if `backup` is gone already.
    pub async fn delete(&self, backup: &StoredBackup) -> Result<(), Error> {
        match self.0.store.delete(&backup.meta.location).await {
            Err(error) if !proves_absence(&error) => Err(explain(error)),
            _ => Ok(()),
        }
    }

    async fn find(&self, path: &Path) -> Result<Option<StoredBackup>, Error> {
        // The answer to a HEAD request would lack the error code.
        match self.0.store.get_opts(path, GetOptions::new().with_range(Some(0..1))).await {
            Ok(found) => Ok(Some(self.describe(found.meta))),
            Err(error) if proves_absence(&error) => Ok(None),
            // Some servers show a directory as an empty object.
            Err(error) if Answer::of(&error).code() == Some("InvalidRange") => Ok(None),
            Err(error) => Err(explain(error)),
        }
    }

    fn describe(&self, meta: ObjectMeta) -> StoredBackup {
        let name = meta.location.filename().unwrap_or_default().to_owned();
        let key =
            meta.location.as_ref().replace('%', "%25").replace('?', "%3F").replace('#', "%23");
        StoredBackup { name, url: format!("{}/{key}", self.0.root), meta }
    }
}

impl StoredBackup {
    /// Returns its size.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.meta.size
    }
}

impl fmt::Debug for Backups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backups").field("prefix", &self.0.prefix).finish_non_exhaustive()
    }
}

async fn upload_parts(
    upload: &mut dyn MultipartUpload,
    mut source: impl Read,
    bytes: u64,
) -> Result<(), TransferError> {
    let part_bytes = PART_BYTES.max(bytes.div_ceil(PARTS_MAX));
    let mut running = FuturesUnordered::new();

    let mut left = bytes;
    while left > 0 {
        let length = left.min(part_bytes);
        let mut part = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        source.read_exact(&mut part)?;
        left -= length;

        running.push(upload.put_part(part.into()));
        if running.len() == CONCURRENT_PARTS {
            running.try_next().await.map_err(explain)?;
        }
    }
    Ok(running.try_collect().await.map_err(explain)?)
}

/// S3 takes at most 10,000 parts, and all but the last one need 5 MiB.
const PART_BYTES: u64 = 8 << 20;
const PARTS_MAX: u64 = 10_000;

const CONCURRENT_PARTS: usize = 2;

/// A store that has just failed must not delay the end of the program for long.
const ABORT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
