//! A law that limits how much of its payload a protocol sends more than once.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;

use crate::law::Law;
use crate::system::{MessageOf, Node, System};

/// The law that each link carries little more than the bytes that the receiver needs.
///
/// A function names the parts of each message `M`, such as log entries or pieces of a snapshot.
/// Parts with equal keys `K` have the same content, so the receiver needs only the first of them.
/// Messages without parts, such as heartbeats, are not counted. The counts of a link begin again
/// when one of its nodes starts.
///
/// A lost message must be repeated, so use this law with plans that lose nothing: delays, slow
/// links, clogs, pauses and slow disks.
///
/// The family `SlowLink` also limits queues, which drops messages. Set
/// [`Knobs::queue`](crate::Knobs::queue) to `None` in [`Suite::adjust`](crate::Suite::adjust) to
/// prevent that. [`System::bytes`] determines how long a message occupies a link. Without a world,
/// compare [`Network::sent_bytes`](crate::Network::sent_bytes) with the expected size.
///
/// # Examples
///
/// ```
/// use quorate_sim::ByteLimit;
///
/// enum Message {
///     Heartbeat,
///     Piece { offset: u64, data: Vec<u8> },
/// }
///
/// // At most 120 % of the needed bytes. Pass the law to `Suite::law` or `World::with_law`.
/// let law = ByteLimit::new(120, |message: &Message| match message {
///     Message::Heartbeat => Vec::new(),
///     Message::Piece { offset, data } => vec![(*offset, data.len() as u64)],
/// });
/// ```
#[derive(Clone, Debug)]
pub struct ByteLimit<M, K> {
    max_percent: u64,
    slack_bytes: u64,
    parts: fn(&M) -> Vec<(K, u64)>,
    /// The traffic from the first node of a key to the second one.
    links: BTreeMap<[NodeId; 2], Traffic<K>>,
}

#[derive(Clone, Debug)]
struct Traffic<K> {
    keys: BTreeSet<K>,
    needed_bytes: u64,
    sent_bytes: u64,
}

impl<M, K> ByteLimit<M, K> {
    /// Makes the law that a link never carries more than `max_percent` of the needed bytes.
    /// `parts` returns the key and the size in bytes of each part of a message.
    #[must_use]
    pub const fn new(max_percent: u64, parts: fn(&M) -> Vec<(K, u64)>) -> Self {
        Self { max_percent, slack_bytes: 0, parts, links: BTreeMap::new() }
    }

    /// Allows each link `bytes` more, for protocols that may repeat their first message.
    #[must_use]
    pub const fn with_slack(mut self, bytes: u64) -> Self {
        self.slack_bytes = bytes;
        self
    }

    /// Returns the size of all parts that `from` has sent to `to`, repeats included.
    #[must_use]
    pub fn sent_bytes(&self, from: NodeId, to: NodeId) -> u64 {
        self.links.get(&[from, to]).map_or(0, |traffic| traffic.sent_bytes)
    }
}

impl<S: System, K: Ord + 'static> Law<S> for ByteLimit<MessageOf<S::Core>, K> {
    fn name(&self) -> &'static str {
        "byte limit"
    }

    fn booted(&mut self, node: &Node<S>) {
        self.links.retain(|ends, _| !ends.contains(&node.id));
    }

    fn sent(
        &mut self,
        node: &Node<S>,
        to: NodeId,
        message: &MessageOf<S::Core>,
    ) -> Result<(), String> {
        let traffic = self.links.entry([node.id, to]).or_insert_with(|| Traffic {
            keys: BTreeSet::new(),
            needed_bytes: 0,
            sent_bytes: 0,
        });
        for (key, bytes) in (self.parts)(message) {
            traffic.sent_bytes += bytes;
            if traffic.keys.insert(key) {
                traffic.needed_bytes += bytes;
            }
        }
        let Traffic { needed_bytes, sent_bytes, .. } = *traffic;
        let allowed_bytes = needed_bytes.saturating_mul(self.max_percent) / 100;
        if sent_bytes > allowed_bytes.saturating_add(self.slack_bytes) {
            return Err(format!(
                "{} has sent {sent_bytes} bytes to {to}, which needs {needed_bytes}; the limit is \
                 {} %",
                node.id, self.max_percent
            ));
        }
        Ok(())
    }
}
