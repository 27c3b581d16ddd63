//! The settings of a topic, under Kafka's names.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::batch::BATCH_BYTES_MAX;
use crate::errors::{Error, Refusal};

/// A retention of -1 has no limit.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub(crate) struct Settings {
    pub(crate) retention_bytes: i64,
    pub(crate) retention_millis: i64,
    pub(crate) segment_bytes: u32,
    pub(crate) min_in_sync: usize,
    pub(crate) max_batch_bytes: usize,
    /// Whether the high-water mark waits for `min_in_sync` copies. Topics of 0.1.1 lack the field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) holds_commits: bool,
}

impl Settings {
    pub(crate) fn new(replicas: usize) -> Self {
        Self {
            retention_bytes: -1,
            retention_millis: 7 * 24 * 3_600_000,
            segment_bytes: 16 << 20,
            min_in_sync: replicas.min(2),
            max_batch_bytes: BATCH_BYTES_MAX,
            holds_commits: true,
        }
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        match name {
            "retention.bytes" => self.retention_bytes = parse(name, value, -1..=i64::MAX)?,
            "retention.ms" => self.retention_millis = parse(name, value, -1..=i64::MAX)?,
            "segment.bytes" => self.segment_bytes = parse(name, value, 1 << 10..=1 << 30)?,
            "min.insync.replicas" => self.min_in_sync = parse(name, value, 1..=255)?,
            "max.message.bytes" => self.max_batch_bytes = parse(name, value, 0..=BATCH_BYTES_MAX)?,
            _ if FIXED.contains(&(name, value)) => {}
            _ => {
                let message = format!("the setting {name}={value} is not supported");
                return Err(Refusal::new(Error::InvalidConfig, message));
            }
        }
        Ok(())
    }

    /// Returns each name with its value.
    pub(crate) fn list(&self) -> Vec<(&'static str, String)> {
        let mut all = vec![
            ("retention.bytes", self.retention_bytes.to_string()),
            ("retention.ms", self.retention_millis.to_string()),
            ("segment.bytes", self.segment_bytes.to_string()),
            ("min.insync.replicas", self.min_in_sync.to_string()),
            ("max.message.bytes", self.max_batch_bytes.to_string()),
        ];
        all.extend(FIXED.map(|(name, value)| (name, value.to_owned())));
        all
    }
}

fn parse<T: Display + FromStr + PartialOrd>(
    name: &str,
    value: &str,
    allowed: RangeInclusive<T>,
) -> Result<T, Refusal> {
    value.trim().parse().ok().filter(|number| allowed.contains(number)).ok_or_else(|| {
        let message = format!("{name} is a number from {} to {}", allowed.start(), allowed.end());
        Refusal::new(Error::InvalidConfig, message)
    })
}

/// Settings that have only one value here.
const FIXED: [(&str, &str); 4] = [
    ("cleanup.policy", "delete"),
    ("compression.type", "producer"),
    ("message.timestamp.type", "CreateTime"),
    ("unclean.leader.election.enable", "false"),
];
