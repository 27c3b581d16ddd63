//! The answer to a signal.

/// Whether a signal was new to its saga. In both cases it is durable.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a signal is either new or not")]
pub enum Receipt {
    /// The signal is stored for the function.
    First,
    /// The saga already had a signal with this name, key and value. Nothing has changed.
    Repeat,
}
