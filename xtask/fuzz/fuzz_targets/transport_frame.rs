//! Decodes a stream of any bytes, or of valid frames, that arrives in pieces.
//!
//! The decoder must not panic, and must not buffer more than its limit. Valid frames must be
//! decoded as they were encoded.

#![no_main]

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use quorate_transport::{Decoder, Frame};

fuzz_target!(|input: (bool, u16, u16, u8, &[u8])| {
    let (is_raw, max_frame_bytes, piece_bytes, body_bytes, bytes) = input;
    let piece_bytes = usize::from(piece_bytes).max(1);
    let mut stream = BytesMut::new();
    let mut expected = VecDeque::new();
    if is_raw {
        stream.extend_from_slice(bytes);
    } else {
        for body in bytes.chunks(usize::from(body_bytes).max(1)) {
            let frame = frame(body);
            frame.encode(&mut stream);
            expected.push_back(frame);
        }
    }

    let mut decoder = Decoder::new(max_frame_bytes.into());
    let max_buffered = 8 + usize::from(max_frame_bytes) + piece_bytes;
    for piece in stream.chunks(piece_bytes) {
        decoder.buffer().extend_from_slice(piece);
        loop {
            match decoder.next_frame() {
                Ok(Some(found)) if is_raw => drop(found),
                Ok(Some(found)) => assert_eq!(Some(found), expected.pop_front()),
                Ok(None) => break,
                // A valid frame may exceed the limit. There must be no other errors.
                Err(error) => {
                    let is_too_long = matches!(error, quorate_transport::FrameError::Length { .. });
                    assert!(is_raw || is_too_long, "{error}");
                    return;
                }
            }
        }
        assert!(decoder.buffer().len() <= max_buffered);
        assert!(decoder.buffer().capacity() <= (2 * max_buffered).max(BUFFER_BYTES));
    }
    assert!(is_raw || (decoder.finish().is_ok() && expected.is_empty()));
});

/// Returns a frame with this body. The first byte of the body selects the kind.
fn frame(body: &[u8]) -> Frame {
    let id = body.len() as u64;
    let kind = body[0];
    let body = Bytes::copy_from_slice(body);
    match kind % 5 {
        0 => Frame::Hello(body),
        1 => Frame::Message(body),
        2 => Frame::Request { id, budget_ms: kind.into(), body },
        3 => Frame::Response { id, status: kind.into(), body },
        _ => Frame::Ping { id },
    }
}

/// `BytesMut` may allocate this much for its next buffer, even if it needs less.
const BUFFER_BYTES: usize = 64 << 10;
