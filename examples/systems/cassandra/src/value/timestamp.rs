//! Reads dates, times of day, and timestamps such as `2024-02-29T13:05:09.25+01:00`.

use std::ops::RangeInclusive;

/// Returns the milliseconds since 1970. A time without an offset is in UTC.
pub(super) fn parse(text: &str) -> Option<i64> {
    if let Ok(millis) = text.parse() {
        return Some(millis);
    }
    let (date, rest) = text.split_at_checked("yyyy-mm-dd".len())?;
    let (time, zone) = rest.split_at(rest.find(['+', '-', 'Z', 'U', 'G']).unwrap_or(rest.len()));
    let millis = match time.trim_end() {
        "" => 0,
        time => nanos_of_day(time.strip_prefix([' ', 'T'])?)? / 1_000_000,
    };
    Some(days_since_1970(date)? * 86_400_000 + millis - offset_minutes(zone)? * 60_000)
}

/// Returns the number of the day, where 1 January 1970 is 2^31.
pub(super) fn parse_date(text: &str) -> Option<u32> {
    text.parse().ok().or_else(|| (days_since_1970(text)? + (1 << 31)).try_into().ok())
}

/// Returns the nanoseconds since midnight.
pub(super) fn parse_time(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| nanos_of_day(text))
}

fn days_since_1970(date: &str) -> Option<i64> {
    let (year, rest) = date.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    let year = number(year, 1..=9999)?;
    let leap_years_until = |year: i64| year / 4 - year / 100 + year / 400;
    let february = 28 + leap_years_until(year) - leap_years_until(year - 1);
    let lengths = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let month = usize::try_from(number(month, 1..=12)? - 1).ok()?;

    let before_year = (year - 1970) * 365 + leap_years_until(year - 1) - leap_years_until(1969);
    let before_month: i64 = lengths[..month].iter().sum();
    Some(before_year + before_month + number(day, 1..=lengths[month])? - 1)
}

fn nanos_of_day(time: &str) -> Option<i64> {
    let (hours, rest) = time.split_once(':')?;
    let (minutes, rest) = rest.split_once(':').unwrap_or((rest, "0"));
    let (seconds, fraction) = rest.split_once('.').unwrap_or((rest, "0"));
    let minutes = number(hours, 0..=23)? * 60 + number(minutes, 0..=59)?;
    let seconds = minutes * 60 + number(seconds, 0..=59)?;
    if fraction.len() > 9 {
        return None;
    }
    let nanos = number(&format!("{fraction:0<9}"), 0..=999_999_999)?;
    Some(seconds * 1_000_000_000 + nanos)
}

fn offset_minutes(zone: &str) -> Option<i64> {
    if matches!(zone, "" | "Z" | "UTC" | "GMT") {
        return Some(0);
    }
    let (hours, minutes) = zone.strip_prefix(['+', '-'])?.split_at_checked(2)?;
    let minutes = match minutes {
        "" => 0,
        _ => number(minutes.strip_prefix(':').unwrap_or(minutes), 0..=59)?,
    };
    let offset = number(hours, 0..=18)? * 60 + minutes;
    Some(if zone.starts_with('-') { -offset } else { offset })
}

fn number(digits: &str, range: RangeInclusive<i64>) -> Option<i64> {
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok().filter(|number| range.contains(number))
}
