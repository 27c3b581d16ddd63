//! Finds each setting in the environment or in the file, and knows where it came from.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use toml::de::{DeTable, DeValue};

use super::value::Value;
use crate::config::ConfigError;

/// The settings that have not been taken yet.
pub(super) struct Reader {
    path: PathBuf,
    /// The settings of the file. Those of the section `tls` have keys such as `tls.key`.
    settings: BTreeMap<String, Setting>,
    /// The line of the section `tls`.
    tls_line: Option<usize>,
    /// The beginning of the names of the variables.
    prefix: String,
    environment: BTreeMap<String, String>,
}

struct Setting {
    line: usize,
    value: Value,
}

/// Converts a value, or says what was expected. It never quotes the value, which may be a secret.
pub(super) trait Convert<T>: FnOnce(Value) -> Result<T, &'static str> {}

impl<T, F: FnOnce(Value) -> Result<T, &'static str>> Convert<T> for F {}

impl Reader {
    pub(super) fn open(
        path: &Path,
        prefix: &str,
        environment: BTreeMap<String, String>,
    ) -> Result<Self, ConfigError> {
        let text = read_text(path)
            .map_err(|source| ConfigError::File { path: path.to_owned(), source })?;
        let line_starts: Vec<usize> = text.match_indices('\n').map(|(at, _)| at + 1).collect();
        let line_of = |offset: usize| 1 + line_starts.partition_point(|start| *start <= offset);
        let table = DeTable::parse(&text).map_err(|error| ConfigError::Syntax {
            path: path.to_owned(),
            line: line_of(error.span().map_or(0, |span| span.start)),
            reason: error.message().to_owned(),
        })?;
        let mut settings = BTreeMap::new();
        let mut tls_line = None;
        for (key, value) in table.get_ref() {
            let line = line_of(key.span().start);
            match value.get_ref() {
                DeValue::Table(section) if key.get_ref() == "tls" => {
                    tls_line = Some(line);
                    for (key, value) in section {
                        let line = line_of(key.span().start);
                        let setting = Setting { line, value: Value::of(value.get_ref()) };
                        settings.insert(format!("tls.{}", key.get_ref()), setting);
                    }
                }
                value => {
                    let setting = Setting { line, value: Value::of(value) };
                    settings.insert(key.get_ref().to_string(), setting);
                }
            }
        }
        Ok(Self {
            path: path.to_owned(),
            settings,
            tls_line,
            prefix: prefix.to_owned(),
            environment,
        })
    }

    /// Makes a reader without a file and an environment. Positions in `table` stand for lines.
    #[cfg(feature = "serde")]
    pub(super) fn of_table(table: Vec<(String, Value)>) -> Self {
        let mut settings = BTreeMap::new();
        let mut tls_line = None;
        for (line, (key, value)) in table.into_iter().enumerate() {
            match value {
                Value::Table(section) if key == "tls" => {
                    tls_line = Some(line);
                    for (key, value) in section {
                        settings.insert(format!("tls.{key}"), Setting { line, value });
                    }
                }
                value => {
                    settings.insert(key, Setting { line, value });
                }
            }
        }

        Self {
            path: PathBuf::new(),
            settings,
            tls_line,
            prefix: String::new(),
            environment: BTreeMap::new(),
        }
    }

    /// Takes the setting `key`. A variable has priority over the file.
    pub(super) fn take<T>(
        &mut self,
        key: &'static str,
        convert: impl Convert<T>,
    ) -> Result<Option<T>, ConfigError> {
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
    pub(super) fn set<T>(
        &mut self,
        key: &'static str,
        field: &mut T,
        convert: impl Convert<T>,
    ) -> Result<(), ConfigError> {
        if let Some(value) = self.take(key, convert)? {
            *field = value;
        }
        Ok(())
    }

    pub(super) fn take_path(&mut self, key: &'static str) -> Result<Option<PathBuf>, ConfigError> {
        let is_in_file = self.variable(key).is_none();
        let Some(path) = self.take(key, Value::path)? else { return Ok(None) };
        match self.path.parent() {
            Some(directory) if is_in_file => Ok(Some(directory.join(path))),
            _ => Ok(Some(path)),
        }
    }

    pub(super) fn require<T>(&self, key: &'static str, value: Option<T>) -> Result<T, ConfigError> {
        value.ok_or_else(|| ConfigError::Missing {
            path: self.path.clone(),
            key,
            variable: self.name_of(key),
        })
    }

    /// Fails for the first setting that nobody has taken.
    pub(super) fn check_rest(&self) -> Result<(), ConfigError> {
        // Ignoring these settings would leave the connections unprotected.
        if !cfg!(feature = "tls") && self.mentions_tls() {
            let reason = "this program was built without the feature `tls` of quorate";
            return Err(match self.tls_line {
                Some(line) => self.error_at(line, "tls", reason),
                None => ConfigError::Variable { name: self.name_of("tls.*"), reason },
            });
        }
        match self.settings.iter().min_by_key(|(_, setting)| setting.line) {
            Some((key, setting)) => Err(self.error_at(setting.line, key, "the key is unknown")),
            None => Ok(()),
        }
    }

    pub(super) fn mentions_tls(&self) -> bool {
        let keys = ["tls.domain", "tls.authorities", "tls.certificate", "tls.key", "tls.stage"];
        self.tls_line.is_some() || keys.iter().any(|key| self.variable(key).is_some())
    }

    fn variable(&self, key: &str) -> Option<&str> {
        let text = self.environment.get(&self.name_of(key))?.trim();
        // A template leaves a variable empty if it has no value. But no founders are a choice.
        (!text.is_empty() || key == "founders").then_some(text)
    }

    fn name_of(&self, key: &str) -> String {
        format!("{}{}", self.prefix, key.replace('.', "_").to_ascii_uppercase())
    }

    fn error_at(&self, line: usize, key: &str, reason: &'static str) -> ConfigError {
        let key = key.chars().take(KEY_CHARS_MAX).collect();
        ConfigError::Setting { path: self.path.clone(), line, key, reason }
    }
}

/// Reads UTF-8, or UTF-16 with a byte-order mark, as Windows PowerShell writes it.
fn read_text(path: &Path) -> io::Result<String> {
    let invalid = |reason| io::Error::new(io::ErrorKind::InvalidData, reason);
    let mut bytes = Vec::new();
    if File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(invalid("it has more than 1 MiB"));
    }
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.chunks_exact(2).map(|it| unit([it[0], it[1]])).collect();
        String::from_utf16(&units).ok()
    };
    let text = match bytes.first_chunk() {
        Some([0xff, 0xfe]) => utf16(u16::from_le_bytes),
        Some([0xfe, 0xff]) => utf16(u16::from_be_bytes),
        _ => str::from_utf8(&bytes).ok().map(str::to_owned),
    };
    let text = text.ok_or_else(|| invalid("save it as UTF-8"))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The length of the longest unknown key that an error repeats.
const KEY_CHARS_MAX: usize = 40;
