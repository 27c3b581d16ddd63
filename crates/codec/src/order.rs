//! Decides where the order of a collection is part of a state.
//!
//! Serde presents a `Vec` and a `HashSet` alike. Replicas must agree on the order of the first, and
//! always differ in the order of the second. Only the name of the Rust type tells them apart.
//!
//! Replicas compare hashes of their states, and a mismatch stops a node. A value is *converted* if
//! it serializes as another type, as with `serialize_with` or `into`. It may then copy a `HashSet`
//! into a `Vec`, so order is ignored in that value and in all that it contains.

use std::any::type_name;

use crate::digest::Kind;

/// Whether the order within the value that is being hashed may affect the hash.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Order {
    /// Order is ignored in this value and in all that it contains.
    Ignored,
    /// No enclosing value is converted. Holds the `type_name` of the value.
    OfType(&'static str),
}

/// An [`Order`] for the fields or elements of a value, without the name of a type. Each level of a
/// nested value keeps one on the stack, so it must be small.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ContentOrder {
    is_ignored: bool,
}

impl ContentOrder {
    /// Returns the rule for a field or an element of the type `T`.
    #[inline]
    pub(crate) fn of_child<T: ?Sized>(self) -> Order {
        if self.is_ignored { Order::Ignored } else { Order::OfType(type_name::<T>()) }
    }
}

impl Order {
    pub(crate) fn of_state<T>() -> Self {
        Self::OfType(type_name::<T>())
    }

    /// Returns the rule for the fields of a struct with `flatten`. Serde gives no name for such a
    /// struct, so a conversion cannot be seen.
    #[inline]
    pub(crate) const fn of_flattened(self) -> ContentOrder {
        ContentOrder { is_ignored: matches!(self, Self::Ignored) }
    }

    /// Returns the rule for the content of a value that serializes itself as the struct or enum
    /// `name`, or as a collection if `name` is empty.
    #[inline]
    pub(crate) fn of_content(self, name: &str) -> ContentOrder {
        let is_own = matches!(self, Self::OfType(full_name) if !is_converted(full_name, name));
        ContentOrder { is_ignored: !is_own }
    }

    /// Returns whether the value is a collection that keeps the order of its elements.
    #[inline]
    pub(crate) fn is_ordered(self, kind: Kind) -> bool {
        let Self::OfType(full_name) = self else { return false };
        let is_json_array =
            kind == Kind::Sequence && path_of(full_name) == "serde_json::value::Value";
        is_json_array || is_list(full_name)
    }
}

/// Returns whether the Rust type `full_name` differs from the type that it gives to serde. An empty
/// `serialized_as` stands for a collection.
fn is_converted(full_name: &str, serialized_as: &str) -> bool {
    let path = path_of(full_name);
    if serialized_as.is_empty() {
        !is_collection(path)
    } else {
        last_segment(path) != serialized_as
    }
}

fn is_list(full_name: &str) -> bool {
    // A state owns its data, so a list of references is a temporary copy.
    let has_references = full_name.trim_start_matches('&').contains('&');
    let path = path_of(full_name);
    let is_named_list = is_collection(path) && LISTS.contains(&last_segment(path));
    (is_named_list || path.starts_with('[')) && !has_references
}

fn is_collection(path: &str) -> bool {
    let crate_name = path.split(':').next().unwrap_or_default();
    path.starts_with(['[', '(']) || COLLECTION_CRATES.contains(&crate_name)
}

/// Returns a type's path without pointers and parameters: `a::List` for `&Box<a::List<u8>>`.
fn path_of(full_name: &str) -> &str {
    let mut rest = full_name;
    while let Some(pointee) = POINTERS.iter().find_map(|pointer| rest.strip_prefix(pointer)) {
        rest = pointee;
    }
    rest.split(['<', '>']).next().unwrap_or_default()
}

fn last_segment(path: &str) -> &str {
    path.rsplit(':').next().unwrap_or_default()
}

/// The types that serialize as the value to which they point.
const POINTERS: [&str; 4] = ["&", "alloc::boxed::Box<", "alloc::sync::Arc<", "alloc::rc::Rc<"];

/// The crates whose collections pass their own elements to serde, and not converted copies.
const COLLECTION_CRATES: [&str; 10] = [
    "alloc",
    "std",
    "ahash",
    "arrayvec",
    "hashbrown",
    "im",
    "imbl",
    "indexmap",
    "serde_json",
    "smallvec",
];

/// The collections of those crates whose order is the order of insertion.
const LISTS: [&str; 9] = [
    "Vec",
    "VecDeque",
    "LinkedList",
    "ArrayVec",
    "GenericVector",
    "IndexMap",
    "IndexSet",
    "SmallVec",
    "Vector",
];
