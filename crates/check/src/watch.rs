//! Checks watches of a store with revisions: each event that a watch asked for arrives once, in
//! order, and with all others of its revision.
//!
//! ```text
//! changes   5: put a   6: put b, delete a   7: put b
//! watch 1   5 a, 6 b, 7 b                    torn: the deletion of a in revision 6 is missing
//! watch 2   5 a, 6 a, 6 b, bookmark 7        early bookmark: the event 7 b is missing
//! ```
//!
//! The input has the [`Change`]s of the store and the [`Watch`]es with their events, both in order.
//! The check of a watch takes time in proportion to the number of all changes.
//!
//! [`read`] reads JSON lines. Changes are in the order of revisions, and may be between other
//! lines. `value` is missing if a key was deleted. `from` is the first revision that a watch asks
//! for:
//!
//! ```text
//! {"type":"change","revision":5,"key":"a","value":"1"}
//! {"type":"watch","watch":1,"from":5,"prefix":"","previous":true,"only":"put"}
//! {"type":"event","watch":1,"revision":5,"key":"a","value":"1","create":true}
//! {"type":"event","watch":1,"revision":7,"key":"a","value":"2","create":false,"previous":"1"}
//! {"type":"bookmark","watch":1,"revision":9}
//! {"type":"resume","watch":1,"from":10}
//! ```
//!
//! A watch asks for one `key`, or for all keys with a `prefix`. `only` may be `put` or `delete`.
//! `create` and `previous` of an event are optional, and are checked if they are there. A bookmark
//! says that all events up to its revision were sent. Its revision must not be lower than that of
//! an event or a bookmark before it.
//!
//! Source: the guarantees of etcd's watch API: ordered, unique, reliable, atomic, resumable,
//! bookmarkable.

mod lines;

use std::collections::BTreeMap;
use std::fmt;

pub use self::lines::read;

use super::report::Report;

/// A change of one key. All changes of a transaction have the same revision.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "tests construct these values")]
pub struct Change {
    /// The revision of the store after the change.
    pub revision: u64,
    /// The key.
    pub key: String,
    /// The new value; `None` if the key was deleted.
    pub value: Option<String>,
}

/// The request of a watch, and what it received.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Watch {
    /// The first revision that the watch asks for.
    pub from: u64,
    /// The key, or the prefix of the keys.
    pub key: String,
    /// Whether `key` is a prefix.
    pub is_prefix: bool,
    /// The kind of changes that the watch asks for; `None` for both.
    pub only: Option<Only>,
    /// Whether each event must have the previous value of its key.
    pub wants_previous: bool,
    /// Events, bookmarks and resumptions, in order.
    pub received: Vec<Received>,
}

/// A kind of change.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a key has a value or not")]
pub enum Only {
    /// The key got a value.
    Put,
    /// The key was deleted.
    Delete,
}

/// An event or a bookmark that a watch received, or a resumption by the client.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum Received {
    /// A change.
    Event(Event),
    /// A bookmark: all events up to this revision were sent.
    Bookmark(u64),
    /// The client asked for the events again, from this revision on.
    Resume(u64),
}

/// A change, as a watch received it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "tests construct these values")]
pub struct Event {
    /// The change.
    pub change: Change,
    /// Whether the key did not exist before; `None` if the event does not say this.
    pub is_create: Option<bool>,
    /// The previous value of the key; `None` if the event does not have it.
    pub previous: Option<String>,
}

/// A fault of a watch. The positions in a [`Finding`](crate::Finding) are those of watches.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum WatchFault {
    /// A change is missing, although a later one was received.
    Lost,
    /// A part of the changes of a revision is missing, although a later revision was received.
    Torn,
    /// A change was received after one of a later revision.
    Unordered,
    /// A change was received twice.
    Repeated,
    /// An event has a change that the store did not make.
    Invented,
    /// An event has a change that the watch did not ask for: another key, another kind, or an
    /// earlier revision.
    NotAsked,
    /// A bookmark was received before all events up to its revision.
    EarlyBookmark,
    /// A bookmark has a lower revision than an event or a bookmark before it.
    LateBookmark,
    /// The first changes after a resumption are missing.
    NotResumed,
    /// The previous value in an event is wrong, or missing although the watch asked for it.
    WrongPrevious,
    /// An event says wrongly that its key was new, or that it was not.
    WrongCreate,
}

