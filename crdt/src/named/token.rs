//! The name of a write, which a client can carry from one node to another.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use thiserror::Error;

use crate::ReplicaId;
use crate::dots::Dot;

/// Names a write, and all changes that its node had at that time, in all values. Another node can
/// wait for them before it reads (read-your-writes consistency).
///
/// `Display` and `FromStr` convert a token to text for a header or a cookie: two decimal numbers
/// with a dot between them, in at most 41 bytes. A token is no secret, and grants no rights.
///
/// # Examples
///
/// ```
/// use quorate_crdt::named::Token;
///
/// let token: Token = "9027361.42".parse()?;
/// assert_eq!(token.to_string(), "9027361.42");
/// # Ok::<(), quorate_crdt::named::ParseTokenError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[doc(alias = "session token")]
pub struct Token(pub(super) Dot);

/// A text is not the `Display` of a [`Token`].
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("a token has two numbers with a dot between them")]
#[non_exhaustive]
pub struct ParseTokenError;

impl FromStr for Token {
    type Err = ParseTokenError;

    fn from_str(text: &str) -> Result<Self, ParseTokenError> {
        let (writer, counter) = text.split_once('.').ok_or(ParseTokenError)?;
        let (Ok(writer), Ok(counter)) = (writer.parse(), counter.parse::<NonZeroU64>()) else {
            return Err(ParseTokenError);
        };
        Ok(Self(Dot { by: ReplicaId(writer), counter: counter.get() }))
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0.by.0, self.0.counter)
    }
}
