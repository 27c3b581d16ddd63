//! The serde forms of settings and of range maps. Input passes the checks of their constructors.

mod placements;
mod range;

use std::time::Duration;

use quorate_core::serde_settings;
use quorate_core::settings::always_valid;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) use self::range::RangeForm;
use crate::{
    Goal, LoadFactor, MoveLimit, PlanError, RangeMap, RouteConfig, SplitConfig, TableSize,
    ZoneRule, host, mover,
};

serde_settings! {
    mover::Config,
    defaults: Self::new(partitions),
    check: Self::check,
    required { partitions: u32 }
    readable {
        fence_timeout: Duration,
        copy_timeout: Duration,
        retry_after: Duration,
        serve_lease: Option<Duration>,
    }
    plain { limit: MoveLimit, max_lag: u64, max_outputs: usize }
}

serde_settings! {
    host::Config,
    defaults: Self::new(partitions),
    check: always_valid,
    required { partitions: u32 }
    readable { serve_lease: Option<Duration> }
    plain { max_outputs: usize }
}

serde_settings! {
    MoveLimit,
    defaults: Self::default(),
    check: always_valid,
    plain { per_node: u32, total: u32 }
}

serde_settings! {
    SplitConfig,
    defaults: Self::default(),
    check: always_valid,
    readable { merge_delay: Duration }
    plain { max_bytes: u64, max_rate: u64, hot_seconds: u32 }
}

serde_settings! {
    RouteConfig,
    defaults: Self::default(),
    check: always_valid,
    readable { life: Duration, first_pause: Duration, max_pause: Duration }
    plain { max_routes: usize }
}

serde_settings! {
    Goal,
    defaults: Self { replicas, zones: ZoneRule::default(), slack: 0 },
    check: |goal: &Self| if goal.replicas == 0 { Err(PlanError::NoReplicas) } else { Ok(()) },
    required { replicas: u8 }
    plain { zones: ZoneRule, slack: u32 }
}

/// The factor in thousandths.
impl Serialize for LoadFactor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for LoadFactor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(u32::deserialize(deserializer)?).map_err(Error::custom)
    }
}

/// The number of entries.
impl Serialize for TableSize {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.entries().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TableSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(u32::deserialize(deserializer)?).map_err(Error::custom)
    }
}

/// The descriptors, in the order of their keys.
impl Serialize for RangeMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().map(|range| RangeForm::new(range, range.nodes.to_vec())))
    }
}

impl<'de> Deserialize<'de> for RangeMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let ranges: Vec<RangeForm> = Vec::deserialize(deserializer)?;
        let descriptors =
            ranges.iter().map(|range| range.to_descriptor(range.nodes.clone().into()));
        Self::from_descriptors(descriptors).map_err(Error::custom)
    }
}
