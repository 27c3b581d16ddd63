//! Dates, times and timestamps in the form of ISO 8601, in the proleptic Gregorian calendar.

use super::DataType;
use crate::error::{Code, Error, Result};

/// Reads `2024-02-29 13:45:00.25+01`. The time and its later parts are optional.
pub(crate) fn parse(text: &str, data_type: DataType) -> Result<i64> {
    let lower = text.to_ascii_lowercase();
    match lower.as_str() {
        "infinity" => return Ok(i64::MAX),
        "-infinity" => return Ok(i64::MIN),
        "epoch" => return Ok(UNIX_EPOCH),
        _ => {}
    }
    let Some(fields) = Fields::read(&lower) else {
        if is_certainly_invalid(&lower) {
            let message = format!("invalid input syntax for type {data_type}: \"{text}\"");
            return Err(Code::InvalidDatetime.error(message));
        }
        let feature = match data_type {
            DataType::Date => format!("the format of the date \"{text}\"; use YYYY-MM-DD"),
            _ => format!("the format of the timestamp \"{text}\"; use YYYY-MM-DD HH:MM:SS"),
        };
        return Err(Error::unsupported(feature));
    };
    let local = fields.local_micros().ok_or_else(|| field_overflow(text))?;
    let offset = fields.zone.micros()?;
    finite(match data_type {
        DataType::Date => fields.date.days() * DAY,
        DataType::Timestamptz => local - offset,
        _ => local,
    })
}

/// Reads `13:45:00.25`. As in PostgreSQL, a time zone may follow, and has no effect.
pub(super) fn parse_time(text: &str) -> Result<i64> {
    let lower = text.to_ascii_lowercase();
    let mut input = Input(&lower);
    let mut fields = Fields { date: Date::from_days(0), ..Fields::default() };
    let zone = fields.read_time(&mut input).and_then(|()| Zone::read(&mut input));
    let Some(zone) = zone.filter(|_| input.0.is_empty()) else {
        return Err(Error::unsupported(format!("the format of the time \"{text}\"; use HH:MM:SS")));
    };
    zone.micros()?;
    fields.local_micros().ok_or_else(|| field_overflow(text))
}

pub(crate) fn format(micros: i64, data_type: DataType) -> String {
    match micros {
        _ if data_type == DataType::Time => return format_time(micros),
        i64::MAX => return "infinity".to_owned(),
        i64::MIN => return "-infinity".to_owned(),
        _ => {}
    }
    let Date { year, month, day } = Date::from_days(micros.div_euclid(DAY));
    let time = match data_type {
        DataType::Date => String::new(),
        DataType::Timestamptz => format!(" {}+00", format_time(micros.rem_euclid(DAY))),
        _ => format!(" {}", format_time(micros.rem_euclid(DAY))),
    };
    let (year, era) = if year > 0 { (year, "") } else { (1 - year, " BC") };
    format!("{year:04}-{month:02}-{day:02}{time}{era}")
}

fn format_time(micros: i64) -> String {
    let hour = micros / HOUR;
    let minute = micros % HOUR / MINUTE;
    let second = micros % MINUTE / SECOND;
    let fraction = format!(".{:06}", micros % SECOND);
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!("{hour:02}:{minute:02}:{second:02}{fraction}")
}

/// Returns the midnight that lies `days` after the beginning of the year 2000.
pub(crate) fn from_days(days: i64) -> Result<i64> {
    finite(days.saturating_mul(DAY))
}

/// Returns the whole days since the year 2000 began, or `None` for an infinite value.
pub(crate) const fn to_days(micros: i64) -> Option<i64> {
    if micros == i64::MIN || micros == i64::MAX { None } else { Some(micros.div_euclid(DAY)) }
}

fn field_overflow(text: &str) -> Error {
    Code::DatetimeOverflow.error(format!("date/time field value out of range: \"{text}\""))
}

/// Fails unless `micros` is infinite, or within the years that PostgreSQL supports.
pub(crate) fn checked(micros: i64) -> Result<i64> {
    if micros == i64::MIN || micros == i64::MAX { Ok(micros) } else { finite(micros) }
}

fn finite(micros: i64) -> Result<i64> {
    if (FIRST..END).contains(&micros) {
        return Ok(micros);
    }
    Err(Code::DatetimeOverflow.error("timestamp out of range"))
}

/// PostgreSQL reads many more formats. Only texts that cannot hold a date are called invalid.
fn is_certainly_invalid(text: &str) -> bool {
    let names = ["now", "today", "tomorrow", "yesterday", "epoch", "infinity"];
    let has_name = names.iter().any(|name| text.contains(name));
    let numbers: Vec<&str> =
        text.split(|it: char| !it.is_ascii_digit()).filter(|it| !it.is_empty()).take(2).collect();
    match numbers[..] {
        [] => !has_name,
        // A `j` begins a Julian day.
        [number] => number.len() <= 4 && !has_name && !text.contains('j'),
        _ => false,
    }
}

#[derive(Default)]
struct Fields {
    date: Date,
    hour: i64,
    minute: i64,
    second: i64,
    micros: i64,
    zone: Zone,
}

