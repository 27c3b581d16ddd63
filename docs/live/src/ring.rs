//! The ring page: nodes leave and join a hash ring, and keys change their owners.

use quorate_partitioning::hash::KeyHash as _;
use quorate_partitioning::{Node, NodeId, Placement as _, Ring, Xxh3};

use crate::action::Action;
use crate::model::Model;
use crate::view::{self, Item, Tone, View};

/// A ring with keys on it. A crash takes a node out of the ring at once.
pub(crate) struct KeyRing {
    members: Vec<NodeId>,
    ring: Ring,
    /// The sample keys, followed by those of the reader. Only samples have a colon in their names.
    keys: Vec<Key>,
    events: Vec<view::Event>,
    millis: u64,
}

struct Key {
    name: String,
    /// Whether the last action moved or added this key.
    has_moved: bool,
}

impl KeyRing {
    pub(crate) fn new(members: Vec<NodeId>, seed: u64) -> Self {
        let ring = Ring::hashed(INITIAL_POINTS).nodes(members.iter().copied().map(Node::new));
        let sample = |number| Key { name: format!("user:{seed}:{number}"), has_moved: false };
        Self {
            members,
            ring: ring.build().expect("the nodes are distinct"),
            keys: (0..SAMPLE_KEYS).map(sample).collect(),
            events: Vec::new(),
            millis: 0,
        }
    }

    /// Switches to a new ring, and says how many keys have moved.
    fn replace_ring(&mut self, ring: Ring) -> String {
        for key in &mut self.keys {
            key.has_moved = ring.owner(key.name.as_bytes()) != self.ring.owner(key.name.as_bytes());
        }
        self.ring = ring;

        let moved = self.keys.iter().filter(|key| key.has_moved).count();
        format!("{moved} of {} keys move", self.keys.len())
    }

    fn add_key(&mut self, name: &str) -> String {
        self.keys.retain(|key| key.name != name);
        for key in &mut self.keys {
            key.has_moved = false;
        }
        self.keys.push(Key { name: name.to_owned(), has_moved: true });
        format!("The key {name} belongs to {}", self.ring.owner(name.as_bytes()))
    }

    fn node_view(&self, node: NodeId) -> view::Node {
        let Some((_, arc_length)) = self.ring.ownership().find(|(owner, _)| *owner == node) else {
            return view::Node::down();
        };
        let is_owned = |key: &&Key| self.ring.owner(key.name.as_bytes()) == node;
        let item = |key: &Key| Item { text: key.name.clone(), tone: Tone::Plain };
        let owned = self.keys.iter().filter(is_owned).count();

        view::Node {
            label: format!("{:.0}%", 100.0 * fraction(arc_length)),
            detail: format!("{owned} of {} keys", self.keys.len()),
            items: self.keys[SAMPLE_KEYS..].iter().filter(is_owned).map(item).collect(),
            ..view::Node::default()
        }
    }
}

impl Model for KeyRing {
    fn advance_to(&mut self, millis: u64) {
        self.millis = millis;
    }

    fn apply(&mut self, action: &Action) {
        let text = match action {
            Action::Crash(node) => match self.ring.without_node(*node) {
                Ok(ring) => format!("{node} leaves: {}", self.replace_ring(ring)),
                Err(error) => format!("{node} cannot leave: {error}"),
            },
            Action::Restart(node) => match self.ring.with_node(Node::new(*node)) {
                Ok(ring) => format!("{node} joins: {}", self.replace_ring(ring)),
                Err(error) => format!("{node} cannot join: {error}"),
            },
            Action::Points(count) => {
                let ring = Ring::hashed(*count).nodes(self.ring.nodes().to_vec());
                let ring = ring.build().expect("the nodes come from a valid ring");
                format!("The points per node change to {count}: {}", self.replace_ring(ring))
            }
            Action::Key(name) => self.add_key(name),
            _ => unreachable!("the ring has no `{action}`"),
        };
        self.events.push(view::Event { millis: self.millis, text });
    }

    fn view(&self) -> View {
        let mut view = View { events: self.events.clone(), ..View::default() };
        for node in &self.members {
            view.nodes.push(self.node_view(*node));
        }
        for (point, owner) in self.ring.tokens() {
            view.points.push(view::Point { position: fraction(point.into()), owner: owner.0 });
        }
        for key in &self.keys {
            view.keys.push(view::Key {
                position: fraction(Xxh3.hash(key.name.as_bytes()).into()),
                owner: self.ring.owner(key.name.as_bytes()).0,
                has_moved: key.has_moved,
            });
        }
        view
    }
}

/// Converts a position or the length of an arc to a fraction of the whole ring.
fn fraction(hashes: u128) -> f64 {
    hashes as f64 / u64::MAX as f64
}

/// Few enough to tell the arcs apart.
const INITIAL_POINTS: u32 = 8;

/// Few enough to tell the keys apart.
const SAMPLE_KEYS: usize = 100;
