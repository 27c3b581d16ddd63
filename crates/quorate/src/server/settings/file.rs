//! Parses a TOML file into a `Reader`, and keeps the line number of each setting for error
//! messages.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use toml::de::{DeTable, DeValue};

use super::reader::is_section;
use super::{ConfigError, Reader, Value};

#[doc(hidden)]
impl Reader {
    /// Reads the file, and the variables of this process whose names begin with `prefix`.
    pub fn open(path: &Path, prefix: &str) -> Result<Self, ConfigError> {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let environment = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        Self::open_in(path, prefix, environment.collect())
    }

    /// Like `open`, with the given variables.
    pub fn open_in(
        path: &Path,
        prefix: &str,
        mut environment: BTreeMap<String, String>,
    ) -> Result<Self, ConfigError> {
        let text = read_text(path)
            .map_err(|source| ConfigError::File { path: path.to_owned(), source })?;

        let line_starts: Vec<usize> = text.match_indices('\n').map(|(at, _)| at + 1).collect();
        let line_of = |offset: usize| 1 + line_starts.partition_point(|start| *start <= offset);
        let table = DeTable::parse(&text).map_err(|error| {
            let line = line_of(error.span().map_or(0, |span| span.start));
            let content = text.lines().nth(line - 1).unwrap_or_default();
            let reason = explain(error.message(), content);
            ConfigError::Syntax { path: path.to_owned(), line, reason }
        })?;

        environment.retain(|name, _| name.starts_with(prefix));
        let mut reader = Self {
            path: path.to_owned(),
            prefix: prefix.to_owned(),
            environment,
            ..Self::default()
        };
        reader.add_toml("", table.get_ref(), &line_of);
        Ok(reader)
    }

    /// Adds the entries of `table`, with `section` as the prefix of their keys.
    fn add_toml(&mut self, section: &str, table: &DeTable<'_>, line_of: &dyn Fn(usize) -> usize) {
        for (key, value) in table {
            let line = line_of(key.span().start);
            let key = format!("{section}{}", key.get_ref());
            match value.get_ref() {
                DeValue::Table(inner) if is_section(section, &key) => {
                    self.add_toml(&format!("{key}."), inner, line_of);
                    self.sections.insert(key, line);
                }
                value => self.add(key, line, Value::of(value)),
            }
        }
    }
}

impl Value {
    /// Converts a TOML value. The recursion is bounded, because the parser limits the nesting.
    fn of(value: &DeValue<'_>) -> Self {
        match value {
            DeValue::String(text) => Self::Text(text.to_string()),
            DeValue::Integer(number) => u64::from_str_radix(number.as_str(), number.radix())
                .map_or(Self::Other, Self::Number),
            DeValue::Boolean(flag) => Self::Flag(*flag),
            DeValue::Array(items) => {
                Self::List(items.iter().map(|item| Self::of(item.get_ref())).collect())
            }
            DeValue::Table(table) => {
                let mut pairs = Vec::new();
                for (key, value) in table {
                    pairs.push((key.get_ref().to_string(), Self::of(value.get_ref())));
                }
                Self::Table(pairs)
            }
            DeValue::Float(_) | DeValue::Datetime(_) => Self::Other,
        }
    }
}

/// Reads UTF-8, or UTF-16 with a byte-order mark, as Windows PowerShell writes it.
fn read_text(path: &Path) -> io::Result<String> {
    let invalid = |reason| io::Error::new(io::ErrorKind::InvalidData, reason);
    let mut bytes = Vec::new();
    let length = File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if length as u64 > FILE_BYTES_MAX {
        return Err(invalid("it has more than 1 MiB"));
    }

    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        return Err(invalid("it is cut off, or has another encoding; save it as UTF-8"));
    }
    Ok(text.into_owned())
}

/// Returns the reason of a syntax error in `line`. An editor does not show a wrong encoding, so
/// the parser's reason alone would be a riddle.
fn explain(reason: &str, line: &str) -> String {
    if line.contains(['\0', '\u{feff}']) {
        format!("{reason}; the line has a byte-order mark or UTF-16: save the whole file as UTF-8")
    } else if line.is_ascii() {
        reason.to_owned()
    } else {
        format!("{reason}; check the characters outside of ASCII, and the encoding of the line")
    }
}

const FILE_BYTES_MAX: u64 = 1 << 20;
