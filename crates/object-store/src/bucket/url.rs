//! Makes a store of a URL. No error quotes the URL, because it may have a key.

#[cfg(feature = "s3")]
mod s3;

use object_store::ObjectStore;
use object_store::memory::InMemory;
use object_store::path::Path;
use url::{Position, Url};

use crate::Error;

pub(crate) struct Location {
    pub(crate) store: Box<dyn ObjectStore>,
    pub(crate) prefix: Path,
    /// The scheme and the bucket, such as `s3://shop`.
    pub(crate) root: String,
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

        let store: Box<dyn ObjectStore> = match (url.scheme(), url.host_str()) {
            ("memory", _) => Box::new(InMemory::new()),
            #[cfg(feature = "s3")]
            ("s3", Some(bucket)) => Box::new(s3::connect(bucket, &url, retries)?),
            #[cfg(not(feature = "s3"))]
            ("s3", _) => return Err(Error::invalid("turn on the feature `s3` for this URL")),
            _ => return Err(Error::invalid(FORMS)),
        };
        Ok(Self { store, prefix, root: url[..Position::BeforePath].to_owned() })
    }
}

const FORMS: &str = "the URL must be `s3://bucket/prefix` or `memory://`";
