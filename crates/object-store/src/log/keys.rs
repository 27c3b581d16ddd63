//! The keys of the objects of a log.

use crate::Error;
use crate::format::key_of;
use crate::request::{Listed, Request};

/// The keys of one log. Ids have 16 hexadecimal digits, and the index has 20 decimal ones.
///
/// ```text
/// logs/NAME/manifest
/// logs/NAME/fence
/// logs/NAME/<id of the log>/<last index of a segment>-<id of its writer>-<revision>
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Keys {
    directory: String,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct SegmentName {
    pub(super) last_index: u64,
    pub(super) writer: u64,
    /// The revision that commits the segment. The one before it was certainly committed.
    pub(super) revision: u64,
}

impl Keys {
    /// Returns the keys of the log `name`.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if the name is empty or too long.
    pub fn new(name: &str) -> Result<Self, Error> {
        Ok(Self { directory: key_of("logs", name)? })
    }

    pub(super) fn manifest(&self) -> String {
        format!("{}/manifest", self.directory)
    }

    pub(super) fn fence(&self) -> String {
        format!("{}/fence", self.directory)
    }

    pub(super) fn segments(&self, log: u64) -> String {
        format!("{}/{log:016x}", self.directory)
    }

    pub(super) fn segment(&self, log: u64, name: SegmentName) -> String {
        let SegmentName { last_index, writer, revision } = name;
        format!("{}/{last_index:020}-{writer:016x}-{revision}", self.segments(log))
    }

    /// Returns `None` for a key that names no segment, such as that of an operator's copy.
    pub(super) fn parse_segment(&self, log: u64, key: &str) -> Option<SegmentName> {
        let mut fields = key.rsplit('/').next()?.split('-');
        let name = SegmentName {
            last_index: fields.next()?.parse().ok()?,
            writer: u64::from_str_radix(fields.next()?, 16).ok()?,
            revision: fields.next()?.parse().ok()?,
        };
        (self.segment(log, name) == key).then_some(name)
    }

    /// Asks for the first page of the segments that end at `index` or later.
    pub(super) fn list_from(&self, log: u64, index: u64) -> Request {
        let directory = self.segments(log);
        Request::List { after: format!("{directory}/{index:020}"), directory, limit: PAGE_KEYS }
    }

    /// Asks for the page after `page`, unless that was the last one.
    pub(super) fn next_page(&self, log: u64, page: &[Listed]) -> Option<Request> {
        let after = page.get(PAGE_KEYS - 1)?.key.clone();
        Some(Request::List { directory: self.segments(log), after, limit: PAGE_KEYS })
    }
}

/// S3 lists and deletes at most so many keys in one request.
const PAGE_KEYS: usize = 1000;
