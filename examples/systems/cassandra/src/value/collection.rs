//! Lists, sets and maps as values: the number of elements, and then each item with its length.
//!
//! An element of a map has two *items*, its key and its value. Other elements have one.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};

use super::{Type, sortable};
use crate::protocol::notation::{Put as _, Take as _};

/// Returns the items, up to the first one that is malformed or null.
pub(crate) fn items(collection: &Bytes) -> impl Iterator<Item = Bytes> + use<> {
    let mut input = collection.slice(collection.len().min(LENGTH_BYTES)..);
    std::iter::from_fn(move || if input.is_empty() { None } else { input.take_nullable().ok()? })
}

/// Returns the collection with these items, in their order.
pub(crate) fn join(kind: &Type, items: &[Bytes]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_count(items.len() / kind.item_types().len());
    for item in items {
        out.put_value(Some(item));
    }
    out.freeze()
}

/// Joins valid items. Sets and maps are sorted, and the last one of equal keys stays.
pub(crate) fn build(kind: &Type, items: &[Bytes]) -> Bytes {
    if matches!(kind.unfrozen(), Type::List(_)) {
        return join(kind, items);
    }

    let types = kind.item_types();
    let mut sorted = BTreeMap::new();
    for element in items.chunks(types.len()) {
        sorted.insert(sortable::encode(types[0], &element[0]), element);
    }
    join(kind, &sorted.into_values().flatten().cloned().collect::<Vec<_>>())
}

pub(super) fn validate(kind: &Type, collection: &Bytes) -> Option<Bytes> {
    let mut input = collection.clone();
    let count = input.try_get_u32().ok()? as usize;
    if count > ELEMENTS_MAX {
        return None;
    }

    let types = kind.item_types();
    let mut items = Vec::new();
    for item_type in types.iter().cycle().take(count * types.len()) {
        items.push(item_type.validate(input.take_nullable().ok()??)?);
    }
    input.is_empty().then(|| build(kind, &items))
}

/// In one bound value. Each element takes about 100 bytes of memory while it is checked.
pub(crate) const ELEMENTS_MAX: usize = 65_535;

const LENGTH_BYTES: usize = 4;
