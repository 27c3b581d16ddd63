//! One remote client for all kinds of cluster.

use std::time::Duration;

use quorate::{ClientConfig, ClientError};

use crate::member::SHARDS_PART;
use crate::register::{Command, Get, GetKey, Key, KeyedCommand, Reading, Register, Registers};
use crate::{Outcome, Target};

#[derive(Clone)]
pub(crate) enum Client {
    Node(NodeClient),
    Shards(ShardsClient),
    /// The `Node` has the even keys, and `Shards` the odd ones.
    Host(NodeClient, ShardsClient),
}

/// The client that has a key.
enum Holder<'a> {
    Node(&'a NodeClient),
    Shards(&'a ShardsClient),
}

type NodeClient = quorate::Client<Registers>;

type ShardsClient = quorate_shards::Client<Register>;

impl Client {
    pub(crate) fn new(target: Target, mut config: ClientConfig) -> Outcome<Self> {
        Ok(match target {
            Target::Node => Self::Node(NodeClient::new(config)?),
            Target::Shards => Self::Shards(ShardsClient::new(config)?),
            Target::Host => {
                let node = NodeClient::new(config.clone())?;
                config.part = Some(SHARDS_PART.to_owned());
                Self::Host(node, ShardsClient::new(config)?)
            }
        })
    }

    pub(crate) async fn write(&self, key: Key, command: Command) -> Result<Reading, ClientError> {
        match self.holder_of(key) {
            Holder::Node(client) => client.write(KeyedCommand { key, command }).await,
            Holder::Shards(client) => client.write(key.to_be_bytes(), command).await,
        }
    }

    pub(crate) async fn read(&self, key: Key) -> Result<Reading, ClientError> {
        match self.holder_of(key) {
            Holder::Node(client) => client.read(GetKey(key)).await,
            Holder::Shards(client) => client.read(key.to_be_bytes(), Get).await,
        }
    }

    /// Reads the replica of the node that is called, if that node has one.
    pub(crate) async fn read_replica(&self, key: Key) -> Result<Reading, ClientError> {
        match self.holder_of(key) {
            Holder::Node(client) => client.read_stale(ANY_AGE, GetKey(key)).await,
            Holder::Shards(client) => client.read_stale(key.to_be_bytes(), ANY_AGE, Get).await,
        }
    }

    pub(crate) const fn shards(&self) -> Option<&ShardsClient> {
        match self {
            Self::Node(_) => None,
            Self::Shards(client) | Self::Host(_, client) => Some(client),
        }
    }

    const fn holder_of(&self, key: Key) -> Holder<'_> {
        match self {
            Self::Node(client) => Holder::Node(client),
            Self::Host(client, _) if key.is_multiple_of(2) => Holder::Node(client),
            Self::Shards(client) | Self::Host(_, client) => Holder::Shards(client),
        }
    }
}

const ANY_AGE: Duration = Duration::from_secs(365 * 24 * 3600);
