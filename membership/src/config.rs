//! The settings of a member, and the errors for invalid settings and values.

#[cfg(feature = "serde")]
mod serialized;

use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::NodeId;
use thiserror::Error;

use crate::keyring::Entry;
use crate::message::COUNTER_MAX;
use crate::{Keyring, name};

/// The settings of a member. The defaults suit a local network.
///
/// With `serde`, durations are written as text such as `"150ms"`, and missing settings keep their
/// defaults. Unknown keys and invalid settings are errors. `key` and `keyring` are read as hex
/// digits, and serializing a configuration that has them is an error. Some parsers quote the
/// offending line in their errors, so keep secrets in an environment variable or a separate file.
#[derive(Clone, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this node. The 256 greatest ids are reserved for seeds.
    pub node: NodeId,
    /// The name from which `node` was made: see [`named`](Self::named). Default: none.
    pub name: Option<String>,
    /// The address at which other members reach this node. The socket may listen elsewhere, for
    /// example at `0.0.0.0`.
    pub address: SocketAddr,
    /// At most 512 bytes that other members learn together with this node. Default: empty.
    pub metadata: Bytes,
    /// A number below 2^63 that is greater at every start. Default: 0, for which `Cluster` takes
    /// the milliseconds since 1970. Users of `Swim` set it themselves. A node raises a generation
    /// that is too low, but a restart with the same generation and address may go unnoticed.
    pub generation: u64,
    /// Whether a `Cluster` may run beyond loopback without a secret. Anyone who reaches its port
    /// can then change the list. Default: `false`.
    pub trusts_network: bool,
    /// The secret for datagrams without encryption: `Cluster` drops those that were not made with
    /// it. Unused with a `keyring` that lacks `plain`. Default: 16 zeros, which are no secret.
    pub key: [u8; 16],
    /// The keys with which `Cluster` encrypts and authenticates datagrams. Encryption takes 24 of
    /// the `max_packet_bytes`, which must then be at least 1,138. Default: none, so metadata and
    /// keys can be read on the network.
    pub keyring: Option<Keyring>,
    /// The time between two probes, from 2 ms to an hour. An ack may take half of it. Shorter
    /// intervals detect failures sooner, and cost more messages. Default: 1 s.
    pub probe_interval: Duration,
    /// The number of probe intervals in which a suspect must refute a confirmed suspicion, among up
    /// to 10 members. Greater values give fewer false alarms, and later detection. Default: 4.
    pub suspicion_mult: u32,
    /// The factor by which that time is longer if no other member confirms the suspicion. 1 turns
    /// this part of Lifeguard off. Default: 6.
    pub max_suspicion_mult: u32,
    /// The greatest number of probe intervals that an unhealthy node adds to each of its probes. 0
    /// turns this part of Lifeguard off. Default: 8.
    pub max_health: u8,
    /// The greatest number of members that are up, including this node. Further ones are ignored
    /// and counted. Default: 16,384.
    pub max_members: usize,
    /// The size of the longest message, at least 600; `Cluster` adds 24 bytes. Datagrams above the
    /// MTU of the network are often lost. Below 1,114, all members need the same value, because it
    /// limits keys and metadata. Default: 1,208, which fits an MTU of 1,280 with IPv6.
    pub max_packet_bytes: usize,
    /// How long a dead member is remembered. Partitions that last longer heal only through seeds.
    /// At most 4,096 dead members are remembered. A process that was suspended for more than half
    /// of this time discards its list, and joins again. Default: 24 h.
    pub forget_after: Duration,
    /// The name with which a `Cluster` was started. Empty on a host, which checks its own.
    pub(crate) cluster: String,
}

