//! One connection: a request pipeline whose responses keep the order of the requests.
//!
//! ```text
//! socket --> receive --> queue --> respond --> socket
//!               |                     |
//!        starts each Produce    awaits each Produce, and runs every other request
//! ```
//!
//! Consecutive produces are under way together, and so share syncs. Any other request runs alone,
//! so a client that does not read holds one response.

use std::io;
use std::mem::take;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use kafka_protocol::messages::ApiKey;
use quorate_systems::Charge;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::sync::{Notify, oneshot};
use tokio::task::unconstrained;
use tokio::time::sleep;

use super::request::Parsed;
use super::{Request, Response};
use crate::api;
use crate::api::transactions::Receipts;
use crate::broker::Broker;

/// The connection must be closed.
pub(crate) struct Close;

impl From<io::Error> for Close {
    fn from(_: io::Error) -> Self {
        Self
    }
}

struct Connection {
    broker: Arc<Broker>,
    client_host: IpAddr,
    eviction: Arc<Notify>,
    receipts: Receipts,
}

struct Queued<'a> {
    correlation_id: i32,
    /// Yields `None` for a Produce with acks 0.
    response: BoxFuture<'a, Result<Option<Response>, Close>>,
    runs_alone: bool,
    _charge: Charge<'a>,
}

pub(crate) async fn serve(broker: Arc<Broker>, mut stream: TcpStream) {
    let Ok(client) = stream.peer_addr() else { return };
    let connection = Connection {
        broker,
        client_host: client.ip(),
        eviction: Arc::default(),
        receipts: Receipts::default(),
    };
    let (input, output) = stream.split();
    let (sender, queue) = mpsc::channel(PIPELINED_MAX);
    let receiving = async {
        _ = connection.receive(input, sender).await;
        sleep(LAST_RESPONSES).await;
    };
    tokio::select! {
        biased;
        () = connection.eviction.notified() => {}
        () = receiving => {}
        () = api::transactions::wait_for_stall(&connection.broker, &connection.receipts) => {}
        _ = connection.respond(output, queue) => {}
    }
}

impl Connection {
    async fn receive<'a>(
        &'a self,
        input: ReadHalf<'_>,
        queue: Sender<Queued<'a>>,
    ) -> Result<(), Close> {
        let mut input = BufReader::with_capacity(FIRST_READ_BYTES, input);
        let mut running_alone: Option<oneshot::Receiver<()>> = None;
        loop {
            // Unconstrained, because Tokio may otherwise pause a task whose socket has data.
            let is_idle = unconstrained(input.fill_buf()).now_or_never().is_none();
            let (frame, _charge) = self.read_frame(&mut input).await?;
            if let Some(ended) = running_alone.take() {
                _ = ended.await;
            }
            self.receipts.note_request(is_idle);

            let place = queue.reserve().await.map_err(|_| Close)?;
            let frame_bytes = frame.len();
            match Request::parse(frame).ok_or(Close)? {
                Parsed::Offered(request) if request.key == ApiKey::Produce => {
                    place.send(self.start_produce(request).await?);
                }
                Parsed::Offered(request) => {
                    let (end, ended) = oneshot::channel();
                    running_alone = Some(ended);
                    place.send(self.defer(request, frame_bytes, end));
                }
                Parsed::Unsupported { correlation_id, is_api_versions } => {
                    let response = ready(api::unsupported_version().map(Some)).boxed();
                    let _charge = self.charge(0);
                    place.send(Queued { correlation_id, response, runs_alone: false, _charge });
                    if !is_api_versions {
                        return Err(Close);
                    }
                }
            }
        }
    }

    async fn start_produce(&self, request: Request) -> Result<Queued<'_>, Close> {
        let _decoded = self.charge(request.elements * ELEMENT_BYTES);
        let started =
            api::produce::start(&self.broker, request.body().ok_or(Close)?, &self.receipts).await;
        Ok(Queued {
            correlation_id: request.correlation_id,
            runs_alone: false,
            _charge: self.charge(request.elements * ELEMENT_BYTES + started.name_bytes()),
            response: started.finish(&self.broker, request.version).boxed(),
        })
    }

    fn defer(&self, request: Request, frame_bytes: usize, end: oneshot::Sender<()>) -> Queued<'_> {
        Queued {
            correlation_id: request.correlation_id,
            runs_alone: true,
            _charge: self.charge(frame_bytes + request.elements * ELEMENT_BYTES),
            response: Box::pin(async move {
                let response =
                    api::answer(&self.broker, &request, self.client_host, &self.receipts).await?;
                _ = end.send(());
                Ok(Some(response))
            }),
        }
    }

    async fn read_frame(
        &self,
        input: &mut BufReader<ReadHalf<'_>>,
    ) -> Result<(Bytes, Charge<'_>), Close> {
        let length = input.read_u32().await? as usize;
        if length > FRAME_BYTES_MAX {
            return Err(Close);
        }
        Ok(self.broker.buffers.read(input, length, &self.eviction).await?)
    }

    async fn respond(
        &self,
        socket: WriteHalf<'_>,
        mut queue: Receiver<Queued<'_>>,
    ) -> Result<(), Close> {
        let mut output = Output { connection: self, socket, unsent: Response::default() };
        while let Some(queued) = output.flush_unless_ready(queue.recv()).await? {
            if queued.runs_alone {
                // Once begun, it may hold shared resources, and must not wait for its client.
                output.flush().await?;
            }
            match output.flush_unless_ready(queued.response).await? {
                Ok(Some(body)) => output.unsent.put_frame(queued.correlation_id, body),
                Ok(None) => {}
                Err(Close) => break,
            }
            if output.unsent.len() > GATHERED_BYTES_MAX {
                output.flush().await?;
            }
        }
        output.flush().await
    }

    fn charge(&self, bytes: usize) -> Charge<'_> {
        self.broker.buffers.charge(bytes, &self.eviction)
    }
}

/// Gathers the responses that are ready together into one write.
struct Output<'a> {
    connection: &'a Connection,
    socket: WriteHalf<'a>,
    unsent: Response,
}

impl Output<'_> {
    async fn flush_unless_ready<T>(&mut self, next: impl Future<Output = T>) -> Result<T, Close> {
        let mut next = pin!(next);
        if let Poll::Ready(value) = futures::poll!(&mut next) {
            return Ok(value);
        }
        self.flush().await?;
        Ok(next.await)
    }

    async fn flush(&mut self) -> Result<(), Close> {
        let _charge = self.connection.charge(self.unsent.len());
        Ok(take(&mut self.unsent).send(&mut self.socket).await?)
    }
}

const FRAME_BYTES_MAX: usize = 32 << 20;

/// Each idle connection holds this much.
const FIRST_READ_BYTES: usize = 4 << 10;

/// About the memory for one decoded element of a request, and for its part of the response.
const ELEMENT_BYTES: usize = 256;

const PIPELINED_MAX: usize = 256;
const GATHERED_BYTES_MAX: usize = 4 << 10;

/// The time for open requests after the client has stopped sending.
const LAST_RESPONSES: Duration = Duration::from_secs(5);
