//! A recursive value with the shapes that MessagePack cannot tell apart by itself.

use std::collections::BTreeMap;

use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};

/// Defines types that each handle accepts as a value.
macro_rules! values {
    ($($item:item)*) => {$(
        #[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
        $item
    )*};
}

values! {
    pub(super) enum Document {
        Empty,
        Unit(Option<Option<()>>),
        Marker(Option<Marker>),
        Limit(Limit),
        Patch(Patch),
        Optional(Option<Option<Box<Self>>>),
        List(Vec<Option<Self>>),
        Map(BTreeMap<Option<Option<u8>>, Self>),
        Tagged(Box<Tagged>),
    }

    pub(super) struct Marker;

    #[serde(untagged)]
    pub(super) enum Limit {
        Count(u8),
        Unlimited(Marker),
    }

    pub(super) struct Patch {
        count: Option<Option<u8>>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<Option<String>>,
        #[serde(flatten)]
        flags: BTreeMap<String, Option<Option<bool>>>,
    }

    #[serde(tag = "type")]
    pub(super) enum Tagged {
        Child { child: Option<Document>, unit: Option<()> },
    }
}

pub(super) fn documents() -> impl Strategy<Value = Document> {
    let limits = prop_oneof![(0..2_u8).prop_map(Limit::Count), Just(Limit::Unlimited(Marker))];
    let leaves = prop_oneof![
        Just(Document::Empty),
        nested(Just(())).prop_map(Document::Unit),
        option::of(Just(Marker)).prop_map(Document::Marker),
        limits.prop_map(Document::Limit),
        patches().prop_map(Document::Patch),
    ];
    leaves.prop_recursive(4, 24, 4, |inner| {
        let tagged = (option::of(inner.clone()), option::of(Just(())));
        prop_oneof![
            nested(inner.clone().prop_map(Box::new)).prop_map(Document::Optional),
            vec(option::of(inner.clone()), 0..4).prop_map(Document::List),
            btree_map(nested(0..2_u8), inner, 0..4).prop_map(Document::Map),
            tagged.prop_map(|(child, unit)| Document::Tagged(Box::new(Tagged::Child {
                child,
                unit
            }))),
        ]
    })
}

fn patches() -> impl Strategy<Value = Patch> {
    let flags = btree_map("[ab]", nested(any::<bool>()), 0..3);
    (nested(0..2_u8), nested("x?"), flags).prop_map(|(count, note, flags)| Patch {
        count,
        note,
        flags,
    })
}

fn nested<S: Strategy>(inner: S) -> impl Strategy<Value = Option<Option<S::Value>>> {
    option::of(option::of(inner))
}