/// An invalid setting. Nothing was started: correct the setting.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ConfigError {
    /// A number is too small or too large.
    #[error("{field} is {found}, but must be from {min} to {max}")]
    Number {
        /// The name of the setting.
        field: &'static str,
        /// Its value.
        found: u64,
        /// The least valid value.
        min: u64,
        /// The greatest valid value.
        max: u64,
    },
    /// A time is too short or too long.
    #[error("{field} is {found:?}, but must be from {min:?} to {max:?}")]
    Time {
        /// The name of the setting.
        field: &'static str,
        /// Its value.
        found: Duration,
        /// The least valid value.
        min: Duration,
        /// The greatest valid value.
        max: Duration,
    },
    /// An address has port 0, or is that of no single machine, such as `0.0.0.0`.
    #[error("members cannot send to {0}: name the IP address of one machine, and a port above 0")]
    Address(SocketAddr),
    /// The metadata has more than 512 bytes, or the record of this node does not fit a packet.
    #[error("the metadata is too large: {0}")]
    Metadata(TooLarge),
    /// The name is empty or too long, or has a control character.
    #[error("a name must have 1 to 255 bytes, and no line break or other control character")]
    Name,
    /// The name of the cluster is empty or too long.
    #[error("the name of the cluster is blank or has more than 255 bytes: use one like `shop`")]
    ClusterName,
    /// The member can be reached from other machines, and would accept datagrams from anyone.
    #[error("anyone who reaches {0} could change the list: set `keyring`, or `trusts_network`")]
    Unprotected(SocketAddr),
    /// `node` is not [`NodeId::from_name`] of the name.
    #[error("`node` is not the id of `name`: give only the name, as in `Config::named`")]
    NameMismatch,
}

/// Metadata, a key with its value, or all keys together are too large. Nothing has changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("{bytes} bytes are above the limit of {max} bytes")]
#[non_exhaustive]
pub struct TooLarge {
    /// The size that was refused.
    pub bytes: usize,
    /// The limit.
    pub max: usize,
}

impl Config {
    /// Returns the default settings of `node`, which other members reach at `address`.
    #[must_use]
    pub const fn new(node: NodeId, address: SocketAddr) -> Self {
        Self {
            node,
            name: None,
            address,
            metadata: Bytes::new(),
            generation: 0,
            trusts_network: false,
            key: [0; 16],
            keyring: None,
            probe_interval: Duration::from_secs(1),
            suspicion_mult: 4,
            max_suspicion_mult: 6,
            max_health: 8,
            max_members: 16_384,
            max_packet_bytes: DEFAULT_PACKET_BYTES,
            forget_after: Duration::from_secs(24 * 3600),
            cluster: String::new(),
        }
    }

    /// Returns the default settings of `node`, for a [`Swim`](crate::Swim) on a transport that
    /// finds nodes by their ids. Other members see the unroutable address `[100::ID]:1`.
    #[must_use]
    pub fn without_address(node: NodeId) -> Self {
        // The discard prefix of RFC 6666.
        let ip = Ipv6Addr::from_bits((0x100 << 112) | u128::from(node.0));
        Self::new(node, SocketAddr::from((ip, 1)))
    }

    /// Returns the default settings of the node called `name`, whose id is [`NodeId::from_name`].
    /// All members see the name in [`Member::name`](crate::Member::name). Members with and without
    /// names can share a cluster.
    ///
    /// A name has 1 to 255 bytes, and its length plus 3 bytes counts toward the limit of the
    /// metadata.
    ///
    /// In the unlikely case that two names have the same id, the newcomer stops and must be
    /// renamed. If both have already joined, across a partition, the name that sorts last stops.
    /// See [`Event::NameCollision`](crate::Event::NameCollision).
    #[must_use]
    pub fn named(name: impl Into<String>, address: SocketAddr) -> Self {
        let name = name.into();
        let node = NodeId::from_name(&name);
        Self { name: Some(name), ..Self::new(node, address) }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let shortest = Duration::from_millis(2);
        let hour = Duration::from_secs(3600);
        check_number("node", self.node.0, 0..=NODE_MAX)?;
        if let Some(name) = &self.name {
            name::check(name, self.node)?;
        }
        check_address(self.address)?;
        check_number("generation", self.generation, 0..=COUNTER_MAX)?;
        check_time("probe_interval", self.probe_interval, shortest..=hour)?;
        check_number("suspicion_mult", self.suspicion_mult.into(), 1..=1000)?;
        check_number("max_suspicion_mult", self.max_suspicion_mult.into(), 1..=1000)?;
        check_number("max_members", self.max_members as u64, 1..=1 << 20)?;
        check_number("max_packet_bytes", self.max_packet_bytes as u64, PACKET_BYTES)?;
        check_time("forget_after", self.forget_after, shortest..=hour * 24 * 3650)?;
        self.check_metadata(&self.metadata).map_err(ConfigError::Metadata)
    }

