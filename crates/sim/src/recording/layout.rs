//! Computes the positions in a picture: lanes from left to right, and rows from top to bottom.
//!
//! Each event has a row. Roles, pauses, operations and faults extend from one position to another.
//! Positions count half rows, so both the middle of a row and the line between two rows are
//! integers:
//!
//! ```text
//! 0 ----------------
//! 1  the first event
//! 2 ----------------
//! 3  the second
//! 4 ----------------
//! ```

mod messages;
mod spans;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub(super) use self::messages::{Arrow, Route};
pub(super) use self::spans::{Bar, FaultBand, Outcome, Span, State};
use super::{Event, Kind, Recording};

/// A vertical position, in half rows.
pub(super) type Half = usize;

/// The drawn events and their positions.
pub(super) struct Layout<'a> {
    pub(super) lanes: Vec<Column<'a>>,
    pub(super) rows: Vec<Row<'a>>,
    /// The numbers of events that are left out before and after the rows.
    pub(super) skipped: (usize, usize),
    pub(super) arrows: Vec<Arrow<'a>>,
    pub(super) spans: Vec<Span<'a>>,
    pub(super) bars: Vec<Bar<'a>>,
    pub(super) faults: Vec<FaultBand<'a>>,
    /// Classes of messages and roles, each with a color, in order of first appearance.
    pub(super) classes: Palette<'a>,
    pub(super) roles: Palette<'a>,
}

/// A lane.
pub(super) struct Column<'a> {
    pub(super) name: String,
    pub(super) owner: Owner,
    /// The name in the header of the lane, if it has one.
    pub(super) full_name: Option<&'a str>,
}

/// The owner of a lane.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Owner {
    Node(u64),
    Client(u64),
}

/// An event that is drawn.
pub(super) struct Row<'a> {
    pub(super) event: &'a Event,
    /// The index of the lane. `None` for events that concern the whole world.
    pub(super) lane: Option<usize>,
}

/// All events in order, and the range of those that are drawn.
pub(super) struct Window<'a> {
    pub(super) events: Vec<&'a Event>,
    pub(super) range: Range<usize>,
    places: BTreeMap<Owner, usize>,
}

impl<'a> Layout<'a> {
    pub(super) fn new(recording: &'a Recording) -> Self {
        let mut events: Vec<_> = recording.events.iter().collect();
        events.sort_by_key(|event| event.at);
        let range = window(&events);
        let lanes = columns(recording, &events[range.clone()]);
        let places = lanes.iter().enumerate().map(|(at, lane)| (lane.owner, at)).collect();
        let window = Window { events, range, places };
        let rows: Vec<_> = window.drawn().map(|event| window.row(event)).collect();
        let mut classes = Palette::default();
        let mut roles = Palette::with_known_roles();
        for Row { event, .. } in &rows {
            if let Some((_, class)) = event.kind.message() {
                classes.add(class);
            }
        }
        let spans = spans::spans(&window);
        for span in &spans {
            if let State::Role { role, .. } = span.state {
                roles.add(role);
            }
        }
        Self {
            arrows: messages::arrows(&window),
            bars: spans::bars(&window),
            faults: spans::faults(&window, recording),
            skipped: (window.range.start, window.events.len() - window.range.end),
            lanes,
            rows,
            spans,
            classes,
            roles,
        }
    }

    /// Returns the position below the last row.
    pub(super) fn end(&self) -> Half {
        2 * self.rows.len()
    }

    /// Returns the number of lanes for nodes. The lanes to their right belong to clients.
    pub(super) fn node_count(&self) -> usize {
        self.lanes.iter().filter(|lane| matches!(lane.owner, Owner::Node(_))).count()
    }
}

impl<'a> Window<'a> {
    /// Returns the events that are drawn.
    fn drawn(&self) -> impl Iterator<Item = &'a Event> {
        self.events[self.range.clone()].iter().copied()
    }

    fn row(&self, event: &'a Event) -> Row<'a> {
        Row { event, lane: owner(event).and_then(|owner| self.lane(owner)) }
    }

    pub(super) fn lane(&self, owner: Owner) -> Option<usize> {
        self.places.get(&owner).copied()
    }

    pub(super) fn node_lane(&self, id: u64) -> Option<usize> {
        self.lane(Owner::Node(id))
    }

    /// Returns the position of the event with this index, or the nearest edge if it is not drawn.
    pub(super) fn half(&self, index: usize) -> Half {
        if index < self.range.start {
            0
        } else if index < self.range.end {
            2 * (index - self.range.start) + 1
        } else {
            self.end()
        }
    }

    pub(super) fn is_drawn(&self, index: usize) -> bool {
        self.range.contains(&index)
    }

    pub(super) fn end(&self) -> Half {
        2 * self.range.len()
    }

    /// Returns the line between the drawn events before the time `at` and all later ones.
    pub(super) fn line(&self, at: u64) -> Half {
        2 * self.events[self.range.clone()].partition_point(|event| event.at < at)
    }
}

