//! A mover and a host with any records receive any messages.
//!
//! They must not panic or produce outputs without end. Encoding a decoded value must return the
//! same bytes.

#![no_main]

use std::fmt::Debug;

use bytes::{Buf as _, Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use quorate_core::{Instant, NodeId, Output, Protocol, Wire};
use quorate_partitioning::mover::{self, Message};
use quorate_partitioning::{Mover, PartitionHost, PartitionId, host};

fuzz_target!(|input: &[u8]| {
    let mut input = Bytes::copy_from_slice(input);
    let Ok(flags) = input.try_get_u8() else { return };
    let serve_lease = (flags & 1 == 1).then_some(std::time::Duration::from_secs(1));
    let mut now = Instant::default();

    let config = host::Config { serve_lease, ..host::Config::new(4) };
    let records: Vec<host::Record> = take(&mut input, flags >> 1 & 7);
    let mut host = PartitionHost::new(config, records, 7, now);
    assert_eq!(
        PartitionHost::new(config, host.records(), 7, now).records().count(),
        host.records().count()
    );

    let config = mover::Config { serve_lease, ..mover::Config::new(4) };
    let records: Vec<mover::Record> = take(&mut input, flags >> 4 & 7);
    let hosts = || (0..4).map(NodeId);
    let Ok(mut mover) = Mover::new(config, 1 << 40, hosts(), records, now) else { return };

    while let Ok(step) = input.try_get_u8() {
        let node = NodeId(u64::from(step & 3));
        let partition = PartitionId(u32::from(step >> 2 & 3));
        now = now + std::time::Duration::from_millis(100);
        match step >> 4 {
            0 => drop(mover.start(now, partition, node)),
            1 => drop(mover.place(now, partition, node)),
            2 => drop(mover.cancel(now, partition)),
            3 => mover.declare_lost(now, node),
            4 => host.writes_failed(now),
            5 => host.copied(now, partition, 2, 0),
            6 => host.drained(now, partition, 1, 5),
            7 => host.reached(now, partition, 2),
            _ => {
                for message in take::<Message>(&mut input, 1) {
                    host.handle_message(now, node, message);
                    mover.handle_message(now, node, message);
                }
            }
        }
        host.handle_timeout(now);
        mover.handle_timeout(now);
        drain(&mut host, now);
        drain(&mut mover, now);
    }
});

/// Decodes up to `count` values from the start of the input.
fn take<T: Wire + Debug + PartialEq>(input: &mut Bytes, count: u8) -> Vec<T> {
    let mut values = Vec::new();
    for _ in 0..count {
        let before = input.clone();
        let Ok(value) = T::decode(input) else { break };
        let mut encoded = BytesMut::new();
        value.encode(&mut encoded);
        assert_eq!(encoded, before[..before.len() - input.len()]);
        values.push(value);
    }
    values
}

/// Handles all outputs of a core. Its writes are durable at once.
fn drain<P: Protocol>(core: &mut P, now: Instant) {
    let mut last_write = None;
    for count in 0.. {
        assert!(count < 10_000, "the core does not stop producing outputs");
        match core.poll_output() {
            Some(Output::Persist { write, .. }) => last_write = Some(write),
            Some(_) => {}
            None => match last_write.take() {
                Some(write) => core.handle_persisted(now, write),
                None => return,
            },
        }
    }
}
