//! Reads ids from text.

use std::str::FromStr;

use thiserror::Error;

/// A text is not an id of the requested type. The message shows the accepted form.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("invalid id: expected {expected}")]
pub struct ParseIdError {
    expected: &'static str,
}

impl ParseIdError {
    /// Makes an error that describes the accepted form.
    #[doc(hidden)]
    #[must_use]
    pub const fn expected(form: &'static str) -> Self {
        Self { expected: form }
    }
}

/// Returns the number in `text`, which may follow `prefix`.
///
/// Ids often come from a file of one line, so white space and a byte order mark are ignored.
#[must_use]
pub fn parse_id<T: FromStr>(text: &str, prefix: &str) -> Option<T> {
    let text = text.trim_start_matches('\u{feff}').trim();
    text.strip_prefix(prefix).unwrap_or(text).parse().ok()
}

/// Implements `FromStr` for a newtype of a number, whose `Display` puts `prefix` before it.
#[doc(hidden)]
#[macro_export]
macro_rules! id_from_str {
    ($id:ty, $prefix:literal) => {
        /// Reads the plain number, or the form that `Display` writes.
        impl ::std::str::FromStr for $id {
            type Err = $crate::ParseIdError;

            fn from_str(text: &str) -> ::std::result::Result<Self, Self::Err> {
                let form = concat!("a whole number, such as `", $prefix, "7`");
                let error = $crate::ParseIdError::expected(form);
                $crate::parse_id(text, $prefix).map(Self).ok_or(error)
            }
        }
    };
}
