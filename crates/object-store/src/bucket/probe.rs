//! Checks the rights of a key, and that the store obeys conditional writes. Some servers and
//! proxies accept the headers and ignore them, and every candidate would then win its election.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::Certainty as _;

use crate::driver::{self, Store};
use crate::request::{Condition, Request, Response, Version};
use crate::{Config, Error};

/// An object that only this check writes.
struct Probe<'a> {
    store: &'a Arc<dyn Store>,
    key: String,
    timeout: Duration,
}

/// The faults of a store that do not prevent its use.
#[derive(Default)]
pub(super) struct Findings {
    /// The problem to report if the key may do all but delete.
    pub(super) problem: Option<String>,
    /// Whether a put with `If-Match` creates an object that is missing.
    pub(super) recreates_objects: bool,
}

pub(super) async fn check(store: &Arc<dyn Store>, config: &Config) -> Result<Findings, Error> {
    let probe = Probe { store, key: new_key(), timeout: config.timeout };

    // A list finds a wrong endpoint, key or bucket. At a put, SeaweedFS would create that bucket.
    let after = probe.key.clone();
    probe.call(Request::List { directory: DIRECTORY.to_owned(), after, limit: 1 }).await?;
    if config.is_read_only {
        return Ok(Findings::default());
    }

    let checked = probe.check_conditions().await;
    if !matches!(checked, Ok(()) | Err(Error::Unsupported { .. })) {
        return checked.map(|()| Findings::default());
    }
    // Elections need no right to delete, so this does not fail the start.
    let deleted = probe.delete().await;
    checked?;

    // A server that cannot be tested counts as faulty.
    let recreates_objects = deleted.is_err() || probe.is_recreated().await?;
    let problem = deleted.err().filter(Error::is_permanent).map(|error| {
        format!(
            "logs only grow, because objects cannot be deleted: allow s3:DeleteObject ({error})"
        )
    });
    Ok(Findings { problem, recreates_objects })
}

#[expect(clippy::disallowed_methods, reason = "the key must differ between processes")]
pub(super) fn new_key() -> String {
    format!("{DIRECTORY}/{:016x}", quorate_core::system::random())
}

impl Probe<'_> {
    async fn check_conditions(&self) -> Result<(), Error> {
        let first = self.write(Condition::IfAbsent, "first").await?;
        if self.put(Condition::IfAbsent, "created twice").await? != Response::Refused {
            return Err(Error::Unsupported { reason: "ignores If-None-Match" });
        }

        self.write(Condition::IfVersion(first.clone()), "second").await?;
        if self.put(Condition::IfVersion(first), "outdated").await? != Response::Refused {
            return Err(Error::Unsupported { reason: "ignores If-Match" });
        }
        Ok(())
    }

    /// Returns whether a put with `If-Match` brings the deleted object back.
    async fn is_recreated(&self) -> Result<bool, Error> {
        let version = Version { tag: UNKNOWN_TAG.into(), generation: None };
        // A refusal proves nothing, because it may answer the repeat of a put that has succeeded.
        self.put(Condition::IfVersion(version), "deleted").await?;
        if self.call(Request::get(&self.key)).await? == Response::Absent {
            return Ok(false);
        }
        self.delete().await?;
        Ok(true)
    }

    async fn delete(&self) -> Result<Response, Error> {
        self.call(Request::Delete { keys: vec![self.key.clone()] }).await
    }

    /// Makes a put that must succeed, and returns the version that a read shows.
    async fn write(&self, condition: Condition, text: &'static str) -> Result<Version, Error> {
        for _ in 0..PUTS_MAX {
            let response = self.put(condition.clone(), text).await?;
            if let Response::Found { content, version } = self.call(Request::get(&self.key)).await?
                && content == text
            {
                return Ok(version);
            }
            if response != Response::Refused {
                return Err(Error::Unsupported { reason: "answers reads with outdated objects" });
            }
        }
        Err(Error::Unsupported { reason: "refuses writes whose condition holds" })
    }

    async fn put(&self, condition: Condition, text: &'static str) -> Result<Response, Error> {
        let content = Bytes::from(text);
        self.call(Request::Put { key: self.key.clone(), condition, content }).await
    }

    async fn call(&self, request: Request) -> Result<Response, Error> {
        driver::call(self.store, request, self.timeout).await
    }
}

pub(super) const DIRECTORY: &str = "probes";

/// An entity tag in the form of S3.
const UNKNOWN_TAG: &str = r#""00000000000000000000000000000000""#;

/// S3 may refuse a put that overlaps with its own repeat, but not so many in a row.
const PUTS_MAX: u32 = 8;
