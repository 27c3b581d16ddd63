//! The settings of a topic, under Kafka's names.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::batch::BATCH_BYTES_MAX;
use crate::errors::{Error, Refusal};

/// A retention of -1 has no limit.
///
/// The last three fields are not stored while they have their defaults, so these defaults are part
/// of the stored format.
#[derive(Clone, Copy, Deserialize, PartialEq, Serialize)]
pub(crate) struct Settings {
    pub(crate) retention_bytes: i64,
    pub(crate) retention_millis: i64,
    pub(crate) segment_bytes: u32,
    pub(crate) min_in_sync: usize,
    pub(crate) max_batch_bytes: usize,
    /// Whether the high-water mark waits for `min_in_sync` copies. Stored topics may lack it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) holds_commits: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    cleanup: Cleanup,
    #[serde(default, skip_serializing_if = "is_default")]
    files: FileTuning,
}

impl Settings {
    pub(crate) fn new(replicas: usize) -> Self {
        Self {
            retention_bytes: -1,
            retention_millis: 7 * DAY_MILLIS,
            segment_bytes: 16 << 20,
            min_in_sync: replicas.min(2),
            max_batch_bytes: DEFAULT_BATCH_BYTES,
            holds_commits: true,
            cleanup: Cleanup::default(),
            files: FileTuning::default(),
        }
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        let cleanup = &mut self.cleanup;
        let files = &mut self.files;
        match name {
            "retention.bytes" => self.retention_bytes = parse(name, value, -1..=i64::MAX)?,
            "retention.ms" => self.retention_millis = parse(name, value, -1..=i64::MAX)?,
            "segment.bytes" => self.segment_bytes = parse(name, value, 1 << 10..=1 << 30)?,
            "min.insync.replicas" => self.min_in_sync = parse(name, value, 1..=255)?,
            "max.message.bytes" => self.max_batch_bytes = parse(name, value, 0..=BATCH_BYTES_MAX)?,
            "cleanup.policy" => cleanup.policy = Policy::parse(value)?,
            "delete.retention.ms" => cleanup.tombstone_millis = parse(name, value, 0..=i64::MAX)?,
            "min.compaction.lag.ms" => {
                cleanup.min_lag_millis = parse(name, value, 0..=cleanup.max_lag_millis)?;
            }
            "max.compaction.lag.ms" => {
                cleanup.max_lag_millis =
                    parse(name, value, cleanup.min_lag_millis.max(1)..=i64::MAX)?;
            }
            "min.cleanable.dirty.ratio" => cleanup.min_dirty_ratio = parse(name, value, 0.0..=1.0)?,
            "segment.ms" => cleanup.segment_millis = parse(name, value, 1..=i64::MAX)?,
            "flush.messages" => files.flush_messages = parse(name, value, 1..=i64::MAX)?,
            "flush.ms" => files.flush_millis = parse(name, value, 0..=i64::MAX)?,
            "segment.index.bytes" => files.index_bytes = parse(name, value, 4..=i32::MAX)?,
            "index.interval.bytes" => files.interval_bytes = parse(name, value, 0..=i32::MAX)?,
            "segment.jitter.ms" => files.jitter_millis = parse(name, value, 0..=i64::MAX)?,
            "file.delete.delay.ms" => files.deletion_millis = parse(name, value, 0..=i64::MAX)?,
            "preallocate" => files.preallocates = parse_flag(name, value)?,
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
            ("cleanup.policy", self.cleanup.policy.name().to_owned()),
            ("delete.retention.ms", self.cleanup.tombstone_millis.to_string()),
            ("min.compaction.lag.ms", self.cleanup.min_lag_millis.to_string()),
            ("max.compaction.lag.ms", self.cleanup.max_lag_millis.to_string()),
            ("min.cleanable.dirty.ratio", self.cleanup.min_dirty_ratio.to_string()),
            ("segment.ms", self.cleanup.segment_millis.to_string()),
            ("flush.messages", self.files.flush_messages.to_string()),
            ("flush.ms", self.files.flush_millis.to_string()),
            ("segment.index.bytes", self.files.index_bytes.to_string()),
            ("index.interval.bytes", self.files.interval_bytes.to_string()),
            ("segment.jitter.ms", self.files.jitter_millis.to_string()),
            ("file.delete.delay.ms", self.files.deletion_millis.to_string()),
            ("preallocate", self.files.preallocates.to_string()),
        ];
        all.extend(FIXED.map(|(name, value)| (name, value.to_owned())));
        all
    }

    pub(crate) const fn is_compacted(&self) -> bool {
        matches!(self.cleanup.policy, Policy::Compact | Policy::Both)
    }

    pub(crate) const fn is_deleted_by_retention(&self) -> bool {
        matches!(self.cleanup.policy, Policy::Delete | Policy::Both)
    }

    pub(crate) const fn tombstone_millis(&self) -> i64 {
        self.cleanup.tombstone_millis
    }

