//! The first bytes of a connection, which name its part.
//!
//! ```text
//! dialer     "QRTH" | u8 version = 1 | u8 channel | u8 length, at most 32 | name of the part
//! listener   "QRTH" | u8 answer
//! ```
//!
//! After the answer 0, the stream belongs to the part, and continues with TLS or its hello. Both
//! hellos have the FNV-1a hash of the dialer's bytes in their number of the cluster, by XOR.
//!
//! Source: rqlite shares its port in the same way, with one byte in place of a name.

use std::io;

use futures::{AsyncRead, AsyncReadExt as _};

use crate::StartError;

/// The destination of a connection.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Preamble {
    pub(super) channel: Channel,
    /// Empty for `Channel::Admin`.
    pub(super) part: String,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Channel {
    /// The service of the host itself.
    Admin = 0,
    Peers = 1,
    Clients = 2,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Answer {
    Accepted = 0,
    NoSuchPart = 1,
    /// The part is held, or does not take its connections.
    NotReady = 2,
    Unreadable = 3,
}

impl Preamble {
    pub(super) const ADMIN: Self = Self { channel: Channel::Admin, part: String::new() };

    /// Takes exactly the bytes of a preamble. Returns `None` for others, and after an error.
    pub(super) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Option<Self> {
        let mut head = [0; 7];
        stream.read_exact(&mut head).await.ok()?;
        let [magic @ .., version, channel, length] = head;
        if magic != MAGIC || version != VERSION {
            return None;
        }

        let channels = [Channel::Admin, Channel::Peers, Channel::Clients];
        let channel = channels.into_iter().find(|known| *known as u8 == channel)?;
        let mut buffer = [0; NAME_BYTES_MAX];
        let name = buffer.get_mut(..usize::from(length))?;
        stream.read_exact(name).await.ok()?;
        Some(Self { channel, part: str::from_utf8(name).ok()?.to_owned() })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let length = u8::try_from(self.part.len()).expect("the name was checked");
        [&MAGIC[..], &[VERSION, self.channel as u8, length], self.part.as_bytes()].concat()
    }

    pub(super) fn hash(&self) -> u64 {
        let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
        self.encode().into_iter().fold(FNV_BASIS, step)
    }

    /// Reads the answer to this preamble, and explains a refusal.
    pub(super) async fn check_answer(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<()> {
        let mut bytes = [0; 5];
        stream.read_exact(&mut bytes).await.map_err(|error| {
            io::Error::new(error.kind(), format!("{error}; the port may belong to no host"))
        })?;

        let is = |answer: Answer| bytes == answer.encode();
        let part = &self.part;
        let reason = if is(Answer::Accepted) {
            return Ok(());
        } else if is(Answer::NoSuchPart) && self.channel == Channel::Clients {
            format!("the host runs no part `{part}` that serves clients")
        } else if is(Answer::NoSuchPart) && self.channel == Channel::Peers {
            format!("the host does not run the part `{part}`")
        } else if is(Answer::NotReady) && self.channel != Channel::Admin {
            format!("the host has not started the part `{part}` yet: see its status")
        } else if is(Answer::NoSuchPart) || is(Answer::NotReady) {
            "the host is starting or stopping".to_owned()
        } else if bytes.starts_with(&MAGIC) {
            "the host has another version, and cannot read the preamble".to_owned()
        } else if bytes.starts_with(b"HTTP") {
            "this port is for HTTP: write the address as http://HOST:PORT/PATH".to_owned()
        } else {
            "this port belongs to no host".to_owned()
        };
        Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason))
    }
}

impl Answer {
    pub(super) fn encode(self) -> [u8; 5] {
        let mut bytes = [self as u8; 5];
        bytes[..MAGIC.len()].copy_from_slice(&MAGIC);
        bytes
    }
}

/// A name is also a directory, a label of metrics and a piece of a variable. Some file systems
/// ignore case.
pub(super) fn is_part_name(name: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "-_".contains(it);
    let begins_with_letter = name.starts_with(|first: char| first.is_ascii_lowercase());
    name.len() <= NAME_BYTES_MAX && begins_with_letter && name.chars().all(is_allowed)
}

pub(super) fn check_part_name(name: &str) -> Result<(), StartError> {
    if is_part_name(name) {
        return Ok(());
    }
    Err(StartError::Part {
        name: name.chars().take(2 * NAME_BYTES_MAX).flat_map(char::escape_debug).collect(),
        reason: NAME_RULE.to_owned(),
    })
}

pub(super) const NAME_RULE: &str =
    "a name has 1 to 32 lower-case letters, digits, `-` and `_`, and begins with a letter";

const NAME_BYTES_MAX: usize = 32;

/// As the length of a frame, this is far too large. So a port without a host refuses it at once.
const MAGIC: [u8; 4] = *b"QRTH";
const VERSION: u8 = 1;

const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;
