//! The forms in which a value can be written, and the prefix that names them.

use crate::error::{Cause, DecodeError, Path};
use crate::somes::NilIndex;

/// Whether a value may begin with a prefix.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[doc(hidden)]
#[non_exhaustive]
pub enum Prefixes {
    /// Nodes of the first release, which know no prefix, must be able to read the value.
    Forbidden,
    Allowed,
    /// The value may also have the list of `somes.rs`, which release 0.1.1 cannot read.
    WithSomes,
}

/// A way to map serde's data model to MessagePack. Writers try the forms in this order.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[doc(hidden)]
#[non_exhaustive]
pub enum Form {
    /// A `Vec<u8>` is a byte string. The first release writes only this form.
    #[default]
    Compact = 0,
    /// A `Vec<u8>` is an array, because serde's buffer does not turn byte strings into sequences.
    Arrays = 1,
    /// Like `Arrays`, and types such as `IpAddr` are text, because serde's buffer always asks for
    /// the human-readable representation. Needs a prefix.
    Readable = 2,
    /// Like `Readable`, and types such as `Bytes` are arrays too, because an untagged enum takes a
    /// byte string for a `String`. Needs a prefix.
    ReadableArrays = 3,
}

impl Prefixes {
    /// Returns the rule for the echo of a value with `somes`. Without any, its writer may be old.
    pub(crate) const fn of_echo(somes: &[NilIndex]) -> Self {
        if somes.is_empty() { Self::Allowed } else { Self::WithSomes }
    }
}

impl Form {
    /// Returns the form to try if a value does not read back from this one.
    #[must_use]
    pub fn next(self, prefixes: Prefixes) -> Option<Self> {
        let next = *FORMS.get(self as usize + 1)?;
        (prefixes != Prefixes::Forbidden || !next.is_human_readable()).then_some(next)
    }

    pub(crate) const fn is_human_readable(self) -> bool {
        matches!(self, Self::Readable | Self::ReadableArrays)
    }

    pub(crate) const fn prefix(self) -> [u8; PREFIX_BYTES] {
        [NEVER_USED, self as u8]
    }

    /// Returns the form that the prefix of `bytes` names, if there is one, and the MessagePack.
    pub(crate) fn split(bytes: &[u8]) -> Result<(Option<Self>, &[u8]), DecodeError> {
        let [NEVER_USED, number, data @ ..] = bytes else { return Ok((None, bytes)) };
        match FORMS.get(usize::from(*number)) {
            Some(form) => Ok((Some(*form), data)),
            None => Err(DecodeError::new(Path::default(), Cause::UnknownForm(*number))),
        }
    }
}

const FORMS: [Form; 4] = [Form::Compact, Form::Arrays, Form::Readable, Form::ReadableArrays];

pub(crate) const PREFIX_BYTES: usize = 2;

/// The only byte with which no value of MessagePack begins.
pub(crate) const NEVER_USED: u8 = 0xc1;
