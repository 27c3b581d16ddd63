//! The questions and answers that a session carries, in order.

mod wire;

use std::fmt;

use quorate_core::Bytes;

use super::item::{Item, ItemId, Text};
use super::range::{CHILDREN, Range};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Body {
    /// Begins a session, with the greatest epoch of the receiver that the sender knows.
    Known {
        epoch: u64,
    },
    /// The durable epoch of the sender: the answer to `Known`, repeated after each change.
    Epoch {
        epoch: u64,
        is_complete: bool,
    },
    Get {
        number: u64,
        key: Bytes,
        digest: u64,
    },
    /// The item with this `digest` is durable. It is left out if the receiver has it.
    Got {
        number: u64,
        digest: u64,
        item: Option<Item>,
    },
    Put {
        number: u64,
        item: Item,
    },
    Stored {
        number: u64,
    },
    Compare {
        range: Range,
        sum: u64,
    },
    Sums {
        range: Range,
        sums: Box<[u64; CHILDREN]>,
    },
    /// Asks for all items of `range`, except for those with these `digests`.
    Want {
        range: Range,
        digests: Vec<u64>,
    },
    Item(Item),
    /// Ends a `Want`, or a `Compare` of equal sums. The sender lacks these of the digests.
    Done {
        range: Range,
        lacking: Vec<u64>,
    },
    Check {
        number: u64,
        tombstones: Vec<ItemId>,
    },
    Checked {
        number: u64,
        lacking: Vec<ItemId>,
    },
    Flush {
        number: u64,
    },
    Flushed {
        number: u64,
    },
    Forget {
        tombstones: Vec<ItemId>,
    },
}

impl Body {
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
        }
    }
}

/// The kind, a number or range, a digest and a length.
pub(super) const HEADER_BYTES: usize = 32;

/// The most digests in a `Want`: as many bytes as the sums of the next level.
pub(super) const DIGESTS_MAX: usize = 64;

/// The most tombstones in one sweep: 16 KiB.
pub(super) const TOMBSTONES_MAX: usize = 1024;
