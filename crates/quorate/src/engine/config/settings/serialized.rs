//! Implements serde for the configurations. The reader of files decides about keys and defaults.

use std::path::Path;
use std::time::Duration;

use quorate_consensus::Membership;
use quorate_consensus::raft::Raft;
use quorate_core::Instant;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::document::{self, Table};
use crate::server::{PartConfig, Reader, Value};
use crate::{ClientConfig, Config, ConfigError};

/// Writes the keys of [`Config::from_file`]. A value that no file may have is an error.
impl Serialize for Config {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::read(Reader::of_table(node_table(self)))
            .map_err(describe)
            .map_err(ser::Error::custom)?;
        document::write(node_table(self), serializer)
    }
}

/// Reads the keys of [`Config::from_file`], without the environment. Paths stay as they are.
impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let reader = Reader::of_table(document::read(deserializer)?);
        let config = Self::read(reader).map_err(describe).map_err(de::Error::custom)?;

        config.check().map_err(de::Error::custom)?;

        // Raft has the rules for the times. A core without members costs little.
        let mut node =
            crate::engine::config::NodeConfig::new(config.node, "", config.peers.clone());
        *node = config.tuning.clone();
        Raft::new(node.raft(), Membership::default(), 0, Instant::default())
            .map_err(de::Error::custom)?;
        Ok(config)
    }
}

/// Writes the keys of [`ClientConfig::from_file`]. A value that no file may have is an error.
impl Serialize for ClientConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let copy = Self::read(Reader::of_table(client_table(self)));
        check_copy(self, copy).map_err(ser::Error::custom)?;
        document::write(client_table(self), serializer)
    }
}

/// Reads the keys of [`ClientConfig::from_file`], without the environment. Paths stay as they are.
impl<'de> Deserialize<'de> for ClientConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let reader = Reader::of_table(document::read(deserializer)?);
        let config = Self::read(reader).map_err(describe).map_err(de::Error::custom)?;

        config.check().map_err(de::Error::custom)?;
        Ok(config)
    }
}

/// Refuses a configuration that does not round-trip, so that no setting is lost silently.
fn check_copy<T: PartialEq>(config: &T, copy: Result<T, ConfigError>) -> Result<(), String> {
    if copy.map_err(describe)? != *config {
        return Err("a setting has no written form".to_owned());
    }
    Ok(())
}

/// Returns the message of `error` without a file, a line or a variable.
fn describe(error: ConfigError) -> String {
    match error {
        ConfigError::Setting { key, reason, .. } => format!("`{key}`: {reason}"),
        ConfigError::Missing { key, .. } => format!("the setting `{key}` is missing"),
        other => other.to_string(),
    }
}

fn node_table(config: &Config) -> Table {
    let peers = config.peers.iter().map(|(node, address)| (node.0.to_string(), text(address)));
    let parts: Table =
        config.parts.iter().map(|(name, part)| (name.clone(), part_section(part))).collect();
    let election_timeout = table([
        ("start", Some(time(config.election_timeout.start))),
        ("end", Some(time(config.election_timeout.end))),
    ]);

    table([
        ("node", Some(Value::Number(config.node.0))),
        ("data", Some(path(&config.data))),
        ("peers", Some(Value::Table(peers.collect()))),
        ("listen", config.listen.as_ref().map(text)),
        ("client_address", config.client_address.as_ref().map(text)),
        ("trusts_network", Some(Value::Flag(config.trusts_network))),
        ("http_address", config.http_address.as_ref().map(text)),
        #[cfg(feature = "tls")]
        ("tls", config.tls.as_ref().map(tls_section)),
        ("cluster", Some(text(&config.cluster))),
        ("parts", (!parts.is_empty()).then_some(Value::Table(parts))),
        ("request_timeout", Some(time(config.request_timeout))),
        ("max_requests", Some(Value::Number(config.max_requests as u64))),
        ("election_timeout", Some(Value::Table(election_timeout))),
        ("heartbeat_interval", Some(time(config.heartbeat_interval))),
        ("lease_reads", Some(Value::Flag(config.lease_reads))),
        ("max_command_bytes", Some(Value::Number(config.max_command_bytes as u64))),
        ("program", config.program.map(Value::Number)),
        ("check_interval", Some(time(config.check_interval))),
        ("copy_bytes_per_second", Some(Value::Number(config.copy_bytes_per_second as u64))),
        ("zone", config.zone.as_ref().map(text)),
        ("replace_after", Some(time(config.replace_after))),
        ("max_range_bytes", Some(Value::Number(config.max_range_bytes as u64))),
        ("max_range_rate", Some(Value::Number(config.max_range_rate as u64))),
    ])
}

fn part_section(part: &PartConfig) -> Value {
    let members = part
        .members
        .as_ref()
        .map(|members| Value::List(members.iter().map(|node| Value::Number(node.0)).collect()));
    let mut section = table([
        ("members", members),
        ("data", part.data.as_deref().map(path)),
        ("cluster", part.cluster.map(Value::Number)),
    ]);
    section.extend(part.rest.to_table());
    Value::Table(section)
}

fn client_table(config: &ClientConfig) -> Table {
    table([
        ("addresses", Some(Value::List(config.addresses.iter().map(text).collect()))),
        ("timeout", Some(time(config.timeout))),
        ("max_writes", Some(Value::Number(config.max_writes as u64))),
        ("identity", config.identity.map(text)),
        ("part", config.part.as_ref().map(text)),
        #[cfg(feature = "tls")]
        ("tls", config.tls.as_ref().map(tls_section)),
    ])
}

#[cfg(feature = "tls")]
fn tls_section(tls: &crate::TlsConfig) -> Value {
    use quorate_transport::TlsStage;

    let stage = match tls.stage {
        TlsStage::Accept => "accept",
        TlsStage::Dial => "dial",
        TlsStage::Require => "require",
    };
    let identities: Table =
        tls.identities.iter().map(|(name, label)| (name.clone(), text(label))).collect();

    Value::Table(table([
        ("domain", Some(text(&tls.domain))),
        ("authorities", Some(path(&tls.authorities))),
        ("certificate", Some(path(&tls.certificate))),
        ("key", Some(path(&tls.key))),
        ("stage", Some(text(stage))),
        ("reload_interval", Some(time(tls.reload_interval))),
        ("identities", (!identities.is_empty()).then_some(Value::Table(identities))),
        ("revocations", tls.revocations.as_deref().map(path)),
    ]))
}

/// Leaves out the keys without a value, because TOML has no `null`.
fn table(rows: impl IntoIterator<Item = (&'static str, Option<Value>)>) -> Table {
    rows.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

fn text(value: impl ToString) -> Value {
    Value::Text(value.to_string())
}

fn time(duration: Duration) -> Value {
    text(humantime::format_duration(duration))
}

fn path(path: &Path) -> Value {
    path.to_str().map_or(Value::Other, text)
}
