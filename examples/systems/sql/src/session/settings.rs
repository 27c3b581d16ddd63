//! The settings of a session. `SET` accepts only values whose effect the server has.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::clock::{format_duration, parse_duration};
use crate::error::{Code, Error, Result};
use crate::protocol::Severity;
use crate::sql::Level;
use crate::value::parse_bool;

/// The values that differ from those of the server. Each layer hides the ones before it.
#[derive(Default)]
pub(super) struct Settings {
    /// From the startup message. `RESET` returns to these.
    defaults: Layer,
    committed: Layer,
    uncommitted: Layer,
    /// From `SET LOCAL`, until the end of the transaction.
    local: Layer,
    /// The values that the client was told.
    reported: Layer,
    is_reported: bool,
}

type Layer = BTreeMap<&'static str, String>;

pub(super) struct Setting {
    pub(super) name: &'static str,
    default: &'static str,
    rule: Rule,
}

#[derive(Clone, Copy)]
enum Rule {
    /// Describes the server.
    Constant,
    /// Has one of these values, without case and punctuation. Each has its spelling for `SHOW`.
    Choice(&'static [(&'static str, &'static str)]),
    /// Keeps its default, which is all that the server implements.
    Fixed,
    Label,
    Bool,
    Level,
    Duration,
}

impl Settings {
    pub(super) fn set_default(&mut self, name: &str, value: &str) -> Result<()> {
        let setting = find(name)?;
        if [LEVEL, READ_ONLY].contains(&setting.name) {
            return Err(Error::unsupported(format!("{name} at the startup; set default_{name}")));
        }
        self.defaults.insert(setting.name, self.checked(setting, Some(value))?);
        Ok(())
    }

    pub(super) fn set(&mut self, name: &'static str, value: String, is_local: bool) {
        self.local.remove(name);
        let layer = if is_local { &mut self.local } else { &mut self.uncommitted };
        layer.insert(name, value);
        self.is_reported = false;
    }

    pub(super) fn reset_all(&mut self) {
        let layers = [&self.committed, &self.uncommitted, &self.local];
        let names: Vec<&str> = layers.into_iter().flat_map(Layer::keys).copied().collect();
        for name in names {
            self.set(name, self.default_of(name).to_owned(), false);
        }
    }

    pub(super) fn end_transaction(&mut self, has_committed: bool) {
        if self.uncommitted.is_empty() && self.local.is_empty() {
            return;
        }
        if has_committed {
            self.committed.append(&mut self.uncommitted);
        }
        self.uncommitted.clear();
        self.local.clear();
        self.is_reported = false;
    }

    /// Returns the names and values that the client must be told.
    pub(super) fn take_changes(&mut self) -> Vec<(&'static str, String)> {
        if self.is_reported {
            return Vec::new();
        }
        self.is_reported = true;
        let mut changes = Vec::new();
        for name in REPORTED {
            let value = self.get(name).to_owned();
            let previous = self.reported.insert(name, value.clone());
            if previous.as_ref() != Some(&value) {
                changes.push((name, value));
            }
        }
        changes
    }

    /// Returns `value` as `SHOW` spells it, or for `None` the default.
    pub(super) fn checked(&self, setting: &Setting, value: Option<&str>) -> Result<String> {
        let Setting { name, default, rule } = *setting;
        let invalid = || {
            let value = value.unwrap_or_default();
            Code::InvalidParameterValue.error(format!("invalid value for \"{name}\": \"{value}\""))
        };
        let unsupported = || Error::unsupported(format!("{name} = {}", value.unwrap_or_default()));
        let checked = match (rule, value) {
            (Rule::Constant, _) => {
                let message = format!("parameter \"{name}\" cannot be changed");
                return Err(Code::CannotChangeParameter.error(message));
            }
            (_, None) => self.default_of(name),
            (Rule::Choice(choices), Some(value)) => {
                let choice = choices.iter().find(|(word, _)| *word == simplified(value));
                choice.ok_or_else(unsupported)?.1
            }
            (Rule::Fixed, Some(value)) if simplified(value) == simplified(default) => default,
            (Rule::Fixed, Some(_)) => return Err(unsupported()),
            (Rule::Label, Some(value)) => return Ok(label(value)),
            (Rule::Bool, Some(value)) => on_or_off(parse_bool(value).ok_or_else(invalid)?),
            (Rule::Level, Some(value)) => Level::from_name(value).ok_or_else(invalid)?.name(),
            (Rule::Duration, Some(value)) => {
                let fits = |it: &Duration| i32::try_from(it.as_millis()).is_ok();
                return parse_duration(value).filter(fits).map(format_duration).ok_or_else(invalid);
            }
        };
        Ok(checked.to_owned())
    }

