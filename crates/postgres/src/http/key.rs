//! Extracts the idempotency key from an HTTP request, and computes the request's fingerprint.

use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body::Body;

use super::IdempotencyLayer;
use super::body::{self, ReadError};
use super::problem::Problem;
use crate::call::fingerprint;
use crate::config::KEY_BYTES_MAX;

/// An idempotency key, with the hashes that tell a retry from a different request.
pub(super) struct Key {
    /// The key as the client has sent it, and as release 0.1 has stored it.
    pub(super) value: Vec<u8>,
    /// The stored form of the key.
    pub(super) hash: [u8; 32],
    /// The hash of the user or tenant, to which the key is scoped.
    pub(super) caller: [u8; 32],
    /// The hash of the method, path, query and body. With `with_fingerprint`, the user's summary
    /// replaces the body.
    pub(super) fingerprint: [u8; 32],
    /// The same hash over the whole body. It matches rows stored without `with_fingerprint`.
    pub(super) exact_fingerprint: [u8; 32],
}

impl Key {
    /// Returns the key of `request`, and the request with a buffered body. Even without a key, the
    /// body is read before the transaction begins, so that a slow client holds no connection.
    pub(super) async fn read<B: Body + From<Bytes>>(
        layer: &IdempotencyLayer,
        request: Request<B>,
    ) -> Result<(Option<Self>, Request<B>), Problem> {
        let (parts, body) = request.into_parts();
        let value = header_of(&parts.headers)?;
        if value.is_none() && layer.requires_key {
            return Err(Problem::InvalidKey);
        }
        let caller = (layer.caller)(&parts).unwrap_or_default();
        if value.is_some() && caller.is_empty() && layer.requires_caller {
            return Err(Problem::NoCaller);
        }

        let max_bytes = layer.database.config().max_payload_bytes;
        let body = body::read(body, max_bytes).await.map_err(|error| match error {
            ReadError::TooLarge => Problem::RequestTooLarge,
            ReadError::Broken => Problem::BrokenRequest,
        })?;

        // The host is left out: only HTTP/2 has it in the URI, and it may differ between replicas.
        let target = parts.uri.path_and_query().map_or("", |target| target.as_str());
        let hash = |content: &[u8]| {
            fingerprint(&[parts.method.as_str().as_bytes(), target.as_bytes(), content])
        };

        let key = value.map(|value| {
            let exact_fingerprint = hash(&body);
            let summary = layer.summarize.as_ref().map(|summarize| summarize(&parts, &body));
            Self {
                hash: fingerprint(&[&caller, &value]),
                value,
                caller: fingerprint(&[&caller]),
                fingerprint: summary.map_or(exact_fingerprint, |summary| hash(&summary)),
                exact_fingerprint,
            }
        });
        Ok((key, Request::from_parts(parts, body.into())))
    }
}

/// Returns the value of the `Idempotency-Key` header, or `None` if the request has none.
fn header_of(headers: &HeaderMap) -> Result<Option<Vec<u8>>, Problem> {
    let mut values = headers.get_all("idempotency-key").iter();
    let Some(value) = values.next() else { return Ok(None) };
    // The IETF draft requires quotes around the key, but most clients omit them.
    let key = match value.as_bytes() {
        [b'"', key @ .., b'"'] => key,
        key => key,
    };
    if values.next().is_some() || !(1..=KEY_BYTES_MAX).contains(&key.len()) {
        return Err(Problem::InvalidKey);
    }
    Ok(Some(key.to_vec()))
}
