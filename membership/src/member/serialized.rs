//! The serde form of a member.

use std::net::SocketAddr;

use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::config::{METADATA_BYTES_MAX, NODE_MAX, check_address, check_number};
use crate::message::COUNTER_MAX;
use crate::{ConfigError, Member, NodeId, State, TooLarge, name};

#[derive(Deserialize, Serialize)]
#[serde(rename = "Member")]
struct Form {
    node: NodeId,
    name: Option<String>,
    address: SocketAddr,
    #[serde(with = "quorate_core::settings::Readable")]
    metadata: Bytes,
    state: State,
    generation: u64,
    incarnation: u64,
}

impl Form {
    fn into_member(self) -> Result<Member, ConfigError> {
        let Self { node, name, address, metadata, state, generation, incarnation } = self;
        check_number("node", node.0, 0..=NODE_MAX)?;
        check_address(address)?;
        check_number("generation", generation, 0..=COUNTER_MAX)?;
        check_number("incarnation", incarnation, 0..=COUNTER_MAX)?;
        if let Some(name) = &name {
            name::check(name, node)?;
        }

        let metadata = name::attach(metadata, name.as_deref());
        TooLarge::check(metadata.len(), METADATA_BYTES_MAX).map_err(ConfigError::Metadata)?;
        Ok(Member { node, address, metadata, state, generation, incarnation, named: None }
            .detach_name())
    }
}

impl Serialize for Member {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { node, address, metadata, state, generation, incarnation, .. } = self.clone();
        let name = self.name().map(str::to_owned);
        Form { node, name, address, metadata, state, generation, incarnation }.serialize(serializer)
    }
}

/// Refuses a record that no message could carry.
impl<'de> Deserialize<'de> for Member {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Form::deserialize(deserializer)?.into_member().map_err(D::Error::custom)
    }
}
