//! Encrypted datagrams, key rotation and wrong keys, with real sockets on loopback.

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use parking_lot::Mutex;
use quorate_membership::cluster::NotJoined;
use quorate_membership::{Cause, Change, Cluster, Event, Keyring, KeyringError, NodeId};

use crate::cluster::{bind, eventually};
use crate::joins::{Name, config, join};
use crate::solo::SECOND;
use crate::streams::finish;

/// Parses a ring in which `A` and `B` stand for keys that only the calling test has.
fn ring(text: &str) -> Keyring {
    let test = u128::from_le_bytes(bind(0).0.key);
    let key = |digit: &str| format!("{test:032x}{}", digit.repeat(32));
    text.replace('A', &key("a")).replace('B', &key("b")).parse().expect("it is valid")
}

fn start(node: u64, keys: &str, seeds: &str) -> Cluster {
    let mut config = config(node);
    config.keyring = Some(ring(keys));
    Cluster::start("test", config, seeds).expect("it starts")
}

/// All datagrams to the members that it has started.
#[derive(Default)]
struct Capture(Arc<Mutex<Vec<Vec<u8>>>>);

impl Capture {
    /// Starts a member whose public address is a proxy. The proxy ends with the capture.
    fn start(&self, node: u64, keyring: Option<Keyring>, name: &Name) -> Cluster {
        let (inner, socket) = bind(node);
        let (outer, proxy) = bind(node);
        proxy.set_read_timeout(Some(SECOND / 10)).expect("the time is valid");
        let log = Arc::downgrade(&self.0);
        let forward = move || {
            let mut buffer = [0; 2048];
            while log.strong_count() > 0 {
                if let Ok(length) = proxy.recv(&mut buffer)
                    && let Some(log) = log.upgrade()
                {
                    log.lock().push(buffer[..length].to_vec());
                    _ = proxy.send_to(&buffer[..length], inner.address);
                }
            }
        };
        std::thread::Builder::new().spawn(forward).expect("a thread starts");
        let mut config = config(node);
        config.address = outer.address;
        config.keyring = keyring;
        config.metadata = SECRET.into();
        let member = Cluster::join("test", config, socket, &[], |_| {}).expect("it starts");
        name.seed(&member);
        member
    }

    fn shows(&self, text: &str) -> bool {
        self.0.lock().iter().any(|it| it.windows(text.len()).any(|it| it == text.as_bytes()))
    }
}

/// Waits until each member has read a new value of each other one.
fn exchange(members: &[Cluster], first_id: u64, value: &str) {
    for member in members {
        member.set(SECRET, value.to_owned().into()).expect("it is short");
    }
    for node in (first_id..).take(members.len()) {
        let has_value = |it: &Cluster| it.get(NodeId(node), SECRET).is_some_and(|it| it == value);
        eventually(|| members.iter().all(has_value));
    }
}

/// Takes each step at one half of the members first.
fn rotate(members: &[Cluster], steps: [&str; 3]) {
    for step in steps {
        for (index, half) in members.chunks(members.len() / 2).enumerate() {
            for member in half {
                member.set_keyring(ring(step)).expect("there is room");
            }
            exchange(members, 0, &format!("{step} {index}"));
        }
    }
}

#[test]
fn ten_members_replace_their_key_and_all_seeds_without_an_eviction_or_clear_text() {
    let capture = Capture::default();
    let name = Name::default();
    let mut members: Vec<_> = (0..10).map(|id| capture.start(id, Some(ring("A")), &name)).collect();
    let streams: Vec<_> = members.iter().map(Cluster::changes).collect();
    *name.0.lock() = members[..2].iter().map(Cluster::address).collect();
    exchange(&members, 0, "joined");
    rotate(&members, ["A,B", "B,A", "B"]);
    assert!(members.iter().any(|it| it.stats().secondary_key_datagrams > 0));

    for seed in members.drain(..2) {
        seed.leave();
    }
    // The new seeds know only each other, so the old members must find them by the name.
    name.0.lock().clear();
    members.extend([10, 11].map(|id| capture.start(id, Some(ring("B")), &name)));
    *name.0.lock() = members[8..].iter().map(Cluster::address).collect();
    exchange(&members, 2, "moved");
    eventually(|| members.iter().all(|it| it.members().len() == 10));

    drop(members);
    for change in streams.into_iter().flat_map(|it| finish(it.collect::<Vec<_>>())) {
        assert!(!matches!(change, Change::Down { cause, .. } if cause != Cause::Left), "{change}");
    }
    assert!(!capture.shows(SECRET));
}

#[test]
fn a_running_cluster_turns_encryption_on_and_keeps_the_mtu() {
    let capture = Capture::default();
    let name = Name::default();
    let members = [0, 1].map(|id| capture.start(id, None, &name));
    name.0.lock().push(members[0].address());
    exchange(&members, 0, "joined");
    assert!(capture.shows(SECRET));
    rotate(&members, ["plain,A", "A,plain", "A"]);

    // The longest value still fits, and short ones fill packets to their last bytes.
    members[0].set("later secret", vec![7; 1012].into()).unwrap();
    for key in 0..1000 {
        members[0].set(&key.to_string(), "".into()).unwrap();
    }
    let late = capture.start(2, Some(ring("A")), &name);
    eventually(|| [&members[1], &late].iter().all(|it| it.keys(NodeId(0)).len() == 1002));
    assert!(!capture.shows("later secret"));
    let longest = capture.0.lock().iter().map(Vec::len).max().unwrap();
    assert!(longest <= 1280 - 40 - 8, "{longest}");
}

