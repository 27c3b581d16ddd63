//! A message with its sender, and a tag that only members can make. The documentation of `Cluster`
//! has the layout.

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
    let Some(content) = authenticate(key, bytes) else {
        stats.wrong_tags += 1;
        return None;
    };
    let opened = decode(content);
    if opened.is_none() {
        stats.undecodable += 1;
    }
    opened
}

/// Returns the bytes after the tag, if the tag is right.
fn authenticate<'a>(key: &[u8; 16], datagram: &'a [u8]) -> Option<&'a [u8]> {
    let (found, content) = datagram.split_first_chunk::<TAG_BYTES>()?;
    // One comparison of numbers does not reveal by its time how many bytes were right.
    if u128::from_le_bytes(*found) == tag(key, content) { Some(content) } else { None }
}

fn decode(mut content: &[u8]) -> Option<(NodeId, Message)> {
    let sender = content.try_get_u64_le().ok()?;
    // Greater ids are reserved for seeds.
    if sender > NODE_MAX {
        return None;
    }
    let message = Message::decode(&mut Bytes::copy_from_slice(content)).ok()?;
    Some((NodeId(sender), message))
}

fn tag(key: &[u8; 16], content: &[u8]) -> u128 {
    u128::from_le_bytes(SipHasher24::new_with_key(key).hash(content).as_bytes())
}

const TAG_BYTES: usize = 16;
