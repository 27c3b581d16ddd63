//! The messages between the cores and a store.
#![expect(missing_docs, reason = "the variants explain their fields")]
#![expect(clippy::exhaustive_enums, reason = "a store must handle every request")]

use std::fmt;

use bytes::Bytes;
use quorate_core::RequestId;

use crate::Error;

/// A request to a store. It may be carried out late, or several times.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Request {
    /// Answered by `Found` or `Absent`, or by `Unchanged` if the object has the `known` version.
    Get { key: String, known: Option<Version> },
    /// Answered by `Written` or `Refused`.
    Put { key: String, condition: Condition, content: Bytes },
    /// Answered by `Listed`: the first `limit` keys in `directory` that sort `after` a key.
    List { directory: String, after: String, limit: usize },
    /// Answered by `Deleted`, also for absent keys.
    Delete { keys: Vec<String> },
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Response {
    Found {
        content: Bytes,
        version: Version,
    },
    Absent,
    Unchanged,
    Written(Version),
    /// This attempt has written nothing. An earlier attempt of the same request may have, and S3
    /// also refuses a put that only overlaps with another one. So only a read shows the outcome.
    Refused,
    Listed(Vec<Listed>),
    Deleted,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Condition {
    Always,
    IfAbsent,
    IfVersion(Version),
}

/// Names one content of an object. Equal contents may have equal versions, so a value under
/// compare-and-set must never return to an earlier content.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Version {
    /// The entity tag of an object, or the whole value of a row.
    pub tag: Bytes,
    /// Google Cloud Storage compares this instead of the tag.
    pub generation: Option<String>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Listed {
    pub key: String,
    pub bytes: u64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Message {
    Request { id: RequestId, request: Request },
    Response { id: RequestId, result: Result<Response, Error> },
}

impl Request {
    pub(crate) fn get(key: impl Into<String>) -> Self {
        Self::Get { key: key.into(), known: None }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Get { key, .. } => write!(f, "get {key}"),
            Self::Put { key, condition: Condition::Always, .. } => write!(f, "put {key}"),
            Self::Put { key, condition: Condition::IfAbsent, .. } => write!(f, "create {key}"),
            Self::Put { key, condition: Condition::IfVersion(_), .. } => write!(f, "swap {key}"),
            Self::List { directory, .. } => write!(f, "list {directory}"),
            Self::Delete { keys } => write!(f, "delete {} objects", keys.len()),
        }
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Found { .. } => f.write_str("found"),
            Self::Absent => f.write_str("absent"),
            Self::Unchanged => f.write_str("unchanged"),
            Self::Written(_) => f.write_str("written"),
            Self::Refused => f.write_str("refused"),
            Self::Listed(objects) => write!(f, "{} objects", objects.len()),
            Self::Deleted => f.write_str("deleted"),
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request { request, .. } => request.fmt(f),
            Self::Response { result: Ok(response), .. } => response.fmt(f),
            Self::Response { result: Err(_), .. } => f.write_str("error"),
        }
    }
}
