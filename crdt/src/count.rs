//! The entries of a counter that can be reset. [`PnCounter`](crate::PnCounter) explains them.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use crate::ReplicaId;
use crate::dots::Dot;
use crate::number;
use crate::store::{Dotted, Update};

/// An entry of a counter.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[expect(unnameable_types, reason = "no part of the API")]
pub enum Count {
    /// All additions of one replica since its change `start`.
    Total {
        #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))]
        start: u64,
        #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))]
        sum: i128,
    },
    /// The last total of each replica that a reset has taken, sorted by replica.
    Reset { taken: Vec<Taken> },
}

/// A total that a reset has taken.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Taken {
    by: ReplicaId,
    /// The number of the change that has written the total.
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))]
    counter: u64,
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))]
    sum: i128,
}

/// A payload that may be an entry of a counter. In an `OrMap`, other payloads exist as well.
pub(crate) trait Counted {
    fn count(&self) -> Option<&Count>;
}

impl Counted for Count {
    fn count(&self) -> Option<&Count> {
        Some(self)
    }
}

impl Count {
    /// Adds `amount` to the total in `own_entries`, which are those of the writer of `dot`.
    pub(crate) fn add(own_entries: &[Dotted<impl Counted>], amount: i64, dot: Dot) -> Update<Self> {
        let amount = i128::from(amount);
        match totals(own_entries).last() {
            // The replica continues its running total.
            Some(total) => Update {
                replaces: Some(total.dot),
                payload: Self::Total { start: total.start, sum: total.sum + amount },
            },
            // This is its first addition, or the first one after a reset.
            None => {
                Update { replaces: None, payload: Self::Total { start: dot.counter, sum: amount } }
            }
        }
    }

    /// Returns the sum of a total, or `None` for a reset.
    pub(crate) const fn sum_mut(&mut self) -> Option<&mut i128> {
        match self {
            Self::Total { sum, .. } => Some(sum),
            Self::Reset { .. } => None,
        }
    }

    /// Returns the reset that replaces all of `entries`, or `None` if there is no total.
    pub(crate) fn reset(entries: &[Dotted<impl Counted>]) -> Option<Self> {
        let mut candidates = Vec::new();
        for total in totals(entries) {
            candidates.push(Taken { by: total.dot.by, counter: total.dot.counter, sum: total.sum });
        }
        if candidates.is_empty() {
            return None;
        }
        // The new reset replaces the earlier ones, so it must keep the totals that they have taken.
        for reset in resets(entries) {
            candidates.extend_from_slice(reset.taken);
        }
        let mut newest: BTreeMap<ReplicaId, Taken> = BTreeMap::new();
        for candidate in candidates {
            let none = Taken { by: candidate.by, counter: 0, sum: 0 };
            let known = newest.entry(candidate.by).or_insert(none);
            if (candidate.counter, candidate.sum) > (known.counter, known.sum) {
                *known = candidate;
            }
        }
        Some(Self::Reset { taken: newest.into_values().collect() })
    }

    /// Returns the sum of all additions that no reset has seen, or `None` if there are none.
    pub(crate) fn value(entries: &[Dotted<impl Counted>]) -> Option<i128> {
        let resets: Vec<Reset<'_>> = resets(entries).collect();
        let mut totals = totals(entries).peekable();
        let mut value = None;
        while let Some(total) = totals.next() {
            // Two copies of a directory have continued the same total. Only the last one counts,
            // because their sum would count the common part twice.
            if let Some(next) = totals.peek()
                && next.dot.by == total.dot.by
                && next.start == total.start
            {
                continue;
            }
            let all_taken = resets.iter().filter_map(|reset| reset.taken_from(&total));
            let newest_taken = all_taken.max_by_key(|taken| taken.counter);
            let taken_sum = newest_taken.map_or(0, |taken| taken.sum);
            value = Some(value.unwrap_or(0) + total.sum - taken_sum);
        }
        value
    }

    /// Returns the resets that all replicas know, and that no total needs any more.
    pub(crate) fn garbage(
        entries: &[Dotted<impl Counted>],
        is_settled: impl Fn(&Dot) -> bool,
    ) -> Vec<Dot> {
        let mut garbage = Vec::new();
        for reset in resets(entries) {
            if !is_settled(&reset.dot) {
                continue;
            }
            let is_needed = totals(entries).any(|total| reset.taken_from(&total).is_some());
            if !is_needed {
                garbage.push(reset.dot);
            }
        }
        garbage
    }

    /// Returns whether a change whose dot has this `counter` can have written the entry.
    pub(crate) fn is_valid(&self, counter: u64) -> bool {
        match self {
            Self::Total { start, .. } => (1..=counter).contains(start),
            Self::Reset { taken } => taken.windows(2).all(|pair| pair[0].by < pair[1].by),
        }
    }
}

/// A [`Count::Total`] with its dot.
struct Total {
    dot: Dot,
    start: u64,
    sum: i128,
}

/// A [`Count::Reset`] with its dot.
struct Reset<'a> {
    dot: Dot,
    taken: &'a [Taken],
}

impl Reset<'_> {
    /// Returns the part of `total` that this reset has taken.
    fn taken_from(&self, total: &Total) -> Option<&Taken> {
        let at = self.taken.binary_search_by_key(&total.dot.by, |taken| taken.by).ok()?;
        let taken = &self.taken[at];
        // A total that began after the taken one has nothing in common with it.
        if total.start > taken.counter {
            return None;
        }
        Some(taken)
    }
}

fn totals(entries: &[Dotted<impl Counted>]) -> impl Iterator<Item = Total> {
    entries.iter().filter_map(|entry| match entry.payload.count()? {
        Count::Total { start, sum } => Some(Total { dot: entry.dot, start: *start, sum: *sum }),
        Count::Reset { .. } => None,
    })
}

fn resets(entries: &[Dotted<impl Counted>]) -> impl Iterator<Item = Reset<'_>> {
    entries.iter().filter_map(|entry| match entry.payload.count()? {
        Count::Reset { taken } => Some(Reset { dot: entry.dot, taken: taken.as_slice() }),
        Count::Total { .. } => None,
    })
}

/// ```text
/// Total   u8 0 | varint start | sum
/// Reset   u8 1 | varint count | taken, ..
/// taken   u64 replica | varint counter | sum
/// ```
impl Wire for Count {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Total { start, sum } => {
                out.put_u8(0);
                varint::put(*start, out);
                number::put_signed(*sum, out);
            }
            Self::Reset { taken } => {
                out.put_u8(1);
                varint::put(taken.len() as u64, out);
                for Taken { by, counter, sum } in taken {
                    out.put_u64_le(by.0);
                    varint::put(*counter, out);
                    number::put_signed(*sum, out);
                }
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Total {
                start: varint::take("start", input)?,
                sum: number::take_signed("sum", input)?,
            }),
            1 => {
                let count = varint::take_count("taken", TAKEN_BYTES_MIN, input)?;
                let taken = (0..count).map(|_| {
                    Ok(Taken {
                        by: ReplicaId(input.try_get_u64_le()?),
                        counter: varint::take("counter", input)?,
                        sum: number::take_signed("sum", input)?,
                    })
                });
                Ok(Self::Reset { taken: taken.collect::<Result<_, DecodeError>>()? })
            }
            found => Err(DecodeError::UnknownKind { field: "count", found }),
        }
    }
}

/// The shortest encoding of a [`Taken`]: an id and three varints.
const TAKEN_BYTES_MIN: usize = 11;
