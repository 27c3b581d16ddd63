//! Writes a recording as a log with vector clocks, which `ShiViz` can draw.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::rc::Rc;

use super::layout::{Layout, Owner, owner};
use super::words::{Words, visible};
use super::{Kind, Recording};

/// The number of known events of each host, including the current one.
type Clock = BTreeMap<Owner, u64>;

impl Recording {
    /// Returns a log of all events of nodes and clients for `ShiViz`. Each event has a vector
    /// clock, which is computed from the ids of messages.
    ///
    /// Hosts have the names of the nodes without white space. If two names are equal, a number is
    /// appended. Takes time and memory in proportion to the number of messages times the number of
    /// hosts.
    ///
    /// Source: Mattern, "Virtual Time and Global States of Distributed Systems" (1988), section 5;
    /// Beschastnikh et al., "Debugging Distributed Systems" (2016), for the tool.
    ///
    /// ```text
    /// (?<host>\S*) (?<clock>{.*})\n(?<event>.*)
    ///
    /// n1 {"n1":1}
    /// send #1 to n2: Vote: term 2
    /// n2 {"n1":1,"n2":1}
    /// recv #1 from n1: Vote: term 2
    /// ```
    ///
    /// Events without a node or client are left out, because they have no causal order.
    #[must_use]
    pub fn to_shiviz(&self) -> String {
        let layout = Layout::new(self);
        let words = Words::new(&layout);
        let mut hosts = Hosts::new(&words);
        let mut clocks: BTreeMap<Owner, Clock> = BTreeMap::new();
        let mut sent: BTreeMap<u64, Rc<Clock>> = BTreeMap::new();
        let mut out = format!("{EXPRESSION}\n\n");
        let mut events: Vec<_> = self.events.iter().collect();
        events.sort_by_key(|event| event.at);
        for event in events {
            let Some(owner) = owner(event) else { continue };
            let clock = clocks.entry(owner).or_default();
            if let Kind::Recv { id, .. } = event.kind
                && let Some(before) = sent.get(&id)
            {
                for (host, count) in &**before {
                    let own = clock.entry(*host).or_default();
                    *own = (*own).max(*count);
                }
            }
            *clock.entry(owner).or_default() += 1;
            if let Kind::Send { id, .. } = event.kind {
                sent.insert(id, Rc::new(clock.clone()));
            }
            let _ = write!(out, "{} {{", hosts.name(owner));
            for (index, (host, count)) in clock.iter().enumerate() {
                let comma = if index == 0 { "" } else { "," };
                let _ = write!(out, "{comma}{}:{count}", hosts.quoted(*host));
            }
            let deed = words.deed(event);
            out.push_str("}\n");
            out.extend(deed.chars().map(visible));
            out.push('\n');
        }
        out
    }
}

/// Assigns each host a unique name without white space.
struct Hosts<'a> {
    words: &'a Words<'a>,
    names: BTreeMap<Owner, (String, String)>,
    taken: BTreeSet<String>,
}

impl<'a> Hosts<'a> {
    const fn new(words: &'a Words<'a>) -> Self {
        Self { words, names: BTreeMap::new(), taken: BTreeSet::new() }
    }

    fn name(&mut self, owner: Owner) -> &str {
        &self.entry(owner).0
    }

    /// Returns the name as JSON.
    fn quoted(&mut self, owner: Owner) -> &str {
        &self.entry(owner).1
    }

    fn entry(&mut self, owner: Owner) -> &(String, String) {
        let Self { words, names, taken } = self;
        names.entry(owner).or_insert_with(|| {
            let name: String = words.name(owner).chars().map(solid).collect();
            let numbered = (2_u64..).map(|number| format!("{name}-{number}"));
            let mut names = std::iter::once(name.clone()).chain(numbered);
            let name = names.find(|name| !taken.contains(name)).unwrap_or(name);
            taken.insert(name.clone());
            let quoted = serde_json::Value::from(name.as_str()).to_string();
            (name, quoted)
        })
    }
}

/// Replaces characters that a name must not have. `ShiViz` would read braces as a clock.
fn solid(char: char) -> char {
    match visible(char) {
        char if char.is_whitespace() || "{}".contains(char) => '_',
        // JavaScript treats this character as white space, but Rust does not.
        '\u{feff}' => '_',
        char => char,
    }
}

/// The regular expression that `ShiViz` needs to parse the log.
const EXPRESSION: &str = r"(?<host>\S*) (?<clock>{.*})\n(?<event>.*)";
