//! Strangers at the port of a host, in virtual time.

use futures::{AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _};
use quorate::NodeId;
use quorate_core::Runtime as _;
use quorate_sim::ByteStream;

use crate::server::notes::{all, send};
use crate::server::world::{World, config};

fn connect(world: &World) -> ByteStream {
    world.time.run(world.network.runtime(NodeId(5)).connect("10.0.0.1:7100")).unwrap()
}

#[test]
fn each_preamble_gets_its_answer_and_refusals_are_counted() {
    let world = World::new(1);
    let hosts = world.bootstrap();
    let refused = || world.time.run(hosts[0].0.status()).refused;
    let identity = world.time.run(hosts[0].0.status()).identity.unwrap().to_le_bytes();
    let of_member = |head: &[u8]| [head, &identity, &[0; 16]].concat();
    let of_stranger = |head: &[u8]| [head, &[0; 24]].concat();
    let long = [&b"QRTH\x02\x01\xff"[..], &[b'a'; 255]].concat();
    let cases: [(&[u8], u8); 8] = [
        (&of_member(b"QRTH\x02\x01\x05notes"), 0),
        (&of_stranger(b"QRTH\x02\x01\x05notes"), 4),
        (&of_stranger(b"QRTH\x02\x00\x00"), 0),
        (&of_member(b"QRTH\x02\x01\x05other"), 1),
        (&of_stranger(b"QRTH\x02\x02\x05notes"), 1),
        (b"QRTH\x01\x01\x05notes", 3),
        (&long, 3),
        (b"GET / HTTP/1.1\r\nHost: shop\r\n\r\n", 3),
    ];

    let mut open = Vec::new();
    for (preamble, expected) in cases {
        let before = refused();
        let mut stream = connect(&world);
        let mut answer = [0; 5];
        world.time.run(stream.write_all(preamble)).unwrap();
        world.time.run(stream.read_exact(&mut answer)).unwrap();
        assert_eq!(answer, [b'Q', b'R', b'T', b'H', expected], "{}", preamble.escape_ascii());
        assert_eq!(refused() - before, u64::from(expected != 0));
        open.push(stream);
    }
}

#[test]
fn silent_connections_are_bounded_and_lock_no_peer_out() {
    let world = World::new(2);
    let hosts = world.bootstrap();
    let before = world.time.run(hosts[0].0.status()).refused;
    let mut silent: Vec<ByteStream> = (0..600).map(|_| connect(&world)).collect();
    let mut count_open = || {
        silent.retain_mut(|stream| stream.read(&mut [0]).now_or_never().is_none());
        silent.len()
    };
    world.pass(1);
    assert_eq!(count_open(), 256);

    world.crash(2);
    let (second, _) = world.start_notes(config(2));
    world.pass(1);
    assert!(world.time.run(second.status()).unreachable.is_empty());

    world.pass(10);
    assert_eq!(count_open(), 0);
    assert_eq!(world.time.run(hosts[0].0.status()).refused - before, 600);
}

#[test]
fn a_connection_that_is_redirected_to_another_part_is_refused() {
    let world = World::new(3);
    // The proxy in front of host 2 changes the name `aaaaa` in preambles.
    let proxy = world.network.runtime(NodeId(5));
    let (listener, address) = proxy.listen(([0, 0, 0, 0], 7100).into()).unwrap();
    proxy.clone().spawn(async move {
        while let Ok((mut caller, _)) = proxy.accept(&listener).await {
            let mut preamble = vec![0; 7];
            caller.read_exact(&mut preamble).await.unwrap();
            if preamble[6] == 5 {
                caller.read_exact(&mut [0; 5]).await.unwrap();
                preamble.extend(b"bbbbb");
            }
            let mut host = proxy.connect("10.0.0.2:7100").await.unwrap();
            host.write_all(&preamble).await.unwrap();

            let (from_caller, to_caller) = caller.split();
            let (from_host, to_host) = host.split();
            for (from, mut to) in [(from_caller, to_host), (from_host, to_caller)] {
                proxy.spawn(async move { drop(futures::io::copy(from, &mut to).await) });
            }
        }
    });

    let others = [2, 3].map(|id| world.start(config(id)));
    let mut settings = config(1);
    settings.peers.insert(NodeId(2), address.to_string());
    let sender = world.open(&world.start(settings), "aaaaa").unwrap();
    let other = world.open(&others[0], "bbbbb").unwrap();
    world.pass(5);
    send(&sender, 2, "misdirected");
    world.pass(5);

    assert!(world.time.run(all(&other)).is_empty());
    assert!(other.status().refused_connections > 0);
}
