//! The entries of all named values, in a form that needs no type of the user.
//!
//! ```text
//! key       varint length | name in UTF-8 | u8 kind of the value | varint length | element
//! content   u8 0                       an element of a set
//!           u8 1 | mark                of an `RwSet`
//!           u8 2 | varint length | ..  a value or an operation
//!           u8 3 | stamped bytes       of an `LwwRegister` or an `LwwMap`
//!           u8 4 | sum                 of a `GCounter`
//!           u8 5 | count               of a `PnCounter` or an `OrMap`
//!           u8 6 | account             of a `BoundedCounter`
//! ```
//!
//! Data of the user have the format of `quorate-codec`.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use crate::bounded_counter::Account;
use crate::count::{Count, Counted};
use crate::crdt::Value as _;
use crate::dots::Dot;
use crate::g_counter::Sum;
use crate::rw_set::Mark;
use crate::stamped::Stamped;
use crate::store::Dotted;
use crate::{BoundedCounter, LwwMap, RwSet};

/// Sorts by name, then by kind, so the entries of a value are adjacent.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Key {
    pub(super) name: Arc<str>,
    pub(super) kind: u8,
    /// The key within the value.
    pub(super) element: Arc<[u8]>,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(unnameable_types, reason = "no part of the API")]
pub enum Content {
    Present,
    Mark(Mark),
    Value(Bytes),
    Stamped(Stamped<Bytes>),
    Sum(Sum),
    Count(Count),
    /// Boxed, because it is rare and would enlarge all entries.
    Account(Box<Account>),
}

impl Key {
    /// Returns the least key of a value.
    pub(super) fn first(name: &str, kind: u8) -> Self {
        Self { name: name.into(), kind, element: Arc::default() }
    }
}

impl Content {
    pub(super) fn is_valid(&self, counter: u64) -> bool {
        match self {
            Self::Count(count) => count.is_valid(counter),
            Self::Account(account) => BoundedCounter::is_valid(&(), counter, account),
            _ => true,
        }
    }

    pub(super) const fn is_movable(&self) -> bool {
        !matches!(self, Self::Sum(_) | Self::Count(_) | Self::Account(_))
    }

    pub(super) fn spent(&self) -> u128 {
        if let Self::Account(account) = self { BoundedCounter::spent(account) } else { 0 }
    }

    /// Returns the length of the user's data in this content.
    pub(super) fn user_bytes(&self) -> usize {
        match self {
            Self::Value(value) | Self::Stamped(Stamped { value: Some(value), .. }) => value.len(),
            _ => 0,
        }
    }

    /// Applies the rule of the type that has written `entries`.
    pub(super) fn garbage(entries: &[Dotted<Self>], is_settled: impl Fn(&Dot) -> bool) -> Vec<Dot> {
        let mut marks = Vec::new();
        let mut stamps = Vec::new();
        for &Dotted { dot, ref payload } in entries {
            match payload {
                Self::Mark(mark) => marks.push(Dotted { dot, payload: *mark }),
                Self::Stamped(stamped) => stamps.push(Dotted { dot, payload: stamped.clone() }),
                _ => {}
            }
        }
        let mut garbage = Count::garbage(entries, &is_settled);
        garbage.extend(RwSet::<()>::garbage(&marks, &is_settled));
        garbage.extend(LwwMap::<(), Bytes>::garbage(&stamps, &is_settled));
        garbage
    }
}

impl Counted for Content {
    fn count(&self) -> Option<&Count> {
        if let Self::Count(count) = self { Some(count) } else { None }
    }
}

impl Wire for Key {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.name.len() as u64, out);
        out.put_slice(self.name.as_bytes());
        out.put_u8(self.kind);
        varint::put(self.element.len() as u64, out);
        out.put_slice(&self.element);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let name = String::decode(input)?.into();
        let kind = input.try_get_u8()?;
        Ok(Self { name, kind, element: Bytes::decode(input)?[..].into() })
    }
}

impl Wire for Content {
    fn encode(&self, out: &mut BytesMut) {
        fn put(tag: u8, payload: &impl Wire, out: &mut BytesMut) {
            out.put_u8(tag);
            payload.encode(out);
        }
        match self {
            Self::Present => put(0, &(), out),
            Self::Mark(mark) => put(1, mark, out),
            Self::Value(value) => put(2, value, out),
            Self::Stamped(stamped) => put(3, stamped, out),
            Self::Sum(sum) => put(4, sum, out),
            Self::Count(count) => put(5, count, out),
            Self::Account(account) => put(6, &**account, out),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        // A shared buffer would stay in memory for as long as one of its entries.
        let copy = |bytes: Bytes| Bytes::copy_from_slice(&bytes);
        Ok(match input.try_get_u8()? {
            0 => Self::Present,
            1 => Self::Mark(Mark::decode(input)?),
            2 => Self::Value(copy(Bytes::decode(input)?)),
            3 => {
                let Stamped { time, value } = Stamped::decode(input)?;
                Self::Stamped(Stamped { time, value: value.map(copy) })
            }
            4 => Self::Sum(Sum::decode(input)?),
            5 => Self::Count(Count::decode(input)?),
            6 => Self::Account(Box::new(Account::decode(input)?)),
            found => return Err(DecodeError::UnknownKind { field: "content", found }),
        })
    }
}
