//! A message with its sender, and a tag that only members can make.
//!
//! ```text
//! datagram   16 bytes tag | u64 sender, little-endian | message
//! tag        SipHash-2-4 with 128 bits of all that follows, with `Config::key`
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{NodeId, Wire as _};
use siphasher::sip128::SipHasher24;

use crate::config::NODE_MAX;
use crate::{Message, Stats};

/// Replaces the content of `out` by a datagram.
pub(super) fn seal(key: &[u8; 16], sender: NodeId, message: &Message, out: &mut BytesMut) {
    out.clear();
    out.put_bytes(0, TAG_BYTES);
    out.put_u64_le(sender.0);
    message.encode(out);
    let (front, content) = out.split_at_mut(TAG_BYTES);
    front.copy_from_slice(&tag(key, content).to_le_bytes());
}

/// Returns the sender and the message, or counts the datagram as invalid. Nothing is decoded or
/// copied before the tag is checked.
pub(super) fn open(key: &[u8; 16], bytes: &[u8], stats: &mut Stats) -> Option<(NodeId, Message)> {
    let parts = bytes.split_first_chunk();
    // One comparison of numbers does not reveal by its time how many bytes were right.
    let parts = parts.filter(|(found, content)| u128::from_le_bytes(**found) == tag(key, content));
    stats.wrong_tags += u64::from(parts.is_none());
    let (_, mut content) = parts?;
    let sender = content.try_get_u64_le().ok().filter(|sender| *sender <= NODE_MAX);
    let opened = sender.map(NodeId).zip(Message::decode(&mut Bytes::copy_from_slice(content)).ok());
    stats.undecodable += u64::from(opened.is_none());
    opened
}

fn tag(key: &[u8; 16], content: &[u8]) -> u128 {
    u128::from_le_bytes(SipHasher24::new_with_key(key).hash(content).as_bytes())
}

const TAG_BYTES: usize = 16;
