//! The serde forms of values, deltas, digests and the configuration. The documentation of
//! [`Delta`] shows the form. Input passes the same checks as that of the binary format.

pub(crate) mod exact;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use quorate_clocks::Timestamp;
use quorate_core::NodeId;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::delta::{Digest, checked_context};
use crate::dots::{Context, Dot};
use crate::kind::name_of_kind;
use crate::stamped::Stamped;
use crate::store::{DeltaEntries, Entry, Store};
use crate::{Config, Crdt, Delta, ReplicaId};

/// Writes a whole value, as a delta without a base.
pub(crate) fn serialize_value<T, S>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Crdt<Key: Serialize, Payload: Serialize>,
    S: Serializer,
{
    let store = value.store();
    let form = DeltaForm::new(T::KIND, &Context::default(), store.seen(), store.all_entries());
    form.serialize(serializer)
}

/// Reads a whole value. The result has no id: the copy that wrote the input may still use its own.
pub(crate) fn deserialize_value<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Crdt<Key: Deserialize<'de>, Payload: Deserialize<'de>>,
    D: Deserializer<'de>,
{
    let Delta { base, dots, entries } = Delta::<T>::deserialize(deserializer)?;
    if !base.is_empty() {
        return Err(Error::custom("this is a delta, not a whole value: read it as a `Delta`"));
    }

    let mut store = Store::without_id();
    store.absorb(&dots, entries);
    Ok(T::of(store))
}

impl<T: Crdt<Key: Serialize, Payload: Serialize>> Serialize for Delta<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entries = self.entries.iter().map(Entry::borrowed);
        DeltaForm::new(T::KIND, &self.base, &self.dots, entries).serialize(serializer)
    }
}

impl<'de, T: Crdt<Key: Deserialize<'de>, Payload: Deserialize<'de>>> Deserialize<'de> for Delta<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = DeltaForm::<T::Key, T::Payload>::deserialize(deserializer)?;
        check_version(form.version)?;
        let expected = name_of_kind(T::KIND);
        if form.kind != expected {
            return Err(Error::custom(format_args!("expected a CRDT of the type {expected}")));
        }

        let mut entries = DeltaEntries::with_capacity(form.entries.len());
        for EntryForm(key, by, counter, payload) in form.entries {
            entries.push(Entry { key, dot: Dot { by, counter }, payload });
        }
        // The writer's version of the program may have sorted the keys differently.
        entries.sort_unstable();

        let delta = Self { base: to_context(form.base)?, dots: to_context(form.dots)?, entries };
        delta.checked().map_err(corrupt)
    }
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let seen = to_ranges(&self.seen);
        let live = to_ranges(&self.live);
        DigestForm { version: VERSION, seen, live }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = DigestForm::deserialize(deserializer)?;
        check_version(form.version)?;

        let digest = Self { seen: to_context(form.seen)?, live: to_context(form.live)? };
        digest.checked().map_err(corrupt)
    }
}

impl<T: Serialize> Serialize for Stamped<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let form = match &self.value {
            Some(value) => StampedForm::Set { time: self.time, value },
            None => StampedForm::Deleted { time: self.time },
        };
        form.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Stamped<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match StampedForm::deserialize(deserializer)? {
            StampedForm::Set { time, value } => Self { time, value: Some(value) },
            StampedForm::Deleted { time } => Self { time, value: None },
        })
    }
}

quorate_core::serde_settings! {
    Config,
    defaults: Config::new(node, members),
    check: quorate_core::settings::always_valid,
    required { node: NodeId, members: BTreeSet<NodeId> }
    readable {
        sync_interval: Duration,
        copy_timeout: Duration,
        ack_timeout: Duration,
        audit_interval: Duration,
    }
    plain {
        peers: Option<BTreeSet<NodeId>>,
        max_buffered_bytes: usize,
        max_message_bytes: usize,
        max_entry_bytes: usize,
        max_outputs: usize,
    }
}

#[derive(Deserialize, Serialize)]
#[serde(expecting = "a CRDT or a delta")]
struct DeltaForm<K, P> {
    version: u8,
    #[serde(rename = "type")]
    kind: Cow<'static, str>,
    base: Vec<RangeForm>,
    dots: Vec<RangeForm>,
    entries: Vec<EntryForm<K, P>>,
}

#[derive(Deserialize, Serialize)]
#[serde(expecting = "the digest of a CRDT")]
struct DigestForm {
    version: u8,
    seen: Vec<RangeForm>,
    live: Vec<RangeForm>,
}

/// The key, the writer, its counter and the payload. Named fields would double the size of a set.
#[derive(Deserialize, Serialize)]
struct EntryForm<K, P>(K, ReplicaId, #[serde(with = "exact")] u64, P);

/// The writer, and the first and the last of its consecutive counters.
#[derive(Deserialize, Serialize)]
struct RangeForm(ReplicaId, #[serde(with = "exact")] u64, #[serde(with = "exact")] u64);

/// This is no `Option`, because JSON could not tell a deletion from a value that is `None`.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum StampedForm<T> {
    Set {
        #[serde(with = "quorate_clocks::as_text")]
        time: Timestamp,
        value: T,
    },
    Deleted {
        #[serde(with = "quorate_clocks::as_text")]
        time: Timestamp,
    },
}

impl<K, P> DeltaForm<K, P> {
    fn new(
        kind: u8,
        base: &Context,
        dots: &Context,
        entries: impl Iterator<Item = Entry<K, P>>,
    ) -> Self {
        let to_form = |Entry { key, dot, payload }| EntryForm(key, dot.by, dot.counter, payload);
        Self {
            version: VERSION,
            kind: name_of_kind(kind).into(),
            base: to_ranges(base),
            dots: to_ranges(dots),
            entries: entries.map(to_form).collect(),
        }
    }
}

fn check_version<E: Error>(found: u8) -> Result<(), E> {
    if found != VERSION {
        return Err(E::custom(format_args!("the CRDT has format {found}: upgrade quorate-crdt")));
    }
    Ok(())
}

fn to_ranges(dots: &Context) -> Vec<RangeForm> {
    dots.ranges().map(|(by, range)| RangeForm(*by, *range.start(), *range.end())).collect()
}

fn to_context<E: Error>(ranges: Vec<RangeForm>) -> Result<Context, E> {
    let ranges = ranges.into_iter().map(|RangeForm(by, first, last)| (by, first, last));
    let Some(context) = Context::from_ranges(ranges) else {
        return Err(corrupt("its ranges of dots do not ascend"));
    };
    checked_context(context).map_err(corrupt)
}

fn corrupt<E: Error>(reason: impl std::fmt::Display) -> E {
    E::custom(format_args!("the CRDT is corrupt ({reason}): restore it from another replica"))
}

const VERSION: u8 = 1;
