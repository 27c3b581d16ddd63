//! The untyped value of a setting, and its conversions to durations, sizes, node ids and so on.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use quorate_core::NodeId;
#[cfg(feature = "toml")]
use quorate_core::settings::parse_duration;

use crate::server::config::{PLACEHOLDER, REPLICAS_MAX};

/// A value of the file, or of the environment.
#[doc(hidden)]
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "`quorate` writes each kind through serde")]
pub enum Value {
    Text(String),
    Number(u64),
    Flag(bool),
    /// Only the written form of a field has this kind.
    Time(Duration),
    List(Vec<Self>),
    Table(Vec<(String, Self)>),
    /// Text from an environment variable or from serde, which is parsed as the requested type.
    Variable(String),
    /// A negative number, a fraction or a date. No setting has one.
    Other,
}

/// The error says what was expected.
type Converted<T> = Result<T, &'static str>;

#[doc(hidden)]
impl Value {
    pub fn text(self) -> Converted<String> {
        match self {
            Self::Text(text) | Self::Variable(text) if !text.trim().is_empty() => Ok(text),
            _ => Err("expected a non-empty string in quotes"),
        }
    }

    pub fn path(self) -> Converted<PathBuf> {
        let path = PathBuf::from(self.text()?);
        if path.starts_with("~") || path.to_string_lossy().starts_with('$') {
            return Err("only a shell expands `~` and `$`: write the whole path");
        }
        Ok(path)
    }

    /// Reads a text, or a number as its digits.
    pub fn name(self) -> Converted<String> {
        match self {
            Self::Number(number) => Ok(number.to_string()),
            other => other.text(),
        }
    }

    pub fn texts(self) -> Converted<Vec<String>> {
        self.items()?.into_iter().map(Self::text).collect()
    }

    pub fn flag(self) -> Converted<bool> {
        match self {
            Self::Flag(flag) => Ok(flag),
            Self::Variable(text) if text.eq_ignore_ascii_case("true") || text == "1" => Ok(true),
            Self::Variable(text) if text.eq_ignore_ascii_case("false") || text == "0" => Ok(false),
            _ => Err("expected true or false"),
        }
    }

    pub fn number(self) -> Converted<u64> {
        let number = match self {
            Self::Number(number) => Some(number),
            Self::Variable(text) => text.parse().ok(),
            _ => None,
        };
        number.ok_or("expected a whole number that is not negative")
    }

    pub fn count(self) -> Converted<usize> {
        let count = self.number().ok().and_then(|number| usize::try_from(number).ok());
        count.filter(|count| *count > 0).ok_or("expected a whole number above 0")
    }

    pub fn duration(self) -> Converted<Duration> {
        let duration = match self {
            Self::Time(duration) => Some(duration),
            other => other.text().ok().and_then(|text| parse_duration(&text)),
        };
        let duration = duration.filter(|duration| !duration.is_zero() && *duration <= DURATION_MAX);
        duration
            .ok_or("expected a time with its unit, such as \"150ms\", above 0 and up to ten years")
    }

    /// Reads a range: either a table with `start` and `end`, or one duration `d`, meaning
    /// `d..2 * d`.
    pub fn durations(self) -> Converted<Range<Duration>> {
        let Self::Table(mut bounds) = self else {
            let shortest = self.duration()?;
            return Ok(shortest..2 * shortest);
        };

        // In alphabetical order, `end` comes before `start`.
        bounds.sort_by(|a, b| a.0.cmp(&b.0));
        match <[_; 2]>::try_from(bounds) {
            Ok([(first, end), (second, start)]) if first == "end" && second == "start" => {
                Ok(start.duration()?..end.duration()?)
            }
            _ => Err("expected a time with its unit, or a table with the times `start` and `end`"),
        }
    }

    pub fn bytes(self) -> Converted<usize> {
        let bytes = match self {
            Self::Number(bytes) => Some(bytes),
            other => other.text().ok().and_then(|text| parse_bytes(&text)),
        };
        let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
        bytes
            .filter(|bytes| *bytes > 0)
            .ok_or("expected a size above 0, such as \"64 KiB\" or 65536")
    }

    pub fn node(self) -> Converted<NodeId> {
        match self {
            Self::Number(number) => Ok(NodeId(number)),
            Self::Text(text) | Self::Variable(text) => text.parse().map_err(|_| NO_NODE),
            _ => Err(NO_NODE),
        }
    }

    /// Reads a node, or a host name that ends in one, such as `shop-2` or `shop-2.internal`.
    pub fn node_or_host_name(self) -> Converted<NodeId> {
        let (Self::Text(name) | Self::Variable(name)) = &self else { return self.node() };
        let label = name.split('.').next().unwrap_or_default();
        match label.rsplit_once('-').filter(|(stem, _)| stem.contains(char::is_alphabetic)) {
            Some((_, number)) => number.parse().map(NodeId).map_err(|_| NO_NODE),
            None => self.node(),
        }
    }

