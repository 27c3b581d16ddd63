//! Converts the entries of each type of value to their stored form, and back.

use bytes::{Bytes, BytesMut};
use quorate_core::{RequestError, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::stored::Content;
use crate::bounded_counter::Account;
use crate::causal_log::Position;
use crate::count::Count;
use crate::crdt::Value;
use crate::g_counter::Sum;
use crate::or_map::{Item, Place};
use crate::rw_set::Mark;
use crate::stamped::Stamped;
use crate::{
    BoundedCounter, CausalLog, Crdt, GCounter, LwwMap, LwwRegister, MvRegister, OrMap, OrSet,
    PnCounter, RwSet,
};

/// A user type that can be an element, a key or a value. Derive `Clone`, `Deserialize`, `Eq`,
/// `Ord`, `PartialEq`, `PartialOrd` and `Serialize`. Floats need a wrapper such as `OrderedFloat`.
///
/// # Changing the type
///
/// The type may gain variants, and fields with `#[serde(default)]`. Upgrade all nodes before you
/// use them: an old version relays such a value, but reads it as `Unreadable`. Every `Some` in a
/// new field counts as a use, also `Some(0)`.
///
/// During a rolling upgrade, a compatibility check refuses any write that a connected peer with
/// another version could not read. The check limits a node to one write
/// per round trip, except for plain counters. It skips a peer that is down, or has used neither the
/// name nor the type since it started.
///
/// Equal keys of an [`RwSet`], an [`LwwMap`] or an [`OrMap`] should serialize to the same bytes.
/// Otherwise a removal or a reset may lose against a concurrent write with the other encoding.
/// A new field in such a key therefore also needs `skip_serializing_if`.
pub trait Element: Clone + Ord + Serialize + DeserializeOwned + Send + 'static {}

impl<T: Clone + Ord + Serialize + DeserializeOwned + Send + 'static> Element for T {}

/// The type of a named value: each [`Crdt`] whose type parameters are [`Element`]s.
pub trait Storable: Convert {}

impl<T: Convert> Storable for T {}

#[expect(unnameable_types, reason = "nobody else may implement `Storable`")]
pub trait Convert: Crdt<Change: Send> + Send + 'static {
    fn to_stored(key: &Self::Key, payload: &Self::Payload) -> Result<Stored, RequestError>;

    fn from_stored(element: &[u8], content: &Content) -> Typed<Self>;
}

/// The key within a value, and the payload.
type Stored = (Bytes, Content);
type Typed<T> = Result<(<T as Value>::Key, <T as Value>::Payload), RequestError>;

impl<E: Element> Convert for OrSet<E> {
    fn to_stored(element: &E, (): &()) -> Result<Stored, RequestError> {
        Ok((store(element)?, Content::Present))
    }

    fn from_stored(element: &[u8], content: &Content) -> Typed<Self> {
        let Content::Present = content else { return Err(malformed()) };
        Ok((load(element)?, ()))
    }
}

impl<E: Element> Convert for RwSet<E> {
    fn to_stored(element: &E, mark: &Mark) -> Result<Stored, RequestError> {
        Ok((store(element)?, Content::Mark(*mark)))
    }

    fn from_stored(element: &[u8], content: &Content) -> Typed<Self> {
        let Content::Mark(mark) = content else { return Err(malformed()) };
        Ok((load(element)?, *mark))
    }
}

impl<T: Element> Convert for MvRegister<T> {
    fn to_stored((): &(), value: &T) -> Result<Stored, RequestError> {
        Ok((Bytes::new(), Content::Value(store(value)?)))
    }

    fn from_stored(_: &[u8], content: &Content) -> Typed<Self> {
        let Content::Value(value) = content else { return Err(malformed()) };
        Ok(((), load(value)?))
    }
}

impl<T: Element> Convert for LwwRegister<T> {
    fn to_stored((): &(), stamped: &Stamped<T>) -> Result<Stored, RequestError> {
        Ok((Bytes::new(), store_stamped(stamped)?))
    }

    fn from_stored(_: &[u8], content: &Content) -> Typed<Self> {
        let Content::Stamped(stamped) = content else { return Err(malformed()) };
        Ok(((), load_stamped(stamped)?))
    }
}

