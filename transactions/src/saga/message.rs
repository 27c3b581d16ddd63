//! Turns the errors and panics of the user into texts. `quorate-postgres` uses these names, too.

use std::any::Any;

/// Returns the message of `error` with its causes, which HTTP clients leave out of their own.
#[must_use]
pub fn describe(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()).take(CAUSES_MAX) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    if text.is_empty() { "an error without a message".to_owned() } else { text }
}

#[must_use]
pub fn describe_panic(panic: &(dyn Any + Send)) -> String {
    let message = panic.downcast_ref::<String>().map(String::as_str);
    let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
    shortened(&format!("panicked: {}", message.unwrap_or("no message")))
}

/// Returns the part of an error that is kept.
#[must_use]
pub fn shortened(error: &str) -> String {
    error.chars().take(ERROR_CHARS_MAX).collect()
}

const CAUSES_MAX: usize = 8;
const ERROR_CHARS_MAX: usize = 512;
