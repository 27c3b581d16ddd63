//! The requests and responses of the store protocol, called *bodies*. A session (see `link.rs`)
//! delivers them in order, packed into the messages of `message.rs`.

mod wire;

use std::fmt;

use quorate_core::Bytes;

use super::Scan;
use super::item::{Item, ItemId, Text};
use super::range::{CHILDREN, Range};

/// A response echoes the `number` or `range` of its request. An *item* is a key with all its
/// versions, and a *digest* is the hash of an item.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Body {
    /// The first body of a session: the receiver's highest epoch that the sender has seen. If it is
    /// higher than expected, the receiver's disk was rolled back.
    Known {
        epoch: u64,
    },
    /// The sender's durable epoch. Sent in reply to `Known`, and whenever the epoch changes.
    Epoch {
        epoch: u64,
        is_complete: bool,
    },
    /// Reads a key. `digest` describes the sender's own item.
    Get {
        number: u64,
        key: Bytes,
        digest: u64,
    },
    /// Answers `Get` with the `digest` of the durable item. `item` is omitted if the receiver has
    /// it.
    Got {
        number: u64,
        digest: u64,
        item: Option<Item>,
    },
    /// Asks the receiver to merge an item.
    Put {
        number: u64,
        item: Item,
    },
    /// Answers `Put` once the merged item is durable.
    Stored {
        number: u64,
    },
    /// Anti-entropy: the sum of the sender's digests in `range`.
    Compare {
        range: Range,
        sum: u64,
    },
    /// Answers `Compare` with the sums of the child ranges, if the replicas differ.
    Sums {
        range: Range,
        sums: Box<[u64; CHILDREN]>,
    },
    /// Asks for all items of `range`, except for those with these `digests`.
    Want {
        range: Range,
        digests: Vec<u64>,
    },
    /// An item to merge, which needs no response.
    Item(Item),
    /// Completes a `Want`, or answers a `Compare` with an equal sum. `lacking` lists the digests
    /// from the `Want` that the sender does not have.
    Done {
        range: Range,
        lacking: Vec<u64>,
    },
    /// Tombstone removal: asks whether the receiver has these tombstones durably.
    Check {
        number: u64,
        tombstones: Vec<ItemId>,
    },
    /// Answers `Check` with the tombstones that the sender does not have.
    Checked {
        number: u64,
        lacking: Vec<ItemId>,
    },
    /// A barrier. `Flushed` shows that the receiver has read all earlier bodies.
    Flush {
        number: u64,
    },
    Flushed {
        number: u64,
    },
    /// Tells the receiver to drop these tombstones, or to prune the writers of these items.
    Forget {
        tombstones: Vec<ItemId>,
    },
    /// The sender has durably copied its keys for the move of the session's layout.
    Copied,
    Scan(Box<ScanQuestion>),
    /// Answers `Scan` once the listed items are durable.
    Scanned(Box<ScanAnswer>),
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct ScanQuestion {
    pub(super) number: u64,
    pub(super) scan: Scan,
    /// The items that the sender has in this range.
    pub(super) digests: Vec<u64>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct ScanAnswer {
    pub(super) number: u64,
    /// Set if the sender's page was full before the end of the range.
    pub(super) boundary: Option<Bytes>,
    /// The digests of the question that are not in the sender's page.
    pub(super) lacking: Vec<u64>,
    /// The items of the page that are not in the question.
    pub(super) items: Vec<Item>,
}

impl Body {
    pub(super) fn items(&self) -> &[Item] {
        match self {
            Self::Got { item, .. } => item.as_slice(),
            Self::Put { item, .. } | Self::Item(item) => std::slice::from_ref(item),
            Self::Scanned(answer) => &answer.items,
            _ => &[],
        }
    }

    /// Returns an upper bound of the encoded length.
    pub(super) fn size(&self) -> usize {
        let payload = match self {
            Self::Get { key, .. } => key.len(),
            Self::Got { item: Some(item), .. } | Self::Put { item, .. } | Self::Item(item) => {
                item.bytes().len()
            }
            Self::Sums { .. } => CHILDREN * 8,
            Self::Want { digests, .. } | Self::Done { lacking: digests, .. } => digests.len() * 8,
            Self::Check { tombstones, .. }
            | Self::Checked { lacking: tombstones, .. }
            | Self::Forget { tombstones } => tombstones.len() * 16,
            Self::Scan(question) => question.scan.bytes() + question.digests.len() * 8,
            Self::Scanned(answer) => {
                let items = answer.items.iter().map(|item| LENGTH_BYTES + item.bytes().len());
                let boundary = answer.boundary.as_ref().map_or(0, Bytes::len);
                boundary + answer.lacking.len() * 8 + items.sum::<usize>()
            }
            _ => 0,
        };
        HEADER_BYTES + payload
    }
}

impl fmt::Display for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Known { epoch } => write!(f, "Known epoch={epoch}"),
            Self::Epoch { epoch, is_complete: true } => write!(f, "Epoch {epoch}"),
            Self::Epoch { epoch, is_complete: false } => write!(f, "Epoch {epoch} refilling"),
            Self::Get { key, .. } => write!(f, "Get {}", Text(key)),
            Self::Got { item: Some(item), .. } => write!(f, "Got {item}"),
            Self::Got { item: None, .. } => f.write_str("Got nothing new"),
            Self::Put { item, .. } => write!(f, "Put {item}"),
            Self::Stored { .. } => f.write_str("Stored"),
            Self::Compare { range, .. } => write!(f, "Compare {range}"),
            Self::Sums { range, .. } => write!(f, "Sums {range}"),
            Self::Want { range, digests } => write!(f, "Want {range} except={}", digests.len()),
            Self::Item(item) => write!(f, "Item {item}"),
            Self::Done { range, lacking } => write!(f, "Done {range} lacking={}", lacking.len()),
            Self::Check { tombstones, .. } => write!(f, "Check tombstones={}", tombstones.len()),
            Self::Checked { lacking, .. } => write!(f, "Checked lacking={}", lacking.len()),
            Self::Flush { .. } => f.write_str("Flush"),
            Self::Flushed { .. } => f.write_str("Flushed"),
            Self::Forget { tombstones } => write!(f, "Forget tombstones={}", tombstones.len()),
            Self::Copied => f.write_str("Copied"),
            Self::Scan(question) => write!(f, "Scan except={}", question.digests.len()),
            Self::Scanned(answer) => {
                write!(f, "Scanned items={} lacking={}", answer.items.len(), answer.lacking.len())
            }
        }
    }
}

/// An upper bound for the fixed fields: the kind, a number or range, a digest and a length.
pub(super) const HEADER_BYTES: usize = 32;

/// An upper bound for the encoded length of an item.
const LENGTH_BYTES: usize = 5;

/// The maximum number of digests in a `Want`. They take as many bytes as a full `Sums`.
pub(super) const DIGESTS_MAX: usize = 64;

/// The maximum number of tombstones in one body, which is 16 KiB of ids.
pub(super) const TOMBSTONES_MAX: usize = 1024;
