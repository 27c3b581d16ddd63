//! A request, with the facts that decide where it goes and whether it is repeated.

use std::fmt;

use bytes::Bytes;
use quorate_transport::rpc::Context;

/// The argument of [`Pool::call`](crate::Pool::call).
///
/// # Examples
///
/// ```
/// use quorate_pool::Call;
///
/// let to_any_member = Call::new("send the invoice");
/// let to_the_owner = Call::new("get user:17").key("user:17").idempotent();
/// ```
#[derive(Clone)]
#[must_use = "pass it to `Pool::call`"]
pub struct Call {
    pub(crate) body: Bytes,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) is_idempotent: bool,
    pub(crate) context: Context,
}

impl Call {
    /// Makes a call that runs at most once, at the member that the balancer chooses.
    pub fn new(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), key: None, is_idempotent: false, context: Context::default() }
    }

    /// Sends the call to the owner of `key` in the placement. The key itself is not sent.
    pub fn key(self, key: impl AsRef<[u8]>) -> Self {
        Self { key: Some(key.as_ref().to_vec()), ..self }
    }

    /// Allows a retry after an unknown outcome. The request may then run several times, at several
    /// members, and an abandoned attempt may still run after the call has returned.
    pub const fn idempotent(mut self) -> Self {
        self.is_idempotent = true;
        self
    }

    /// Passes a deadline and a trace on, for example those of the request that is being served. A
    /// deadline replaces [`Config::timeout`](crate::Config::timeout).
    pub fn context(self, context: Context) -> Self {
        Self { context, ..self }
    }
}

/// Leaves out the body and the key, which may be secret.
impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("is_idempotent", &self.is_idempotent).finish_non_exhaustive()
    }
}
