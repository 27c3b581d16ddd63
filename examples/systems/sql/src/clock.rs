//! The wall clock, and the times that clients name.

use std::time::{Duration, SystemTime};

use quorate_shards::transactions::Timestamp;

use crate::error::{Code, Error, Result};
use crate::value::{DataType, timestamp};

/// Returns the present as the value of a `timestamp`.
#[expect(clippy::disallowed_methods, reason = "CURRENT_TIMESTAMP is the time of the wall clock")]
pub(crate) fn now() -> i64 {
    let elapsed = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX) + timestamp::UNIX_EPOCH
}

/// The time after `AS OF SYSTEM TIME`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Past {
    Ago(Duration),
    At(Timestamp),
}

impl Past {
    /// Reads a timestamp, or a distance such as `-10s`.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        if let Some(distance) = text.strip_prefix('-') {
            return parse_duration(distance).map(Self::Ago).ok_or_else(not_past);
        }
        if parse_duration(text).is_some() {
            return Err(not_past());
        }
        let millis = unix_millis(timestamp::parse(text, DataType::Timestamptz)?);
        millis.and_then(|it| Timestamp::from_parts(it, 0)).map(Self::At).ok_or_else(not_past)
    }

    /// Returns the snapshot. `present` is a new timestamp of the cluster, and `wall` is [`now`].
    ///
    /// A hybrid clock never goes back, so one wrong wall clock can leave it ahead of all others.
    /// The times of the wall clock then name older snapshots than the client means.
    pub(crate) fn resolve(self, present: Timestamp, wall: i64) -> Result<Timestamp> {
        let wall_millis = unix_millis(wall).unwrap_or(0);
        let lead_millis = present.millis().saturating_sub(wall_millis);
        match self {
            Self::At(_) if lead_millis > LEAD_MILLIS_MAX => Err(Code::WrongState.error(format!(
                "the timestamps of the cluster are {} s ahead of this node's clock, because a \
                 clock is or was wrong: give AS OF SYSTEM TIME a distance such as '-10s'",
                lead_millis / 1000
            ))),
            Self::At(at) => Ok(at),
            Self::Ago(Duration::ZERO) => Ok(present),
            Self::Ago(distance) => {
                // Without recent commits, `present` may be a little older than the wall clock.
                let now_millis = present.millis().max(wall_millis);
                let distance = u64::try_from(distance.as_millis()).ok();
                let millis = distance.and_then(|it| now_millis.checked_sub(it));
                millis.and_then(|it| Timestamp::from_parts(it, 0)).ok_or_else(not_past)
            }
        }
    }
}

fn unix_millis(micros: i64) -> Option<u64> {
    u64::try_from(micros.saturating_sub(timestamp::UNIX_EPOCH) / 1000).ok()
}

fn not_past() -> Error {
    let message = "AS OF SYSTEM TIME needs a past timestamp, or a distance such as '-10s'";
    Code::InvalidParameterValue.error(message)
}

/// Reads a whole number with one of PostgreSQL's units of time. The default unit is `ms`.
pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    let unit = text.trim_start_matches(|it: char| it.is_ascii_digit());
    let count: u32 = text[..text.len() - unit.len()].parse().ok()?;
    let unit = if unit.is_empty() { "ms" } else { unit.trim() };
    let (_, millis) = UNITS.into_iter().find(|(name, _)| *name == unit)?;
    Some(Duration::from_millis(u64::from(count) * millis))
}

/// Returns a whole number of milliseconds in the largest unit that divides it.
pub(crate) fn format_duration(duration: Duration) -> String {
    let millis = duration.as_millis();
    let divides = |(_, size): &(&str, u64)| millis > 0 && millis.is_multiple_of((*size).into());
    match UNITS.into_iter().find(divides) {
        Some((name, size)) => format!("{}{name}", millis / u128::from(size)),
        None => "0".to_owned(),
    }
}

/// Names, and milliseconds.
const UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1)];

/// Clocks that are synchronized differ by less.
const LEAD_MILLIS_MAX: u64 = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distance_counts_from_the_later_of_both_clocks() {
        assert_eq!(resolve("-10s", stamp(99_800, 7)), Ok(stamp(90_000, 0)));
        assert_eq!(resolve("-10s", stamp(400_000, 7)), Ok(stamp(390_000, 0)));
        assert_eq!(resolve("-0s", stamp(400_000, 7)), Ok(stamp(400_000, 7)));
        assert_eq!(resolve("-1d", stamp(400_000, 7)), Err(Code::InvalidParameterValue));
    }

    #[test]
    fn a_time_of_day_is_refused_while_the_cluster_is_ahead() {
        let time = "1970-01-01 00:01:30";
        assert_eq!(resolve(time, stamp(100_900, 0)), Ok(stamp(90_000, 0)));
        assert_eq!(resolve(time, stamp(400_000, 0)), Err(Code::WrongState));
    }

    /// The wall clock shows 100 s after the start of 1970.
    fn resolve(text: &str, present: Timestamp) -> std::result::Result<Timestamp, Code> {
        let wall = timestamp::UNIX_EPOCH + 100_000_000;
        Past::parse(text).unwrap().resolve(present, wall).map_err(|error| error.code)
    }

    fn stamp(millis: u64, count: u16) -> Timestamp {
        Timestamp::from_parts(millis, count).unwrap()
    }
}
