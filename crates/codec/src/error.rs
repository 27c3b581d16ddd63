//! The errors of encoding and decoding.
//!
//! A message has three parts: the path of the field, the cause, and advice. Messages end up in
//! logs, so they never quote the user's values.

use std::fmt::{self, Display};
use std::io;

use rmp_serde::decode::Error as RmpError;

/// Why a value cannot be stored.
#[derive(Debug)]
pub struct EncodeError(Box<Failure>);

/// Why stored bytes cannot be read.
#[derive(Debug)]
pub struct DecodeError(Box<Failure>);

/// The content of both error types. It is boxed to keep `Result`s small, because every level of a
/// recursive value holds some on the stack.
#[derive(Debug)]
struct Failure {
    path: Path,
    cause: Cause,
    hazard: Option<Hazard>,
    /// Whether the data is known to come from the same state machine. If so, the message may quote
    /// variant names and suggest a migration. If not, the data may be of an unrelated type.
    is_of_state_machine: bool,
}

/// The names of the fields and variants that lead to a part of a value, outermost first.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Path(pub(crate) Vec<String>);

/// What went wrong with a field. The `Display` implementation describes each case.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Cause {
    /// The user's `Serialize` failed. Its message may quote a value, and is dropped.
    Refused,
    /// A sequence begins with a `u8` and continues with another type.
    MixedSequence,
    TooLong,
    TooDeep {
        max_levels: usize,
    },
    OutOfStack,
    NoThread,
    /// Deserialization failed with this message, from which all values have been removed.
    Invalid(String),
    MissingField,
    UnknownField,
    Changed,
    TrailingBytes,
    UnknownForm(u8),
    /// Reading the temporary file of a snapshot failed with this message.
    Spool(String),
}

/// A kind of value that serde may fail to decode below `flatten`, `tag` or `untagged`. Later
/// variants are more likely to be the cause of an error.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Hazard {
    /// A byte string or a sequence of `u8`.
    Bytes,
    /// A type with a binary and a human-readable representation, such as `IpAddr`.
    TwoRepresentations,
    /// A 128-bit integer.
    WideInteger,
}

impl EncodeError {
    pub(crate) fn new(path: Path, cause: Cause) -> Self {
        Self(Box::new(Failure { path, cause, hazard: None, is_of_state_machine: true }))
    }

    /// Prepends `name` to the path.
    #[cold]
    pub(crate) fn within(mut self, name: &str) -> Self {
        self.0.path.0.truncate(NAMES_MAX);
        self.0.path.0.insert(0, name.to_owned());
        self
    }

    /// Points the error at `path`, whose `hazard` is the probable cause.
    pub(crate) fn blame(mut self, path: Path, hazard: Hazard) -> Self {
        self.0.path = path;
        self.0.hazard = Some(hazard);
        self
    }

    /// Returns whether the value is nested deeper than a limit allows.
    #[doc(hidden)]
    #[must_use]
    pub fn is_too_deep(&self) -> bool {
        matches!(self.0.cause, Cause::TooDeep { .. } | Cause::OutOfStack)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0.path
    }

    pub(crate) fn cause(&self) -> &Cause {
        &self.0.cause
    }
}

impl DecodeError {
    pub(crate) fn new(path: Path, cause: Cause) -> Self {
        Self(Box::new(Failure { path, cause, hazard: None, is_of_state_machine: true }))
    }

    /// Returns the field and the cause, without the advice that `Display` appends.
    #[doc(hidden)]
    #[must_use]
    pub fn finding(&self) -> String {
        format!("{} {}", self.0.path, self.0.cause)
    }

    /// Like [`finding`](Self::finding), but omits the name of an unknown variant. If the data is of
    /// an unrelated type, that name could be any string of the user.
    #[doc(hidden)]
    #[must_use]
    pub fn finding_without_variant(&self) -> String {
        match &self.0.cause {
            Cause::Invalid(reason) if reason.starts_with(UNKNOWN_VARIANT) => {
                format!("{} has an unknown variant", self.0.path)
            }
            _ => self.finding(),
        }
    }

    /// Records that the data may be of an unrelated type, which changes the message.
    pub(crate) fn of_any_type(mut self) -> Self {
        self.0.is_of_state_machine = false;
        self
    }

    /// Converts an error that occurred below `path`.
    pub(crate) fn from_reader(mut path: Path, error: &RmpError) -> Self {
        let message = match error {
            RmpError::Syntax(message) => message,
            RmpError::InvalidMarkerRead(_) | RmpError::InvalidDataRead(_) => {
                return Self::new(path, Cause::Invalid("the data ends early".to_owned()));
            }
            _ => return Self::new(path, Cause::Invalid("the data has another type".to_owned())),
        };

        // Serde reports the name of the field only as part of its message.
        if let Some(name) = quoted_name(message, "missing field `") {
            path.0.push(name.to_owned());
            return Self::new(path, Cause::MissingField);
        }
        if let Some(name) = quoted_name(message, "unknown field `") {
            path.0.push(name.to_owned());
            return Self::new(path, Cause::UnknownField);
        }
        Self::new(path, Cause::Invalid(without_values(message)))
    }
}

/// If `message` begins with `start`, returns the identifier between there and the next backtick.
fn quoted_name<'a>(message: &'a str, start: &str) -> Option<&'a str> {
    let (name, _) = message.strip_prefix(start)?.split_once('`')?;
    is_identifier(name).then_some(name)
}

