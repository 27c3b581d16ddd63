//! Buffers the body of a request or a response.

use std::pin::pin;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use http_body::Body;

pub(super) enum ReadError {
    TooLarge,
    /// The body stream returned an error.
    Broken,
}

/// Returns the data of `body`. A declared length above `max_bytes` is refused without reading.
pub(super) async fn read(body: impl Body, max_bytes: usize) -> Result<Bytes, ReadError> {
    if body.size_hint().lower() > max_bytes as u64 {
        return Err(ReadError::TooLarge);
    }

    let mut body = pin!(body);
    let mut bytes = BytesMut::new();
    while let Some(frame) = std::future::poll_fn(|context| body.as_mut().poll_frame(context)).await
    {
        let frame = frame.map_err(|_| ReadError::Broken)?;
        // Trailers are dropped.
        let Ok(data) = frame.into_data() else { continue };
        if data.remaining() > max_bytes - bytes.len() {
            return Err(ReadError::TooLarge);
        }
        bytes.put(data);
    }
    Ok(bytes.freeze())
}
