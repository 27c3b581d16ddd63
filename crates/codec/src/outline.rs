//! Locates the field that made a round trip fail.
//!
//! A fingerprint only shows that two values differ. An outline keeps a hash for each field, so
//! comparing two outlines gives a path such as `order.customer.id` for the error message.

use std::cell::Cell;

use serde::Serialize;

use crate::digest::Digest;
use crate::encoder::{self, Limits};
use crate::error::{Hazard, Path};

/// A tree of field and variant names, which the encoder builds as it visits a value.
///
/// All elements of a collection share the same nodes. The outline of a large state is therefore
/// small, and can be kept after the state is freed.
#[derive(Debug)]
pub(crate) struct Outline {
    /// The nodes, which refer to each other by index. Index 0 is the root: the whole value.
    fields: Vec<Field>,
    /// The position in `fields` of the field that is being encoded.
    current: usize,
    /// How many levels the encoder is below `current`, in fields that exceeded [`FIELDS_MAX`].
    omitted_depth: usize,
}

#[derive(Debug, Default)]
struct Field {
    name: String,
    parent: usize,
    children: Vec<usize>,
    /// The sum of the hashes of all values of this field.
    sum: u64,
    /// A `Cell`, because `Serializer::is_human_readable` sets it through `&self`.
    hazard: Cell<Option<Hazard>>,
}

impl Outline {
    pub(crate) fn new() -> Self {
        Self { fields: vec![Field::default()], current: 0, omitted_depth: 0 }
    }

    /// Returns the outline of `value`, as far as it can be serialized.
    pub(crate) fn of<T: Serialize>(value: &T, limits: Limits) -> Self {
        let mut outline = Self::new();
        _ = encoder::hash(value, limits, Some(&mut outline));
        outline
    }

    /// Begins the field `name` within the current one.
    pub(crate) fn enter(&mut self, name: &str) {
        if self.omitted_depth > 0 {
            self.omitted_depth += 1;
        } else if let Some(child) = self.child(self.current, name) {
            self.current = child;
        } else if self.fields.len() < FIELDS_MAX {
            let child = self.fields.len();
            let parent = self.current;
            self.fields.push(Field { name: name.to_owned(), parent, ..Field::default() });
            self.fields[parent].children.push(child);
            self.current = child;
        } else {
            self.omitted_depth = 1;
        }
    }

    /// Ends the current field, whose value has the digest `value`.
    pub(crate) fn leave(&mut self, value: Digest) {
        if self.omitted_depth > 0 {
            self.omitted_depth -= 1;
            return;
        }
        let field = &mut self.fields[self.current];
        field.sum = field.sum.wrapping_add(value.hash);
        self.current = field.parent;
    }

    /// Records that the current field has a type that serde may fail to decode.
    pub(crate) fn note(&self, hazard: Hazard) {
        let worst = &self.fields[self.current].hazard;
        // `None` is less than every hazard.
        worst.set(worst.get().max(Some(hazard)));
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.fields[1..].iter().any(|field| field.name == name)
    }

    /// Returns the innermost field in which the two values differ.
    pub(crate) fn difference(&self, other: &Self) -> Path {
        let mut ours = 0;
        let mut theirs = 0;
        while let Some(child) = self.differing_child(ours, other, theirs) {
            ours = child;
            match other.child(theirs, &self.fields[child].name) {
                Some(counterpart) => theirs = counterpart,
                None => break,
            }
        }
        self.path(ours)
    }

    /// Returns the field at or below `path` that is most likely to have caused a decoding error.
    pub(crate) fn worst_hazard(&self, path: &Path) -> Option<(Path, Hazard)> {
        let mut start = 0;
        for name in &path.0 {
            start = self.child(start, name)?;
        }

        let mut worst = start;
        let mut pending = vec![start];
        while let Some(field) = pending.pop() {
            if self.fields[field].hazard.get() > self.fields[worst].hazard.get() {
                worst = field;
            }
            pending.extend(self.fields[field].children.iter().rev());
        }
        Some((self.path(worst), self.fields[worst].hazard.get()?))
    }

    /// Compares our node `ours` with the node `theirs` of `other`, matching their children by name.
    /// Returns our first child whose hash differs.
    fn differing_child(&self, ours: usize, other: &Self, theirs: usize) -> Option<usize> {
        for &child in &self.fields[ours].children {
            let field = &self.fields[child];
            let other_sum =
                other.child(theirs, &field.name).map_or(0, |index| other.fields[index].sum);
            if field.sum != other_sum {
                return Some(child);
            }
        }
        None
    }

    fn child(&self, parent: usize, name: &str) -> Option<usize> {
        self.fields[parent].children.iter().copied().find(|&index| self.fields[index].name == name)
    }

    fn path(&self, mut field: usize) -> Path {
        let mut names = Vec::new();
        while field != 0 {
            names.push(self.fields[field].name.clone());
            field = self.fields[field].parent;
        }
        names.reverse();
        Path(names)
    }
}

/// Bounds the tree for recursive types. Errors in further fields are attributed to their parents.
const FIELDS_MAX: usize = 4096;
