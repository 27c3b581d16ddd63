//! A message with its sender, encrypted or with a tag that only members can make. The documentation
//! of `Cluster` has the layout.

use std::hash::Hasher as _;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use chacha20poly1305::{AeadInOut as _, KeyInit as _, XChaCha20Poly1305};
use quorate_core::{NodeId, Wire as _};
use siphasher::sip128::{Hasher128 as _, SipHasher24};

use crate::config::{NODE_MAX, NONCE_BYTES};
use crate::keyring::Entry;
use crate::{Config, Message, Stats};

/// Returns the datagram for `message`, or `None` if the system has no random numbers.
pub(crate) fn seal(config: &Config, message: &Message) -> Option<Vec<u8>> {
    let mut content = BytesMut::with_capacity(config.max_packet_bytes);
    content.put_u64_le(config.node.0);
    message.encode(&mut content);
    let Entry::Key(key) = &config.key_entries()[0] else {
        return Some([&tag(config, &content).to_le_bytes()[..], &content].concat());
    };
    // A counter or a seeded generator would repeat in a restarted or cloned process.
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce).ok()?;
    let tag = XChaCha20Poly1305::new(key.into())
        .encrypt_inout_detached(&nonce.into(), &associated_data(config), (&mut content[..]).into())
        .expect("a message is far below the 256 GiB of the cipher");
    Some([&nonce[..], &tag[..], &content[..]].concat())
}

/// Returns the content of a datagram that a member has made. Any other datagram stays unchanged.
/// Nothing is decoded or copied before the tag is checked.
pub(crate) fn open<'a>(
    config: &Config,
    datagram: &'a mut [u8],
    stats: &mut Stats,
) -> Option<&'a [u8]> {
    for (index, entry) in config.key_entries().iter().enumerate() {
        let start = match entry {
            Entry::Plain => authenticate(config, datagram),
            Entry::Key(key) => decrypt(config, key, datagram),
        };
        let Some(start) = start else { continue };
        if index > 0 {
            stats.secondary_key_datagrams += 1;
        }
        return Some(&datagram[start..]);
    }
    None
}

/// Returns where the content starts, if the tag is right.
fn authenticate(config: &Config, datagram: &[u8]) -> Option<usize> {
    let (found, content) = datagram.split_first_chunk::<TAG_BYTES>()?;
    // One comparison of numbers does not reveal by its time how many bytes were right.
    if u128::from_le_bytes(*found) == tag(config, content) { Some(TAG_BYTES) } else { None }
}

/// Decrypts in place if the tag is right, and returns where the content starts.
fn decrypt(config: &Config, key: &[u8; 32], datagram: &mut [u8]) -> Option<usize> {
    let (nonce, rest) = datagram.split_first_chunk_mut::<NONCE_BYTES>()?;
    let (tag, content) = rest.split_first_chunk_mut::<TAG_BYTES>()?;
    XChaCha20Poly1305::new(key.into())
        .decrypt_inout_detached(
            &(*nonce).into(),
            &associated_data(config),
            content.into(),
            &(*tag).into(),
        )
        .ok()?;
    Some(NONCE_BYTES + TAG_BYTES)
}

pub(crate) fn decode(mut content: &[u8]) -> Option<(NodeId, Message)> {
    let sender = content.try_get_u64_le().ok()?;
    // Greater ids are reserved for seeds.
    if sender > NODE_MAX {
        return None;
    }
    let message = Message::decode(&mut Bytes::copy_from_slice(content)).ok()?;
    Some((NodeId(sender), message))
}

fn tag(config: &Config, content: &[u8]) -> u128 {
    let mut hasher = SipHasher24::new_with_key(&config.key);
    hasher.write(config.cluster.as_bytes());
    // No text has this byte, so it ends the name.
    hasher.write(&[0xff]);
    hasher.write(content);
    u128::from_le_bytes(hasher.finish128().as_bytes())
}

fn associated_data(config: &Config) -> Vec<u8> {
    [FORMAT, config.cluster.as_bytes()].concat()
}

const TAG_BYTES: usize = 16;

/// Separates this format from other uses of the same key.
const FORMAT: &[u8] = b"quorate-membership 2";
