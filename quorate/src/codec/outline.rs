//! The fields of a value with their fingerprints, to name the cause of an error.

use std::cell::Cell;

use serde::Serialize;

use super::digest::Digest;
use super::encoder::{self, Limits};
use super::error::{Hazard, Path};

/// A tree of the names of fields and variants. All elements of a collection share their nodes, so
/// the outline of a large state is small, and can be kept when the state is freed.
#[derive(Debug)]
pub(super) struct Outline {
    /// The first one is the whole value.
    fields: Vec<Field>,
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
    pub(super) fn new() -> Self {
        Self { fields: vec![Field::default()], current: 0, omitted: 0 }
    }

    /// Returns the outline of `value`, as far as it can be serialized.
    pub(super) fn of<T: Serialize>(value: &T, limits: Limits) -> Self {
        let mut outline = Self::new();
        _ = encoder::hash(value, limits, Some(&mut outline));
        outline
    }

    pub(super) fn enter(&mut self, name: &str) {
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

    pub(super) fn leave(&mut self, value: Digest) {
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

    pub(super) fn note(&self, hazard: Hazard) {
        let worst = &self.fields[self.current].hazard;
        // `None` is less than every hazard.
        worst.set(worst.get().max(Some(hazard)));
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.fields[1..].iter().any(|field| field.name == name)
    }

    /// Returns the innermost field in which the two values differ.
    pub(super) fn difference(&self, other: &Self) -> Path {
        let mut ours = 0;
        let mut theirs = 0;
        loop {
            let differing = self.fields[ours].children.iter().find_map(|&child| {
                let field = &self.fields[child];
                let counterpart = other.child(theirs, &field.name);
                let sum = counterpart.map_or(0, |it| other.fields[it].sum);
                (field.sum != sum).then_some((child, counterpart))
            });
            match differing {
                Some((child, Some(counterpart))) => {
                    ours = child;
                    theirs = counterpart;
                }
                Some((child, None)) => return self.path(child),
                None => return self.path(ours),
            }
        }
    }

    /// Returns the field at or below `path` that most probably cannot be read from serde's buffer.
    pub(super) fn worst_hazard(&self, path: &Path) -> Option<(Path, Hazard)> {
        let start = path.0.iter().try_fold(0, |field, name| self.child(field, name))?;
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
