//! Hands any messages to `Swim` and `Gossip`. The input has parts of the form
//! `u8 sender | u8 tenths of a second | message`, separated by the byte 0xfe.
//!
//! Nothing may panic. A message causes at most two packets, and each packet is valid and short.

#![no_main]

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use quorate_core::{Instant, NodeId, Output, Protocol, Wire as _};
use quorate_fuzz::check_decoder;
use quorate_membership::{Config, Gossip, Message, Swim};

fn play(mut core: impl Protocol<Message = Message>, input: &[u8]) {
    let mut now = Instant::default();
    for part in input.split(|byte| *byte == 0xfe) {
        let [from, tenths, bytes @ ..] = part else { continue };
        now = now + Duration::from_millis(100) * u32::from(*tenths);
        core.handle_timeout(now);
        assert!(core.poll_timeout().is_none_or(|at| now < at));
        count_packets(&mut core);
        check_decoder::<Message>(bytes, 64);
        if let Ok(message) = Message::decode(&mut Bytes::copy_from_slice(bytes)) {
            core.handle_message(now, NodeId(u64::from(from % 4)), message);
            assert!(count_packets(&mut core) <= 2);
        }
    }
}

fn count_packets(core: &mut impl Protocol<Message = Message>) -> usize {
    let mut count = 0;
    while let Some(output) = core.poll_output() {
        if let Output::Send { message, .. } = output {
            let mut bytes = BytesMut::new();
            message.encode(&mut bytes);
            assert!(bytes.len() <= 1400);
            assert_eq!(Message::decode(&mut bytes.freeze()), Ok(message));
            count += 1;
        }
    }
    count
}

fuzz_target!(|input: &[u8]| {
    let now = Instant::default();
    let mut config = Config::new(NodeId(0), ([127, 0, 0, 1], 1).into());
    config.forget_after = Duration::from_secs(30);
    config.max_members = 8;
    let mut swim = Swim::new(config, 1, now).expect("the settings are valid");
    swim.join(now, &[NodeId(1)]);
    play(swim, input);

    let mut gossip = Gossip::new(NodeId(0), 0, Duration::from_secs(1), 1, now).expect("valid");
    (1..3).for_each(|node| gossip.insert_member(NodeId(node), 0));
    gossip.set(now, "key", "value".into()).expect("it is short");
    play(gossip, input);
});
