//! Looks settings up in the environment and in a file, and reports errors with their location.
//!
//! Reading a setting *takes* it out of the reader. Several layers can thus each read their own
//! keys, and `check_rest` finally reports whatever is left as unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use super::{ConfigError, Value};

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
    /// The keys that were looked up, whether or not they were set.
    pub(super) known_keys: BTreeSet<&'static str>,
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

    /// Takes the setting `key`. A variable has priority over the file. The error of `convert` says
    /// what was expected. It never quotes the value, which may be a secret.
    pub fn take<T>(
        &mut self,
        key: &'static str,
        convert: impl FnOnce(Value) -> Result<T, &'static str>,
    ) -> Result<Option<T>, ConfigError> {
        self.known_keys.insert(key);
        let in_file = self.settings.remove(key);
        if let Some(text) = self.variable(key) {
            let converted = convert(Value::Variable(text.to_owned()));
            let name = self.name_of(key);
            return converted.map(Some).map_err(|reason| ConfigError::Variable { name, reason });
        }
        let Some(Setting { line, value }) = in_file else { return Ok(None) };
        convert(value).map(Some).map_err(|reason| self.error_at(line, key, reason))
    }

    /// Replaces the default in `field` by the setting `key`, if there is one.
    pub fn set<T>(
        &mut self,
        key: &'static str,
        field: &mut T,
        convert: impl FnOnce(Value) -> Result<T, &'static str>,
    ) -> Result<(), ConfigError> {
        if let Some(value) = self.take(key, convert)? {
            *field = value;
        }
        Ok(())
    }

    /// Takes a path. A relative path in the file is resolved against the file's directory.
    pub fn take_path(&mut self, key: &'static str) -> Result<Option<PathBuf>, ConfigError> {
        let is_in_file = self.variable(key).is_none();
        let Some(path) = self.take(key, Value::path)? else { return Ok(None) };
        match self.path.parent() {
            Some(directory) if is_in_file => Ok(Some(directory.join(path))),
            _ => Ok(Some(path)),
        }
    }

    /// Unwraps a value from `take`, or reports the setting `key` as missing.
    pub fn require<T>(&self, key: &'static str, value: Option<T>) -> Result<T, ConfigError> {
        value.ok_or_else(|| ConfigError::Missing {
            path: self.path.clone(),
            key,
            variable: self.name_of(key),
        })
    }

    /// Fails if any setting has not been taken, and reports the first one as unknown.
    pub fn check_rest(&self) -> Result<(), ConfigError> {
        if let Some((key, setting)) = self.settings.iter().min_by_key(|(_, setting)| setting.line) {
            return Err(self.error_at(setting.line, key, "the key is unknown"));
        }
        #[cfg(feature = "toml")]
        self.check_variables()?;
        Ok(())
    }

    /// Returns the settings that have not been taken.
    #[must_use]
    pub fn to_table(&self) -> Vec<(String, Value)> {
        self.settings.iter().map(|(key, setting)| (key.clone(), setting.value.clone())).collect()
    }

    /// Fails if the settings mention TLS. A build without TLS calls this, because
    /// ignoring the settings would silently leave the connections unprotected.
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

    pub(super) fn mentions_tls(&self) -> bool {
        let keys = [
            "tls.domain",
            "tls.authorities",
            "tls.certificate",
            "tls.key",
            "tls.stage",
            "tls.identities",
            "tls.revocations",
        ];
        self.sections.contains_key("tls") || keys.iter().any(|key| self.variable(key).is_some())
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
    key == "tls" || key == "parts" || parent == "parts."
}

/// Errors truncate a key to this length.
const KEY_CHARS_MAX: usize = 40;
