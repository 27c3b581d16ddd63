//! The decoders of mini-etcd. A body has the same messages however it is cut into pieces, and a
//! snapshot file gives back its backup.

#![no_main]

#[path = "../../../examples/systems/etcd/src/services/snapshot/file.rs"]
mod file;
#[path = "../../../examples/systems/etcd/src/wire/framing.rs"]
mod framing;
#[path = "../../../examples/systems/etcd/src/wire/authority/repair.rs"]
mod repair;

use std::io::{Cursor, Read as _};

use bytes::{Bytes, BytesMut};
use framing::{Framing, FramingError, JsonScan};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: (u8, &[u8])| {
    let (piece_bytes, body) = input;
    for framing in [|| Framing::Grpc, || Framing::Json(JsonScan::default())] {
        let whole = split(framing(), body, usize::MAX);
        assert_eq!(split(framing(), body, usize::from(piece_bytes) + 1), whole);
    }

    let mut frames = [repair::PREFACE, body].concat();
    let mut passed = 0;
    while let repair::Step::Pass(bytes) = repair::examine(&mut frames[passed..], passed == 0) {
        passed += bytes;
    }

    _ = file::open(Cursor::new(body));
    let saved = [body, &file::padding(body.len() as u64), &[0; 32]].concat();
    let mut backup = Vec::new();
    file::open(Cursor::new(&saved)).unwrap().read_to_end(&mut backup).unwrap();
    assert!(backup == body && saved.len() % 512 == 32);
});

fn split(mut framing: Framing, body: &[u8], bytes: usize) -> Result<Vec<Bytes>, FramingError> {
    let mut buffer = BytesMut::new();
    let mut messages = Vec::new();
    for piece in body.chunks(bytes) {
        buffer.extend_from_slice(piece);
        while let Some(message) = framing.split(&mut buffer)? {
            messages.push(message);
        }
    }
    Ok(messages)
}
