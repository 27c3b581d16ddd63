//! Clusters and requests that the tests share.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use mini_etcd::client::Client;
use mini_etcd::proto::*;
use quorate_systems::Cluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::{Code, Status, Streaming};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_mini-etcd");

/// Starts `N` members, and waits until all of them serve.
pub(crate) async fn start<const N: usize>(arguments: &[&str]) -> (Cluster, [Client; N]) {
    let cluster = Cluster::found(PROGRAM, N as u64, arguments).unwrap();
    let clients = std::array::from_fn(|index| Client::new(cluster.address(index as u64 + 1)));
    for client in &clients {
        until(async || members(client).await.is_ok()).await;
    }
    (cluster, clients)
}

/// Ends a test that would hang.
pub(crate) async fn bounded<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("the step ends")
}

pub(crate) async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    bounded(waiting).await;
}

#[track_caller]
pub(crate) fn assert_error<T: Debug>(result: Result<T, Status>, code: Code, text: &str) {
    let status = result.unwrap_err();
    assert_eq!((status.code(), status.message()), (code, &*format!("etcdserver: {text}")));
}

pub(crate) fn range(key: impl Into<Bytes>, end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: end.into(), ..RangeRequest::default() }
}

pub(crate) fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

pub(crate) fn puts(requests: impl IntoIterator<Item = PutRequest>) -> TxnRequest {
    let operation = |put| RequestOp { request: Some(request_op::Request::RequestPut(put)) };
    TxnRequest { success: requests.into_iter().map(operation).collect(), ..TxnRequest::default() }
}

/// Writes `hundreds` times 100 keys, from `k00000` on.
pub(crate) async fn fill(client: &Client, hundreds: usize) {
    for hundred in 0..hundreds {
        let txn = puts((0..100).map(|number| put(format!("k{hundred:03}{number:02}"), "v")));
        client.call::<Empty>("Txn", txn).await.unwrap();
    }
}

/// Returns the revision after the deletion.
pub(crate) async fn delete(client: &Client, key: impl Into<Bytes>, end: &'static str) -> i64 {
    let request = DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false };
    client.call::<Acknowledgement>("DeleteRange", request).await.unwrap().header.unwrap().revision
}

pub(crate) async fn compact(client: &Client, revision: i64) -> Result<Empty, Status> {
    client.call("Compact", CompactionRequest { revision }).await
}

pub(crate) async fn members(client: &Client) -> Result<Vec<Member>, Status> {
    let request = MemberListRequest { linearizable: true };
    Ok(client.call::<MembersResponse>("MemberList", request).await?.members)
}

/// Returns the status and the body for a `target` such as `GET /health`.
pub(crate) async fn http(address: SocketAddr, target: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("{target} HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    // A refusal may close the connection before the whole request is read.
    _ = bounded(stream.read_to_end(&mut response)).await;
    let response = String::from_utf8(response).unwrap();
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
}

/// A stream of watches.
pub(crate) struct Watcher {
    requests: mpsc::UnboundedSender<WatchRequest>,
    pub(crate) answers: Streaming<WatchResponse>,
}

impl Watcher {
    pub(crate) async fn open(client: &Client) -> Self {
        let (requests, sent) = mpsc::unbounded();
        Self { requests, answers: client.stream("Watch", sent).await.unwrap() }
    }

    pub(crate) fn send(&self, request: watch_request::Request) {
        self.requests.unbounded_send(WatchRequest { request: Some(request) }).unwrap();
    }

    pub(crate) async fn create(&mut self, request: WatchCreateRequest) -> WatchResponse {
        self.send(watch_request::Request::CreateRequest(request));
        let answer = self.next().await;
        assert!(answer.created, "{answer:?}");
        answer
    }

    pub(crate) async fn next(&mut self) -> WatchResponse {
        bounded(self.answers.message()).await.unwrap().unwrap()
    }
}

/// Returns a watch of the keys that begin with `k`.
pub(crate) fn watch_from(start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision,
        ..Default::default()
    }
}
