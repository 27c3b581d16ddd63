//! One connection: a request pipeline whose responses leave in any order.
//!
//! ```text
//! socket --> receive --> run, concurrently --> send --> socket
//!                                    events ----^
//! ```
//!
//! A request holds a place in the pipeline until its response is written. A client that does not
//! read therefore stops only its own requests.

use std::collections::BTreeSet;
use std::future::pending;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use quorate_systems::Charge;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Notify, Semaphore, SemaphorePermit, broadcast};

use crate::error::{Error, Result, check_limit};
use crate::node::Node;
use crate::protocol::{Event, Header, Request, Response, Topic};
use crate::session::Session;

struct Connection<'a> {
    node: &'a Node,
    session: Session<'a>,
    /// Also bounds the queue of responses.
    places: Semaphore,
    topics: Mutex<BTreeSet<Topic>>,
    eviction: Arc<Notify>,
}

struct Input<'a> {
    socket: BufReader<ReadHalf<'a>>,
    has_started: bool,
    /// After a violation of the protocol, the next frame cannot be trusted.
    is_broken: bool,
}

/// A request or a response, with the resources that it holds.
struct InFlight<'a, T> {
    content: T,
    stream: i16,
    place: SemaphorePermit<'a>,
    _charge: Charge<'a>,
}

pub(crate) async fn serve(node: Arc<Node>, mut socket: TcpStream) {
    let connection = Connection {
        node: &node,
        session: Session::new(&node),
        places: Semaphore::new(PIPELINED_MAX),
        topics: Mutex::default(),
        eviction: Arc::default(),
    };
    let (input, output) = socket.split();
    let (sender, responses) = unbounded_channel();
    let running = async {
        connection.run_all(input, sender).await;
        // The sending side ends after the last response.
        pending::<()>().await;
    };
    tokio::select! {
        () = connection.eviction.notified() => {}
        () = running => {}
        _ = connection.send(output, responses, node.events.subscribe()) => {}
    }
}

impl Connection<'_> {
    async fn run_all<'a>(
        &'a self,
        socket: ReadHalf<'_>,
        responses: UnboundedSender<InFlight<'a, Bytes>>,
    ) {
        let socket = BufReader::with_capacity(BUFFER_BYTES, socket);
        let input = Input { socket, has_started: false, is_broken: false };
        let requests = stream::unfold(input, |mut input| async {
            let request = self.receive(&mut input).await?;
            Some((request, input))
        });
        let running = requests.for_each_concurrent(None, |request| async {
            _ = responses.send(self.run(request).await);
        });
        running.await;
    }

    /// Returns `None` at the end of the input.
    async fn receive(&self, input: &mut Input<'_>) -> Option<InFlight<'_, Result<Request>>> {
        if input.is_broken {
            return None;
        }
        let place = self.places.acquire().await.ok()?;
        let header = read_header(&mut input.socket).await.ok()?;
        let mut content = self.read_body(header, &mut input.socket).await.ok()?;
        match content {
            Ok(Request::Startup) => input.has_started = true,
            Ok(Request::Options) | Err(_) => {}
            Ok(_) if input.has_started => {}
            Ok(_) => content = Err(Error::Protocol("the first request must be STARTUP".into())),
        }
        input.is_broken = matches!(content, Err(Error::Protocol(_)));
        let _charge = self.charge(if content.is_ok() { header.length } else { 0 });
        Some(InFlight { content, stream: header.stream, place, _charge })
    }

    async fn read_body(
        &self,
        header: Header,
        socket: &mut BufReader<ReadHalf<'_>>,
    ) -> io::Result<Result<Request>> {
        let Header { version, length, .. } = header;
        if version != Header::REQUEST {
            // Drivers try a lower version only after these words.
            let words = format!("Invalid or unsupported protocol version ({version})");
            return Ok(Err(Error::Protocol(format!("{words}; supported versions are (4/v4)"))));
        }
        if let Err(error) = check_limit("bytes in a frame", length, FRAME_BYTES_MAX) {
            if length > SKIPPED_BYTES_MAX {
                return Ok(Err(Error::Protocol(error.to_string())));
            }
            // Other requests share the connection, so it stays open.
            tokio::io::copy_buf(&mut socket.take(length as u64), &mut tokio::io::sink()).await?;
            return Ok(Err(error));
        }
        let (body, _charge) = self.node.buffers.read(socket, length, &self.eviction).await?;
        Ok(Request::decode(header, body))
    }

    async fn run<'a>(&'a self, request: InFlight<'a, Result<Request>>) -> InFlight<'a, Bytes> {
        let InFlight { content, stream, place, _charge } = request;
        let outcome = async { self.answer(content?).await }.await;
        self.node.counters.lock().count(outcome.as_ref().err());
        let content = outcome.unwrap_or_else(Response::Error).into_frame(stream);
        InFlight { _charge: self.charge(content.len()), content, stream, place }
    }

    async fn answer(&self, request: Request) -> Result<Response> {
        if !matches!(request, Request::Options) {
            self.node.wait_until_serving().await?;
        }
        match request {
            Request::Options => Ok(Response::Supported),
            Request::Startup => Ok(Response::Ready),
            Request::Register(topics) => {
                self.topics.lock().extend(topics);
                Ok(Response::Ready)
            }
            Request::Prepare(text) => self.session.prepare(&text),
            Request::Run(statement, parameters) => self.session.run(statement, &parameters).await,
            Request::Batch(batch, parameters) => self.session.run_batch(batch, &parameters).await,
        }
    }

    async fn send(
        &self,
        socket: WriteHalf<'_>,
        mut responses: UnboundedReceiver<InFlight<'_, Bytes>>,
        mut events: broadcast::Receiver<Event>,
    ) -> io::Result<()> {
        let mut output = BufWriter::with_capacity(BUFFER_BYTES, socket);
        loop {
            tokio::select! {
                response = responses.recv() => match response {
                    Some(response) => output.write_all(&response.content).await?,
                    None => return output.shutdown().await,
                },
                event = events.recv() => {
                    let event = event.map_err(io::Error::other)?;
                    if self.topics.lock().contains(&event.topic()) {
                        output.write_all(&Response::Event(event).into_frame(EVENT_STREAM)).await?;
                    }
                }
            }
            // Responses that are ready together share one write.
            if responses.is_empty() {
                output.flush().await?;
            }
        }
    }

    fn charge(&self, bytes: usize) -> Charge<'_> {
        self.node.buffers.charge(bytes, &self.eviction)
    }
}

async fn read_header(socket: &mut BufReader<ReadHalf<'_>>) -> io::Result<Header> {
    let mut bytes = [0; Header::BYTES];
    socket.read_exact(&mut bytes[..2]).await?;
    // The stream of versions 1 and 2 has one byte. Their clients must get an error too.
    let rest = if matches!(bytes[0], 1 | 2) { 3 } else { 2 };
    socket.read_exact(&mut bytes[rest..]).await?;
    Ok(Header::decode(bytes))
}

const FRAME_BYTES_MAX: usize = 4 << 20;

/// The longest frame that the protocol allows.
const SKIPPED_BYTES_MAX: usize = 256 << 20;

/// Each idle connection holds this much in each direction.
const BUFFER_BYTES: usize = 4 << 10;
const PIPELINED_MAX: usize = 128;
const EVENT_STREAM: i16 = -1;
