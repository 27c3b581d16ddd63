//! Two members on the loopback interface, with a relay between them that throttles.
//!
//! This command chooses another speed than 128 kbit/s, and prints the figures:
//!
//! ```text
//! BYTES_PER_SECOND=1250000 cargo test -p quorate-membership slow_sockets -- --nocapture
//! ```

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use quorate_membership::{Cluster, NodeId};

use crate::cluster::{bind, eventually};

#[test]
fn keys_cross_a_slow_link_about_once_in_each_direction() {
    let rate = std::env::var("BYTES_PER_SECOND").map_or(16_000, |text| text.parse().unwrap());
    // The keys of each member keep its direction busy for one and a half seconds, or fill its
    // store.
    let keys = (rate * 3 / 2 / VALUE_BYTES).min(1000);
    let key_bytes = 2 * keys * VALUE_BYTES;
    let carried_bytes = exchange_keys(keys, rate);
    println!("{carried_bytes} bytes for keys of {key_bytes}, at {rate} bytes per second");
    assert!(carried_bytes >= key_bytes, "the keys have passed the relay");
    assert!(carried_bytes * 10 <= key_bytes * 12, "{carried_bytes} bytes for {key_bytes}");
}

/// Lets two members set `keys` keys each. Returns the bytes of the datagrams that had some.
fn exchange_keys(keys: usize, bytes_per_second: usize) -> usize {
    let link = Link { bytes_per_second, ..Link::default() };
    // Each member is known by the address of a socket of the relay.
    let fronts = [1, 2].map(|node| bind(node).1);
    let seeds = [fronts[0].local_addr().expect("it is bound")];
    let [(first, first_address), (second, second_address)] = [0, 1].map(|at| {
        let (mut config, socket) = bind(at as u64 + 1);
        let address = config.address;
        config.address = fronts[at].local_addr().expect("it is bound");
        (
            Cluster::join("test", config, socket, &seeds, |_| {}).expect("the settings are valid"),
            address,
        )
    });

    thread::scope(|scope| {
        let _ends_the_relay = scopeguard::guard(&link, Link::close);
        scope.spawn(|| link.relay(&fronts[0], |it| fronts[1].send_to(it, first_address).is_ok()));
        scope.spawn(|| link.relay(&fronts[1], |it| fronts[0].send_to(it, second_address).is_ok()));
        for key in 0..keys {
            first.set(&key.to_string(), vec![1; VALUE_BYTES].into()).expect("the key fits");
            second.set(&key.to_string(), vec![2; VALUE_BYTES].into()).expect("the key fits");
        }
        eventually(|| first.keys(NodeId(2)).len() == keys && second.keys(NodeId(1)).len() == keys);
    });
    assert_eq!((first.members().len(), second.members().len()), (2, 2));
    link.carried_bytes.into_inner()
}

#[derive(Default)]
struct Link {
    bytes_per_second: usize,
    /// Short datagrams are not counted, because their number depends on the time that a run takes.
    carried_bytes: AtomicUsize,
    is_closed: AtomicBool,
}

impl Link {
    /// Passes the datagrams of `socket` to `send`. The buffer of the socket is the queue.
    #[expect(clippy::disallowed_methods, reason = "a real link takes real time")]
    fn relay(&self, socket: &UdpSocket, send: impl Fn(&[u8]) -> bool) {
        socket.set_read_timeout(Some(Duration::from_millis(50))).expect("the time is not 0");
        let mut buffer = [0; 2048];
        while !self.is_closed.load(Ordering::Relaxed) {
            let Ok(length) = socket.recv(&mut buffer) else { continue };
            if length >= VALUE_BYTES {
                self.carried_bytes.fetch_add(length, Ordering::Relaxed);
            }
            thread::sleep(Duration::from_secs_f64(length as f64 / self.bytes_per_second as f64));
            assert!(send(&buffer[..length]));
        }
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }
}

const VALUE_BYTES: usize = 500;
