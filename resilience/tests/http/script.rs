//! A service and a body that follow a script.

use std::collections::VecDeque;
use std::future::{Ready, poll_fn, ready};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::executor::block_on;
use http::{HeaderMap, Request, Response};
use http_body::{Body, Frame};
use parking_lot::Mutex;
use quorate_resilience::http::{ReplayBody, Service};

/// Keeps its requests unread, and answers each with the same head and body.
pub(super) struct Server<B> {
    /// A status and headers, as in `503; retry-after=1`. The status `error` fails the call, and
    /// `stuck` is never ready.
    head: &'static str,
    body: &'static str,
    pub(super) requests: Arc<Mutex<Vec<Request<B>>>>,
}

/// A body with a step for each word: `wait`, `error`, trailers such as `a=b`, or data.
#[derive(Debug)]
pub(super) struct Steps(VecDeque<&'static str>);

impl<B> Server<B> {
    pub(super) fn new(head: &'static str, body: &'static str) -> Self {
        Self { head, body, requests: Arc::default() }
    }

    pub(super) fn attempts(&self) -> usize {
        self.requests.lock().len()
    }
}

impl<B> Clone for Server<B> {
    fn clone(&self) -> Self {
        Self { requests: Arc::clone(&self.requests), ..*self }
    }
}

impl<B> Service<Request<B>> for Server<B> {
    type Response = Response<Steps>;
    type Error = ();
    type Future = Ready<Result<Response<Steps>, ()>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ()>> {
        if self.head == "stuck" { Poll::Pending } else { Poll::Ready(Ok(())) }
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        self.requests.lock().push(request);
        if self.head == "error" {
            return ready(Err(()));
        }

        let mut response = Response::new(Steps(self.body.split_whitespace().collect()));
        *response.status_mut() = self.head[..3].parse().expect("the status is valid");
        *response.headers_mut() = headers(self.head);
        response.headers_mut().insert("attempt", self.attempts().into());
        ready(Ok(response))
    }
}

/// A link that takes `polls` frames of a request and then breaks. The third request passes.
#[derive(Clone)]
pub(super) struct BreaksTwice {
    pub(super) server: Server<ReplayBody>,
    pub(super) polls: usize,
    pub(super) breaks: usize,
}

impl Service<Request<ReplayBody>> for BreaksTwice {
    type Response = Response<Steps>;
    type Error = ();
    type Future = Ready<Result<Response<Steps>, ()>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<ReplayBody>) -> Self::Future {
        if self.breaks == 2 {
            return self.server.call(request);
        }

        let mut cx = Context::from_waker(std::task::Waker::noop());
        for _ in 0..self.polls {
            while Pin::new(&mut request).poll_frame(&mut cx).is_pending() {}
        }
        self.breaks += 1;
        ready(Err(()))
    }
}

impl Body for Steps {
    type Data = Bytes;
    type Error = std::fmt::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = match self.0.pop_front() {
            None => return Poll::Ready(None),
            Some("wait") => {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            Some("error") => Err(std::fmt::Error),
            Some(word) if word.contains('=') => Ok(Frame::trailers(headers(word))),
            Some(word) => Ok(Frame::data(word.into())),
        };
        Poll::Ready(Some(frame))
    }
}

/// Makes a request from a method with headers, as in `POST; idempotency-key=7`.
pub(super) fn request(head: &'static str, body: &'static str) -> Request<Steps> {
    let method = head.split_once(';').map_or(head, |(method, _)| method);
    let mut request = Request::new(Steps(body.split_whitespace().collect()));
    *request.method_mut() = method.parse().expect("the method is valid");
    *request.headers_mut() = headers(head);
    request
}

pub(super) fn send<R, S: Service<R>>(mut service: S, request: R) -> Result<S::Response, S::Error> {
    block_on(poll_fn(|cx| service.poll_ready(cx)))?;
    block_on(service.call(request))
}

/// Reads `body` to its end, and returns it in the words of [`Steps`].
pub(super) fn read(body: impl Body<Data = Bytes>) -> String {
    let mut body = pin!(body);
    let mut words = Vec::new();
    while !body.is_end_stream()
        && let Some(frame) = block_on(poll_fn(|cx| body.as_mut().poll_frame(cx)))
    {
        let Ok(frame) = frame else {
            words.push("error".into());
            break;
        };
        words.extend(frame.data_ref().map(|data| data.escape_ascii().to_string()));
        for (name, value) in frame.trailers_ref().into_iter().flatten() {
            words.push(format!("{name}={}", value.as_bytes().escape_ascii()));
        }
    }
    words.join(" ")
}

fn headers(text: &'static str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in text.split("; ").filter_map(|pair| pair.split_once('=')) {
        headers.insert(name, http::HeaderValue::from_static(value));
    }
    headers
}