/// Checks `watches` of a store with these `changes`, which must be in the order of revisions.
///
/// # Examples
///
/// ```
/// use quorate_check::watch;
///
/// let text = r#"
/// {"type":"change","revision":5,"key":"a","value":"1"}
/// {"type":"change","revision":6,"key":"a"}
/// {"type":"watch","watch":1,"from":5,"key":"a"}
/// {"type":"event","watch":1,"revision":6,"key":"a"}"#;
/// let (changes, watches) = watch::read(text.as_bytes())?;
/// assert_eq!(watch::check(&changes, &watches).to_string(), "lost");
/// # Ok::<(), quorate_check::history::ReadError>(())
/// ```
#[must_use]
pub fn check(changes: &[Change], watches: &[Watch]) -> Report<WatchFault> {
    let mut report = Report::new();
    let mut holds: BTreeMap<&str, Option<&str>> = BTreeMap::new();
    let before: Vec<Option<&str>> = changes
        .iter()
        .map(|change| holds.insert(&change.key, change.value.as_deref()).flatten())
        .collect();
    let places: BTreeMap<(u64, &str), usize> = changes
        .iter()
        .enumerate()
        .map(|(place, change)| ((change.revision, &*change.key), place))
        .collect();
    for (index, watch) in watches.iter().enumerate() {
        WatchCheck::new(changes, watch, index).run(&before, &places, &mut report);
    }
    report
}

/// The check of one watch.
struct WatchCheck<'a> {
    changes: &'a [Change],
    watch: &'a Watch,
    index: usize,
    /// The places in `changes` of all that the watch asks for.
    expected: Vec<usize>,
    /// Whether each expected change was received since the start or the last resumption.
    is_received: Vec<bool>,
    period: Period,
}

/// The time from the start of a watch, or from a resumption, to the next resumption.
#[derive(Clone, Copy, Debug, Default)]
struct Period {
    /// The first revision that the watch asked for.
    from: u64,
    is_resumed: bool,
    /// The revision of the first event.
    first: Option<u64>,
    /// Events with a lower revision than this are out of order.
    in_order_from: u64,
    /// The greatest revision of an event or a bookmark.
    greatest: u64,
    /// The place in `expected` up to which missing changes were already noted.
    checked: usize,
}

impl<'a> WatchCheck<'a> {
    fn new(changes: &'a [Change], watch: &'a Watch, index: usize) -> Self {
        let expected: Vec<usize> =
            (0..changes.len()).filter(|place| watch.asks_for(&changes[*place])).collect();
        let is_received = vec![false; expected.len()];
        let period = Period { from: watch.from, ..Period::default() };
        Self { changes, watch, index, expected, is_received, period }
    }

