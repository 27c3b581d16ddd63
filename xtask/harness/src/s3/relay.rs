//! An HTTP relay that loses, delays and refuses the answers of a server.

use std::fmt;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use super::Server;

/// Passes one request on each connection, with the fault that a plan chooses.
pub struct Relay {
    plan: Option<Arc<Plan>>,
    port: u16,
    /// The query of the server's URLs, with the endpoint of this relay.
    query: String,
}

/// The fate of one request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Fault {
    /// The request and its answer pass.
    None,
    /// The relay answers with this status, and the server gets nothing.
    Refuse(u16),
    /// Like `Refuse`, with a body.
    Answer {
        /// The HTTP status.
        status: u16,
        /// The text of a proxy, or the XML of a store.
        body: &'static str,
    },
    /// The server carries the request out, and the relay answers with this status.
    ReplaceAnswer(u16),
    /// The server carries the request out, and the connection closes.
    LoseAnswer,
    /// The server gets the request so much later, even if the client is gone by then.
    DelayRequest(Duration),
    /// The client gets the answer so much later.
    DelayAnswer(Duration),
    /// The answer passes in pieces of 100 bytes, with this pause after each.
    Trickle(Duration),
    /// A failed condition is reported as a success, as by a server that ignores conditions.
    HideFailedCondition,
    /// The answer `NoSuchKey` becomes `AccessDenied`, as for a key without the right to list.
    DenyMissingKey,
}

type Plan = Mutex<Box<dyn FnMut(&str) -> Fault + Send>>;

impl Relay {
    /// Starts a relay without faults.
    #[must_use]
    pub fn start(server: &Server) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let port = listener.local_addr().expect("it is bound").port();
        let plan: Arc<Plan> = Arc::new(Mutex::new(Box::new(|_| Fault::None)));

        let shared = Arc::downgrade(&plan);
        let server_port = server.port;
        thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| shared.strong_count() > 0) {
                let plan = Weak::clone(&shared);
                thread::spawn(move || pass(&client, server_port, &plan));
            }
        });

        let url = server.url("*").replace(&server.endpoint(), &format!("http://127.0.0.1:{port}"));
        let (_, query) = url.split_once('?').expect("the URL has the endpoint");
        Self { plan: Some(plan), port, query: query.to_owned() }
    }

    /// Sets the function that gets the head of each request, and chooses its fault.
    pub fn plan(&self, choose: impl FnMut(&str) -> Fault + Send + 'static) {
        let plan = self.plan.as_ref().expect("only `drop` takes it");
        *plan.lock().expect("no plan panics") = Box::new(choose);
    }

    /// Like [`Server::endpoint`], of this relay.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Like [`Server::url`], through this relay.
    #[must_use]
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{}/{prefix}?{}", super::BUCKET, self.query)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // The connection wakes the listening thread, which then finds the plan gone.
        self.plan = None;
        _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

impl fmt::Debug for Relay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Relay").field("port", &self.port).finish_non_exhaustive()
    }
}

fn pass(mut client: &TcpStream, server_port: u16, plan: &Weak<Plan>) -> io::Result<()> {
    let mut input = BufReader::new(client);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if input.read_line(&mut head)? == 0 {
            return Ok(());
        }
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    input.read_exact(&mut body)?;

    let choose = |plan: Arc<Plan>| plan.lock().expect("no plan panics")(&head);
    let Some(fault) = plan.upgrade().map(choose) else { return Ok(()) };
    match fault {
        Fault::Refuse(status) => return client.write_all(&answer_of(status, "")),
        Fault::Answer { status, body } => return client.write_all(&answer_of(status, body)),
        Fault::DelayRequest(delay) => thread::sleep(delay),
        _ => {}
    }

    let mut answer = ask(server_port, &head, &body)?;
    match fault {
        Fault::ReplaceAnswer(status) => answer = answer_of(status, ""),
        Fault::LoseAnswer => answer.clear(),
        Fault::DelayAnswer(delay) => thread::sleep(delay),
        Fault::Trickle(pause) => {
            for piece in std::mem::take(&mut answer).chunks(100) {
                client.write_all(piece)?;
                thread::sleep(pause);
            }
        }
        Fault::HideFailedCondition if answer.starts_with(b"HTTP/1.1 412") => {
            answer = answer_of(200, "");
        }
        Fault::DenyMissingKey if String::from_utf8_lossy(&answer).contains("<Code>NoSuchKey") => {
            answer = answer_of(403, "<Error><Code>AccessDenied</Code></Error>");
        }
        _ => {}
    }
    client.write_all(&answer)
}

fn ask(server_port: u16, head: &str, body: &[u8]) -> io::Result<Vec<u8>> {
    let mut server = TcpStream::connect(("127.0.0.1", server_port))?;
    let head = format!("{}\r\nconnection: close\r\n\r\n", head.trim_end());
    server.write_all(&[head.as_bytes(), body].concat())?;

    let mut answer = Vec::new();
    server.read_to_end(&mut answer)?;
    Ok(answer)
}

fn answer_of(status: u16, body: &str) -> Vec<u8> {
    let headers = format!("etag: \"relay\"\r\ncontent-length: {}\r\nconnection: close", body.len());
    format!("HTTP/1.1 {status} Relay\r\n{headers}\r\n\r\n{body}").into_bytes()
}
