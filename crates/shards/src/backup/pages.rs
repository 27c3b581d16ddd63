//! Reads the states of all keys, for a cluster without transactions.
//!
//! ```text
//! PageRequest    1 Keys    backup: u64
//!                2 Piece   backup: u64 | view: u128 | offset: u64
//! PageResponse   1 Keys    records: Bytes | next: Option<Bytes>
//!                2 Large   key: Bytes | view: u128
//!                3 Piece   fields: Bytes | is_last: bool
//!                4 Gone
//! ```

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate::ClientError;
use quorate::internal::take_field;
use quorate_core::{DecodeError, Timer as _, Wire, varint};

use super::{Cursor, Record};
use crate::node::Node;
use crate::page::read_answer;
use crate::request::{Extent, Read};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum PageRequest {
    /// Asks for whole keys, from that of the read on.
    Keys { backup: u64 },
    /// Asks for a part of a large key.
    Piece { backup: u64, view: u128, offset: u64 },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PageResponse {
    Keys {
        records: Bytes,
        next: Option<Bytes>,
    },
    /// The first key exceeds a page. The leader keeps a view of its state.
    Large {
        key: Bytes,
        view: u128,
    },
    /// Names and values in turn. A chunk may end anywhere.
    Piece {
        fields: Bytes,
        is_last: bool,
    },
    /// The view has expired, or is at a former leader.
    Gone,
}

pub(super) struct StateCursor {
    node: Arc<Node>,
    backup: u64,
    /// The first key that is not complete.
    next: Option<Bytes>,
    large: Option<LargeKey>,
    /// How often the view of that key was lost.
    lost_views: u32,
}

/// The progress within a key that exceeds a page.
#[derive(Default)]
struct LargeKey {
    view: u128,
    offset: u64,
    unread: BytesMut,
    /// The name whose value comes next.
    name: Option<Bytes>,
}

impl StateCursor {
    pub(super) fn new(node: Arc<Node>) -> Self {
        let backup = node.runtime().random();
        Self { node, backup, next: Some(Bytes::new()), large: None, lost_views: 0 }
    }

    async fn request(&self, key: &Bytes) -> Result<PageResponse, ClientError> {
        let backup = self.backup;
        let request = match self.large {
            Some(LargeKey { view, offset, .. }) => PageRequest::Piece { backup, view, offset },
            None => PageRequest::Keys { backup },
        };
        let read = Read { name: PAGE_QUERY.into(), query: request.to_bytes(), extent: Extent::Key };

        let config = &self.node.setup.config;
        let deadline = config.runtime().now() + config.request_timeout;
        loop {
            match self.node.read_placed(key.clone(), read.clone(), Duration::MAX).await {
                // A burst of other requests must not end a long backup.
                Err(ClientError::Full) if config.runtime().now() < deadline => {
                    config.runtime().sleep(config.heartbeat_interval).await;
                }
                answer => return read_answer(answer?),
            }
        }
    }
}

impl Cursor for StateCursor {
    async fn next_page(&mut self) -> Result<Option<Bytes>, ClientError> {
        let Some(key) = self.next.clone() else { return Ok(None) };
        let mut out = BytesMut::new();

        match self.request(&key).await? {
            PageResponse::Keys { records, next } => {
                self.next = next;
                return Ok(Some(records));
            }
            PageResponse::Large { key, view } => {
                self.next = Some(key);
                self.large = Some(LargeKey { view, ..LargeKey::default() });
            }
            PageResponse::Piece { fields, is_last } => {
                let large = self.large.as_mut().ok_or_else(|| refused("a chunk is unexpected"))?;
                large
                    .push(&key, &fields, &mut out)
                    .map_err(|error| ClientError::UnreadableAnswer { reason: error.to_string() })?;
                if is_last {
                    self.next = Some([&key[..], &[0]].concat().into());
                    self.large = None;
                    self.lost_views = 0;
                }
            }
            // Cells from two views would form a state that the key never had.
            PageResponse::Gone if self.lost_views < LOST_VIEWS_MAX => {
                Record::Retract { key }.append_to(&mut out);
                self.large = None;
                self.lost_views += 1;
            }
            PageResponse::Gone => return Err(refused(UNSTEADY)),
        }
        Ok(Some(out.freeze()))
    }
}

impl LargeKey {
    /// Appends the cells that `fields` complete to `out`.
    fn push(&mut self, key: &Bytes, fields: &[u8], out: &mut BytesMut) -> Result<(), DecodeError> {
        self.offset += fields.len() as u64;
        self.unread.extend_from_slice(fields);

        while let Some(field) = take_field(&mut self.unread)? {
            match self.name.take() {
                Some(name) => Record::Cell { key: key.clone(), name, value: field }.append_to(out),
                None => self.name = Some(field),
            }
        }
        Ok(())
    }
}

impl Wire for PageRequest {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Keys { backup } => {
                out.put_u8(1);
                varint::put(*backup, out);
            }
            Self::Piece { backup, view, offset } => {
                out.put_u8(2);
                varint::put(*backup, out);
                out.put_u128_le(*view);
                varint::put(*offset, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Keys { backup: varint::take("backup", input)? },
            2 => Self::Piece {
                backup: varint::take("backup", input)?,
                view: input.try_get_u128_le()?,
                offset: varint::take("offset", input)?,
            },
            found => return Err(DecodeError::UnknownKind { field: "PageRequest", found }),
        })
    }
}

impl Wire for PageResponse {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Keys { records, next } => {
                out.put_u8(1);
                records.encode(out);
                next.encode(out);
            }
            Self::Large { key, view } => {
                out.put_u8(2);
                key.encode(out);
                out.put_u128_le(*view);
            }
            Self::Piece { fields, is_last } => {
                out.put_u8(3);
                fields.encode(out);
                is_last.encode(out);
            }
            Self::Gone => out.put_u8(4),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Keys { records: Wire::decode(input)?, next: Wire::decode(input)? },
            2 => Self::Large { key: Wire::decode(input)?, view: input.try_get_u128_le()? },
            3 => Self::Piece { fields: Wire::decode(input)?, is_last: Wire::decode(input)? },
            4 => Self::Gone,
            found => return Err(DecodeError::UnknownKind { field: "PageResponse", found }),
        })
    }
}

fn refused(reason: &str) -> ClientError {
    ClientError::Refused { reason: reason.to_owned() }
}

/// The name of the query.
pub(crate) const PAGE_QUERY: &str = "quorate-shards backup 1";

/// Each attempt makes the backup longer by a part of the key.
const LOST_VIEWS_MAX: u32 = 10;

const UNSTEADY: &str = "the read of a large key was interrupted too often: retry the backup when \
                        leaders are stable, with a destination that does not stall";
