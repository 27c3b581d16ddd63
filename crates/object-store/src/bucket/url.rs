//! Makes a store of a URL. No error quotes the URL, because it may have a key.

#[cfg(feature = "s3")]
mod s3;

use std::sync::Arc;

use object_store::ObjectStore;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use url::{Position, Url};

use super::objects::Objects;
#[cfg(feature = "s3")]
use super::pruning::{Pruning, Versions};
use crate::Error;
use crate::driver::Store;

pub(crate) struct Location {
    pub(crate) store: Box<dyn ObjectStore>,
    pub(crate) prefix: Path,
    /// The scheme and the bucket, such as `s3://shop`.
    pub(crate) root: String,
    #[cfg(feature = "s3")]
    versions: Option<Versions>,
}

/// The layer that repeats a failed request, and limits its time.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Retries {
    /// `object_store` would retry for longer than a lease lasts, and hide the error meanwhile.
    ByCores,
    ByObjectStore,
}

impl Location {
    #[cfg_attr(not(feature = "s3"), expect(unused_variables, reason = "memory never fails"))]
    pub(crate) fn parse(url: &str, retries: Retries) -> Result<Self, Error> {
        let url = Url::parse(url).map_err(|error| Error::invalid(format!("{FORMS}: {error}")))?;
        if !url.username().is_empty() || url.password().is_some() {
            let rule =
                "put the keys into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, not before `@`";
            return Err(Error::invalid(rule));
        }
        if url.port().is_some() {
            let rule = "the URL begins with the bucket: name the server with `?endpoint=http://..`";
            return Err(Error::invalid(rule));
        }
        if url.fragment().is_some() {
            return Err(Error::invalid("write `#` in a URL as `%23`"));
        }
        let prefix = Path::from_url_path(url.path()).map_err(|_| {
            Error::invalid("the prefix must be UTF-8, without `//` and control characters")
        })?;
        // Messages and the names of objects have the prefix.
        let lowercase = prefix.as_ref().to_ascii_lowercase();
        if ["secret_access_key=", "session_token="].iter().any(|it| lowercase.contains(it)) {
            return Err(Error::invalid("the prefix has a secret: write the options after `?`"));
        }

        #[cfg(feature = "s3")]
        let mut versions = None;
        let store: Box<dyn ObjectStore> = match (url.scheme(), url.host_str()) {
            ("memory", _) => Box::new(InMemory::new()),
            #[cfg(feature = "s3")]
            ("s3", Some(bucket)) => {
                let (store, options) = s3::connect(bucket, &url, retries)?;
                versions = Some(Versions::new(store.clone(), prefix.clone(), options));
                Box::new(store)
            }
            #[cfg(not(feature = "s3"))]
            ("s3", _) => return Err(Error::invalid("turn on the feature `s3` for this URL")),
            _ => return Err(Error::invalid(FORMS)),
        };
        Ok(Self {
            store,
            prefix,
            root: url[..Position::BeforePath].to_owned(),
            #[cfg(feature = "s3")]
            versions,
        })
    }

    /// Returns the store of the cores.
    pub(super) fn into_store(self, is_read_only: bool) -> Arc<dyn Store> {
        let store = Box::new(PrefixStore::new(self.store, self.prefix));
        let objects = Objects { store, is_read_only };
        #[cfg(feature = "s3")]
        if let Some(versions) = self.versions {
            return Arc::new(Pruning::new(objects, versions));
        }
        Arc::new(objects)
    }
}

const FORMS: &str = "the URL must be `s3://bucket/prefix` or `memory://`";
