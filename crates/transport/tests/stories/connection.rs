//! The commands of the module `connection`: a client `a`, a server `b`, and the link between them.
//!
//! | command | effect |
//! |---|---|
//! | `open max_requests=8` | starts both; `max_request_bytes` and `max_calls` are further keys |
//! | `a: request "text" within=1s` | makes a call; calls have the numbers 1, 2, .. |
//! | `a: cancel 1` | drops a call |
//! | `b: respond 1 "text"`, `b: panic 1` | ends the service of a call |
//! | `b: close within=5s`, `b: start` | closes the server; starts the next one at its address |
//! | `written a 24` | the socket of `a` takes so many bytes, which stay in transit |
//! | `move a b`, `move a b bytes=7` | all bytes of `a` arrive at `b`, or so many |
//! | `inject b HEX` | these bytes are in transit from `b`, as from another program |
//! | `cut` | all connections break |
//! | `status` | prints the counters that are not 0 |

use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{AbortHandle, Abortable, FutureExt as _};
use parking_lot::Mutex;
use quorate_core::{Instant, NodeId, Runtime as _, Timer as _};
use quorate_sim::{Knobs, Network, VirtualTime};
use quorate_transport::rpc::{
    Cause, Client, Config, Request, RequestError, Response, Server, Stats,
};

use super::frames::{describe, from_hex, quoted};
use super::link::{Link, SharedPipe};
use super::{Arguments, Interpreter, Result, setting, time_setting, unknown, word};

pub(super) struct Pair {
    time: VirtualTime,
    link: Link,
    config: Config,
    client: Option<Client>,
    server: Option<Server>,
    stage: Arc<Mutex<Stage>>,
}

/// The state that the script shares with calls and services.
#[derive(Default)]
struct Stage {
    calls: Vec<Call>,
    lines: Vec<String>,
}

struct Call {
    text: String,
    abort: AbortHandle,
    has_started: bool,
    /// Ends the service with a response, or with a panic for `None`.
    service: Option<oneshot::Sender<Option<String>>>,
}

/// Prints a line if the future of a service is dropped before its end.
struct Unfinished(Option<usize>, Arc<Mutex<Stage>>);

impl Default for Pair {
    fn default() -> Self {
        let time = VirtualTime::new();
        let link = Link::new(Network::new(&time, 1, 0, &Knobs::calm()).runtime(NodeId(1)));
        let config = Config::default();
        Self { time, link, config, client: None, server: None, stage: Arc::default() }
    }
}

impl Interpreter for Pair {
    fn execute(&mut self, now: Instant, verb: &str, args: &mut Arguments<'_>) -> Result {
        match verb {
            "at" => self.time.advance(now.saturating_duration_since(self.time.now())),
            "open" => self.open(args)?,
            "start" => self.start()?,
            "close" => {
                let within = time_setting(args, "within")?.ok_or("`within` is missing")?;
                let closing = self.server.take().ok_or("no server runs")?.close(within);
                let stage = Arc::clone(&self.stage);
                self.link.spawn(closing.map(move |()| stage.lock().lines.push("closed".into())));
            }
            "request" => self.request(args)?,
            "cancel" => self.with_call(args, |call| call.abort.abort())?,
            "respond" | "panic" => {
                let service = self.with_call(args, |call| call.service.take())?;
                let text = args.next_pos().map(str::to_owned);
                let is_sent = service.is_some_and(|service| service.send(text).is_ok());
                self.stage.lock().lines.extend((!is_sent).then(|| "not running".into()));
            }
            "written" => {
                let pipes = self.pipes(word(args)?)?;
                self.take(pipes.last().ok_or("there is no connection")?, word(args)?.parse()?);
            }
            "move" => {
                let from = word(args)?;
                let to = word(args)?;
                let bytes = setting(args, "bytes")?.unwrap_or(usize::MAX);
                for pipe in self.pipes(from)? {
                    self.carry(&pipe, bytes, &format!("{from} -> {to}"))?;
                }
            }
            "inject" => {
                let pipes = self.pipes(word(args)?)?;
                let pipe = pipes.last().ok_or("there is no connection")?;
                pipe.lock().in_transit.extend(from_hex(word(args)?)?);
            }
            "cut" => {
                for pipe in self.link.connections.lock().drain(..).flatten() {
                    pipe.lock().is_cut = true;
                    pipe.lock().wake();
                }
            }
            "status" => {
                let a = self.client.as_ref().map(|client| counters("a", client.stats()));
                let b = self.server.as_ref().map(|server| counters("b", server.stats()));
                self.stage.lock().lines.extend(a.into_iter().chain(b));
            }
            _ => return unknown(verb),
        }
        self.time.advance(Duration::ZERO);
        Ok(std::mem::take(&mut self.stage.lock().lines).join("\n"))
    }
}

impl Pair {
    fn open(&mut self, args: &mut Arguments<'_>) -> Result<()> {
        let config = &mut self.config;
        config.max_requests = setting(args, "max_requests")?.unwrap_or(config.max_requests);
        let bytes = setting(args, "max_request_bytes")?;
        config.max_request_bytes = bytes.unwrap_or(config.max_request_bytes);
        config.max_calls = setting(args, "max_calls")?.unwrap_or(config.max_calls);
        self.client = Some(Client::with_config(self.link.clone(), "b:1", config.clone()));
        self.start()
    }

