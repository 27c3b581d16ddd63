//! Encodings that must never change.

use bytes::BytesMut;
use quorate_core::NodeId;
use quorate_transport::{Decoder, Frame, FrameError, Hello, TraceContext};

/// These bytes are released: a change needs a new version of the format.
#[test]
fn the_encoding_of_frames_never_changes() {
    let request = Frame::Request { id: 2 << 32 | 1, budget_ms: 250, body: "hello".into() };
    let hello = Hello { node: NodeId(1), cluster: 2, epoch: 3, max_frame_bytes: 4096 }.encode();
    let cases = [
        (Frame::Ping { id: 1 }, "10000000206d584201080000000000000100000000000000"),
        (
            Frame::Message("hello".into()),
            "150000009d57c84a0102000000000000000000000000000068656c6c6f",
        ),
        (request, "150000001a47db3001030000fa000000010000000200000068656c6c6f"),
        (
            Frame::Response { id: 1, status: 7, body: "hi".into() },
            "1400000063519ba60104000000000000010000000000000007006869",
        ),
        (
            Frame::Hello(hello),
            "4400000010716e96010100000000000000000000000000005152543102020000 \
             0100000000000000 0200000000000000 0300000000000000 00100000 \
             00000000 00000000 0000000000000000",
        ),
    ];
    for (frame, expect) in cases {
        check(frame, expect);
    }
}

#[test]
fn the_encoding_of_the_other_frames_of_requests_never_changes() {
    let headers = [
        ("traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"),
        ("tracestate", "shop=7"),
    ];
    let trace = TraceContext::from_headers(headers.into_iter()).expect("they are valid");
    let cases = [
        (
            Frame::TracedRequest { id: 1, budget_ms: 250, trace, body: "tea".into() },
            "35000000623cb870 01030100fa0000000100000000000000 \
             004bf92f3577b34da6a3ce929d0e0e473600f067aa0ba902b7 \
             01060073686f703d37746561",
        ),
        (
            Frame::Batch(vec![(1, 250, "tea".into()), (2, 0, "".into())]),
            "33000000c9be4829 010b0000000000000000000000000000 \
             030000000100000000000000fa000000746561000000000200 \
             00000000000000000000",
        ),
        (
            Frame::Failure { id: 1, reason: 1, retry_after_ms: 100 },
            "15000000f4300c0f 01050000000000000100000000000000 0164000000",
        ),
        (Frame::Cancel { id: 1 }, "1000000055752baf 01060000000000000100000000000000"),
        (
            Frame::Credit { bytes: 4096, requests: 2 },
            "180000001de7cbac 01070000000000000000000000000000 0010000002000000",
        ),
        (
            Frame::Goaway { reason: 2, epoch: 9, text: "bye".to_owned() },
            "1c00000013e0e297 010a0000000000000000000000000000 020900000000000000627965",
        ),
    ];
    for (frame, expect) in cases {
        check(frame, expect);
    }
}

#[test]
fn the_encoding_of_the_frame_of_claims_never_changes() {
    let frame = Frame::Claims(vec![2_u8, 0].into());
    check(frame, "12000000138ef267 010c0000000000000000000000000000 0200");
}

fn check(frame: Frame, expect: &str) {
    let mut out = BytesMut::new();
    frame.encode(&mut out);
    let found: String = out.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(found, expect.replace(' ', ""), "{frame:?}");
    let mut decoder = Decoder::new(1024);
    decoder.buffer().extend_from_slice(&out);
    assert_eq!(decoder.next_frame(), Ok(Some(frame)));
}

/// The length field alone is checked, whatever follows it.
#[test]
fn an_invalid_length_is_an_error_before_the_body_arrives() {
    for length in [0, 15, 1025, u32::MAX] {
        let mut decoder = Decoder::new(1024);
        decoder.buffer().extend_from_slice(&length.to_le_bytes());
        decoder.buffer().extend_from_slice(&[0; 4]);
        let expect = FrameError::Length { found: length, min: 16, max: 1024 };
        assert_eq!(decoder.next_frame(), Err(expect));
        assert!(decoder.buffer().capacity() < 1024);
    }
}