    /// Checks that a member whose socket is at `local` has a secret, or needs none.
    pub(crate) fn check_protected(&self, local: SocketAddr) -> Result<(), ConfigError> {
        let accepts_anyone = self.key == [0; 16] && self.key_entries().contains(&Entry::Plain);
        let is_public = |address: &SocketAddr| !address.ip().to_canonical().is_loopback();
        match [self.address, local].into_iter().find(is_public) {
            Some(public) if accepts_anyone && !self.trusts_network => {
                Err(ConfigError::Unprotected(public))
            }
            _ => Ok(()),
        }
    }

    /// Returns the entries of the keyring: at least one.
    pub(crate) fn key_entries(&self) -> &[Entry] {
        self.keyring.as_ref().map_or(&[Entry::Plain], Keyring::entries)
    }

    /// Returns the size of the longest message of a `Cluster`, for which datagrams with encryption
    /// are no longer than those without.
    pub(crate) fn message_bytes(&self) -> Result<usize, ConfigError> {
        if self.key_entries().iter().all(|entry| *entry == Entry::Plain) {
            return Ok(self.max_packet_bytes);
        }
        let valid = ENCRYPTED_PACKET_BYTES_MIN..=*PACKET_BYTES.end();
        check_number("max_packet_bytes with a keyring", self.max_packet_bytes as u64, valid)?;
        Ok(self.max_packet_bytes - NONCE_BYTES)
    }

    pub(crate) fn check_metadata(&self, metadata: &[u8]) -> Result<(), TooLarge> {
        let bytes = metadata.len() + self.name.as_deref().map_or(0, name::sent_bytes);
        TooLarge::check(bytes, METADATA_BYTES_MAX.min(self.max_packet_bytes - SYNC_BYTES))
    }
}

impl TooLarge {
    pub(crate) const fn check(bytes: usize, max: usize) -> Result<(), Self> {
        if bytes <= max { Ok(()) } else { Err(Self { bytes, max }) }
    }
}

/// Only names the process, so that logs do not reveal the key.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, address, generation, .. } = self;
        write!(f, "Config {{ node: {node}, address: {address}, generation: {generation}, .. }}")
    }
}

pub(crate) fn check_number(
    field: &'static str,
    found: u64,
    valid: RangeInclusive<u64>,
) -> Result<(), ConfigError> {
    if !valid.contains(&found) {
        return Err(ConfigError::Number { field, found, min: *valid.start(), max: *valid.end() });
    }
    Ok(())
}

pub(crate) fn check_time(
    field: &'static str,
    found: Duration,
    valid: RangeInclusive<Duration>,
) -> Result<(), ConfigError> {
    if !valid.contains(&found) {
        return Err(ConfigError::Time { field, found, min: *valid.start(), max: *valid.end() });
    }
    Ok(())
}

#[inline]
pub(crate) const fn check_address(address: SocketAddr) -> Result<(), ConfigError> {
    let ip = address.ip().to_canonical();
    if address.port() == 0 || ip.is_unspecified() || ip.is_multicast() {
        return Err(ConfigError::Address(address));
    }
    Ok(())
}

/// Returns the items of a list with commas or white space, as variables and files have it. Files of
/// Windows begin with a byte-order mark.
pub(crate) fn split_list(text: &str) -> impl Iterator<Item = &str> + Clone {
    text.split([',', '\u{feff}']).flat_map(str::split_whitespace)
}

/// The size by which encryption makes a datagram longer.
pub(crate) const NONCE_BYTES: usize = 24;

/// Room for the longest key or metadata, so that a change of the keyring changes no limit.
const ENCRYPTED_PACKET_BYTES_MIN: u64 = 1114 + NONCE_BYTES as u64;

/// The least MTU of IPv6, less the headers of IPv6, UDP and `Cluster`. Tunnels and VPNs often have
/// less than the 1,500 bytes of Ethernet, and drop fragments.
pub(crate) const DEFAULT_PACKET_BYTES: usize = 1280 - 40 - 8 - 24;

/// The greatest id of a member. Greater ones stand for the seeds of `Cluster`.
pub(crate) const NODE_MAX: u64 = u64::MAX - 256;

pub(crate) const METADATA_BYTES_MAX: usize = 512;

/// The size of the longest `Sync` with the record of its sender, apart from the metadata.
const SYNC_BYTES: usize = 594;

/// From room for a `Sync` to the longest UDP datagram, less the 24 bytes of `Cluster`.
const PACKET_BYTES: RangeInclusive<u64> = 600..=65_483;