impl<K: Element, V: Element> Convert for LwwMap<K, V> {
    fn to_stored(key: &K, stamped: &Stamped<V>) -> Result<Stored, RequestError> {
        Ok((store(key)?, store_stamped(stamped)?))
    }

    fn from_stored(element: &[u8], content: &Content) -> Typed<Self> {
        let Content::Stamped(stamped) = content else { return Err(malformed()) };
        Ok((load(element)?, load_stamped(stamped)?))
    }
}

impl Convert for GCounter {
    fn to_stored((): &(), sum: &Sum) -> Result<Stored, RequestError> {
        Ok((Bytes::new(), Content::Sum(*sum)))
    }

    fn from_stored(_: &[u8], content: &Content) -> Typed<Self> {
        let Content::Sum(sum) = content else { return Err(malformed()) };
        Ok(((), *sum))
    }
}

impl Convert for PnCounter {
    fn to_stored((): &(), count: &Count) -> Result<Stored, RequestError> {
        Ok((Bytes::new(), Content::Count(count.clone())))
    }

    fn from_stored(_: &[u8], content: &Content) -> Typed<Self> {
        let Content::Count(count) = content else { return Err(malformed()) };
        Ok(((), count.clone()))
    }
}

impl Convert for BoundedCounter {
    fn to_stored((): &(), account: &Account) -> Result<Stored, RequestError> {
        Ok((Bytes::new(), Content::Account(Box::new(account.clone()))))
    }

    fn from_stored(_: &[u8], content: &Content) -> Typed<Self> {
        let Content::Account(account) = content else { return Err(malformed()) };
        Ok(((), Account::clone(account)))
    }
}

impl<O: Element> Convert for CausalLog<O> {
    fn to_stored(position: &Position, operation: &O) -> Result<Stored, RequestError> {
        Ok((to_wire(position), Content::Value(store(operation)?)))
    }

    fn from_stored(element: &[u8], content: &Content) -> Typed<Self> {
        let Content::Value(operation) = content else { return Err(malformed()) };
        Ok((from_wire(element)?, load(operation)?))
    }
}

impl<K: Element, V: Element> Convert for OrMap<K, V> {
    fn to_stored(place: &Place<K, V>, item: &Item<V>) -> Result<Stored, RequestError> {
        let content = match item {
            Item::Count(count) => Content::Count(count.clone()),
            Item::Value(value) => Content::Value(store(value)?),
            Item::Element => Content::Present,
        };
        Ok((to_wire(&place.convert(store, store)?), content))
    }

    fn from_stored(element: &[u8], content: &Content) -> Typed<Self> {
        let item = match content {
            Content::Count(count) => Item::Count(count.clone()),
            Content::Value(value) => Item::Value(load(value)?),
            Content::Present => Item::Element,
            _ => return Err(malformed()),
        };
        let place: Place<Bytes, Bytes> = from_wire(element)?;
        Ok((place.convert(|key| load(key), |element| load(element))?, item))
    }
}

pub(super) fn malformed() -> RequestError {
    RequestError::unreadable("a peer has sent an entry that does not fit its type")
}

fn store<T: Element>(value: &T) -> Result<Bytes, RequestError> {
    quorate_codec::encode(value).map_err(RequestError::refused)
}

fn load<T: Element>(bytes: &[u8]) -> Result<T, RequestError> {
    quorate_codec::decode(bytes).map_err(RequestError::unreadable)
}

fn store_stamped<T: Element>(stamped: &Stamped<T>) -> Result<Content, RequestError> {
    let value = stamped.value.as_ref().map(store).transpose()?;
    Ok(Content::Stamped(Stamped { time: stamped.time, value }))
}

fn load_stamped<T: Element>(stamped: &Stamped<Bytes>) -> Result<Stamped<T>, RequestError> {
    Ok(Stamped { time: stamped.time, value: stamped.value.as_deref().map(load).transpose()? })
}

fn to_wire(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}

fn from_wire<T: Wire>(bytes: &[u8]) -> Result<T, RequestError> {
    T::decode(&mut Bytes::copy_from_slice(bytes)).map_err(|_| malformed())
}
