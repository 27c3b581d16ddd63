//! The form of `peers` that is a template, with a number of hosts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use quorate_core::NodeId;

use super::Config;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Declared {
    /// An address with `{n}` for the id of a host.
    pub(crate) template: String,
    /// The lowest id.
    pub(crate) first: u64,
    /// The number of hosts at the start.
    pub(crate) replicas: u64,
    /// The file from which `replicas` is read again, and the prefix of its variables.
    pub(crate) source: Option<(PathBuf, String)>,
}

impl Config {
    /// Returns the default settings for a cluster whose hosts follow a declared number, as the pods
    /// of a `StatefulSet` do. They have the given `ids`, and `{n}` in `template` stands for an id.
    ///
    /// [`Host::set_replicas`](crate::Host::set_replicas) changes the number, and the cluster then
    /// adds or removes hosts by itself. A host beyond the number waits, and is not ready.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Config, NodeId};
    ///
    /// let config = Config::declared(NodeId(1), "data", "shop-{n}.shop:7100", 0..3);
    /// assert_eq!(config.peers[&NodeId(2)], "shop-2.shop:7100");
    /// ```
    pub fn declared(
        node: NodeId,
        data: impl Into<PathBuf>,
        template: &str,
        ids: Range<u64>,
    ) -> Self {
        let mut config = Self::new(node, data, None::<(NodeId, String)>);
        config.declare(Declared {
            template: template.to_owned(),
            first: ids.start,
            replicas: ids.end.saturating_sub(ids.start),
            source: None,
        });
        config
    }

    pub(super) fn declare(&mut self, declared: Declared) {
        let ids = declared.ids(declared.replicas.min(REPLICAS_MAX)).map(NodeId).chain([self.node]);
        self.peers = BTreeMap::from_iter(ids.map(|node| (node, declared.address_of(node))));
        self.declared = Some(declared);
    }
}

impl Declared {
    /// Checks the template, and a number of hosts for it.
    pub(crate) fn check(&self, replicas: u64) -> Result<(), String> {
        if !self.template.contains(PLACEHOLDER) {
            return Err(format!("write {PLACEHOLDER} in the address for the id of each host"));
        }
        if !(1..=REPLICAS_MAX).contains(&replicas) {
            return Err(format!("`replicas` must be between 1 and {REPLICAS_MAX}"));
        }
        Ok(())
    }

    pub(crate) const fn ids(&self, replicas: u64) -> Range<u64> {
        self.first..self.first.saturating_add(replicas)
    }

    pub(crate) fn address_of(&self, node: NodeId) -> String {
        self.template.replace(PLACEHOLDER, &node.0.to_string())
    }
}

pub(crate) const PLACEHOLDER: &str = "{n}";

/// The most nodes of `Shards`. Each host surveys each other one.
pub(crate) const REPLICAS_MAX: u64 = 240;
