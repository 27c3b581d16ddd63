//! The processes of the shop, and which of them call each other.

use std::fmt;

use quorate::NodeId;
use serde::{Deserialize, Serialize};

/// One process. It prints as `cache-a`.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Name {
    pub(crate) tier: Tier,
    /// Only the balancer is in no zone.
    pub(crate) zone: Option<Zone>,
}

/// The job of a process. Processes start in this order.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) enum Tier {
    Config,
    Database,
    Queue,
    Cache,
    Recommender,
    RecommenderSidecar,
    App,
    AppSidecar,
    Canary,
    CanarySidecar,
    Worker,
    Scheduler,
    Balancer,
}

/// A group of processes that fail together.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Zone {
    A = 1,
    B = 2,
    C = 3,
}

/// A TCP port that each process has, although not each one uses it.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) enum Port {
    /// For the callers of the tier.
    Service,
    /// For the other members of the tier.
    Peer,
    /// At a sidecar, for the outgoing calls of its application.
    Egress,
    /// For monitoring.
    Admin,
}

impl Name {
    pub(crate) const BALANCER: Self = Self { tier: Tier::Balancer, zone: None };

    /// Returns all processes, including those of the canary.
    pub(crate) fn all() -> Vec<Self> {
        Tier::ALL.into_iter().flat_map(Tier::processes).collect()
    }

    /// Returns the port that this process may call at `callee`.
    pub(crate) fn port_at(self, callee: Self) -> Option<Port> {
        let is_beside = self.zone == callee.zone;
        match (self.tier, callee.tier) {
            _ if self == callee => None,
            (Tier::Config | Tier::Database | Tier::Queue, tier) if tier == self.tier => {
                Some(Port::Peer)
            }
            (Tier::App, Tier::AppSidecar) | (Tier::Canary, Tier::CanarySidecar) if is_beside => {
                Some(Port::Egress)
            }
            (sidecar, tier) if sidecar.application() == Some(tier) && is_beside => {
                Some(Port::Service)
            }
            (caller, tier) => caller.callees().contains(&tier).then_some(Port::Service),
        }
    }

    /// Returns the id of this process among the members of its tier.
    pub(crate) fn member_id(self) -> NodeId {
        NodeId(self.zone.map_or(0, |zone| zone as u64))
    }

    /// Returns an id that no process of any tier shares.
    pub(crate) fn gossip_id(self) -> NodeId {
        NodeId(10 * self.tier as u64 + self.member_id().0)
    }
}

impl Tier {
    pub(crate) const ALL: [Self; 13] = [
        Self::Config,
        Self::Database,
        Self::Queue,
        Self::Cache,
        Self::Recommender,
        Self::RecommenderSidecar,
        Self::App,
        Self::AppSidecar,
        Self::Canary,
        Self::CanarySidecar,
        Self::Worker,
        Self::Scheduler,
        Self::Balancer,
    ];

    pub(crate) fn processes(self) -> Vec<Name> {
        let name = |zone| Name { tier: self, zone: Some(zone) };
        match self {
            Self::Balancer => vec![Name::BALANCER],
            Self::Canary | Self::CanarySidecar => vec![name(Zone::B)],
            _ => Zone::ALL.map(name).into(),
        }
    }

    /// Returns the tier that this one is the sidecar of.
    pub(crate) const fn application(self) -> Option<Self> {
        match self {
            Self::AppSidecar => Some(Self::App),
            Self::CanarySidecar => Some(Self::Canary),
            Self::RecommenderSidecar => Some(Self::Recommender),
            _ => None,
        }
    }

    /// Returns the tiers of which this one calls all processes.
    pub(crate) const fn callees(self) -> &'static [Self] {
        match self {
            Self::Balancer => &[Self::AppSidecar, Self::CanarySidecar, Self::Config],
            Self::AppSidecar | Self::CanarySidecar => &[Self::RecommenderSidecar, Self::Config],
            Self::App | Self::Canary => &[Self::Cache, Self::Database, Self::Queue, Self::Config],
            Self::Cache => &[Self::Database],
            Self::Worker => &[Self::Database, Self::Queue],
            Self::Scheduler => &[Self::Database, Self::Queue, Self::Config],
            Self::Config
            | Self::Database
            | Self::Queue
            | Self::Recommender
            | Self::RecommenderSidecar => &[],
        }
    }

    pub(crate) const fn is_proxy(self) -> bool {
        matches!(self, Self::Balancer) || self.application().is_some()
    }

    pub(crate) const fn is_canary(self) -> bool {
        matches!(self, Self::Canary | Self::CanarySidecar)
    }

    /// Returns whether the tier is in the member list of the cache.
    pub(crate) const fn gossips(self) -> bool {
        matches!(self, Self::Cache | Self::App | Self::Canary)
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::Database => "database",
            Self::Queue => "queue",
            Self::Cache => "cache",
            Self::Recommender => "recommender",
            Self::RecommenderSidecar => "recommender-sidecar",
            Self::App => "app",
            Self::AppSidecar => "app-sidecar",
            Self::Canary => "canary",
            Self::CanarySidecar => "canary-sidecar",
            Self::Worker => "worker",
            Self::Scheduler => "scheduler",
            Self::Balancer => "balancer",
        }
    }
}

impl Zone {
    pub(crate) const ALL: [Self; 3] = [Self::A, Self::B, Self::C];

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::A => "a",
            Self::B => "b",
            Self::C => "c",
        }
    }
}

impl Port {
    pub(crate) const ALL: [Self; 4] = [Self::Service, Self::Peer, Self::Egress, Self::Admin];
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.zone {
            Some(zone) if !self.tier.is_canary() => {
                write!(f, "{}-{}", self.tier.as_str(), zone.as_str())
            }
            _ => f.write_str(self.tier.as_str()),
        }
    }
}
