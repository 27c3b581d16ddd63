//! Calls by gRPC: messages with a length, and then the status in trailers.

use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use hyper::body::{Frame, Incoming};
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Request, StatusCode};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::connection::{Caller, Connection, SHORT_BYTES};
use super::framing::PREFIX_BYTES;
use super::method::{Answer, Answers, Messages};
use super::requests::Requests;
use super::{Response, streamed, whole};
use crate::errors::{Result, unsupported};
use crate::methods::{ROUTES, Route};

pub(super) async fn respond(caller: Caller, request: Request<Incoming>) -> Response {
    call(caller, request).await.unwrap_or_else(|status| {
        let mut response = whole(StatusCode::OK, GRPC, "");
        response.headers_mut().extend(trailers(Err(status)));
        response
    })
}

async fn call(caller: Caller, request: Request<Incoming>) -> Result<Response> {
    let path = request.uri().path();
    let route = ROUTES.iter().find(|route| route.grpc_path == path);
    let route = route.ok_or_else(|| unsupported(&format!("the method {path:.100}")))?;

    let began_at = Instant::now();
    let response = begin(Arc::clone(&caller), route, request).await;
    let metrics = &caller.member.metrics;
    if route.method.is_unary() {
        metrics.time_call(route, began_at.elapsed());
    }
    // A stream that has begun is counted at its end.
    if route.method.is_unary() || response.is_err() {
        metrics.count_call(route, code_of(&response));
    }
    response
}

async fn begin(
    caller: Caller,
    route: &'static Route,
    request: Request<Incoming>,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    let requests = Requests::new(Arc::clone(&caller), body, None);
    match route.method.call(requests, head.headers.get("hasleader")).await? {
        Answers::One(answer) => {
            let data = encode(&caller, vec![answer]).await?;
            Ok(streamed(GRPC, stream::iter([Frame::data(data), Frame::trailers(trailers(Ok(())))])))
        }
        Answers::Many(answers) => {
            let body = Body { caller, route, answers, outcome: None };
            Ok(streamed(
                GRPC,
                stream::unfold(Some(body), |body| async { Some(body?.next().await) }),
            ))
        }
    }
}

/// The rest of a streaming response.
struct Body {
    caller: Caller,
    route: &'static Route,
    answers: Messages<Answer>,
    /// Set once `answers` has ended.
    outcome: Option<Result<()>>,
}

impl Body {
    /// Returns the next frame, and the rest unless that is the last one.
    async fn next(mut self) -> (Frame<Bytes>, Option<Self>) {
        let batch = self.take_batch().await;
        let outcome = if batch.is_empty() {
            self.outcome.unwrap_or(Ok(()))
        } else {
            match encode(&self.caller, batch).await {
                Ok(data) => return (Frame::data(data), Some(self)),
                Err(status) => Err(status),
            }
        };

        self.caller.member.metrics.count_call(self.route, code_of(&outcome));
        (Frame::trailers(trailers(outcome)), None)
    }

    /// Waits for an answer, and adds those that are ready. They then share a frame and a write.
    async fn take_batch(&mut self) -> Vec<Answer> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while self.outcome.is_none() && bytes < SHORT_BYTES * 3 / 4 {
            let next = self.answers.next();
            let next = if batch.is_empty() { Some(next.await) } else { next.now_or_never() };
            match next {
                None => break,
                Some(None) => self.outcome = Some(Ok(())),
                Some(Some(Err(status))) => self.outcome = Some(Err(status)),
                Some(Some(Ok(answer))) => {
                    bytes += PREFIX_BYTES + answer.bytes();
                    batch.push(answer);
                }
            }
        }
        batch
    }
}

async fn encode(connection: &Connection, answers: Vec<Answer>) -> Result<Bytes> {
    let bytes: usize = answers.iter().map(|answer| PREFIX_BYTES + answer.bytes()).sum();
    if u32::try_from(bytes).is_err() {
        return Err(unsupported("answers above 4 GiB"));
    }
    let encode = move || {
        let mut out = Vec::with_capacity(bytes);
        for answer in answers {
            let length = u32::try_from(answer.bytes()).expect("the sum of the lengths fits");
            out.push(0);
            out.extend(length.to_be_bytes());
            answer.append_to(&mut out);
        }
        out
    };
    connection.encode(bytes, encode).await
}

fn code_of<T>(outcome: &Result<T>) -> Code {
    outcome.as_ref().err().map_or(Code::Ok, Status::code)
}

fn trailers(outcome: Result<()>) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    match outcome {
        Ok(()) => {
            trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
        }
        Err(status) => status.add_header(&mut trailers).expect("the text is percent-encoded"),
    }
    trailers
}

const GRPC: &str = "application/grpc";
