//! Carries out the requests of the cores with the crate `object_store`.

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use object_store::path::Path;
use object_store::{
    Attribute, Error as StoreError, GetOptions, ObjectStore, PutMode, UpdateVersion,
};

use super::explain::{Answer, explain, proves_absence};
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
            Err(StoreError::NotModified { .. }) => return Ok(Response::Unchanged),
            Err(error) if proves_absence(&error) => return Ok(Response::Absent),
            Err(error) => {
                let is_absent =
                    Answer::of(&error).may_hide_absence() && !self.is_listed(key).await?;
                return if is_absent { Ok(Response::Absent) } else { Err(explain(error)) };
            }
        };

        let content_type = found.attributes.get(&Attribute::ContentType);
        if content_type.is_some_and(|name| name.starts_with("text/html")) {
            return Err(Error::unavailable("a web page has answered in place of the store"));
        }
        if found.meta.size > OBJECT_BYTES_MAX {
            return Err(Error::corrupt(key, "it is larger than any object of this crate"));
        }
        let version = version_of(found.meta.e_tag.clone(), found.meta.version.clone())?;
        let bytes = found.meta.size;
        let parts = found.into_stream().inspect_ok(|_| activity.note_now());
        let content = object_store::collect_bytes(parts, Some(bytes)).await.map_err(explain)?;
        Ok(Response::Found { content, version })
    }

    async fn is_listed(&self, key: &str) -> Result<bool, Error> {
        let (directory, name) = key.rsplit_once('/').expect("each object is in a directory");
        let directory = path_of(directory)?;
        let listing = if name.len() > 1 {
            // Keys are ASCII, and this one sorts after its own beginning.
            self.store.list_with_offset(Some(&directory), &path_of(&key[..key.len() - 1])?)
        } else {
            // SeaweedFS lists nothing after the name of the directory itself.
            self.store.list(Some(&directory))
        };
        listing.try_any(|object| ready(object.location.as_ref() == key)).await.map_err(explain)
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
                Ok(_) => {}
                Err(error) if proves_absence(&error) => {}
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