/// Returns the node or client of an event.
pub(super) fn owner(event: &Event) -> Option<Owner> {
    let client = event.kind.operation().map(|(process, _)| Owner::Client(process));
    client.or_else(|| event.node.map(Owner::Node))
}

/// Returns the range of events to draw: those around the first violation, or the last ones.
fn window(events: &[&Event]) -> Range<usize> {
    let is_violation = |event: &&Event| matches!(event.kind, Kind::Violation { .. });
    let end = match events.iter().position(is_violation) {
        Some(violation) => events.len().min(violation + AFTER_VIOLATION_MAX),
        None => events.len(),
    };
    let start = end.saturating_sub(EVENTS_MAX);
    start..events.len().min(start + EVENTS_MAX)
}

/// Returns the lanes: nodes of the header, other nodes in events, and clients.
fn columns<'a>(recording: &'a Recording, events: &[&'a Event]) -> Vec<Column<'a>> {
    let node = |id, name: &'a str| {
        let owner = Owner::Node(id);
        let lane = if name.trim().is_empty() { format!("n{id}") } else { name.to_owned() };
        Column { name: lane, owner, full_name: Some(name) }
    };
    let mut known = BTreeSet::new();
    let of_header = recording.nodes.iter().filter(|it| known.insert(Owner::Node(it.id)));
    let mut columns: Vec<_> = of_header.map(|it| node(it.id, &it.name)).collect();
    let mut others = BTreeSet::new();
    for event in events {
        others.extend(owner(event));
        match event.kind {
            Kind::Send { to: peer, .. }
            | Kind::Lost { to: peer, .. }
            | Kind::Recv { from: peer, .. } => _ = others.insert(Owner::Node(peer)),
            _ => {}
        }
    }
    columns.extend(others.difference(&known).map(|owner| {
        let name = match owner {
            Owner::Node(id) => format!("n{id}"),
            Owner::Client(process) => format!("c{process}"),
        };
        Column { name, owner: *owner, full_name: None }
    }));
    columns
}

/// Assigns a color to each name, until no color is left.
#[derive(Default)]
pub(super) struct Palette<'a> {
    colors: BTreeMap<&'a str, usize>,
    names: Vec<&'a str>,
    /// The number of assigned colors.
    taken: usize,
    is_of_roles: bool,
}

impl<'a> Palette<'a> {
    /// Makes a palette in which common roles, such as leaders, always have the same color.
    fn with_known_roles() -> Self {
        Self { taken: KNOWN_ROLES.len(), is_of_roles: true, ..Self::default() }
    }

    fn add(&mut self, name: &'a str) {
        if self.colors.contains_key(name) {
            return;
        }
        let known = KNOWN_ROLES.iter().position(|names| {
            self.is_of_roles && names.iter().any(|known| name.eq_ignore_ascii_case(known))
        });
        let color = known.unwrap_or_else(|| {
            self.taken += 1;
            (self.taken - 1).min(COLORS_MAX)
        });
        self.colors.insert(name, color);
        self.names.push(name);
    }

    /// Returns the number of the color of a name.
    pub(super) fn color(&self, name: &str) -> usize {
        self.colors.get(name).copied().unwrap_or(COLORS_MAX)
    }

    pub(super) fn names(&self) -> &[&'a str] {
        &self.names
    }
}

/// Roles with a fixed color, under the names that different protocols use.
const KNOWN_ROLES: [&[&str]; 4] = [
    &["leader", "primary", "coordinator", "proposer", "holder"],
    &["candidate", "precandidate", "pre-candidate", "electing"],
    &["follower", "backup", "replica", "participant", "acceptor"],
    &["learner", "observer", "witness"],
];

/// The number of the color that all further names share.
const COLORS_MAX: usize = 8;

/// A browser loads a page with this number of events within one or two seconds.
const EVENTS_MAX: usize = 10_000;

/// More events are shown before the violation than after it, because they caused it.
const AFTER_VIOLATION_MAX: usize = 1_000;
