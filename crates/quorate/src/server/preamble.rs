//! The preamble: the first bytes of a connection, which tell the host which part it is for.
//!
//! ```text
//! dialer     "QRTH" | u8 version = 2 | u8 channel | u8 length, at most 32 | name of the part
//!            | u64 identity of the cluster | u64 node | u64 incarnation of its directory
//! listener   "QRTH" | u8 answer
//! ```
//!
//! The three numbers are 0 except between peers. A part that keeps its data across a removal sends
//! the highest incarnation.
//!
//! After the answer 0, the stream belongs to the part, and continues with TLS or the part's own
//! handshake. The preamble is not encrypted, so both sides XOR its FNV-1a hash into the cluster
//! number of that handshake. A connection whose preamble was altered in transit then fails.
//!
//! Source: rqlite shares its port in the same way, with one byte in place of a name.

use std::io;

use futures::{AsyncRead, AsyncReadExt as _};
use quorate_transport::directory::StartError;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Preamble {
    pub(super) route: Route,
    pub(super) origin: Origin,
}

/// The peer that dials.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Origin {
    pub(super) identity: u64,
    pub(super) node: u64,
    pub(super) incarnation: u64,
}

/// The destination of a connection.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Route {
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
    /// The part is held, or its backlog of connections is full.
    NotReady = 2,
    Unreadable = 3,
    OtherCluster = 4,
    /// The port is only for clients.
    NoPeers = 5,
    /// The dialer has a directory from before its removal.
    Superseded = 6,
}

impl Route {
    pub(super) const ADMIN: Self = Self { channel: Channel::Admin, part: String::new() };
}

impl Preamble {
    /// Reads a preamble, and no byte beyond it. Returns `None` if it is invalid or the read fails.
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
        let route = Route { channel, part: str::from_utf8(name).ok()?.to_owned() };

        let mut numbers = [[0; 8]; 3];
        stream.read_exact(numbers.as_flattened_mut()).await.ok()?;
        let [identity, node, incarnation] = numbers.map(u64::from_le_bytes);
        Some(Self { route, origin: Origin { identity, node, incarnation } })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let Route { channel, part } = &self.route;
        let length = u8::try_from(part.len()).expect("the name was checked");
        let head = [VERSION, *channel as u8, length];
        let Origin { identity, node, incarnation } = self.origin;
        let numbers = [identity, node, incarnation].map(u64::to_le_bytes);
        [&MAGIC[..], &head, part.as_bytes(), numbers.as_flattened()].concat()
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
            io::Error::new(error.kind(), format!("{error}; this may not be a host: {UPGRADE_STEP}"))
        })?;

        let answer_is = |answer: Answer| bytes == answer.encode();
        let Route { channel, part } = &self.route;
        let reason = if answer_is(Answer::Accepted) {
            return Ok(());
        } else if answer_is(Answer::OtherCluster) {
            "the host belongs to another cluster".to_owned()
        } else if answer_is(Answer::Superseded) {
            "this directory is from before a removal of its host: restart the host".to_owned()
        } else if answer_is(Answer::NoPeers) {
            "this port is for clients".to_owned()
        } else if answer_is(Answer::NoSuchPart) && *channel == Channel::Clients {
            format!("the host runs no part `{part}` that serves clients")
        } else if answer_is(Answer::NoSuchPart) && *channel == Channel::Peers {
            format!("the host does not run the part `{part}`")
        } else if answer_is(Answer::NotReady) && *channel != Channel::Admin {
            format!("the host has not started the part `{part}` yet: see its status")
        } else if answer_is(Answer::NoSuchPart) || answer_is(Answer::NotReady) {
            "the host is starting or stopping".to_owned()
        } else if bytes.starts_with(&MAGIC) {
            format!("the host has another version: {UPGRADE_STEP}")
        } else if bytes.starts_with(b"HTTP") {
            "this port is for HTTP: write the address as http://HOST:PORT/PATH".to_owned()
        } else {
            format!("no Quorate host listens on this port: {UPGRADE_STEP}")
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

/// Returns whether `name` is valid. The rule is strict because the name is used in paths, metric
/// labels and environment variables, and some file systems ignore case.
pub(super) fn is_part_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c);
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

/// The servers of 0.1 answer in several ways, which other programs do too.
const UPGRADE_STEP: &str =
    "if it runs release 0.1, stop all nodes and clients, and start them with the new release";

const NAME_BYTES_MAX: usize = 32;

const MAGIC: [u8; 4] = *b"QRTH";
const VERSION: u8 = 2;

const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;