    pub(crate) const fn min_compaction_lag_millis(&self) -> i64 {
        self.cleanup.min_lag_millis
    }

    pub(crate) const fn max_compaction_lag_millis(&self) -> i64 {
        self.cleanup.max_lag_millis
    }

    pub(crate) const fn segment_millis(&self) -> i64 {
        self.cleanup.segment_millis
    }

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is 0 to 100")]
    pub(crate) fn min_dirty_percent(&self) -> u64 {
        (self.cleanup.min_dirty_ratio * 100.0).round() as u64
    }
}

#[derive(Clone, Copy, Deserialize, PartialEq, Serialize)]
struct Cleanup {
    policy: Policy,
    tombstone_millis: i64,
    min_lag_millis: i64,
    max_lag_millis: i64,
    min_dirty_ratio: f64,
    segment_millis: i64,
}

impl Default for Cleanup {
    fn default() -> Self {
        Self {
            policy: Policy::Delete,
            tombstone_millis: DAY_MILLIS,
            min_lag_millis: 0,
            max_lag_millis: i64::MAX,
            min_dirty_ratio: 0.5,
            segment_millis: 7 * DAY_MILLIS,
        }
    }
}

#[derive(Clone, Copy, Deserialize, PartialEq, Serialize)]
enum Policy {
    Delete,
    Compact,
    Both,
}

impl Policy {
    fn parse(list: &str) -> Result<Self, Refusal> {
        let mut words: Vec<_> = list.split(',').map(str::trim).collect();
        words.sort_unstable();
        words.dedup();
        match words[..] {
            ["delete"] => Ok(Self::Delete),
            ["compact"] => Ok(Self::Compact),
            ["compact", "delete"] => Ok(Self::Both),
            _ => {
                let rule = "cleanup.policy is delete, compact, or both with a comma";
                Err(Refusal::new(Error::InvalidConfig, rule))
            }
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Delete => "delete",
            Self::Compact => "compact",
            Self::Both => "compact,delete",
        }
    }
}

/// Settings that tune the files of Kafka, and have no effect here. They are stored because tools
/// compare the description of a topic with the values that they have set.
#[derive(Clone, Copy, Deserialize, PartialEq, Serialize)]
struct FileTuning {
    flush_messages: i64,
    flush_millis: i64,
    index_bytes: i32,
    interval_bytes: i32,
    jitter_millis: i64,
    deletion_millis: i64,
    preallocates: bool,
}

impl Default for FileTuning {
    fn default() -> Self {
        Self {
            flush_messages: i64::MAX,
            flush_millis: i64::MAX,
            index_bytes: 10 << 20,
            interval_bytes: 4 << 10,
            jitter_millis: 0,
            deletion_millis: 60_000,
            preallocates: false,
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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

fn parse_flag(name: &str, value: &str) -> Result<bool, Refusal> {
    let flag = value.trim().to_ascii_lowercase().parse::<bool>();
    flag.map_err(|_| Refusal::new(Error::InvalidConfig, format!("{name} is true or false")))
}

/// Kafka's default: 1 MiB after the offset and the length of a batch.
const DEFAULT_BATCH_BYTES: usize = (1 << 20) + 12;

const DAY_MILLIS: i64 = 24 * 3_600_000;

/// Settings that have only one value here.
const FIXED: [(&str, &str); 3] = [
    ("compression.type", "producer"),
    ("message.timestamp.type", "CreateTime"),
    ("unclean.leader.election.enable", "false"),
];

#[cfg(test)]
mod tests {
    use quorate::internal::{decode_value, encode_value};

    use super::Settings;

    #[test]
    fn the_settings_of_compaction_and_of_files_keep_their_bytes() {
        let stored: &[u8] = b"\x87\xafretention_bytes\x01\xb0retention_millis\x02\
            \xadsegment_bytes\x03\xabmin_in_sync\x04\xafmax_batch_bytes\x05\
            \xa7cleanup\x86\xa6policy\xa7Compact\xb0tombstone_millis\x06\xaemin_lag_millis\x07\
            \xaemax_lag_millis\x08\xafmin_dirty_ratio\xcb\x3f\xd2\x8f\x5c\x28\xf5\xc2\x8f\
            \xaesegment_millis\x09\xa5files\x87\xaeflush_messages\x01\xacflush_millis\x02\
            \xabindex_bytes\x04\xaeinterval_bytes\x05\xadjitter_millis\x06\
            \xafdeletion_millis\x07\xacpreallocates\xc3";
        let settings = decode_value::<Settings>(stored).unwrap();
        assert_eq!(encode_value(&settings).unwrap(), stored);

        assert!(settings.is_compacted() && !settings.is_deleted_by_retention());
        assert_eq!(settings.tombstone_millis(), 6);
        assert_eq!(settings.min_compaction_lag_millis(), 7);
        assert_eq!(settings.max_compaction_lag_millis(), 8);
        assert_eq!(settings.min_dirty_percent(), 29);
        assert_eq!(settings.segment_millis(), 9);
    }
}
