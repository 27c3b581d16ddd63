//! Recordings of runs: a file format, and pictures made from it.
//!
//! The first line of `trace.jsonl` is a JSON object for the run. Each further line is one event, in
//! order:
//!
//! ```text
//! {"v":1,"name":"split","seed":7,"nodes":[{"id":1,"name":"n1"},{"id":2,"name":"n2"}],"plan":null}
//! {"t":1000,"n":1,"k":"send","id":1,"to":2,"class":"Vote","text":"term 2"}
//! {"t":4000,"n":2,"k":"recv","id":1,"from":1,"class":"Vote","text":"term 2"}
//! ```
//!
//! | `k` | fields besides `t` (nanoseconds) and `n` (node) |
//! |---|---|
//! | `send`, `lost` | `id`, `to`, `class`, `text`; `lost` also `why` |
//! | `recv` | `id`, `from`, `class`, `text` |
//! | `persist`, `durable`, `fetch`, `fetched` | `id`, `text` |
//! | `deliver`, `event`, `timeout`, `note` | `text` |
//! | `invoke`, `ok`, `fail`, `info` | `process`, `op`, `text` |
//! | `boot`, `crash`, `pause`, `resume` | `text` |
//! | `badge` | `role`, `number` |
//! | `fault` | `id`, `family`, `nodes`, `from`, `until`, `text` |
//! | `violation` | `law`, `text` |
//!
//! `n` is absent in events that concern no node: in some `note`, `fault` and `violation` events,
//! and in those of clients. Pictures sort events by time. Events with equal times keep the order of
//! the file.
//!
//! A recording does not have the bytes of messages, the state of nodes, or the times of their
//! clocks. All times are those of the world.

mod event;
mod html;
mod layout;
mod read;
mod shiviz;
mod svg;
mod words;
mod write;

use serde::Serialize;
use serde_json::Value;

pub use self::event::{Event, Kind, Why};
pub use self::read::ReadError;

/// The events of a run, with all information that pictures need.
///
/// In a picture, time runs downwards. Each node has a column that shows its role and term, with
/// faults drawn behind it. Clients are on the right, with a bar for each operation. Messages are
/// arrows, and lost ones end in a cross. `cargo example sim_trace` draws a recording from the
/// command line, and `crates/sim/pictures/token_reused.svg` in the repository is a sample.
///
/// # Examples
///
/// ```
/// use quorate_sim::Recording;
/// use quorate_sim::recording::{Event, Kind};
///
/// let plan = serde_json::json!({ "loss": "1 %" });
/// let mut recording = Recording::new("a vote", 7, plan).node(1, "n1").node(2, "n2");
/// let (class, text) = ("Vote".to_owned(), "term 2".to_owned());
/// let send = Kind::Send { id: 1, to: 2, class: class.clone(), text: text.clone() };
/// recording.push(Event::new(1_000_000, 1, send));
/// recording.push(Event::new(4_000_000, 2, Kind::Recv { id: 1, from: 1, class, text }));
///
/// let html = recording.to_html(); // a page with a filter: no network, one file
/// let svg = recording.to_svg(); // the same picture alone
/// let log = recording.to_shiviz(); // vector clocks, for ShiViz
/// assert!(log.ends_with("n2 {\"n1\":1,\"n2\":1}\nrecv #1 from n1: Vote: term 2\n"));
///
/// let mut file = Vec::new();
/// recording.write(&mut file)?;
/// assert_eq!(Recording::read(file.as_slice())?, recording);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Recording {
    /// The name of the suite or scenario.
    pub name: String,
    /// The seed that repeats the run.
    pub seed: u64,
    /// The nodes, from left to right.
    pub nodes: Vec<Lane>,
    /// The plan of the run. The last digit of a fractional number may change when it is written and
    /// read.
    pub plan: Value,
    /// The events, in order.
    pub events: Vec<Event>,
}

/// A node of a recording.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Lane {
    /// The id that events contain.
    pub id: u64,
    /// The name that pictures show.
    pub name: String,
}

impl Recording {
    /// Makes a recording without nodes and events.
    #[must_use]
    pub fn new(name: impl Into<String>, seed: u64, plan: Value) -> Self {
        Self { name: name.into(), seed, nodes: Vec::new(), plan, events: Vec::new() }
    }

    /// Adds a node to the right of the others. If the id exists already, only its name changes.
    #[must_use]
    pub fn node(mut self, id: u64, name: impl Into<String>) -> Self {
        let name = name.into();
        match self.nodes.iter_mut().find(|node| node.id == id) {
            Some(node) => node.name = name,
            None => self.nodes.push(Lane { id, name }),
        }
        self
    }

    /// Adds an event at the end.
    pub fn push(&mut self, event: Event) {
        self.events.push(event);
    }
}
