//! The released bytes of the messages of `Gossip`, and bytes that no correct peer sends.

use bytes::Bytes;
use quorate_membership::quorate_core::Wire as _;
use quorate_membership::{Message, NodeId};

use super::network::{Datagram, Network, encode};

#[test]
fn an_exchange_has_the_released_bytes() {
    let mut network = network();
    network.tick(1);
    assert_eq!(network.settle()[..5], RELEASED[..5]);
}

#[test]
fn invalid_messages_are_refused() {
    let cases: [(&[u8], &str); 9] = [
        (b"\x01\x13", "kind"),
        (b"\x01\x10\x00\x00", "end of the message"),
        (b"\x01\x11\x01\x05\x05\x00", "range"),
        (b"\x01\x11\x02\x00", "flag"),
        (b"\x01\x11\x00\x02\x01\x01\x01\x00\x01\x01\x01\x00", "order of rows"),
        (b"\x01\x11\x00\x01\x01\x80\x80\x80\x80\x80\x80\x80\x80\x80\x01\x01\x00", "generation"),
        (b"\x01\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "0 are left"),
        (b"\x01\x12\x01\x01\x01\x00\x01\x01\x01\x02\x00", "floor"),
        (b"\x01\x12\x01\x01\x01\x00\x01\x01\x01\x00\x01\x00\x01a\x00", "version"),
    ];
    for (bytes, reason) in cases {
        let error = Message::decode(&mut bytes.into()).unwrap_err().to_string();
        assert!(error.contains(reason), "{bytes:?}: {error}");
    }
    for bytes in RELEASED {
        assert!(Message::decode(&mut bytes.into()).is_ok());
        assert!((0..bytes.len()).all(|end| Message::decode(&mut bytes[..end].into()).is_err()));
    }
}

#[test]
fn damaged_messages_never_change_the_keys_of_their_receiver() {
    for released in RELEASED {
        for bit in 16..released.len() * 8 {
            let mut bytes = released.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let bytes = Bytes::from(bytes);
            let Ok(message) = Message::decode(&mut bytes.clone()) else { continue };
            assert_eq!(encode(&message), bytes);
            let mut network = network();
            network.deliver(Datagram { from: 1, to: 2, bytes: bytes.clone() });
            network.deliver(Datagram { from: 2, to: 1, bytes });
            network.rounds(2);
            assert_eq!(network.keys(1, 1), [("b", &"y".into())]);
        }
    }
}

fn network() -> Network {
    let mut network = Network::new(2);
    network.nodes.values_mut().for_each(|node| node.insert_member(NodeId(1), 300));
    network.set(1, "a", "x");
    network.set(1, "b", "y");
    network.remove(1, "a");
    network.set(2, "c", "");
    network
}

/// `Hash`, `Digest`, `Delta`, a `Digest` that only asks, its `Delta`, and a `Digest` of the ids
/// 1 to 9 during a reset.
const RELEASED: [&[u8]; 6] = [
    b"\x01\x10\x01\x00\x00\x2c\xb1\xe0\x74\x41\x27\xb8\x1e",
    b"\x01\x11\x01\x00\x00\x01\x02\x01\x01\x00",
    b"\x01\x12\x01\x01\xac\x02\x00\x03\x03\x03\x00\x02\x02\x01b\x01\x01y\x03\x01a\x00",
    b"\x01\x11\x00\x01\x02\x01\x00\x00",
    b"\x01\x12\x01\x02\x01\x00\x01\x01\x01\x00\x01\x01\x01c\x01\x00",
    b"\x01\x11\x01\x01\x0a\x01\x01\xac\x02\x01\x02",
];
