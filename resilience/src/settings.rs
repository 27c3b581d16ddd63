//! The serde forms of settings. Each is checked by the constructor that takes it.

use std::num::NonZeroU32;
use std::time::Duration;

use quorate_core::settings::always_valid;
use quorate_core::{NodeId, serde_settings};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::balance::{EwmaConfig, PeakEwma, Rules};
use crate::breaker::{self, ProbeRule, Window};
use crate::health::{Detector, OutlierConfig, Outliers, ProbeConfig, Prober};
use crate::{CircuitBreaker, Endpoint, Hedge, Quota, hedge};

serde_settings! {
    breaker::Config,
    defaults: Self::default(),
    check: |config: &Self| CircuitBreaker::new(*config, ()),
    readable {
        slow_after: Option<Duration>,
        hung_after: Duration,
        half_open_for: Duration,
        open_for: Duration,
        open_for_max: Duration,
    }
    plain {
        window: Window,
        minimum_calls: u16,
        failure_percent: u8,
        slow_percent: u8,
        half_open_calls: u16,
        probes: ProbeRule,
        jitter_percent: u8,
        seed: u64,
    }
}

serde_settings! {
    hedge::Config,
    defaults: Self::default(),
    check: |config: &Self| Hedge::new(*config),
    readable { window: Duration }
    plain { percentile: u8, per_thousand: u16 }
}

serde_settings! {
    EwmaConfig,
    defaults: Self::default(),
    check: |config: &Self| PeakEwma::new(*config, 0),
    readable { default_rtt: Duration, half_life: Duration }
}

serde_settings! {
    Rules,
    defaults: Self::default(),
    check: always_valid,
    readable { local_zone: Option<u32>, slow_start: Duration }
    plain { panic_percent: u8 }
}

serde_settings! {
    Endpoint,
    defaults: Self::new(node),
    check: always_valid,
    required { node: NodeId }
    plain { weight: u32, priority: u8, zone: u32 }
}

serde_settings! {
    OutlierConfig,
    defaults: Self::default(),
    check: |config: &Self| Outliers::new(*config),
    readable { ejected_for: Duration, ejected_for_max: Duration }
    plain {
        consecutive: u32,
        detector: Detector,
        minimum_calls: u64,
        minimum_nodes: usize,
        ejected_percent_max: u8,
    }
}

serde_settings! {
    ProbeConfig,
    defaults: Self::default(),
    check: |config: &Self| Prober::new(*config, 0),
    readable { interval: Duration, timeout: Duration }
    plain { down_after: NonZeroU32, up_after: NonZeroU32 }
}

impl Serialize for Quota {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        QuotaForm { cells: self.cells(), per: self.per(), burst: self.burst() }
            .serialize(serializer)
    }
}

/// Reads `{"cells": 100, "per": "1m", "burst": 20}`. By default, `per` is a second, and `burst`
/// equals `cells`.
impl<'de> Deserialize<'de> for Quota {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = QuotaForm::deserialize(deserializer)?;
        Self::new(form.cells, form.per, form.burst).map_err(D::Error::custom)
    }
}

struct QuotaForm {
    cells: u32,
    per: Duration,
    burst: u32,
}

serde_settings! {
    QuotaForm,
    defaults: Self { cells, per: Duration::from_secs(1), burst: cells },
    check: always_valid,
    required { cells: u32 }
    readable { per: Duration }
    plain { burst: u32 }
}
