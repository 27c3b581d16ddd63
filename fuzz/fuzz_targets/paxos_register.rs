//! Decodes messages and records of a register. A node then starts from any records, and gets any
//! messages and commands.
//!
//! It must not panic or produce outputs without end, must answer each request once and in order,
//! and must accept the records that it adds.

#![no_main]

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use libfuzzer_sys::fuzz_target;
use quorate_consensus::paxos::{Config, Message, Record, Register, Version};
use quorate_consensus::{Instant, Majority, NodeId, Protocol as _};
use quorate_core::{Output, Wire};
use quorate_fuzz::check_decoder;

fuzz_target!(|input: &[u8]| {
    check_decoder::<Message>(input, 1);
    check_decoder::<Record>(input, 1);

    let mut input = Bytes::copy_from_slice(input);
    let Ok(count) = input.try_get_u8() else { return };
    let voters = Majority::new((0..=u64::from(count % 3)).map(NodeId)).expect("there is a voter");
    let mut config = Config::new(NodeId(0));
    (config.max_value_bytes, config.max_requests, config.max_outputs) = (4, 3, 8);
    let mut log: Vec<Record> =
        (0..count / 64).map_while(|_| Wire::decode(&mut input).ok()).collect();
    let mut now = Instant::default();
    let start = |log: &[Record], now| Register::new(config, voters.clone(), log.to_vec(), 7, now);
    let Ok(mut register) = start(&log, now) else { return };
    let mut last_reply = 0;
    // The end of the last question: its random number, which no fuzzer would guess.
    let mut number = [0; 8];

    while let Ok([step, detail]) = input.try_get_u16().map(u16::to_be_bytes) {
        let value = Bytes::from(vec![detail; usize::from(detail % 6)]);
        match step & 7 {
            0 => drop(register.read(now)),
            1 => drop(register.write(now, value)),
            2 => drop(register.compare_and_set(now, Version(u64::from(detail % 4)), value)),
            3 => now = now + Duration::from_millis(100) * detail.into(),
            4 => {
                register = start(&log, now).expect("a node accepts its own records");
                last_reply = 0;
            }
            _ => {
                let Ok(message) = Message::decode(&mut input) else { continue };
                let mut bytes = encode(&message);
                if detail < 128 {
                    *bytes.last_chunk_mut().expect("a message ends with its number") = number;
                }
                let message = Message::decode(&mut bytes.into()).expect("any number is valid");
                register.handle_message(now, NodeId(u64::from(detail % 4)), message);
            }
        }
        register.handle_timeout(now);
        // Some steps leave their outputs and writes to a later one.
        let mut outputs = 0..100_000;
        while let Some(output) = (step < 192).then(|| register.poll_output()).flatten() {
            outputs.next().expect("the core stops producing outputs");
            match output {
                Output::Send { message, .. } => {
                    let bytes = encode(&message);
                    if matches!(bytes[1], 1 | 3 | 5 | 7) {
                        number = *bytes.last_chunk().expect("a message ends with its number");
                    }
                }
                Output::Persist { write, record } => {
                    log.push(record);
                    register.handle_persisted(now, write);
                }
                Output::Deliver(reply) => {
                    last_reply += 1;
                    assert_eq!(reply.request.0, last_reply);
                }
            }
        }
    }
});

fn encode(message: &Message) -> Vec<u8> {
    let mut bytes = bytes::BytesMut::new();
    message.encode(&mut bytes);
    bytes.into()
}
