//! One remote client for both kinds of cluster.

use std::time::Duration;

use quorate::{ClientConfig, ClientError};

use crate::register::{Command, Get, GetKey, Key, KeyedCommand, Reading, Register, Registers};
use crate::{Outcome, Target};

#[derive(Clone)]
pub(crate) enum Client {
    Node(quorate::Client<Registers>),
    Shards(quorate_shards::Client<Register>),
}

impl Client {
    pub(crate) fn new(target: Target, config: ClientConfig) -> Outcome<Self> {
        Ok(match target {
            Target::Node => Self::Node(quorate::Client::new(config)?),
            Target::Shards => Self::Shards(quorate_shards::Client::new(config)?),
        })
    }

    pub(crate) async fn write(&self, key: Key, command: Command) -> Result<Reading, ClientError> {
        match self {
            Self::Node(client) => client.write(KeyedCommand { key, command }).await,
            Self::Shards(client) => client.write(key.to_be_bytes(), command).await,
        }
    }

    pub(crate) async fn read(&self, key: Key) -> Result<Reading, ClientError> {
        match self {
            Self::Node(client) => client.read(GetKey(key)).await,
            Self::Shards(client) => client.read(key.to_be_bytes(), Get).await,
        }
    }

    /// Reads the replica of the node that is called, if that node has one.
    pub(crate) async fn read_replica(&self, key: Key) -> Result<Reading, ClientError> {
        match self {
            Self::Node(client) => client.read_stale(ANY_AGE, GetKey(key)).await,
            Self::Shards(client) => client.read_stale(key.to_be_bytes(), ANY_AGE, Get).await,
        }
    }
}

const ANY_AGE: Duration = Duration::from_secs(365 * 24 * 3600);