#[test]
fn a_wrong_key_does_not_look_like_a_dead_seed() {
    // In the last row, the seed reads the request, but its answer is unreadable.
    let rows = [("A", "B"), ("A", "plain"), ("plain", "A"), ("A,B", "B")];
    let pairs = rows.map(|(of_seed, of_member)| {
        let seed = start(1, of_seed, "");
        (start(2, of_member, &seed.address().to_string()), seed, of_seed)
    });
    for (member, seed, of_seed) in &pairs {
        let address = seed.address();
        let wrong_key = Err(NotJoined::WrongKey { seed: address });
        eventually(|| member.joined_blocking(Duration::ZERO) == wrong_key);
        let expected = match *of_seed {
            "A,B" => Event::Unreadable { address },
            _ => Event::WrongKey { address },
        };
        assert!(finish(member.events().any(async |event| event == expected)));
        assert_eq!(member.members().len(), 1);
        member.set_keyring(ring(of_seed)).unwrap();
        join(member);
    }
}

fn receive(socket: &UdpSocket) -> (Vec<u8>, SocketAddr) {
    let mut buffer = [0; 2048];
    socket.set_read_timeout(Some(60 * SECOND)).expect("the time is valid");
    let (length, source) = socket.recv_from(&mut buffer).expect("a datagram arrives");
    (buffer[..length].to_vec(), source)
}

#[test]
fn refusals_answer_only_long_datagrams_and_count_only_with_their_echo() {
    let (seed, socket) = bind(1);
    let member = start(2, "A", &seed.address.to_string());
    socket.connect(member.address()).unwrap();
    let (request, _) = receive(&socket);
    let refusal = |of: &[u8]| [b"badkey\x01", &of[..16]].concat();
    for datagram in [refusal(&[0; 16]), vec![1; 511], vec![2; 512]] {
        socket.send(&datagram).unwrap();
    }
    let answer = (0..100).map(|_| receive(&socket).0).find(|it| it.len() < 24);
    assert_eq!(answer, Some(refusal(&[2; 16])));
    assert_eq!(member.stats().refused_joins, 0);
    socket.send(&refusal(&request)).unwrap();
    eventually(|| member.stats().refused_joins == 1);
}

#[test]
fn a_restart_with_equal_settings_repeats_no_nonce() {
    let (seed, socket) = bind(1);
    let mut nonces = BTreeSet::new();
    for _ in 0..20 {
        let mut config = config(2);
        config.generation = 5;
        config.keyring = Some(ring("A"));
        let member = Cluster::start("test", config, &seed.address.to_string()).unwrap();
        let mut datagrams = (0..100).map(|_| receive(&socket));
        let (request, _) = datagrams.find(|(_, from)| *from == member.address()).unwrap();
        assert!(nonces.insert(request[..24].to_vec()));
    }
}

/// The datagram was made with libsodium, from the documented format. It has a ping of n2.
#[test]
fn a_stored_datagram_is_read_but_not_with_any_byte_changed_or_missing() {
    let hex = include_str!("vectors/encrypted.hex").trim();
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let stored: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
    let mut config = config(1);
    config.generation = 5;
    config.keyring = Some(Keyring::new(&[[8; 32], [7; 32]]).unwrap());
    let member = Cluster::start("test", config, "").unwrap();
    let (_, socket) = bind(2);
    socket.connect(member.address()).unwrap();
    for index in 0..stored.len() {
        let mut changed = stored.clone();
        changed[index] ^= 1;
        for datagram in [&changed[..], &stored[..index], &stored[..]] {
            socket.send(datagram).unwrap();
        }
        receive(&socket);
    }
    eventually(|| member.stats().wrong_tags >= 2 * stored.len() as u64 - 1);
    eventually(|| member.stats().received == stored.len() as u64);
}

#[test]
fn mistakes_in_rings_are_refused_and_no_text_shows_a_key() {
    let key = "c7".repeat(32);
    let malformed = |position, bytes| KeyringError::Malformed { position, bytes };
    for (text, expected) in [
        (" ,\n".to_owned(), KeyringError::Count(0)),
        (format!("{key},").repeat(5), KeyringError::Count(5)),
        (format!("plain,0x{key}"), malformed(2, 66)),
        ("+7".repeat(32), malformed(1, 64)),
        ("\u{20ac}a".repeat(16), malformed(1, 64)),
    ] {
        assert_eq!(text.parse::<Keyring>(), Err(expected));
    }
    let keyring: Keyring = format!("\u{feff}{}\r\n", key.to_uppercase()).parse().unwrap();
    assert_eq!(Keyring::new(&[[0xc7; 32]]).as_ref(), Ok(&keyring));
    assert_eq!(format!("{keyring:?}"), "Keyring([key])");

    let mut config = config(1);
    config.max_packet_bytes = 1137;
    let error = Cluster::start("test", config.clone(), "").unwrap().set_keyring(keyring.clone());
    assert!(error.unwrap_err().to_string().contains("is 1137, but must be from 1138"));
    config.keyring = Some(keyring);
    assert!(Cluster::start("test", config, "").is_err());
}

const SECRET: &str = "role=billing";
