//! One node of the tree, and its stored form.
//!
//! ```text
//! u8 flags, 10 varints of counters, and unless the content is elsewhere: varint length, ACL, data
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::varint;
use serde::{Deserialize, Serialize};

use crate::wire::Stat;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Znode {
    pub(crate) czxid: i64,
    pub(crate) mzxid: i64,
    /// The zxid of the last creation or deletion of a child.
    pub(crate) pzxid: i64,
    pub(crate) ctime: i64,
    pub(crate) mtime: i64,
    pub(crate) version: i32,
    pub(crate) aversion: i32,
    /// The number of children that were ever created. It ends the next sequential name.
    pub(crate) creations: i32,
    pub(crate) children: i32,
    /// The session of an ephemeral node, or 0.
    pub(crate) owner: i64,
    pub(crate) is_container: bool,
    pub(crate) content: Content,
}

/// The parts of a node that can be long.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Content {
    pub(crate) acl: Bytes,
    /// Clients tell null from empty data.
    pub(crate) data: Option<Bytes>,
}

impl Znode {
    /// Reads a record. `elsewhere` returns the content if it is long.
    pub(super) fn decode(
        mut record: Bytes,
        elsewhere: impl FnOnce() -> Option<Content>,
    ) -> Option<Self> {
        let flags = record.try_get_u8().ok()?;
        let mut next = || varint::take("counter", &mut record).ok().map(u64::cast_signed);
        let czxid = next()?;
        let ctime = next()?;
        let mut node = Self {
            czxid,
            ctime,
            mzxid: czxid.wrapping_add(next()?),
            pzxid: czxid.wrapping_add(next()?),
            mtime: ctime.wrapping_add(next()?),
            version: next()?.try_into().ok()?,
            aversion: next()?.try_into().ok()?,
            creations: next()?.try_into().ok()?,
            children: next()?.try_into().ok()?,
            owner: next()?,
            is_container: flags & CONTAINER != 0,
            content: Content::default(),
        };
        if flags & LONG != 0 {
            node.content = elsewhere()?;
            return Some(node);
        }
        let acl_bytes = usize::try_from(next()?).ok().filter(|it| *it <= record.len())?;
        node.content.acl = record.split_to(acl_bytes);
        node.content.data = (flags & NULL_DATA == 0).then_some(record);
        Some(node)
    }

    pub(super) fn encode(&self) -> BytesMut {
        let Content { acl, data } = &self.content;
        let flag = |flag: u8, is_set: bool| if is_set { flag } else { 0 };
        let mut record = BytesMut::with_capacity(CONTENT_BYTES_MAX + 128);
        record.put_u8(
            flag(CONTAINER, self.is_container)
                | flag(LONG, self.content.is_long())
                | flag(NULL_DATA, data.is_none()),
        );
        // Differences are small, and so take few bytes.
        let counters = [
            self.czxid,
            self.ctime,
            self.mzxid.wrapping_sub(self.czxid),
            self.pzxid.wrapping_sub(self.czxid),
            self.mtime.wrapping_sub(self.ctime),
            self.version.into(),
            self.aversion.into(),
            self.creations.into(),
            self.children.into(),
            self.owner,
        ];
        for counter in counters {
            varint::put(counter.cast_unsigned(), &mut record);
        }
        if !self.content.is_long() {
            varint::put(acl.len() as u64, &mut record);
            record.put_slice(acl);
            record.put_slice(data.as_deref().unwrap_or_default());
        }
        record
    }

    pub(crate) fn stat(&self) -> Stat {
        Stat {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            // The creations and the deletions, which are the creations without the children.
            cversion: self.creations.wrapping_mul(2).wrapping_sub(self.children),
            aversion: self.aversion,
            ephemeral_owner: self.owner,
            data_length: i32::try_from(self.content.data_bytes()).expect("it came in a frame"),
            children: self.children,
            pzxid: self.pzxid,
        }
    }
}

impl Content {
    /// Returns whether it is stored apart, so that changes of counters and neighbors copy little.
    pub(super) fn is_long(&self) -> bool {
        self.acl.len() + self.data_bytes() > CONTENT_BYTES_MAX
    }

    fn data_bytes(&self) -> usize {
        self.data.as_ref().map_or(0, Bytes::len)
    }
}

const CONTAINER: u8 = 1;
const LONG: u8 = 2;
const NULL_DATA: u8 = 4;

/// The longest content in a record.
const CONTENT_BYTES_MAX: usize = 512;
