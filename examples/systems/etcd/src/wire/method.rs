//! Gives functions with different messages one type, so that both protocols can call them.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use hyper::header::HeaderValue;
use prost::{Message, Name};
use tonic::Status;

use super::connection::Caller;
use super::requests::Requests;
use crate::errors::{NO_LEADER, Result};

/// The requests or the answers of a streaming call.
pub(crate) type Messages<T> = BoxStream<'static, Result<T>>;

pub(crate) struct Method {
    /// The names of the messages in `etcd.proto`.
    pub(super) request: String,
    pub(super) response: String,
    /// Examines a unary request before it is decoded.
    check: fn(&Bytes) -> Result<()>,
    function: Function,
}

enum Function {
    Unary(Box<dyn Fn(Caller, Bytes) -> BoxFuture<'static, Result<Answer>> + Send + Sync>),
    Streaming(Box<dyn Fn(Requests) -> Messages<Answer> + Send + Sync>),
}

pub(super) enum Answers {
    One(Answer),
    Many(Messages<Answer>),
}

/// A message that is not encoded yet. Its values are still shared with the store.
pub(super) type Answer = Box<dyn Encode>;

pub(super) trait Encode: Send {
    fn bytes(&self) -> usize;

    fn append_to(&self, out: &mut Vec<u8>);
}

/// Makes a method with one request and one answer.
pub(crate) fn unary<Q, A, F>(function: fn(Caller, Q) -> F) -> Method
where
    Q: Name + Default + 'static,
    A: Name + 'static,
    F: Future<Output = Result<A>> + Send + 'static,
{
    let call = move |caller, request| {
        async move { function(caller, decode(request)?).await.map(erase) }.boxed()
    };
    Method::new::<Q, A>(Function::Unary(Box::new(call)))
}

/// Makes a method with any number of requests and answers.
pub(crate) fn streaming<Q, A, S>(function: fn(Caller, Messages<Q>) -> S) -> Method
where
    Q: Name + Default + 'static,
    A: Name + 'static,
    S: Stream<Item = Result<A>> + Send + 'static,
{
    let call = move |requests: Requests| {
        let caller = Arc::clone(&requests.caller);
        let decoded = stream::try_unfold(requests, |mut requests| async {
            let Some(request) = requests.next().await? else { return Ok(None) };
            Ok(Some((decode(request)?, requests)))
        });
        function(caller, decoded.fuse().boxed()).map_ok(erase).boxed()
    };
    Method::new::<Q, A>(Function::Streaming(Box::new(call)))
}

pub(crate) fn decode<Q: Message + Default>(request: impl bytes::Buf) -> Result<Q> {
    Q::decode(request)
        .map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}")))
}

impl Method {
    fn new<Q: Name, A: Name>(function: Function) -> Self {
        Self { request: Q::full_name(), response: A::full_name(), check: |_| Ok(()), function }
    }

    pub(crate) fn checked_by(self, check: fn(&Bytes) -> Result<()>) -> Self {
        Self { check, ..self }
    }

    pub(crate) const fn is_unary(&self) -> bool {
        matches!(self.function, Function::Unary(_))
    }

    /// Begins a call. With the metadata `hasleader`, it fails at a member that is cut off, so that
    /// its client moves to another one.
    pub(super) async fn call(
        &self,
        mut requests: Requests,
        hasleader: Option<&HeaderValue>,
    ) -> Result<Answers> {
        let caller = Arc::clone(&requests.caller);
        let requires_leader = hasleader.is_some_and(|value| value == "true");
        if requires_leader && !caller.member.has_leader() {
            Box::pin(caller.member.wait_for_leader()).await?;
        }
        match &self.function {
            Function::Unary(function) => {
                let request = requests.only().await?;
                (self.check)(&request)?;
                function(caller, request).await.map(Answers::One)
            }
            Function::Streaming(function) if requires_leader => {
                let mut answers = function(requests);
                let mut cut_off = Box::pin(Arc::clone(&caller.member.cut_off).notified_owned());
                let guarded = stream::poll_fn(move |context| {
                    if cut_off.poll_unpin(context).is_ready() {
                        return Some(Err(NO_LEADER.into())).into();
                    }
                    answers.poll_next_unpin(context)
                });
                Ok(Answers::Many(guarded.boxed()))
            }
            Function::Streaming(function) => Ok(Answers::Many(function(requests))),
        }
    }
}

fn erase(message: impl Message + 'static) -> Answer {
    Box::new(message)
}

impl<M: Message> Encode for M {
    fn bytes(&self) -> usize {
        self.encoded_len()
    }

    fn append_to(&self, out: &mut Vec<u8>) {
        self.encode(out).expect("a vector grows as needed");
    }
}
