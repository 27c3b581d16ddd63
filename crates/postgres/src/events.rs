//! Macros for `tracing` events and spans, which log nothing unless that feature is enabled.
//!
//! Never pass an idempotency key or a payload to them: both are user data.

/// Reports an event with a level, a message and fields.
macro_rules! event {
    ($level:ident, $message:literal, $($field:ident = $value:expr),+) => {{
        #[cfg(feature = "tracing")]
        tracing::$level!(target: "quorate_postgres", $($field = $value),+, $message);
        #[cfg(not(feature = "tracing"))]
        let _ = ($(&$value,)+);
    }};
}

/// Puts a future into a span with a name and fields.
macro_rules! in_span {
    ($future:expr, $name:literal, $($field:ident = $value:expr),+) => {{
        #[cfg(feature = "tracing")]
        let span = tracing::info_span!(target: "quorate_postgres", $name, $($field = $value),+);
        #[cfg(feature = "tracing")]
        let future = tracing::Instrument::instrument($future, span);
        #[cfg(not(feature = "tracing"))]
        let future = {
            let _ = ($(&$value,)+);
            $future
        };
        future
    }};
}

pub(crate) use {event, in_span};