/// Returns whether `name` looks like the name of a field or variant rather than user data.
pub(crate) fn is_identifier(name: &str) -> bool {
    let is_allowed = |character: char| character.is_alphanumeric() || "_-$@".contains(character);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed)
}

/// Removes user data from a message of serde. An unrecognized message is replaced entirely.
fn without_values(message: &str) -> String {
    if let Some(name) = quoted_name(message, "unknown variant `") {
        return format!("{UNKNOWN_VARIANT} `{name}` is unknown");
    }
    if let Some(name) = quoted_name(message, "duplicate field `") {
        return format!("the field `{name}` occurs twice");
    }

    let has_no_values = message.starts_with("data did not match any variant of untagged enum")
        || ["i128 is not supported", "u128 is not supported"].contains(&message);
    if has_no_values {
        return message.to_owned();
    }

    let starts = ["invalid type: ", "invalid value: ", "invalid length "];
    if starts.iter().any(|start| message.starts_with(start))
        && let Some((_, expected)) = message.rsplit_once(", expected ")
    {
        return format!("expected {expected}");
    }
    "its `Deserialize` refuses the data".to_owned()
}

/// Used when the round-trip check cannot decode a value that was just encoded.
impl From<DecodeError> for EncodeError {
    fn from(error: DecodeError) -> Self {
        Self(error.0)
    }
}

impl From<EncodeError> for DecodeError {
    fn from(error: EncodeError) -> Self {
        Self(error.0)
    }
}

impl From<Cause> for EncodeError {
    #[cold]
    fn from(cause: Cause) -> Self {
        Self::new(Path::default(), cause)
    }
}

impl From<io::Error> for Cause {
    fn from(error: io::Error) -> Self {
        Self::Spool(error.to_string())
    }
}

impl serde::ser::Error for EncodeError {
    fn custom<T: Display>(_: T) -> Self {
        Cause::Refused.into()
    }
}

impl std::error::Error for EncodeError {}

impl std::error::Error for DecodeError {}

impl Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { path, cause, hazard, .. } = &*self.0;
        let advice = match (hazard, cause) {
            (Some(Hazard::WideInteger), _) => {
                "serde cannot read 128-bit integers in flattened fields or in enums that are \
                 untagged or internally tagged: use a smaller integer or a string"
            }
            (Some(Hazard::TwoRepresentations | Hazard::Bytes), _) => {
                "avoid `flatten`, `untagged` and `tag` around it"
            }
            (_, Cause::TooDeep { .. } | Cause::OutOfStack) => "store its parts in a list or a map",
            (_, Cause::MissingField) => "add `#[serde(default)]` to it",
            (_, Cause::UnknownField) => "use `#[serde(skip)]` for a field that is not read",
            (_, Cause::Changed) => {
                "give untagged enums a tag, and make `Serialize` and `Deserialize` agree"
            }
            (_, Cause::NoThread) => "try again",
            (_, Cause::Spool(_)) => "check the disk",
            (_, Cause::Refused) => "check it for skipped variants and for custom serializers",
            _ => "make its `Serialize` and `Deserialize` agree",
        };
        write!(f, "{path} {cause}; {advice}")
    }
}

impl Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { path, cause, .. } = &*self.0;
        let advice = match cause {
            Cause::UnknownForm(_) => "upgrade quorate",
            Cause::Spool(_) => "check the disk",
            Cause::MissingField => "add `#[serde(default)]` to it",
            _ if !self.0.is_of_state_machine => {
                let finding = self.finding_without_variant();
                return write!(f, "{finding}; use the type that wrote it, or a newer one");
            }
            _ => {
                "run a version that can read this data, or convert it in `migrate_command` or \
                 `migrate_state`"
            }
        };
        write!(f, "{path} {cause}; {advice}")
    }
}

impl Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.split_at_checked(NAMES_MAX) {
            Some((first, [_, ..])) => write!(f, "a field below `{}`", first.join(".")),
            _ if self.0.is_empty() => f.write_str("the value"),
            _ => write!(f, "the field `{}`", self.0.join(".")),
        }
    }
}

impl Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused => f.write_str("cannot be serialized"),
            Self::MixedSequence => f.write_str("mixes bytes with other elements"),
            Self::TooLong => f.write_str("has 2^32 elements or more"),
            Self::TooDeep { max_levels } => write!(f, "is nested deeper than {max_levels} levels"),
            Self::OutOfStack => f.write_str("is nested too deeply for the stack"),
            Self::NoThread => f.write_str("needs a thread for its check, and none can be started"),
            Self::Invalid(reason) => write!(f, "cannot be read: {reason}"),
            Self::MissingField => f.write_str("is missing in the stored data"),
            Self::UnknownField => f.write_str("is unknown to the reader, and would be lost"),
            Self::Changed => f.write_str("would be decoded as another value"),
            Self::TrailingBytes => f.write_str("is followed by other bytes"),
            Self::UnknownForm(number) => write!(f, "has the unknown form {number}"),
            Self::Spool(error) => write!(f, "cannot be read from its temporary file: {error}"),
        }
    }
}

/// The start of the message about an unknown variant, by which that message is recognized.
const UNKNOWN_VARIANT: &str = "the variant";

/// The maximum number of path segments that a message shows.
const NAMES_MAX: usize = 12;

/// The longest string that may be quoted as the name of a field or variant.
const NAME_BYTES_MAX: usize = 64;
