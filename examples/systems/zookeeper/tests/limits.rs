//! Bad frames, and clients that hold memory.

use mini_zookeeper::client::{create, get, set};
use mini_zookeeper::wire::{Malformed, Reader, Request, Write, opcode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::kit::{Calls as _, EPHEMERAL, SEQUENTIAL, eventually, metric, open, start};

fn numbers(numbers: &[i32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

#[test]
fn a_count_is_compared_with_the_frame_before_an_item_is_read() {
    let frame = numbers(&[3, 0, 0]);
    let list = Reader(&frame).list::<()>(|_| panic!("memory was reserved for the items"));
    assert_eq!(list, Err(Malformed));
}

#[tokio::test]
async fn a_bad_frame_closes_its_connection_and_no_other() {
    let (cluster, mut other) = start(1, &[]).await;
    let frames = [
        numbers(&[-1]),
        numbers(&[1 << 20]),
        numbers(&[i32::MAX]),
        numbers(&[4, 1]),
        numbers(&[12, 1, opcode::GET_DATA, i32::MAX]),
        numbers(&[20, 1, opcode::CREATE, 0, 0, i32::MAX]),
        numbers(&[20, 1, opcode::SET_WATCHES, 0, 0, -2]),
    ];
    for frame in &frames {
        let mut client = open(&cluster, 1).await;
        client.send_bytes(frame).await.unwrap();
        let error = client.receive().await.unwrap_err();
        assert_ne!(error.kind(), std::io::ErrorKind::TimedOut, "{frame:?}");

        // The same bytes are no first frame either.
        let mut stream = TcpStream::connect(cluster.address(1)).await.unwrap();
        stream.write_all(frame).await.unwrap();
        assert!(!matches!(stream.read(&mut [0]).await, Ok(1)), "{frame:?}");
        other.ok(Request::Ping).await;
    }
    assert_eq!(metric(&cluster, 1, "malformed_connections").await, 2 * frames.len() as u64);
}

#[tokio::test]
async fn a_client_that_reads_no_events_is_closed() {
    let (cluster, mut writer) = start(1, &[]).await;
    let path = format!("/{}", "x".repeat(100_000));
    writer.ok(create(&path, "", 0)).await;
    let mut watcher = open(&cluster, 1).await;
    watcher.ok(Request::AddWatch { path: b"/", mode: 1 }).await;
    // The 60 MB exceed the limit, and the buffers of the system.
    for _ in 0..60 {
        writer.ok(Write::Multi(vec![set(&path, ""); 10])).await;
    }
    assert_eq!(metric(&cluster, 1, "evicted_connections").await, 1);
    assert_eq!(metric(&cluster, 1, "watch_count").await, 0);
}

#[tokio::test]
async fn a_client_that_reads_no_responses_is_served_only_when_it_does() {
    let (cluster, mut other) = start(1, &[]).await;
    let long = "x".repeat(1_000_000);
    other.ok(create("/long", &long, 0)).await;
    let mut slow = open(&cluster, 1).await;
    let before = metric(&cluster, 1, "packets_sent").await;
    let answered = async || metric(&cluster, 1, "packets_sent").await - before;
    slow.send(&vec![get("/long", false); 100]).await.unwrap();
    eventually(async || (answered().await > 0).then_some(())).await;
    other.ok(get("/long", false)).await;
    assert!(answered().await < 50);
    for _ in 0..100 {
        assert_eq!(slow.receive().await.unwrap().body.len(), 4 + long.len() + 68);
    }
}

#[tokio::test]
async fn the_requests_of_a_client_that_has_left_are_still_carried_out() {
    let (cluster, mut other) = start(1, &[]).await;
    let mut leaving = open(&cluster, 1).await;
    leaving.send(&[create("/last", "", 0).into(), Write::Close.into()]).await.unwrap();
    drop(leaving);
    eventually(async || (metric(&cluster, 1, "global_sessions").await == 1).then_some(())).await;
    other.ok(get("/last", false)).await;
}

#[tokio::test]
async fn the_end_of_a_session_keeps_no_page_for_each_of_its_nodes() {
    let (cluster, mut owner) = start(1, &[]).await;
    let mut node = create("/", "", EPHEMERAL | SEQUENTIAL);
    if let Write::Create(create) = &mut node {
        create.acls[0].permissions = 1;
    }
    for _ in 0..20 {
        owner.ok(Write::Multi(vec![node.clone(); 1000])).await;
    }
    let before = cluster.resident_bytes(1);
    owner.ok(Write::Close).await;
    if let Some((before, after)) = before.zip(cluster.resident_bytes(1)) {
        assert!(after < before + 20_000 * 1000, "from {before} to {after} bytes");
    }
}
