//! Implements serde for the configurations. The reader of files decides about keys and defaults.

use quorate_consensus::Membership;
use quorate_consensus::raft::Raft;
use quorate_core::Instant;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::document::{self, Table};
use crate::server::{Reader, Value};
use crate::{ClientConfig, Config, ConfigError};

/// Writes the keys of [`Config::from_file`]. A value that no file may have is an error.
impl Serialize for Config {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let table = node_table(self.clone()).map_err(describe).map_err(ser::Error::custom)?;
        document::write(table, serializer)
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
        let table = client_table(self.clone()).map_err(describe).map_err(ser::Error::custom)?;
        document::write(table, serializer)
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

/// Returns the message of `error` without a file, a line or a variable.
fn describe(error: ConfigError) -> String {
    match error {
        ConfigError::Setting { key, reason, .. } => format!("`{key}`: {reason}"),
        ConfigError::Missing { key, .. } => format!("the setting `{key}` is missing"),
        other => other.to_string(),
    }
}

fn node_table(mut config: Config) -> Result<Table, ConfigError> {
    let mut file = Reader::default();
    config.describe(&mut file)?;

    let mut parts = Table::new();
    for (name, mut part) in config.parts {
        let mut section = Reader::default();
        part.describe(&mut section)?;
        section.set("cluster", &mut part.cluster, Value::number)?;
        parts.push((name, Value::Table([section.to_table(), part.rest.to_rest()].concat())));
    }

    let mut table = file.to_table();
    table.extend((!parts.is_empty()).then(|| ("parts".to_owned(), Value::Table(parts))));
    // Refuse a value that no file may have.
    Config::read(Reader::of_table(table.clone()))?;
    Ok(table)
}

fn client_table(mut config: ClientConfig) -> Result<Table, ConfigError> {
    let mut file = Reader::default();
    config.describe(&mut file)?;
    ClientConfig::read(Reader::of_table(file.to_table()))?;
    Ok(file.to_table())
}
