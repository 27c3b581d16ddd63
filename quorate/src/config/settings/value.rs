//! The values of settings, as people write them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use bytesize::ByteSize;
use quorate_core::NodeId;
use quorate_core::settings::parse_duration;
use toml::de::DeValue;

use crate::ClusterId;

/// A value of the file, or of the environment.
pub(super) enum Value {
    Text(String),
    Number(u64),
    Flag(bool),
    List(Vec<Self>),
    Table(Vec<(String, Self)>),
    /// The text of a variable or from serde, which may stand for any type.
    Variable(String),
    /// A negative number, a fraction or a date. No setting has one.
    Other,
}

/// The error says what was expected.
type Converted<T> = Result<T, &'static str>;

impl Value {
    /// Copies a value of TOML. The parser limits its depth.
    pub(super) fn of(value: &DeValue<'_>) -> Self {
        match value {
            DeValue::String(text) => Self::Text(text.to_string()),
            DeValue::Integer(number) => u64::from_str_radix(number.as_str(), number.radix())
                .map_or(Self::Other, Self::Number),
            DeValue::Boolean(flag) => Self::Flag(*flag),
            DeValue::Array(items) => {
                Self::List(items.iter().map(|item| Self::of(item.get_ref())).collect())
            }
            DeValue::Table(table) => {
                let pairs = table.iter();
                Self::Table(
                    pairs
                        .map(|(key, it)| (key.get_ref().to_string(), Self::of(it.get_ref())))
                        .collect(),
                )
            }
            DeValue::Float(_) | DeValue::Datetime(_) => Self::Other,
        }
    }

    pub(super) fn text(self) -> Converted<String> {
        match self {
            Self::Text(text) | Self::Variable(text) if !text.trim().is_empty() => Ok(text),
            _ => Err("expected a text in quotes that is not empty"),
        }
    }

    pub(super) fn path(self) -> Converted<PathBuf> {
        self.text().map(PathBuf::from)
    }

    pub(super) fn texts(self) -> Converted<Vec<String>> {
        self.items()?.into_iter().map(Self::text).collect()
    }

    pub(super) fn flag(self) -> Converted<bool> {
        match self {
            Self::Flag(flag) => Ok(flag),
            Self::Variable(text) if text.eq_ignore_ascii_case("true") || text == "1" => Ok(true),
            Self::Variable(text) if text.eq_ignore_ascii_case("false") || text == "0" => Ok(false),
            _ => Err("expected true or false"),
        }
    }

    /// The hosted handles take words for this setting, so people try one here too.
    pub(super) fn cluster_name(self) -> Converted<u64> {
        self.number().or(Err(
            "expected a whole number, and no word; or leave it out, because each cluster has a \
             random identity",
        ))
    }

    pub(super) fn number(self) -> Converted<u64> {
        let number = match self {
            Self::Number(number) => Some(number),
            Self::Variable(text) => text.parse().ok(),
            _ => None,
        };
        number.ok_or("expected a whole number that is not negative")
    }

    /// An identity is a text, because the numbers of TOML have only 63 bits.
    pub(super) fn identity(self) -> Converted<ClusterId> {
        let identity = self.text().ok().and_then(|text| text.parse().ok());
        identity
            .filter(|identity| *identity != ClusterId(0))
            .ok_or("expected the identity of a cluster in quotes, such as \"0x6f3a1c9be2d04471\"")
    }

    pub(super) fn count(self) -> Converted<usize> {
        let count = self.number().ok().and_then(|number| usize::try_from(number).ok());
        count.filter(|count| *count > 0).ok_or("expected a whole number above 0")
    }

    pub(super) fn duration(self) -> Converted<Duration> {
        let duration = self.text().ok().and_then(|text| parse_duration(&text));
        let duration = duration.filter(|it| !it.is_zero() && *it <= DURATION_MAX);
        duration
            .ok_or("expected a time with its unit, such as \"150ms\" or \"10s\", up to ten years")
    }

    /// Reads a table with `start` and `end`, or only the start, which is then half of the end.
    pub(super) fn durations(self) -> Converted<Range<Duration>> {
        let Self::Table(mut bounds) = self else {
            let shortest = self.duration()?;
            return Ok(shortest..2 * shortest);
        };

        bounds.sort_by(|a, b| a.0.cmp(&b.0));
        match <[_; 2]>::try_from(bounds) {
            Ok([(first, end), (second, start)]) if first == "end" && second == "start" => {
                Ok(start.duration()?..end.duration()?)
            }
            _ => Err("expected a time with its unit, or a table with the times `start` and `end`"),
        }
    }

    pub(super) fn bytes(self) -> Converted<usize> {
        let bytes = match self {
            Self::Number(bytes) => Some(bytes),
            other => other.text().ok().and_then(|text| Some(text.parse::<ByteSize>().ok()?.0)),
        };
        let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
        bytes.filter(|bytes| *bytes > 0).ok_or("expected a size, such as \"64 KiB\" or 65536")
    }

    pub(super) fn node(self) -> Converted<NodeId> {
        match self {
            Self::Number(number) => Ok(NodeId(number)),
            Self::Text(text) | Self::Variable(text) => parse_node(&text).ok_or(NO_NODE),
            _ => Err(NO_NODE),
        }
    }

    pub(super) fn nodes(self) -> Converted<BTreeSet<NodeId>> {
        self.items()?.into_iter().map(Self::node).collect()
    }

    pub(super) fn peers(self) -> Converted<BTreeMap<NodeId, String>> {
        let pairs = match self {
            Self::Table(pairs) => pairs,
            Self::Variable(text) => {
                let pair = |item: &str| {
                    let (node, address) = item.split_once('=').ok_or(NO_PEERS)?;
                    Ok((node.to_owned(), Self::Variable(address.trim().to_owned())))
                };
                text.split(',').map(pair).collect::<Converted<_>>()?
            }
            _ => return Err(NO_PEERS),
        };
        let mut peers = BTreeMap::new();
        for (node, address) in pairs {
            let node = parse_node(&node).ok_or(NO_PEERS)?;
            if peers.insert(node, address.text().map_err(|_| NO_PEERS)?).is_some() {
                return Err("a node occurs twice");
            }
        }
        Ok(peers)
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

/// Reads `3`, or `n3` as the status prints it.
fn parse_node(text: &str) -> Option<NodeId> {
    let text = text.trim();
    text.strip_prefix('n').unwrap_or(text).parse().ok().map(NodeId)
}

const NO_NODE: &str = "expected the number of a node, such as 1";

const NO_PEERS: &str = "expected only numbers of nodes with their addresses, such as \
                        1 = \"db-1:7100\"; other settings must stand above the section";

/// Longer times would overflow a clock.
const DURATION_MAX: Duration = Duration::from_secs(10 * 366 * 24 * 3600);