    pub fn template(self) -> Converted<String> {
        let template = self.text().ok().filter(|text| text.contains(PLACEHOLDER));
        template.ok_or("expected an address with {n} for the id, such as \"db-{n}.db:7100\"")
    }

    pub fn replicas(self) -> Converted<u64> {
        let number = self.number().ok().filter(|number| (1..=REPLICAS_MAX).contains(number));
        number.ok_or("expected a number of hosts from 1 to 240")
    }

    pub fn nodes(self) -> Converted<BTreeSet<NodeId>> {
        self.items()?.into_iter().map(Self::node).collect()
    }

    pub fn peers(self) -> Converted<BTreeMap<NodeId, String>> {
        let mut peers = BTreeMap::new();
        for (node, address) in self.pairs().ok_or(NO_PEERS)? {
            let node = node.parse::<NodeId>().map_err(|_| NO_PEERS)?;
            if peers.insert(node, address.text().map_err(|_| NO_PEERS)?).is_some() {
                return Err("a node occurs twice");
            }
        }
        Ok(peers)
    }

    /// Reads a table, or a variable such as `a=1,b=2`.
    pub(super) fn pairs(self) -> Option<Vec<(String, Self)>> {
        let pair = |item: &str| {
            let (key, value) = item.split_once('=')?;
            Some((key.trim().to_owned(), Self::Variable(value.trim().to_owned())))
        };
        match self {
            Self::Table(pairs) => Some(pairs),
            Self::Variable(text) => text.split(',').map(pair).collect(),
            _ => None,
        }
    }

    fn items(self) -> Converted<Vec<Self>> {
        match self {
            Self::List(items) => Ok(items),
            Self::Variable(text) => {
                let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
                Ok(items.map(|item| Self::Variable(item.to_owned())).collect())
            }
            _ => Err("expected a list in brackets"),
        }
    }
}

/// The type of a field that has a setting.
#[doc(hidden)]
pub trait ToValue {
    /// Returns the written form, or `None` if the key is left out.
    fn to_value(&self) -> Option<Value>;
}

macro_rules! written_as {
    ($($(#[$attribute:meta])* $type:ty: |$it:ident| $value:expr;)*) => {$(
        $(#[$attribute])*
        impl ToValue for $type {
            fn to_value(&self) -> Option<Value> {
                let $it = self;
                Some($value)
            }
        }
    )*};
}

written_as! {
    bool: |it| Value::Flag(*it);
    u64: |it| Value::Number(*it);
    usize: |it| Value::Number(*it as u64);
    NodeId: |it| Value::Number(it.0);
    Duration: |it| Value::Time(*it);
    String: |it| Value::Text(it.clone());
    SocketAddr: |it| Value::Text(it.to_string());
    crate::ClusterId: |it| Value::Text(it.to_string());
    PathBuf: |it| it.to_str().map_or(Value::Other, |text| Value::Text(text.to_owned()));
    Vec<String>: |it| Value::List(it.iter().filter_map(ToValue::to_value).collect());
    BTreeSet<NodeId>: |it| Value::List(it.iter().filter_map(ToValue::to_value).collect());
    BTreeMap<NodeId, String>: |it| table_of(it.iter().map(|(node, address)| (node.0, address)));
    BTreeMap<String, String>: |it| table_of(it);
    Range<Duration>: |it| table_of([("start", &it.start), ("end", &it.end)]);
    #[cfg(feature = "tls")]
    crate::TlsStage: |it| Value::Text(format!("{it:?}").to_lowercase());
}

impl<T: ToValue> ToValue for Option<T> {
    fn to_value(&self) -> Option<Value> {
        self.as_ref()?.to_value()
    }
}

fn table_of<'a, T: ToValue + 'a>(rows: impl IntoIterator<Item = (impl ToString, &'a T)>) -> Value {
    let rows = rows.into_iter().filter_map(|(key, it)| Some((key.to_string(), it.to_value()?)));
    Value::Table(rows.collect())
}

/// A stub that lets callers compile without the feature `toml`, when there are no values to parse.
#[cfg(not(feature = "toml"))]
const fn parse_duration(_: &str) -> Option<Duration> {
    None
}

#[cfg(not(feature = "toml"))]
const fn parse_bytes(_: &str) -> Option<u64> {
    None
}

#[cfg(feature = "toml")]
fn parse_bytes(text: &str) -> Option<u64> {
    Some(text.parse::<bytesize::ByteSize>().ok()?.0)
}

const NO_NODE: &str = "expected the number of a node, such as 1";

const NO_PEERS: &str = "expected only numbers of nodes with their addresses, such as \
                        1 = \"db-1:7100\"; other settings must stand above the section";

/// Longer times would overflow a clock.
const DURATION_MAX: Duration = Duration::from_secs(10 * 366 * 24 * 3600);
