//! The connection of this process to one node. All clients share it: requests that wait are sent in
//! one call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::channel::oneshot;
use parking_lot::Mutex;
use quorate_transport::{Decoder, Frame};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

use super::wire::Response;

/// The connection to a node. It is opened by the first request, and again after a failure.
#[derive(Default)]
pub(super) struct Link {
    pub(super) address: String,
    /// Whether the last status named this node as the leader, and no request has failed since.
    pub(super) is_leader: AtomicBool,
    requests: Mutex<Option<mpsc::UnboundedSender<Call>>>,
}

/// The reason why a request has no answer.
#[derive(Clone, Copy, Debug)]
pub(super) enum Failure {
    /// No byte of the request was sent.
    NotSent,
    /// The node may have received the request.
    NoAnswer,
}

/// A request, and who waits for its answer.
struct Call {
    body: Bytes,
    answer: Answer,
}

type Answer = oneshot::Sender<Result<Response, Failure>>;
type Waiting = Mutex<BTreeMap<u64, Answer>>;

impl Link {
    /// Returns a link to each of the addresses.
    pub(super) fn all(addresses: impl IntoIterator<Item = impl ToString>) -> Arc<[Self]> {
        let links = addresses.into_iter();
        links.map(|it| Self { address: it.to_string(), ..Self::default() }).collect()
    }

    /// Sends an encoded request, and waits for the answer.
    pub(super) async fn send(&self, body: Bytes, until: Instant) -> Result<Response, Failure> {
        let (answer, answered) = oneshot::channel();
        self.pass(Call { body, answer });
        let answered = timeout_at(until, answered).await;
        answered.map_err(|_| Failure::NoAnswer)?.unwrap_or(Err(Failure::NoAnswer))
    }

    /// Passes a call to the task that has the connection.
    fn pass(&self, call: Call) {
        let mut requests = self.requests.lock();
        let rejected = match &*requests {
            Some(sender) => sender.send(call).err().map(|error| error.0),
            None => Some(call),
        };
        if let Some(call) = rejected {
            let (sender, calls) = mpsc::unbounded_channel();
            // The receiver is right here.
            _ = sender.send(call);
            *requests = Some(sender);
            tokio::spawn(run(self.address.clone(), calls));
        }
    }
}

/// Opens a connection, and sends the calls until it fails. Calls that still wait get no answer.
async fn run(address: String, mut calls: mpsc::UnboundedReceiver<Call>) {
    let stream = match timeout(CONNECT_WITHIN, TcpStream::connect(&address)).await {
        Ok(Ok(stream)) if stream.set_nodelay(true).is_ok() => stream,
        _ => {
            calls.close();
            while let Some(call) = calls.recv().await {
                _ = call.answer.send(Err(Failure::NotSent));
            }
            return;
        }
    };
    let (read, write) = stream.into_split();
    let waiting = Waiting::default();
    tokio::select! {
        () = send(write, &mut calls, &waiting) => {}
        () = receive(read, &waiting) => {}
    }
}

async fn send(
    mut write: OwnedWriteHalf,
    calls: &mut mpsc::UnboundedReceiver<Call>,
    waiting: &Waiting,
) {
    let mut batch = Vec::new();
    let mut out = BytesMut::new();
    let mut id = 0;
    while 0 < calls.recv_many(&mut batch, BATCH).await {
        for Call { body, answer } in batch.drain(..) {
            id += 1;
            waiting.lock().insert(id, answer);
            Frame::Request { id, budget_ms: 0, body }.encode(&mut out);
        }
        if write.write_all(&out).await.is_err() {
            return;
        }
        out.clear();
    }
}

async fn receive(mut read: OwnedReadHalf, waiting: &Waiting) {
    let mut decoder = Decoder::new(FRAME_BYTES_MAX);
    loop {
        match decoder.next_frame() {
            Ok(Some(Frame::Response { id, status, body })) => {
                // A client that has given up no longer waits.
                if let Some(answer) = waiting.lock().remove(&id) {
                    let response = Response::from_parts(status, body);
                    _ = answer.send(response.map_err(|_| Failure::NoAnswer));
                }
            }
            Ok(Some(_)) => {}
            Ok(None) => match timeout(SILENT_MAX, read.read_buf(decoder.buffer())).await {
                Ok(Ok(1..)) => {}
                Err(_) if waiting.lock().is_empty() => {}
                _ => return,
            },
            Err(_) => return,
        }
    }
}

const CONNECT_WITHIN: Duration = Duration::from_secs(1);

/// If the node is silent for so long while requests wait, another connection is opened.
const SILENT_MAX: Duration = Duration::from_secs(6);

/// The number of requests that are sent in one call.
const BATCH: usize = 256;

const FRAME_BYTES_MAX: u32 = 8 << 20;
