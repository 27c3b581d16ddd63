//! The serde form of the settings of a member. Secrets are read, but never written or quoted.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::{Config, ConfigError, Keyring, NodeId};

/// Fails if `key` or `keyring` is set. With them, the output would be a secret. Without them, it
/// would start an unprotected member.
impl Serialize for Config {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Form::of(self.clone()).serialize(serializer)
    }
}

/// Needs `address`, and `name` or `node`. Other keys keep their defaults, and unknown ones are
/// errors. Durations are text, such as `"150ms"`. `key` is 32 hex digits, and `keyring` is the text
/// of a [`Keyring`].
impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = Form::deserialize(deserializer)?;
        let node = form.node.or_else(|| form.name.as_deref().map(NodeId::from_name));
        let node = node.ok_or_else(|| de::Error::custom("missing field `name` or `node`"))?;

        let config = form.into_config(node);
        check(config.clone()).map_err(de::Error::custom)?;
        Ok(config)
    }
}

/// Reads the text that `FromStr` reads. There is no `Serialize`, so that no log gets the keys.
impl<'de> Deserialize<'de> for Keyring {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        secret_text(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// A [`Config`] whose id may be missing.
struct Form {
    address: SocketAddr,
    node: Option<NodeId>,
    name: Option<String>,
    trusts_network: bool,
    key: Option<Secret<Key>>,
    keyring: Option<Secret<Keyring>>,
    metadata: Bytes,
    generation: u64,
    probe_interval: Duration,
    suspicion_mult: u32,
    max_suspicion_mult: u32,
    max_health: u8,
    max_members: usize,
    max_packet_bytes: usize,
    forget_after: Duration,
}

impl Form {
    fn of(config: Config) -> Self {
        Self {
            address: config.address,
            node: Some(config.node),
            name: config.name,
            trusts_network: config.trusts_network,
            key: (config.key != [0; 16]).then_some(Secret(Key(config.key))),
            keyring: config.keyring.map(Secret),
            metadata: config.metadata,
            generation: config.generation,
            probe_interval: config.probe_interval,
            suspicion_mult: config.suspicion_mult,
            max_suspicion_mult: config.max_suspicion_mult,
            max_health: config.max_health,
            max_members: config.max_members,
            max_packet_bytes: config.max_packet_bytes,
            forget_after: config.forget_after,
        }
    }

    fn into_config(self, node: NodeId) -> Config {
        Config {
            address: self.address,
            node,
            name: self.name,
            trusts_network: self.trusts_network,
            key: self.key.map_or([0; 16], |Secret(Key(key))| key),
            keyring: self.keyring.map(|Secret(keyring)| keyring),
            metadata: self.metadata,
            generation: self.generation,
            probe_interval: self.probe_interval,
            suspicion_mult: self.suspicion_mult,
            max_suspicion_mult: self.max_suspicion_mult,
            max_health: self.max_health,
            max_members: self.max_members,
            max_packet_bytes: self.max_packet_bytes,
            forget_after: self.forget_after,
            cluster: String::new(),
        }
    }
}

quorate_core::serde_settings! {
    Form,
    defaults: Self { node: None, ..Self::of(Config::new(NodeId(0), address)) },
    check: quorate_core::settings::always_valid,
    required { address: SocketAddr }
    readable { metadata: Bytes, probe_interval: Duration, forget_after: Duration }
    plain {
        node: Option<NodeId>,
        name: Option<String>,
        trusts_network: bool,
        key: Option<Secret<Key>>,
        keyring: Option<Secret<Keyring>>,
        generation: u64,
        suspicion_mult: u32,
        max_suspicion_mult: u32,
        max_health: u8,
        max_members: usize,
        max_packet_bytes: usize,
    }
}

/// Checks the values as `Cluster::start` does, which replaces port 0 by a free port. A key may
/// still be set afterwards.
fn check(mut config: Config) -> Result<(), ConfigError> {
    config.address.set_port(config.address.port().max(1));
    config.check()?;
    config.message_bytes()?;
    Ok(())
}

/// A value that can be read, but not written.
#[derive(Deserialize)]
#[serde(transparent)]
struct Secret<T>(T);

impl<T> Serialize for Secret<T> {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(ser::Error::custom("`key` and `keyring` are secrets: serialize a copy without them"))
    }
}

/// The value of `Config::key`.
struct Key([u8; 16]);

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = secret_text(deserializer)?;
        let key = crate::keyring::parse_hex(text.trim());
        key.map(Self).ok_or_else(|| de::Error::custom("`key` must be 32 hex digits"))
    }
}

/// Reads a text. The error of the format is replaced, because it may quote the value.
fn secret_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    String::deserialize(deserializer)
        .map_err(|_| de::Error::custom("expected keys as one text of hex digits, in quotes"))
}
