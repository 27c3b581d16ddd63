//! Carries out the requests of the cores with the crate `object_store`.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use object_store::path::Path;
use object_store::{Error as StoreError, GetOptions, ObjectStore, PutMode, UpdateVersion};

use super::explain::{explain, is_bucket_missing};
use crate::Error;
use crate::driver::{Activity, Store};
use crate::request::{Condition, Listed, Request, Response, Version};

pub(super) struct Objects {
    pub(super) store: Box<dyn ObjectStore>,
    pub(super) is_read_only: bool,
}

impl Objects {
    async fn get(
        &self,
        key: &str,
        known: Option<Version>,
        activity: &Activity,
    ) -> Result<Response, Error> {
        let if_none_match = known.as_ref().map(tag_of);
        let options = GetOptions { if_none_match, ..GetOptions::default() };
        let found = match self.store.get_opts(&path_of(key)?, options).await {
            Ok(found) => found,
            Err(error) if is_bucket_missing(&error) => return Err(Error::NoBucket),
            Err(StoreError::NotFound { .. }) => return Ok(Response::Absent),
            Err(StoreError::NotModified { .. }) => return Ok(Response::Unchanged),
            Err(error) => return Err(explain(error)),
        };

        if found.meta.size > OBJECT_BYTES_MAX {
            return Err(Error::corrupt(key, "it is larger than any object of this crate"));
        }
        let version = version_of(found.meta.e_tag.clone(), found.meta.version.clone())?;
        let bytes = found.meta.size;
        let parts = found.into_stream().inspect_ok(|_| activity.note_now());
        let content = object_store::collect_bytes(parts, Some(bytes)).await.map_err(explain)?;
        Ok(Response::Found { content, version })
    }

    async fn put(
        &self,
        key: &str,
        condition: Condition,
        content: Bytes,
    ) -> Result<Response, Error> {
        let is_conditional = condition != Condition::Always;
        let mode = match condition {
            Condition::Always => PutMode::Overwrite,
            Condition::IfAbsent => PutMode::Create,
            Condition::IfVersion(version) => {
                let e_tag = Some(tag_of(&version));
                PutMode::Update(UpdateVersion { e_tag, version: version.generation })
            }
        };

        match self.store.put_opts(&path_of(key)?, content.into(), mode.into()).await {
            Ok(written) => Ok(Response::Written(version_of(written.e_tag, written.version)?)),
            Err(StoreError::AlreadyExists { .. } | StoreError::Precondition { .. })
                if is_conditional =>
            {
                Ok(Response::Refused)
            }
            Err(StoreError::NotFound { .. }) => Err(Error::NoBucket),
            Err(error) => Err(explain(error)),
        }
    }

    async fn list(&self, directory: &str, after: &str, limit: usize) -> Result<Response, Error> {
        let mut listing = self.store.list_with_offset(Some(&path_of(directory)?), &path_of(after)?);

        // Some stores list in no order, as S3 Express does. Their first keys may come last.
        let mut page: Vec<Listed> = Vec::new();
        let mut is_sorted = true;
        while (page.len() < limit || !is_sorted)
            && let Some(object) = listing.try_next().await.map_err(explain)?
        {
            let key = String::from(object.location);
            let position = page.partition_point(|listed| listed.key < key);
            is_sorted &= position == page.len();
            page.insert(position, Listed { key, bytes: object.size });
            page.truncate(limit);
        }
        Ok(Response::Listed(page))
    }

    async fn delete(&self, keys: Vec<String>) -> Result<Response, Error> {
        let paths = stream::iter(keys).map(|key| Ok(Path::parse(key)?));
        let mut results = self.store.delete_stream(paths.boxed());
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(StoreError::NotFound { .. }) => {}
                Err(error) => return Err(explain(error)),
            }
        }
        Ok(Response::Deleted)
    }
}

impl Store for Objects {
    fn call(&self, request: Request, activity: Activity) -> BoxFuture<'_, Result<Response, Error>> {
        let attempt = async move {
            match request {
                Request::Get { key, known } => self.get(&key, known, &activity).await,
                Request::List { directory, after, limit } => {
                    self.list(&directory, &after, limit).await
                }
                _ if self.is_read_only => Err(Error::invalid("to write, turn off `is_read_only`")),
                Request::Put { key, condition, content } => {
                    self.put(&key, condition, content).await
                }
                Request::Delete { keys } => self.delete(keys).await,
            }
        };
        attempt.boxed()
    }
}

fn path_of(key: &str) -> Result<Path, Error> {
    Path::parse(key).map_err(Error::invalid)
}

fn version_of(tag: Option<String>, generation: Option<String>) -> Result<Version, Error> {
    let tag = tag.ok_or(Error::Unsupported { reason: "returns no ETag" })?;
    Ok(Version { tag: tag.into(), generation })
}

fn tag_of(version: &Version) -> String {
    String::from_utf8_lossy(&version.tag).into_owned()
}

/// More than the largest segment: a tail of 4 MiB, two batches of 8 MiB and a record of 16 MiB.
const OBJECT_BYTES_MAX: u64 = 40 << 20;
