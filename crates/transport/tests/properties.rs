//! Properties of frames, for any input.

mod patterns;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use quorate_core::NodeId;
use quorate_transport::{Decoder, Frame, FrameError, Hello};

proptest! {
    /// The stream may be read in pieces of any size.
    #[test]
    fn frames_do_not_depend_on_the_pieces_of_the_stream(
        frames in prop::collection::vec(frame(), 0..5),
        cuts in prop::collection::vec(1..40_usize, 1..20),
    ) {
        let bytes = encode(&frames);
        let mut decoder = Decoder::new(MAX);
        let mut found = Vec::new();
        let mut rest = &bytes[..];
        let mut cuts = cuts.into_iter().cycle();
        while !rest.is_empty() {
            let (piece, after) = rest.split_at(cuts.next().unwrap_or(1).min(rest.len()));
            decoder.buffer().extend_from_slice(piece);
            rest = after;
            while let Some(frame) = decoder.next_frame()? {
                found.push(frame);
            }
        }
        prop_assert_eq!(found, frames);
        prop_assert_eq!(decoder.finish(), Ok(()));
    }

    /// A flipped bit causes an error, or makes the frame look incomplete if it increases the
    /// length.
    #[test]
    fn a_flipped_bit_is_always_detected(frame in frame(), bit in any::<prop::sample::Index>()) {
        let mut bytes = encode(std::slice::from_ref(&frame));
        let bit = bit.index(bytes.len() * 8);
        bytes[bit / 8] ^= 1 << (bit % 8);
        let mut decoder = Decoder::new(MAX);
        decoder.buffer().extend_from_slice(&bytes);
        match decoder.next_frame() {
            Ok(Some(found)) => prop_assert!(false, "{found:?} for {frame:?}"),
            Ok(None) => {
                let is_torn = matches!(decoder.finish(), Err(FrameError::Torn { .. }));
                prop_assert!(is_torn);
            }
            Err(_) => {}
        }
    }

    /// The length is checked before memory is reserved.
    #[test]
    fn no_bytes_make_the_decoder_panic_or_reserve(
        bytes in prop::collection::vec(any::<u8>(), 0..80),
    ) {
        let mut decoder = Decoder::new(MAX);
        decoder.buffer().extend_from_slice(&bytes);
        while let Ok(Some(_)) = decoder.next_frame() {}
        prop_assert!(decoder.buffer().capacity() <= 2 * MAX as usize);
        _ = Hello::decode(Bytes::from(bytes));
    }

    #[test]
    fn a_decoded_hello_equals_the_encoded_one(
        node: u64,
        cluster: u64,
        epoch: u64,
        max_frame_bytes: u32,
    ) {
        let hello = Hello { node: NodeId(node), cluster, epoch, max_frame_bytes };
        prop_assert_eq!(Hello::decode(hello.encode()), Ok(hello));
    }
}

#[test]
fn a_batch_has_at_most_64_kib() {
    for (count, is_valid) in [(4096, true), (4097, false)] {
        let mut decoder = Decoder::new(1 << 20);
        Frame::Batch(vec![(1, 0, Bytes::new()); count]).encode(decoder.buffer());
        assert_eq!(decoder.next_frame().is_ok(), is_valid);
    }
}

#[test]
fn the_text_of_a_goaway_is_cut_between_characters() {
    let goaway = |text| Frame::Goaway { reason: 2, epoch: 0, text };
    let mut decoder = Decoder::new(MAX);
    goaway("\u{20ac}".repeat(100)).encode(decoder.buffer());
    assert_eq!(decoder.next_frame(), Ok(Some(goaway("\u{20ac}".repeat(85)))));
}

const MAX: u32 = 1024;

fn encode(frames: &[Frame]) -> BytesMut {
    let mut out = BytesMut::new();
    frames.iter().for_each(|frame| frame.encode(&mut out));
    out
}

fn frame() -> impl Strategy<Value = Frame> {
    let body = || prop::collection::vec(any::<u8>(), 0..100).prop_map(Bytes::from);
    prop_oneof![
        body().prop_map(Frame::Hello),
        body().prop_map(Frame::Message),
        (any::<u64>(), any::<u32>(), body()).prop_map(|(id, budget_ms, body)| Frame::Request {
            id,
            budget_ms,
            body
        }),
        (any::<u64>(), any::<u16>(), body()).prop_map(|(id, status, body)| Frame::Response {
            id,
            status,
            body
        }),
        any::<u64>().prop_map(|id| Frame::Ping { id }),
        any::<u64>().prop_map(|id| Frame::Cancel { id }),
        any::<(u64, u8, u32)>().prop_map(|(id, reason, retry_after_ms)| Frame::Failure {
            id,
            reason,
            retry_after_ms
        }),
        any::<(u32, u32)>().prop_map(|(bytes, requests)| Frame::Credit { bytes, requests }),
        (any::<(u8, u64)>(), ".{0,64}").prop_map(|((reason, epoch), text)| Frame::Goaway {
            reason,
            epoch,
            text
        }),
        prop::collection::vec((any::<u64>(), any::<u32>(), body()), 0..5).prop_map(Frame::Batch),
        (any::<(u64, u32)>(), "([a-z]=[0-9])?", body()).prop_map(
            |((id, budget_ms), state, body)| {
                let trace =
                    crate::trace::read("00-T-S-01", &[&state]).expect("the parent is valid");
                Frame::TracedRequest { id, budget_ms, trace, body }
            }
        ),
    ]
}

#[test]
fn a_body_of_a_fixed_size_is_refused_with_one_byte_more_or_less() {
    let failure = Frame::Failure { id: 1, reason: 1, retry_after_ms: 100 };
    for (kind, frame) in [(5, failure), (7, Frame::Credit { bytes: 10, requests: 2 })] {
        let mut valid = BytesMut::new();
        frame.encode(&mut valid);
        for size in [valid.len() - 1, valid.len() + 1] {
            let mut bytes = valid.clone();
            bytes.resize(size, 0);
            let length = u32::try_from(size - 8).expect("the frame is short").to_le_bytes();
            let crc = crc32fast::hash(&[&length, &bytes[8..]].concat());
            bytes[..4].copy_from_slice(&length);
            bytes[4..8].copy_from_slice(&crc.to_le_bytes());
            let mut decoder = Decoder::new(1024);
            decoder.buffer().extend_from_slice(&bytes);
            assert_eq!(decoder.next_frame(), Err(FrameError::Body { kind }), "{size} bytes");
        }
    }
}
