//! Whether a failed request may still have been carried out.

use std::time::Duration;

/// An error that tells whether the failed request may still have been carried out.
///
/// After a definite error, repeating the request is safe. After any other error, the request may
/// have been carried out already. A repeat then carries it out twice, unless the receiver
/// recognizes repeated requests.
pub trait Certainty {
    /// Returns `true` if the request was certainly not carried out, and `false` if that is
    /// unknown.
    fn is_definite(&self) -> bool;

    /// Returns `true` if a repeat of the same request would fail in the same way, for example
    /// because the request is too large or not allowed. Such an error is not worth a retry, and is
    /// no sign of an unhealthy receiver. The default returns `false`.
    fn is_permanent(&self) -> bool {
        false
    }

    /// Returns how long an overloaded receiver has asked its caller to wait, as the HTTP header
    /// `Retry-After` does. The default returns `None`.
    fn requested_delay(&self) -> Option<Duration> {
        None
    }
}

/// No value of this type exists: a request that returns it cannot fail.
impl Certainty for std::convert::Infallible {
    fn is_definite(&self) -> bool {
        match *self {}
    }
}
