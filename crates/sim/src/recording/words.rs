//! The texts for events in a picture, and their escaping.

use std::fmt::{self, Display, Write as _};

use quorate_core::Instant;

use super::layout::{Layout, Owner, owner};
use super::{Event, Kind};

/// Returns names for ids.
pub(super) struct Words<'a> {
    layout: &'a Layout<'a>,
}

impl<'a> Words<'a> {
    pub(super) const fn new(layout: &'a Layout<'a>) -> Self {
        Self { layout }
    }

    /// Returns the name of a node or client.
    pub(super) fn name(&self, owner: Owner) -> String {
        let lane = self.layout.lanes.iter().find(|lane| lane.owner == owner);
        match (lane, owner) {
            (Some(lane), _) => lane.name.clone(),
            (None, Owner::Node(id)) => format!("n{id}"),
            (None, Owner::Client(process)) => format!("c{process}"),
        }
    }

    /// Returns the name of the node or client of an event.
    pub(super) fn place(&self, event: &Event) -> String {
        owner(event).map_or_else(|| "world".to_owned(), |owner| self.name(owner))
    }

    /// Returns the kind of the event with its ids, such as `recv #17 from n1`.
    pub(super) fn verb(&self, kind: &Kind) -> String {
        let name = kind.name();
        match kind {
            Kind::Send { id, to, .. } => format!("{name} #{id} to {}", self.node(*to)),
            Kind::Recv { id, from, .. } => format!("{name} #{id} from {}", self.node(*from)),
            Kind::Lost { id, to, why, .. } => {
                format!("{name} #{id} to {} ({why})", self.node(*to))
            }
            Kind::Persist { id, .. }
            | Kind::Durable { id, .. }
            | Kind::Fetch { id, .. }
            | Kind::Fetched { id, .. }
            | Kind::Fault { id, .. } => format!("{name} #{id}"),
            Kind::Invoke { op, .. }
            | Kind::Ok { op, .. }
            | Kind::Fail { op, .. }
            | Kind::Info { op, .. } => format!("{name} #{op}"),
            _ => name.to_owned(),
        }
    }

    /// Returns a short form for the text column, such as `<- n1`, with arrows.
    pub(super) fn short_verb(&self, kind: &Kind) -> String {
        match kind {
            Kind::Send { to, .. } => format!("\u{2192} {}", self.node(*to)),
            Kind::Recv { from, .. } => format!("\u{2190} {}", self.node(*from)),
            Kind::Lost { to, why, .. } => format!("\u{2717} {} {why}", self.node(*to)),
            Kind::Fault { family, .. } => family.clone(),
            other => self.verb(other),
        }
    }

    /// Returns a line for the event, such as `2ms n2 recv #17 from n1: Append: entry 4`.
    pub(super) fn sentence(&self, event: &Event) -> String {
        let at = Instant::from_nanos(event.at);
        format!("{at} {} {}", self.place(event), self.deed(event))
    }

    /// Returns this line without the time and the node.
    pub(super) fn deed(&self, event: &Event) -> String {
        let mut deed = self.verb(&event.kind);
        for part in [head(&event.kind).as_deref(), Some(event.kind.text())].into_iter().flatten() {
            if !part.is_empty() {
                let _ = write!(deed, ": {part}");
            }
        }
        deed
    }

    pub(super) fn node(&self, id: u64) -> String {
        self.name(Owner::Node(id))
    }
}

/// Returns the first part of the text of an event: a class, a role or a law.
pub(super) fn head(kind: &Kind) -> Option<String> {
    match kind {
        Kind::Send { class, .. } | Kind::Recv { class, .. } | Kind::Lost { class, .. } => {
            Some(class.clone())
        }
        Kind::Badge { role, number } => Some(format!("{role} {number}")),
        Kind::Fault { family, .. } => Some(family.clone()),
        Kind::Violation { law, .. } => Some(law.clone()),
        _ => None,
    }
}

/// Escapes markup in a text, and replaces invisible characters.
pub(super) struct Escaped<'a>(pub(super) &'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|char| match char {
            '&' => f.write_str("&amp;"),
            '<' => f.write_str("&lt;"),
            '>' => f.write_str("&gt;"),
            '"' => f.write_str("&quot;"),
            '\'' => f.write_str("&#39;"),
            char => f.write_char(visible(char)),
        })
    }
}

/// The beginning of a text, with a limited number of characters.
pub(super) struct Short<'a>(pub(super) &'a str, pub(super) usize);

impl Display for Short<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(text, max) = *self;
        match text.char_indices().nth(max) {
            None => Escaped(text).fmt(f),
            Some(_) => {
                let end = text.char_indices().nth(max - 1).map_or(0, |(at, _)| at);
                write!(f, "{}\u{2026}", Escaped(&text[..end]))
            }
        }
    }
}

/// Returns the character, or a symbol for it if XML or a single line cannot contain it.
pub(super) fn visible(char: char) -> char {
    match char {
        '\0'..='\x1f' => char::from_u32(0x2400 + u32::from(char)).unwrap_or(UNKNOWN),
        '\x7f' => '\u{2421}',
        // Control characters, line ends, characters that change the text direction, and
        // noncharacters.
        '\u{80}'..='\u{9f}'
        | '\u{200e}'
        | '\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2066}'..='\u{2069}'
        | '\u{fffe}'
        | '\u{ffff}' => UNKNOWN,
        char => char,
    }
}

const UNKNOWN: char = char::REPLACEMENT_CHARACTER;