    fn start(&mut self) -> Result<()> {
        let stage = Arc::clone(&self.stage);
        let link = self.link.clone();
        let service = move |request| serve(Arc::clone(&stage), link.now(), request);
        let address = ([10, 0, 0, 2], 1).into();
        self.server =
            Some(Server::with_config(self.link.clone(), address, service, self.config.clone())?);
        Ok(())
    }

    fn request(&self, args: &mut Arguments<'_>) -> Result<()> {
        let client = self.client.clone().ok_or("`open` comes first")?;
        let text = word(args)?.to_owned();
        let within = time_setting(args, "within")?.unwrap_or(Duration::MAX);
        let (abort, registration) = AbortHandle::new_pair();
        let call = Call { text: text.clone(), abort, has_started: false, service: None };
        self.stage.lock().calls.push(call);
        let stage = Arc::clone(&self.stage);
        let call = async move {
            let outcome = client.call(text, within).await;
            stage.lock().lines.push(outcome_text(outcome));
        };
        self.link.spawn(Abortable::new(call, registration).map(drop));
        Ok(())
    }

    fn with_call<T>(
        &self,
        args: &mut Arguments<'_>,
        work: impl FnOnce(&mut Call) -> T,
    ) -> Result<T> {
        let index = word(args)?.parse::<usize>()?.wrapping_sub(1);
        Ok(work(self.stage.lock().calls.get_mut(index).ok_or("there is no such call")?))
    }

    /// Returns the pipes from `side`, oldest connection first.
    fn pipes(&self, side: &str) -> Result<Vec<SharedPipe>> {
        let index = ["a", "b"].iter().position(|it| *it == side).ok_or("the sides are a and b")?;
        Ok(self.link.connections.lock().iter().map(|pipes| pipes[index].clone()).collect())
    }

    /// Lets the socket take up to `bytes`.
    fn take(&self, pipe: &SharedPipe, bytes: usize) {
        pipe.lock().room = bytes;
        pipe.lock().wake();
        self.time.advance(Duration::ZERO);
        pipe.lock().room = 0;
    }

    fn carry(&self, pipe: &SharedPipe, bytes: usize, direction: &str) -> Result<()> {
        let missing = bytes.saturating_sub(pipe.lock().in_transit.len());
        self.take(pipe, missing);
        let mut pipe = pipe.lock();
        let has_ended = pipe.deliver(bytes);
        let lines = &mut self.stage.lock().lines;
        while let Ok(Some(frame)) = pipe.decoder.next_frame() {
            lines.push(format!("{direction} {}", describe(&frame)?));
        }
        lines.extend(has_ended.then(|| format!("{direction} end")));
        Ok(())
    }
}

/// The service finds the number of its call by the text.
async fn serve(stage: Arc<Mutex<Stage>>, now: Instant, request: Request) -> String {
    let (sender, response) = oneshot::channel();
    let mut unfinished = {
        let Stage { calls, lines } = &mut *stage.lock();
        let index = calls.iter().position(|it| request.body == it.text && !it.has_started);
        if let Some(index) = index {
            calls[index].has_started = true;
            calls[index].service = Some(sender);
        }
        let left = request.context.until.map(|until| until.saturating_duration_since(now));
        let within = left.map(|left| format!(" within={left:?}")).unwrap_or_default();
        let number = index.map_or(0, |index| index + 1);
        lines.push(format!("runs {number} {}{within}", quoted(&request.body)));
        Unfinished(Some(number), Arc::clone(&stage))
    };
    let response = response.await.ok().flatten();
    unfinished.0 = None;
    // Unlike `panic!`, this prints nothing.
    response.unwrap_or_else(|| resume_unwind(Box::new(())))
}

fn outcome_text(outcome: std::result::Result<Response, RequestError>) -> String {
    let name = |cause| match cause {
        Cause::Deadline => "deadline",
        Cause::Full => "full",
        Cause::TooLarge { .. } => "too-large",
        Cause::Unreachable(_) => "unreachable",
        Cause::Disconnected => "disconnected",
        _ => "failed",
    };
    match outcome {
        Ok(Response { status, body }) => format!("reply {status} {}", quoted(&body)),
        Err(RequestError::NotSent(cause)) => format!("not-sent {}", name(cause)),
        Err(RequestError::Rejected { reason, .. }) => format!("rejected {reason:?}").to_lowercase(),
        Err(RequestError::Unknown(cause)) => format!("unknown {}", name(cause)),
        Err(other) => other.to_string(),
    }
}

fn counters(side: &str, stats: Stats) -> String {
    let text = format!("{stats:?}").replace(": ", "=").replace(',', "");
    let counters = text.split(' ').filter(|it| it.contains('=') && !it.ends_with("=0"));
    [side].into_iter().chain(counters).collect::<Vec<_>>().join(" ")
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        self.1.lock().lines.extend(self.0.map(|number| format!("drops {number}")));
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        self.link.tasks.crash();
    }
}
