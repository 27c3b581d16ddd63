//! The headers that precede the MessagePack of a stored value. Each of them is optional.
//!
//! ```text
//! stored value   [explicit fields] [`Some` list] [prefix] MessagePack
//!
//! explicit fields   0xc1 | 5 | u32 count | u32 index of a map entry, ..    see `explicit.rs`
//! `Some` list       0xc1 | 4 | u32 count | u32 index of a nil, ..          see `somes.rs`
//! prefix            0xc1 | u8 form                                         see `form.rs`
//! ```
//!
//! Integers are little-endian.

use crate::error::{Cause, DecodeError, Path};
use crate::form::Form;

/// The headers of a stored value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Headers<'a> {
    /// The fields that look empty, and must not be ignored.
    pub(crate) explicit: &'a [Index],
    /// The nils that are wrapped in `Some`.
    pub(crate) somes: &'a [Index],
    /// The form that the prefix names.
    pub(crate) form: Option<Form>,
}

/// The number of a map entry or of a nil, as a little-endian `u32`.
pub(crate) type Index = [u8; 4];

impl<'a> Headers<'a> {
    /// Splits a stored value into its headers and its MessagePack.
    pub(crate) fn split(value: &'a [u8]) -> Result<(Self, &'a [u8]), DecodeError> {
        let (explicit, rest) = split_list(EXPLICIT, value);
        let (somes, rest) = split_list(SOMES, rest);
        let [NEVER_USED, number, data @ ..] = rest else {
            return Ok((Self { explicit, somes, form: None }, rest));
        };
        match Form::from_number(*number) {
            Some(form) => Ok((Self { explicit, somes, form: Some(form) }, data)),
            None => Err(DecodeError::new(Path::default(), Cause::UnknownForm(*number))),
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let mut out = Vec::new();
        for (kind, list) in [(EXPLICIT, self.explicit), (SOMES, self.somes)] {
            if !list.is_empty() {
                let count = u32::try_from(list.len()).expect("a list fits into memory");
                out.extend([NEVER_USED, kind]);
                out.extend(count.to_le_bytes());
                out.extend(list.as_flattened());
            }
        }
        if let Some(form) = self.form {
            out.extend([NEVER_USED, form as u8]);
        }
        out
    }
}

/// Returns the size of the list that begins with `head`, or `None` if no list begins there.
pub(crate) fn list_bytes(head: &[u8]) -> Option<usize> {
    let [NEVER_USED, EXPLICIT | SOMES, rest @ ..] = head else { return None };
    let count = u32::from_le_bytes(*rest.first_chunk()?);
    (count as usize).checked_mul(size_of::<Index>())?.checked_add(LIST_HEAD_BYTES)
}

/// Returns whether a stored value has a `Some` list.
#[doc(hidden)]
#[must_use]
pub fn has_somes(value: &[u8]) -> bool {
    Headers::split(value).is_ok_and(|(headers, _)| !headers.somes.is_empty())
}

/// Returns a stored value without its lists. `Some(None)` in the result decodes as `None`.
#[doc(hidden)]
#[must_use]
pub fn without_lists(value: &[u8]) -> &[u8] {
    let (_, rest) = split_list(EXPLICIT, value);
    let (_, rest) = split_list(SOMES, rest);
    rest
}

/// Takes a complete list of this `kind` from the start of `bytes`, if there is one.
fn split_list(kind: u8, bytes: &[u8]) -> (&[Index], &[u8]) {
    let split = list_bytes(bytes).and_then(|end| bytes.split_at_checked(end));
    match split {
        Some((list, rest)) if list[1] == kind => (list[LIST_HEAD_BYTES..].as_chunks().0, rest),
        _ => (&[], bytes),
    }
}

/// The one marker that MessagePack never uses, so a header cannot be confused with data.
const NEVER_USED: u8 = 0xc1;

/// The kinds of list. The byte after `0xc1` is a kind or a `Form`, so their numbers must differ.
const SOMES: u8 = 4;
const EXPLICIT: u8 = 5;

/// One list of each kind.
pub(crate) const LISTS_MAX: usize = 2;

/// The marker, the kind and the count of a list.
pub(crate) const LIST_HEAD_BYTES: usize = 6;

/// The marker and the form.
pub(crate) const PREFIX_BYTES: usize = 2;