#[derive(Default)]
struct Zone {
    is_west: bool,
    hours: i64,
    minutes: i64,
}

impl Fields {
    fn read(text: &str) -> Option<Self> {
        let mut input = Input(text);
        let mut fields = Self::default();
        fields.date.year = input.number(4, 6)?;
        input.0 = input.0.strip_prefix('-')?;
        fields.date.month = input.number(1, 2)?;
        input.0 = input.0.strip_prefix('-')?;
        fields.date.day = input.number(1, 2)?;
        if input.eat(" ") || input.eat("t") {
            fields.read_time(&mut input)?;
            fields.zone = Zone::read(&mut input)?;
        }
        input.0.is_empty().then_some(fields)
    }

    #[expect(clippy::cast_possible_truncation, reason = "a fraction has at most a million")]
    fn read_time(&mut self, input: &mut Input<'_>) -> Option<()> {
        self.hour = input.number(1, 2)?;
        input.0 = input.0.strip_prefix(':')?;
        self.minute = input.number(1, 2)?;
        if input.eat(":") {
            self.second = input.number(1, 2)?;
            if input.eat(".") {
                // Rounded as PostgreSQL does it, by way of a float.
                let fraction: f64 = format!("0.{}", input.digits(1, 30)?).parse().ok()?;
                self.micros = (fraction * 1e6).round_ties_even() as i64;
            }
        }
        Some(())
    }

    /// Returns `None` if a field is out of range. `24:00:00` and leap seconds are in range.
    fn local_micros(&self) -> Option<i64> {
        let time = self.hour * HOUR + self.minute * MINUTE + self.second * SECOND + self.micros;
        let days = self.date.days();
        let is_date = self.date.year > 0 && Date::from_days(days) == self.date;
        let is_time = self.minute < 60 && self.second <= 60 && time <= DAY;
        let micros = days.checked_mul(DAY)?.checked_add(time)?;
        (is_date && is_time && micros < END + DAY).then_some(micros)
    }
}

impl Zone {
    fn read(input: &mut Input<'_>) -> Option<Self> {
        let mut zone = Self::default();
        input.eat(" ");
        if input.0.is_empty() || input.eat("z") || input.eat("utc") {
            return Some(zone);
        }
        zone.is_west = input.0.starts_with('-');
        input.0 = input.0.strip_prefix(['+', '-'])?;
        if let Some(number) = input.number(4, 4) {
            zone.hours = number / 100;
            zone.minutes = number % 100;
            return Some(zone);
        }
        zone.hours = input.number(1, 2)?;
        if input.eat(":") {
            zone.minutes = input.number(2, 2)?;
        }
        Some(zone)
    }

    fn micros(&self) -> Result<i64> {
        if self.hours > 15 || self.minutes > 59 {
            return Err(Code::InvalidTimeZone.error("time zone displacement out of range"));
        }
        let micros = self.hours * HOUR + self.minutes * MINUTE;
        Ok(if self.is_west { -micros } else { micros })
    }
}

struct Input<'a>(&'a str);

impl<'a> Input<'a> {
    fn eat(&mut self, prefix: &str) -> bool {
        let rest = self.0.strip_prefix(prefix);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn digits(&mut self, min: usize, max: usize) -> Option<&'a str> {
        let count = self.0.bytes().take_while(u8::is_ascii_digit).count();
        if !(min..=max).contains(&count) {
            return None;
        }
        let (digits, rest) = self.0.split_at(count);
        self.0 = rest;
        Some(digits)
    }

    fn number(&mut self, min_digits: usize, max_digits: usize) -> Option<i64> {
        self.digits(min_digits, max_digits)?.parse().ok()
    }
}

/// The year 0 is 1 BC.
#[derive(Clone, Copy, Default, PartialEq)]
struct Date {
    year: i64,
    month: i64,
    day: i64,
}

impl Date {
    fn from_days(days: i64) -> Self {
        // 400 years have 146,097 days, so the estimate is at most one year late after adding one.
        let mut date = Self { year: 2001 + (days * 400).div_euclid(146_097), month: 1, day: 1 };
        while date.days() > days {
            date.year -= 1;
        }
        date.month = 12;
        while date.days() > days {
            date.month -= 1;
        }
        date.day += days - date.days();
        date
    }

    /// Returns the days since 2000-01-01.
    fn days(self) -> i64 {
        // Years that begin in March have their leap day at the end.
        let year = self.year - 2000 - i64::from(self.month <= 2);
        let month = (self.month + 9) % 12;
        let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
        let days_before_month = (153 * month + 2) / 5;
        JANUARY_AND_FEBRUARY_2000 + year * 365 + leap_days + days_before_month + self.day - 1
    }
}

pub(crate) const UNIX_EPOCH: i64 = -10_957 * DAY;

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
pub(super) const DAY: i64 = 24 * HOUR;
const JANUARY_AND_FEBRUARY_2000: i64 = 60;

/// 4714-11-24 BC, and 294277-01-01.
const FIRST: i64 = -2_451_545 * DAY;
const END: i64 = 106_751_983 * DAY;
