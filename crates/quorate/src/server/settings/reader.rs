//! Looks settings up in the environment and in a file, and reports errors with their location.
//!
//! Reading a setting *takes* it out of the reader. Several layers can thus each read their own
//! keys, and `check_rest` finally reports whatever is left as unknown.
//!
//! A reader also notes the resulting value of each key. The calls of `set` for a configuration are
//! therefore its only description: with an empty reader, they give its written form.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use super::ToValue;
use super::{ConfigError, Value};
#[cfg(feature = "toml")]
use crate::server::backup::{BackupSchedule, is_url};

/// The settings that have not been taken yet.
#[doc(hidden)]
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Reader {
    pub(super) path: PathBuf,
    /// The settings of the file. Those of a section have keys such as `tls.key`.
    pub(super) settings: BTreeMap<String, Setting>,
    /// The line of each section.
    pub(super) sections: BTreeMap<String, usize>,
    /// The prefix of the environment variables, such as `QUORATE_`.
    pub(super) prefix: String,
    pub(super) environment: BTreeMap<String, String>,
    /// The keys that were looked up, with the values of their fields afterwards.
    pub(super) fields: Vec<(&'static str, Option<Value>)>,
    /// Those of them that the file or a variable has set.
    pub(super) found_keys: BTreeSet<&'static str>,
}

#[derive(Clone, Eq, PartialEq)]
pub(super) struct Setting {
    line: usize,
    value: Value,
}

#[doc(hidden)]
impl Reader {
    /// Creates a reader from `table` alone. Errors report positions in the table as line numbers.
    #[must_use]
    pub fn of_table(table: Vec<(String, Value)>) -> Self {
        let mut reader = Self::default();
        reader.add_table("", table);
        reader
    }

    /// Replaces the default in `field` by the setting `key`, if there is one. A variable has
    /// priority over the file. The error of `convert` says what was expected. It never quotes the
    /// value, which may be a secret.
    pub fn set<T: ToValue, U: Into<T>>(
        &mut self,
        key: &'static str,
        field: &mut T,
        convert: impl FnOnce(Value) -> Result<U, &'static str>,
    ) -> Result<(), ConfigError> {
        let in_file = self.settings.remove(key);
        let found = if let Some(text) = self.variable(key) {
            let name = self.name_of(key);
            let converted = convert(Value::Variable(text.to_owned()));
            Some(converted.map_err(|reason| ConfigError::Variable { name, reason })?)
        } else if let Some(Setting { line, value }) = in_file {
            Some(convert(value).map_err(|reason| self.error_at(line, key, reason))?)
        } else {
            None
        };

        if let Some(value) = found {
            *field = value.into();
            self.found_keys.insert(key);
        }
        self.fields.push((key, field.to_value()));
        Ok(())
    }

    /// Like `set`, for a path. A relative one in the file is resolved against the file's directory.
    pub fn set_path<T: ToValue + From<PathBuf>>(
        &mut self,
        key: &'static str,
        field: &mut T,
    ) -> Result<(), ConfigError> {
        let is_in_file = self.variable(key).is_none();
        let base = self.path.parent().filter(|_| is_in_file).map(PathBuf::from).unwrap_or_default();
        self.set(key, field, |value| Ok(base.join(value.path()?)))
    }

    /// Like `set`, for the section `backup`.
    #[cfg(feature = "toml")]
    pub(crate) fn set_backup(
        &mut self,
        field: &mut Option<BackupSchedule>,
    ) -> Result<(), ConfigError> {
        let keys = ["backup.to", "backup.every", "backup.keep"];
        if self.sections.contains_key("backup")
            || keys.iter().any(|key| self.variable(key).is_some())
        {
            *field = Some(BackupSchedule::new(""));
        }
        let Some(schedule) = field else { return Ok(()) };

        let is_in_file = self.variable(keys[0]).is_none();
        let base = self.path.parent().filter(|_| is_in_file).map(PathBuf::from).unwrap_or_default();
        self.set(keys[0], &mut schedule.to, |value| match value.clone().text()? {
            url if is_url(&url) => Ok(url),
            _ => Ok(base.join(value.path()?).to_string_lossy().into_owned()),
        })?;
        self.set(keys[1], &mut schedule.every, Value::duration)?;
        self.set(keys[2], &mut schedule.keep, Value::count)
    }

    /// Returns whether `key` has been taken from the file or from a variable.
    pub(crate) fn has_found(&self, key: &str) -> bool {
        self.found_keys.contains(key)
    }

    /// Fails if one of `keys`, or one that TLS needs, was not set. Call `check_rest` first, because
    /// a misspelled key explains a missing one.
    pub fn require(&self, keys: &[&'static str]) -> Result<(), ConfigError> {
        let of_tls = if self.mentions_tls() { &REQUIRED_FOR_TLS[..] } else { &[] };
        let Some(key) = keys.iter().chain(of_tls).find(|key| !self.found_keys.contains(*key))
        else {
            return Ok(());
        };
        Err(ConfigError::Missing { path: self.path.clone(), key, variable: self.name_of(key) })
    }

    /// Fails if any setting has not been taken, and reports the first one as unknown.
    pub fn check_rest(&self) -> Result<(), ConfigError> {
        if let Some((key, setting)) = self.settings.iter().min_by_key(|(_, setting)| setting.line) {
            let reason = if REMOVED_KEYS.contains(&key.as_str()) {
                "the key is unknown since release 0.2: see \"Removed settings\" in the changelog"
            } else {
                "the key is unknown"
            };
            return Err(self.error_at(setting.line, key, reason));
        }
        #[cfg(feature = "toml")]
        self.check_variables()?;
        Ok(())
    }

    /// Returns the written form of the fields that were passed to `set`.
    #[must_use]
    pub fn to_table(&self) -> Vec<(String, Value)> {
        let mut table = Vec::new();
        let mut sections: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        // TOML has no `null`, so a field without a value is left out.
        for (key, value) in self.fields.iter().filter_map(|(key, it)| Some((key, it.clone()?))) {
            match key.split_once('.') {
                Some((section, key)) => {
                    sections.entry(section).or_default().push((key.to_owned(), value));
                }
                None => table.push(((*key).to_owned(), value)),
            }
        }

        table
            .extend(sections.into_iter().map(|(name, keys)| (name.to_owned(), Value::Table(keys))));
        table
    }

    /// Returns the settings that have not been taken.
    #[must_use]
    pub fn to_rest(&self) -> Vec<(String, Value)> {
        self.settings.iter().map(|(key, setting)| (key.clone(), setting.value.clone())).collect()
    }

    /// Fails if the settings mention TLS, because ignoring them would leave the connections
    /// unprotected.
    #[cfg(not(feature = "tls"))]
    pub fn refuse_tls(&self) -> Result<(), ConfigError> {
        if !self.mentions_tls() {
            return Ok(());
        }
        let reason = "this binary was built without the feature `tls` of quorate";
        Err(match self.sections.get("tls") {
            Some(line) => self.error_at(*line, "tls", reason),
            None => ConfigError::Variable { name: self.name_of("tls.*"), reason },
        })
    }

    /// Splits off a reader for each section `parts.NAME`, with the variable prefix
    /// `QUORATE_PARTS_NAME_`.
    pub fn take_parts(&mut self) -> BTreeMap<String, Self> {
        let mut parts = BTreeMap::new();
        for section in self.sections.keys() {
            let Some(name) = section.strip_prefix("parts.") else { continue };
            let reader = Self {
                path: self.path.clone(),
                prefix: self.name_of(section) + "_",
                environment: self.environment.clone(),
                ..Self::default()
            };
            parts.insert(name.to_owned(), reader);
        }

        // Move each setting `parts.NAME.KEY` into the reader of its part, and keep all others.
        self.settings.retain(|key, setting| {
            let names = key.strip_prefix("parts.").and_then(|rest| rest.rsplit_once('.'));
            let Some((name, key)) = names else { return true };
            let Some(part) = parts.get_mut(name) else { return true };
            part.settings.insert(key.to_owned(), setting.clone());
            false
        });
        parts
    }

    pub(super) fn add(&mut self, key: String, line: usize, value: Value) {
        self.settings.insert(key, Setting { line, value });
    }

    /// Returns whether `key` is one text, and not a table or a list of pairs.
    #[cfg(feature = "toml")]
    pub(crate) fn has_template(&self, key: &str) -> bool {
        match (self.variable(key), self.settings.get(key).map(|setting| &setting.value)) {
            (Some(text), _) => text.contains('{'),
            (None, Some(Value::Variable(text))) => text.contains('{'),
            (None, value) => matches!(value, Some(Value::Text(_))),
        }
    }

    pub(super) fn mentions_tls(&self) -> bool {
        let keys = ["domain", "authorities", "certificate", "key", "stage", "identities"];
        let has_variable = |key: &str| self.variable(&format!("tls.{key}")).is_some();
        self.sections.contains_key("tls") || keys.into_iter().any(has_variable)
    }

    fn variable(&self, key: &str) -> Option<&str> {
        let text = self.environment.get(&self.name_of(key))?.trim();
        // An empty variable counts as unset, because deployment templates produce those.
        (!text.is_empty()).then_some(text)
    }

    /// Returns the name of the environment variable for `key`.
    fn name_of(&self, key: &str) -> String {
        format!("{}{}", self.prefix, key.replace(['.', '-'], "_").to_ascii_uppercase())
    }

    fn error_at(&self, line: usize, key: &str, reason: &'static str) -> ConfigError {
        let key = key.chars().take(KEY_CHARS_MAX).collect();
        ConfigError::Setting { path: self.path.clone(), line, key, reason }
    }

    fn add_table(&mut self, section: &str, table: Vec<(String, Value)>) {
        for (key, value) in table {
            let line = self.settings.len();
            let key = format!("{section}{key}");
            match value {
                Value::Table(inner) if is_section(section, &key) => {
                    self.add_table(&format!("{key}."), inner);
                    self.sections.insert(key, line);
                }
                value => self.add(key, line, value),
            }
        }
    }
}

/// The output leaves out the values, which may be secret.
impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.settings.keys()).finish()
    }
}

/// Returns whether a table is a section of separate settings. Other tables, such as `peers`, are a
/// single value.
pub(super) fn is_section(parent: &str, key: &str) -> bool {
    ["backup", "parts", "tls"].contains(&key) || parent == "parts."
}

const REQUIRED_FOR_TLS: [&str; 4] = ["tls.domain", "tls.authorities", "tls.certificate", "tls.key"];

/// Errors truncate a key to this length.
const KEY_CHARS_MAX: usize = 40;

/// An operator who sets one of these relies on a guard that it does not give.
pub(super) const REMOVED_KEYS: [&str; 5] =
    ["accept_lost_records", "bootstrap", "creates_directory", "founders", "main_part"];
