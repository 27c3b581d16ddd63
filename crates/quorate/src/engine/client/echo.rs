//! Settles whether a request uses a field that the older program of a node lacks.
//!
//! A reader does not know the defaults of a newer binary. A node therefore cannot tell whether it
//! may ignore an unknown field that is zero, `false` or empty.
//!
//! ```text
//! client -- request ----------------------------> node: would ignore an empty field
//!        <- echo: the request as the node writes it
//! the same value?  yes: sends the echo.  no: fails as NotUpgraded
//! ```

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ClientError;
use crate::codec;
use crate::engine::state::work::LOOKS_EMPTY;

/// Passes `request`, which is an encoded `T`, to `send`, and then each echo with the same value.
#[doc(hidden)]
pub async fn settle_echoes<T, A, F>(
    request: Bytes,
    send: impl Fn(Bytes) -> F,
) -> Result<A, ClientError>
where
    T: Serialize + DeserializeOwned,
    F: Future<Output = Result<A, ClientError>>,
{
    let mut form = request.clone();
    let mut echoes = 0;
    loop {
        let (node, echo) = match send(form).await {
            Err(ClientError::Echo { node, echo }) => (node, echo),
            result => return result,
        };
        echoes += 1;
        let compare = || Ok(codec::differs_from_echo::<T>(&request, &echo));
        let differs = codec::with_stack_for(&echo, compare).unwrap_or(true);
        if differs || echoes > ECHOES_MAX {
            return Err(ClientError::NotUpgraded { node, reason: LOOKS_EMPTY.to_owned() });
        }
        form = echo;
    }
}

/// A second echo comes only from a node with a third binary. A faulty node must not keep a client.
const ECHOES_MAX: u32 = 3;
