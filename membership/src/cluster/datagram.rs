//! A message with its sender, and a tag that only members can make.
//!
//! ```text
//! datagram   16 bytes tag | u64 sender, little-endian | message
//! tag        SipHash-2-4 with 128 bits of all that follows, with `Config::key`
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{NodeId, Wire as _};
use siphasher::sip128::SipHasher24;

use crate::Message;
use crate::config::NODE_MAX;

/// The reason why a datagram is dropped.
pub(super) enum Invalid {
    Tag,
    Content,
}

/// Replaces the content of `out` by a datagram.
pub(super) fn seal(key: &[u8; 16], sender: NodeId, message: &Message, out: &mut BytesMut) {
    out.clear();
    out.put_bytes(0, TAG_BYTES);
    out.put_u64_le(sender.0);
    message.encode(out);
    let (front, content) = out.split_at_mut(TAG_BYTES);
    front.copy_from_slice(&tag(key, content));
}

/// Returns the sender and the message. Nothing is decoded or copied before the tag is checked.
pub(super) fn open(key: &[u8; 16], datagram: &[u8]) -> Result<(NodeId, Message), Invalid> {
    let (found, mut content) = datagram.split_first_chunk().ok_or(Invalid::Tag)?;
    // One comparison of numbers does not reveal by its time how many bytes were right.
    if u128::from_le_bytes(*found) != u128::from_le_bytes(tag(key, content)) {
        return Err(Invalid::Tag);
    }
    let sender = content.try_get_u64_le().ok().filter(|sender| *sender <= NODE_MAX);
    let message = Message::decode(&mut Bytes::copy_from_slice(content)).ok();
    sender.map(NodeId).zip(message).ok_or(Invalid::Content)
}

fn tag(key: &[u8; 16], content: &[u8]) -> [u8; TAG_BYTES] {
    SipHasher24::new_with_key(key).hash(content).as_bytes()
}

const TAG_BYTES: usize = 16;
