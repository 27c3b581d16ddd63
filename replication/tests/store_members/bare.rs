//! A peer of the hosted store with the founders 0 to 2, which runs only a core.

use std::convert::Infallible;

use quorate_core::{BytesMut, FetchId, OutputOf, Reply, Wire as _, WriteId};
use quorate_harness::wait_async::until;
use quorate_host::{Application, Caller, Config, Running};
use quorate_replication::leaderless::{self, Condition, Failed, Found, Message, Record, Store};
use quorate_replication::{Bytes, Instant, NodeId, Protocol};

pub(super) struct Bare(Running<WithoutScans, OneCaller>);

/// Like release 0.1.1, takes `KnowsScans` for a late `Flushed`.
struct WithoutScans(Store);

struct OneCaller(Option<Caller<Result<Found, Failed>>>);

impl Bare {
    pub(super) async fn start(config: Config, founders: &[u64]) -> Self {
        let settings = leaderless::Config::new(config.node, founders.iter().copied().map(NodeId));
        let running = Running::start(config, "store-0-1-2", |boot| {
            let store = Store::new(settings, boot.records, boot.seed, boot.now)?;
            Ok((WithoutScans(store), OneCaller(None)))
        });
        Self(running.await.unwrap())
    }

    /// Has a quorum accept `value`, and tells no node that it is chosen.
    pub(super) async fn propose_and_die(self, key: &'static [u8], value: Bytes) {
        until(async || {
            let prepared = self.0.request(move |core, open, now, caller| {
                core.0.prepare(now, key.into()).unwrap();
                open.0 = Some(caller);
            });
            let Ok(found) = prepared.await.unwrap() else { return false };

            let value = value.clone();
            let accepted = self.0.request(move |core, open, now, caller| {
                core.0.accept(now, key.into(), found.ballot.unwrap(), value).unwrap();
                open.0 = Some(caller);
            });
            // Only a member that has seen the value contends.
            matches!(accepted.await.unwrap(), Ok(_) | Err(Failed::Contended))
        })
        .await;
    }
}

impl Protocol for WithoutScans {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Reply<Result<Found, Failed>>;
    type Event = Condition;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes);
        if let Some(start) = bytes.windows(KNOWS_SCANS.len()).position(|it| it == KNOWS_SCANS) {
            bytes[start + 1] -= 1;
        }
        self.0.handle_message(now, from, Message::decode(&mut bytes.freeze()).unwrap());
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.0.handle_persisted(now, write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.0.handle_timeout(now);
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.0.poll_output()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.0.poll_timeout()
    }
}

impl Application<WithoutScans> for OneCaller {
    fn deliver(&mut self, reply: Reply<Result<Found, Failed>>) {
        self.0.take().unwrap().answer(Ok(reply.outcome));
    }
}

const KNOWS_SCANS: &[u8] = b"\x0f\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";
