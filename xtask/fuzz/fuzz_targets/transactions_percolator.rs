//! A shard starts from any records and gets any requests, a row has any cells, and a client and a
//! collector get any replies. None of them may panic, and their own bytes must read back.

#![no_main]

use std::fmt::Debug;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use quorate_core::{Instant, NodeId, Output, Protocol as _, Wire};
use quorate_transactions::percolator::{
    Caller, Client, ClientId, Collector, Config, Isolation, KeyRange, Message, Read, Row, Shard,
    ShardConfig, Write,
};

fuzz_target!(|input: &[u8]| {
    let mut input = Bytes::copy_from_slice(input);
    let Ok(count) = input.try_get_u8() else { return };
    let records = Vec::from_iter((0..count % 8).map_while(|_| Wire::decode(&mut input).ok()));
    let mut now = Instant::default();
    let mut config = ShardConfig::default();
    config.checkpoint_after_bytes = 100;
    let Ok(mut shard) = Shard::new(config, records, now) else { return };
    let mut row = Row::default();
    let mut client = Client::begin(Config::default(), ClientId(1), now, Isolation::Serializable);
    let mut collector = Collector::begin(Config::default(), ClientId(2), now, Duration::ZERO);

    while let Ok([step, detail]) = input.try_get_u16().map(u16::to_be_bytes) {
        let key = Bytes::from(vec![detail % 4]);
        let caller: &mut dyn Caller = if detail < 192 { &mut client } else { &mut collector };
        match step % 16 {
            0 => row = Row::decode(&mut input).unwrap_or_default(),
            1 => _ = Read::decode(&mut input).map(|read| row.read(read)),
            2 => _ = Write::decode(&mut input).map(|write| row.apply(write)),
            3 => _ = client.put(key.clone(), key),
            4 => _ = client.get(now, [key]),
            5 => _ = client.scan(now, KeyRange { first: key, end: None }, usize::from(detail >> 6)),
            6 => _ = client.commit(now),
            7 => {
                client = Client::begin(
                    Config::default(),
                    ClientId(detail.into()),
                    now,
                    Isolation::Snapshot,
                )
            }
            8 => {
                now = now + Duration::from_millis(50) * detail.into();
                caller.handle_timeout(now);
            }
            9 | 10 => match Message::decode(&mut input) {
                Ok(Message::Reply { reply, .. }) => {
                    if let Some(request) = caller.poll_request() {
                        caller.handle_reply(now, request.id, reply);
                    }
                }
                Ok(request) => shard.handle_message(now, NodeId(1), request),
                Err(_) => {}
            },
            _ => {
                while let Some(request) = caller.poll_request() {
                    shard.handle_message(now, NodeId(1), read_back(Message::Request(request)));
                }
                drain(&mut shard, now, caller);
            }
        }
    }
    read_back(row);
});

/// Passes the replies of `shard` to `caller`. Writes are durable at once.
fn drain(shard: &mut Shard, now: Instant, caller: &mut dyn Caller) {
    while let Some(output) = shard.poll_output() {
        match output {
            Output::Persist { write, record } => {
                read_back(record);
                shard.handle_persisted(now, write);
            }
            Output::Send { message, .. } => {
                if let Message::Reply { id, reply } = read_back(message) {
                    caller.handle_reply(now, id, reply);
                }
            }
        }
    }
}

fn read_back<T: Wire + PartialEq + Debug>(value: T) -> T {
    let mut bytes = BytesMut::new();
    value.encode(&mut bytes);
    assert_eq!(T::decode(&mut bytes.freeze()).as_ref(), Ok(&value));
    value
}