    pub(super) fn get(&self, name: &str) -> &str {
        let layers = [&self.local, &self.uncommitted, &self.committed];
        let value = layers.into_iter().find_map(|layer| layer.get(name));
        value.map_or_else(|| self.default_of(name), String::as_str)
    }

    pub(super) fn default_level(&self) -> Level {
        Level::from_name(self.get(DEFAULT_LEVEL)).unwrap_or(Level::Serializable)
    }

    pub(super) fn is_read_only_by_default(&self) -> bool {
        self.get(DEFAULT_READ_ONLY) == "on"
    }

    pub(super) fn statement_timeout(&self) -> Option<Duration> {
        parse_duration(self.get("statement_timeout")).filter(|timeout| !timeout.is_zero())
    }

    pub(super) fn shows(&self, severity: Severity) -> bool {
        !matches!(
            (self.get("client_min_messages"), severity),
            ("warning", Severity::Notice) | ("error", Severity::Notice | Severity::Warning)
        )
    }

    fn default_of(&self, name: &str) -> &str {
        match self.defaults.get(name) {
            Some(value) => value,
            None => ALL.iter().find(|setting| setting.name == name).map_or("", |it| it.default),
        }
    }
}

pub(super) fn find(name: &str) -> Result<&'static Setting> {
    let setting = ALL.iter().find(|setting| setting.name.eq_ignore_ascii_case(name));
    setting.ok_or_else(|| Error::unsupported(format!("the setting {name}")))
}

pub(super) const fn on_or_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

fn simplified(value: &str) -> String {
    value.chars().filter(char::is_ascii_alphanumeric).map(|it| it.to_ascii_lowercase()).collect()
}

/// PostgreSQL keeps 63 bytes, and only printable ASCII.
fn label(value: &str) -> String {
    let printable = |byte: u8| if (b' '..=b'~').contains(&byte) { char::from(byte) } else { '?' };
    value.bytes().take(63).map(printable).collect()
}

const fn setting(name: &'static str, default: &'static str, rule: Rule) -> Setting {
    Setting { name, default, rule }
}

pub(super) const LEVEL: &str = "transaction_isolation";
pub(super) const READ_ONLY: &str = "transaction_read_only";
pub(super) const DEFAULT_LEVEL: &str = "default_transaction_isolation";
pub(super) const DEFAULT_READ_ONLY: &str = "default_transaction_read_only";

static ALL: [Setting; 22] = [
    setting(DEFAULT_LEVEL, "serializable", Rule::Level),
    setting(DEFAULT_READ_ONLY, "off", Rule::Bool),
    setting("statement_timeout", "0", Rule::Duration),
    setting(LEVEL, "serializable", Rule::Level),
    setting(READ_ONLY, "off", Rule::Bool),
    setting("application_name", "", Rule::Label),
    setting("client_encoding", "UTF8", Rule::Choice(ENCODINGS)),
    setting("client_min_messages", "notice", Rule::Choice(SEVERITIES)),
    setting("DateStyle", "ISO, MDY", Rule::Choice(&[("iso", "ISO, MDY"), ("isomdy", "ISO, MDY")])),
    // Each of these values selects the shortest exact form.
    setting("extra_float_digits", "1", Rule::Choice(&[("1", "1"), ("2", "2"), ("3", "3")])),
    setting("idle_in_transaction_session_timeout", "0", Rule::Fixed),
    setting("in_hot_standby", "off", Rule::Constant),
    setting("integer_datetimes", "on", Rule::Constant),
    setting("IntervalStyle", "postgres", Rule::Fixed),
    setting("lock_timeout", "0", Rule::Fixed),
    setting("search_path", "\"$user\", public", Rule::Choice(SEARCH_PATHS)),
    setting("server_encoding", "UTF8", Rule::Constant),
    setting("server_version", "15.0", Rule::Constant),
    setting("server_version_num", "150000", Rule::Constant),
    setting("standard_conforming_strings", "on", Rule::Fixed),
    setting("synchronous_commit", "on", Rule::Fixed),
    setting("TimeZone", "UTC", Rule::Choice(TIME_ZONES)),
];

/// PostgreSQL does not convert for `SQL_ASCII` either. psql asks for it in the locale `C`.
const ENCODINGS: &[(&str, &str)] =
    &[("utf8", "UTF8"), ("unicode", "UTF8"), ("sqlascii", "SQL_ASCII")];
const SEVERITIES: &[(&str, &str)] =
    &[("notice", "notice"), ("warning", "warning"), ("error", "error")];
const SEARCH_PATHS: &[(&str, &str)] = &[("public", "public"), ("userpublic", "\"$user\", public")];
const TIME_ZONES: &[(&str, &str)] = &[("utc", "UTC"), ("etcutc", "Etc/UTC"), ("gmt", "GMT")];

const REPORTED: [&str; 11] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    DEFAULT_READ_ONLY,
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "server_encoding",
    "server_version",
    "standard_conforming_strings",
    "TimeZone",
];
