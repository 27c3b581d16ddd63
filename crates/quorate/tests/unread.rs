//! A client that sends many queries, and does not read their long answers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate::Query;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::site::{Count, Site, Words, ends, write};

/// A query with a long answer.
#[derive(Deserialize, Serialize)]
struct Export;

static EXPORTS: AtomicUsize = AtomicUsize::new(0);

impl Query<Words> for Export {
    const NAME: &str = "export";
    type Answer = Bytes;

    fn run(self, _: &Words) -> Bytes {
        EXPORTS.fetch_add(1, Ordering::Relaxed);
        vec![0; ANSWER_BYTES].into()
    }
}

/// Passes one connection on to `node`. Replies pass only while `is_reading` is set.
async fn proxy(
    listener: TcpListener,
    node: String,
    mut is_reading: watch::Receiver<bool>,
) -> std::io::Result<()> {
    let (mut from_client, mut to_client) = listener.accept().await?.0.into_split();
    let (mut from_node, mut to_node) = TcpStream::connect(node).await?.into_split();
    tokio::spawn(async move { copy(&mut from_client, &mut to_node).await });
    let mut buffer = vec![0; 64 << 10];
    while let bytes @ 1.. = from_node.read(&mut buffer).await? {
        _ = is_reading.wait_for(|it| *it).await;
        to_client.write_all(&buffer[..bytes]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn queries_wait_until_their_client_reads_and_other_clients_continue() {
    let site = Site::new();
    let node = site.serve(site.config_among(1, &[1])).await;
    node.serve::<Export>();
    write(&node, "tea").await;
    let listener = TcpListener::bind(site.client_address(2)).await.expect("the port is free");
    let (is_reading, receiver) = watch::channel(true);
    tokio::spawn(proxy(listener, site.client_address(1), receiver));
    let mut config = site.client_config(&[2]);
    config.timeout = Duration::from_secs(600);
    let slow = quorate::Client::<Words>::new(config).expect("the address is valid");
    slow.read(Count(0)).await.expect("there is a leader");

    is_reading.send_replace(false);
    let exports = (0..QUERIES).map(async |number| {
        let answer = match number % 3 {
            0 => slow.read(Export).await,
            1 => slow.read_stale(Duration::MAX, Export).await,
            _ => slow.wait_for(Export).await,
        };
        answer.map(|answer| answer.len())
    });
    let other_client = async {
        while EXPORTS.load(Ordering::Relaxed) == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        // The state runs this query after those that have arrived before.
        site.client::<Words>(&[1]).read(Export).await.expect("it has its own limit");
        let computed = EXPORTS.load(Ordering::Relaxed);
        assert!(computed < QUERIES / 2, "the node holds {computed} answers");
        is_reading.send_replace(true);
    };
    let (lengths, ()) = tokio::join!(join_all(exports), ends(other_client));
    assert_eq!(lengths, vec![Ok(ANSWER_BYTES); QUERIES]);
    node.stop().await;
}

const QUERIES: usize = 128;
const ANSWER_BYTES: usize = 1 << 20;
