//! The fields of a value with their fingerprints, to name the cause of an error.

use std::cell::Cell;

use serde::Serialize;

use crate::digest::Digest;
use crate::encoder::{self, Limits};
use crate::error::{Hazard, Path};

/// A tree of the names of fields and variants. All elements of a collection share their nodes, so
/// the outline of a large state is small, and can be kept when the state is freed.
#[derive(Debug)]
pub(crate) struct Outline {
    /// The first one is the whole value.
    fields: Vec<Field>,
    /// The position in `fields` of the field that is being encoded.
    current: usize,
    /// The open fields below `current` for which there was no room.
    omitted: usize,
}

#[derive(Debug, Default)]
struct Field {
    name: String,
    parent: usize,
    children: Vec<usize>,
    /// The sum of the hashes of all values of this field.
    sum: u64,
    hazard: Cell<Option<Hazard>>,
}

impl Outline {
    pub(crate) fn new() -> Self {
        Self { fields: vec![Field::default()], current: 0, omitted: 0 }
    }

    /// Returns the outline of `value`, as far as it can be serialized.
    pub(crate) fn of<T: Serialize>(value: &T, limits: Limits) -> Self {
        let mut outline = Self::new();
        _ = encoder::hash(value, limits, Some(&mut outline));
        outline
    }

    /// Begins the field `name` within the current one.
    pub(crate) fn enter(&mut self, name: &str) {
        if self.omitted > 0 {
            self.omitted += 1;
        } else if let Some(child) = self.child(self.current, name) {
            self.current = child;
        } else if self.fields.len() < FIELDS_MAX {
            let child = self.fields.len();
            let parent = self.current;
            self.fields.push(Field { name: name.to_owned(), parent, ..Field::default() });
            self.fields[parent].children.push(child);
            self.current = child;
        } else {
            self.omitted = 1;
        }
    }

    /// Ends the current field, whose value has the digest `value`.
    pub(crate) fn leave(&mut self, value: Digest) {
        if self.omitted > 0 {
            self.omitted -= 1;
            return;
        }
        let field = &mut self.fields[self.current];
        if value != Digest::NONE {
            field.sum = field.sum.wrapping_add(value.hash);
        }
        self.current = field.parent;
    }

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

    /// Returns the field at or below `path` that most probably cannot be read from serde's buffer.
    pub(crate) fn worst_hazard(&self, path: &Path) -> Option<(Path, Hazard)> {
        let mut start = 0;
        for name in &path.0 {
            start = self.child(start, name)?;
        }
        let mut worst = start;
        let mut open = vec![start];
        while let Some(field) = open.pop() {
            if self.fields[field].hazard.get() > self.fields[worst].hazard.get() {
                worst = field;
            }
            open.extend(self.fields[field].children.iter().rev());
        }
        Some((self.path(worst), self.fields[worst].hazard.get()?))
    }

    /// Returns the first child of the field `ours` whose values differ from those of the child with
    /// the same name below the field `theirs` of `other`.
    fn differing_child(&self, ours: usize, other: &Self, theirs: usize) -> Option<usize> {
        for &child in &self.fields[ours].children {
            let field = &self.fields[child];
            let other_sum = other.child(theirs, &field.name).map_or(0, |it| other.fields[it].sum);
            if field.sum != other_sum {
                return Some(child);
            }
        }
        None
    }

    fn child(&self, parent: usize, name: &str) -> Option<usize> {
        self.fields[parent].children.iter().copied().find(|&it| self.fields[it].name == name)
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

/// Recursive types have any number of paths. Further fields count as a part of their parents.
const FIELDS_MAX: usize = 4096;
