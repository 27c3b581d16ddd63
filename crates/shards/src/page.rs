//! One part of a scan.

use bytes::Bytes;
use quorate::internal::decode_answer;
use quorate::{ClientError, Machine, Query};
use quorate_core::Wire;

use crate::form::Varint;

/// The answers for some keys of a scan, all from one state of one range.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Page<A> {
    /// Each key that has a state, in ascending order, with its answer. It may be empty although
    /// the scan has not ended.
    pub items: Vec<(Bytes, A)>,
    /// The first key of the next page, or `None` at the end of the scan.
    pub next: Option<Bytes>,
}

/// Returns a page, and the horizon of its range.
pub(crate) fn read_page<S: Machine, Q: Query<S>>(
    bytes: Bytes,
) -> Result<(Page<Q::Answer>, u64), ClientError> {
    let (Page::<Bytes> { items, next }, Varint(horizon)) = read_answer(bytes)?;
    let items = items.into_iter().map(|(key, answer)| Ok((key, decode_answer(&answer)?)));
    Ok((Page { items: items.collect::<Result<_, ClientError>>()?, next }, horizon))
}

pub(crate) fn read_answer<T: Wire>(bytes: Bytes) -> Result<T, ClientError> {
    T::from_bytes(bytes)
        .map_err(|error| ClientError::UnreadableAnswer { reason: error.to_string() })
}

/// A page delays all other work of its node.
pub(crate) const PAGE_KEYS_MAX: u64 = 10_000;
/// A page ends once its keys and answers have this size.
pub(crate) const PAGE_BYTES: usize = 1 << 20;
