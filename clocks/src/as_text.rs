//! Timestamps as text, for `#[serde(with = "quorate_clocks::as_text")]`.
//!
//! The usual serde form of a [`Timestamp`] is a number above 2^53, which JavaScript rounds. This
//! adapter writes `"1469918176385.7"` instead: the milliseconds, and the count. Compare the two
//! parts as integers; the text is no decimal fraction.
//!
//! The field may be a [`Timestamp`], a [`Stamp`], or an `Option` or a `Vec` of these. The adapter
//! also reads the number, and binary formats keep it, so stored data stays readable.
//!
//! # Examples
//!
//! ```
//! use quorate_clocks::Timestamp;
//!
//! #[derive(serde::Deserialize, serde::Serialize)]
//! struct Event {
//!     #[serde(with = "quorate_clocks::as_text")]
//!     at: Timestamp,
//! }
//!
//! let event = Event { at: "1469918176385.7".parse()? };
//! assert_eq!(serde_json::to_string(&event)?, r#"{"at":"1469918176385.7"}"#);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod field;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::field::Field;
#[cfg(doc)]
use crate::{Stamp, Timestamp};

/// Writes the timestamps in `field` as text.
///
/// # Errors
///
/// If the serializer fails.
pub fn serialize<T, S>(field: &T, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Field<Form: Serialize>,
    S: Serializer,
{
    field.to_form().serialize(serializer)
}

/// Reads a field whose timestamps are text or numbers.
///
/// # Errors
///
/// If the input is no timestamp.
pub fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Field<Form: Deserialize<'de>>,
    D: Deserializer<'de>,
{
    T::Form::deserialize(deserializer).map(T::from_form)
}