    fn change(&self, place: usize) -> &'a Change {
        &self.changes[self.expected[place]]
    }

    /// Returns the first place in `expected` with this revision or a later one.
    fn first(&self, revision: u64) -> usize {
        self.expected.partition_point(|it| self.changes[*it].revision < revision)
    }

    fn run(
        mut self,
        before: &[Option<&str>],
        places: &BTreeMap<(u64, &str), usize>,
        report: &mut Report<WatchFault>,
    ) {
        for received in &self.watch.received {
            match received {
                Received::Event(event) => {
                    let key = (event.change.revision, &*event.change.key);
                    match places.get(&key).copied() {
                        Some(place) if self.changes[place].value == event.change.value => {
                            self.check_details(event, before[place], report);
                            self.event(place, report);
                        }
                        _ => self.note(WatchFault::Invented, &event.change, report),
                    }
                }
                Received::Bookmark(revision) => self.bookmark(*revision, report),
                Received::Resume(from) => {
                    self.note_missing(report);
                    let place = self.first(*from);
                    self.is_received[place..].fill(false);
                    self.period = Period { from: *from, is_resumed: true, ..Period::default() };
                }
            }
        }
        self.note_missing(report);
    }

    fn event(&mut self, place: usize, report: &mut Report<WatchFault>) {
        let change = &self.changes[place];
        let asked = self.expected.binary_search(&place).ok();
        let Some(at) = asked.filter(|_| self.period.from <= change.revision) else {
            return self.note(WatchFault::NotAsked, change, report);
        };
        if self.is_received[at] {
            return self.note(WatchFault::Repeated, change, report);
        }
        self.is_received[at] = true;
        // Changes of one revision may arrive in any order.
        if change.revision < self.period.in_order_from {
            self.note(WatchFault::Unordered, change, report);
        }
        self.period.first.get_or_insert(change.revision);
        self.period.in_order_from = self.period.in_order_from.max(change.revision);
        self.period.greatest = self.period.greatest.max(change.revision);
    }

    fn bookmark(&mut self, revision: u64, report: &mut Report<WatchFault>) {
        if revision < self.period.greatest {
            report.note(WatchFault::LateBookmark, &[self.index], || {
                let watch = self.index;
                let greatest = self.period.greatest;
                format!("watch {watch}: bookmark {revision} after revision {greatest}")
            });
        }
        self.period.greatest = self.period.greatest.max(revision);
        let end = self.first(revision.saturating_add(1));
        let start = self.period.checked.max(self.first(self.period.from));
        if let Some(place) = (start..end).find(|place| !self.is_received[*place]) {
            self.note(WatchFault::EarlyBookmark, self.change(place), report);
        }
        self.period.checked = self.period.checked.max(end);
        // Events up to the revision of the bookmark are too late after it.
        self.period.in_order_from = self.period.in_order_from.max(revision.saturating_add(1));
    }

    /// Notes expected changes that were not received, although later ones were.
    fn note_missing(&self, report: &mut Report<WatchFault>) {
        let start = self.period.checked.max(self.first(self.period.from));
        for group in self.expected[start..]
            .chunk_by(|one, two| self.changes[*one].revision == self.changes[*two].revision)
        {
            let change = &self.changes[group[0]];
            if self.period.in_order_from <= change.revision {
                break;
            }
            let at = self.expected.partition_point(|it| *it < group[0]);
            let is_received = &self.is_received[at..at + group.len()];
            let Some(missing) = is_received.iter().position(|it| !it) else { continue };
            let is_before = self.period.first.is_none_or(|first| change.revision < first);
            let fault = if is_received.contains(&true) {
                WatchFault::Torn
            } else if self.period.is_resumed && is_before {
                WatchFault::NotResumed
            } else {
                WatchFault::Lost
            };
            self.note(fault, &self.changes[group[missing]], report);
        }
    }

    /// Compares the optional parts of an event with the value of the key before the change.
    fn check_details(&self, event: &Event, before: Option<&str>, report: &mut Report<WatchFault>) {
        let is_put = event.change.value.is_some();
        if event.is_create.is_some_and(|it| it != (is_put && before.is_none())) {
            self.note(WatchFault::WrongCreate, &event.change, report);
        }
        let previous = event.previous.as_deref();
        if previous != before && (previous.is_some() || self.watch.wants_previous) {
            self.note(WatchFault::WrongPrevious, &event.change, report);
        }
    }

    fn note(&self, fault: WatchFault, change: &Change, report: &mut Report<WatchFault>) {
        report.note(fault, &[self.index], || {
            let what = match &change.value {
                Some(value) => format!("{} = {value}", change.key),
                None => format!("{} deleted", change.key),
            };
            format!("watch {}: revision {}, {what}", self.index, change.revision)
        });
    }
}

impl Watch {
    /// Makes a watch of one key, from the revision `from` on.
    #[must_use]
    pub fn key(key: &str, from: u64) -> Self {
        Self { from, key: key.to_owned(), ..Self::default() }
    }

    /// Makes a watch of all keys that start with `prefix`, from the revision `from` on.
    #[must_use]
    pub fn prefix(prefix: &str, from: u64) -> Self {
        Self { is_prefix: true, ..Self::key(prefix, from) }
    }

    fn asks_for(&self, change: &Change) -> bool {
        let is_key =
            if self.is_prefix { change.key.starts_with(&self.key) } else { change.key == self.key };
        is_key
            && match self.only {
                None => true,
                Some(Only::Put) => change.value.is_some(),
                Some(Only::Delete) => change.value.is_none(),
            }
    }
}

impl fmt::Display for WatchFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lost => "lost",
            Self::Torn => "torn",
            Self::Unordered => "unordered",
            Self::Repeated => "repeated",
            Self::Invented => "invented",
            Self::NotAsked => "not-asked",
            Self::EarlyBookmark => "early-bookmark",
            Self::LateBookmark => "late-bookmark",
            Self::NotResumed => "not-resumed",
            Self::WrongPrevious => "wrong-previous",
            Self::WrongCreate => "wrong-create",
        })
    }
}
