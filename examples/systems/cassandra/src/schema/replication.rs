//! The replication of a keyspace.

use std::collections::BTreeMap;
use std::num::NonZeroU8;

use serde::{Deserialize, Serialize};

use crate::cql::Property;
use crate::error::{Error, Result, unsupported};

/// With one data center and one rack, both strategies choose the same replicas.
#[derive(Clone, Copy, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) enum Replication {
    Simple(NonZeroU8),
    NetworkTopology(NonZeroU8),
    /// For system keyspaces.
    Local,
}

impl Replication {
    /// Reads the options of `CREATE KEYSPACE`.
    pub(crate) fn new(mut properties: BTreeMap<String, Property>) -> Result<Self> {
        let wrong = |problem: &str| Error::Configuration(problem.to_owned());
        // Writes are always durable.
        properties.remove("durable_writes");
        let Some(Property::Map(mut options)) = properties.remove("replication") else {
            return Err(wrong("a keyspace needs the map `replication`"));
        };
        if let Some(name) = properties.keys().next() {
            return Err(unsupported(format!("the keyspace option {name}")));
        }
        let class = options.remove("class").unwrap_or_default();
        let mut factor = options.remove("replication_factor");
        let strategy = match class.trim_start_matches(PACKAGE) {
            "SimpleStrategy" => Self::Simple,
            "NetworkTopologyStrategy" => {
                factor = options.remove(DATA_CENTER).or(factor);
                Self::NetworkTopology
            }
            _ => return Err(wrong("the class must be SimpleStrategy or NetworkTopologyStrategy")),
        };
        if let Some(name) = options.keys().next() {
            return Err(wrong(&format!("unknown option {name}; the data center is {DATA_CENTER}")));
        }
        let factor = factor.and_then(|text| text.parse().ok());
        factor.map(strategy).ok_or_else(|| wrong("the replication_factor must be from 1 to 255"))
    }

    pub(crate) fn factor(self) -> usize {
        match self {
            Self::Simple(factor) | Self::NetworkTopology(factor) => factor.get().into(),
            Self::Local => 1,
        }
    }

    /// Returns the map from which drivers compute the replicas.
    pub(crate) fn options(self) -> BTreeMap<&'static str, String> {
        let class = |name| ("class", format!("{PACKAGE}{name}Strategy"));
        let factor = self.factor().to_string();
        match self {
            Self::Simple(_) => [class("Simple"), ("replication_factor", factor)].into(),
            Self::NetworkTopology(_) => [class("NetworkTopology"), (DATA_CENTER, factor)].into(),
            Self::Local => [class("Local")].into(),
        }
    }
}

pub(crate) const DATA_CENTER: &str = "datacenter1";
const PACKAGE: &str = "org.apache.cassandra.locator.";
