//! The forms in which a value can be written.
//!
//! No single mapping to MessagePack works for all types. For `flatten`, `tag` and `untagged`, serde
//! first copies the input into an untyped buffer, and some types cannot be decoded from that buffer
//! in their compact form.

/// A way to map serde's data model to MessagePack. Writers try the forms in this order.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
#[doc(hidden)]
#[non_exhaustive]
pub enum Form {
    /// A `Vec<u8>` is a byte string.
    #[default]
    Compact = 0,
    /// A `Vec<u8>` is an array, because serde's buffer does not turn byte strings into sequences.
    Arrays = 1,
    /// Like `Arrays`, and types such as `IpAddr` are text, because serde's buffer always asks for
    /// the human-readable representation. This form and the later ones need a prefix.
    Readable = 2,
    /// Like `Readable`, and types such as `Bytes` are arrays too, because an untagged enum takes a
    /// byte string for a `String`.
    ReadableArrays = 3,
    /// Like `ReadableArrays`, and a unit struct is nil instead of an empty array, because an
    /// untagged enum reads it only from nil. JSON maps all types in this way.
    LikeJson = 6,
}

impl Form {
    /// Returns the form to try if a value does not round-trip in this one.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        FORMS.into_iter().find(|form| *form > self)
    }

    pub(crate) fn from_number(number: u8) -> Option<Self> {
        FORMS.into_iter().find(|form| *form as u8 == number)
    }

    pub(crate) fn is_human_readable(self) -> bool {
        self >= Self::Readable
    }
}

const FORMS: [Form; 5] =
    [Form::Compact, Form::Arrays, Form::Readable, Form::ReadableArrays, Form::LikeJson];
