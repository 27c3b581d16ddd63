//! The clients of the demo, and what they have seen.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use quorate_check::History;
use quorate_check::history::Value;
use quorate_check::models::{RegisterOp, RegisterReturn};
use quorate_check::watch::{self, Received};
use quorate_systems::say;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::client::Client;
use crate::proto::watch_request::Request;
use crate::proto::{
    Empty, Event, Lease, LockRequest, WatchCreateRequest, WatchRequest, WatchResponse, event,
};

pub(super) struct Load {
    clients: [Client; 3],
    began_at: Instant,
    pub(super) record: RefCell<Record>,
}

#[derive(Default)]
pub(super) struct Record {
    pub(super) has_ended: bool,
    /// The keys whose only put has succeeded.
    pub(super) acknowledged: BTreeSet<Bytes>,
    pub(super) history: History<RegisterOp, RegisterReturn>,
    pub(super) watches: [watch::Watch; 4],
    /// The first revision that each watch lacks.
    pub(super) next_revisions: [u64; 4],
    /// The turns that began while another client held the lock.
    pub(super) shared_turns: usize,
    turns: usize,
    holders: usize,
}

impl Load {
    pub(super) fn new(clients: [Client; 3]) -> Self {
        let mut record = Record { next_revisions: [2; 4], ..Record::default() };
        for watch in &mut record.watches {
            watch.from = 2;
            watch.is_prefix = true;
            watch.wants_previous = true;
        }
        Self { clients, began_at: Instant::now(), record: RefCell::new(record) }
    }

    /// Runs one client of each kind, until the record has ended.
    pub(super) async fn work(&self, worker: usize) {
        tokio::join!(self.write_keys(worker), self.use_register(worker), self.take_turns(worker));
    }

    /// Prints `event`, and waits until the clients have done some more work.
    pub(super) async fn show_progress(&self, event: &str) {
        let keys = || self.record.borrow().acknowledged.len();
        let turns = || self.record.borrow().turns;
        let seconds = self.began_at.elapsed().as_secs_f64();
        say(format_args!("{seconds:5.1} s {:5} keys {:4} locks   {event}", keys(), turns()));
        let enough_keys = keys() + 200;
        let enough_turns = turns() + 20;
        while keys() < enough_keys || turns() < enough_turns {
            sleep(PAUSE).await;
        }
    }

    pub(super) async fn leader(&self) -> u64 {
        let ask = async |client: &Client| match client.status().await?.leader {
            0 => Err(Status::unavailable("no leader")),
            leader => Ok(leader),
        };
        self.insist(&mut 0, ask).await
    }

    /// Watches all keys up to the revision `last`. After a failure, resumes at the next member.
    pub(super) async fn follow(&self, number: usize, last: u64) {
        for client in self.clients.iter().cycle().skip(number) {
            if self.follow_at(client, number, last).await.is_ok() {
                return;
            }
            sleep(PAUSE).await;
        }
    }

    /// Repeats `call` until it succeeds.
    pub(super) async fn insist<T>(
        &self,
        member: &mut usize,
        call: impl AsyncFn(&Client) -> Result<T, Status>,
    ) -> T {
        loop {
            if let Some(answer) = self.attempt(member, &call).await {
                return answer;
            }
        }
    }

    /// Calls `member` once. After a failure, `member` is the next one.
    async fn attempt<T>(
        &self,
        member: &mut usize,
        call: impl AsyncFn(&Client) -> Result<T, Status>,
    ) -> Option<T> {
        let answer =
            timeout(PATIENCE, call(&self.clients[*member])).await.ok().and_then(Result::ok);
        if answer.is_none() {
            *member = (*member + 1) % 3;
            sleep(10 * PAUSE).await;
        }
        answer
    }

    async fn write_keys(&self, worker: usize) {
        let mut member = worker;
        for number in (0..).take_while(|_| self.goes_on()) {
            let key = Bytes::from(format!("keys/{worker}/{number}"));
            let put = async |client: &Client| client.put(key.clone(), "").await;
            if self.attempt(&mut member, put).await.is_some() {
                self.record.borrow_mut().acknowledged.insert(key);
            }
            sleep(PAUSE).await;
        }
    }

    /// Stays at its member, so that a deposed leader gets reads as soon as it continues.
    async fn use_register(&self, worker: usize) {
        let mut last_process = None;
        for number in (0..).take_while(|_| self.goes_on()) {
            // After a failure, only reads follow: many open writes make the check slow.
            let is_write = last_process.is_some() && number % 3 == 0;
            let value = format!("{worker}.{number}");
            let operation =
                if is_write { RegisterOp::Write(value.as_str().into()) } else { RegisterOp::Read };
            let process =
                last_process.take().unwrap_or_else(|| self.record.borrow_mut().history.start());
            let call = self.record.borrow_mut().history.invoke(process, self.now(), operation);
            let run = async |client: &Client| {
                if is_write {
                    return client
                        .put("register", value.clone())
                        .await
                        .map(|_| RegisterReturn::Done);
                }
                let found = client.get("register").await?;
                Ok(RegisterReturn::Found(
                    found.map_or(Value::Null, |it| text(&it.value).as_str().into()),
                ))
            };
            let mut member = worker;
            let returned = self.attempt(&mut member, run).await;
            {
                let history = &mut self.record.borrow_mut().history;
                match returned {
                    Some(returned) => last_process = Some(history.ok(call, self.now(), returned)),
                    None if is_write => history.info(call, self.now()),
                    None => _ = history.fail(call, self.now()),
                }
            }
            sleep(PAUSE).await;
        }
    }

    /// Each turn has a lease of its own, so a late call cannot affect the next turn.
    async fn take_turns(&self, mut member: usize) {
        let member = &mut member;
        while self.goes_on() {
            let lease = self.insist(member, async |client| client.grant(600).await).await;
            let lock = LockRequest { name: "lock".into(), lease };
            self.insist(member, async |client| client.call::<Empty>("Lock", lock.clone()).await)
                .await;
            self.record.borrow_mut().begin_turn();
            sleep(2 * PAUSE).await;
            self.record.borrow_mut().holders -= 1;
            let revoke =
                async |client: &Client| match client.call("LeaseRevoke", Lease { id: lease }).await
                {
                    Err(status) if status.code() == Code::NotFound => Ok(Empty {}),
                    result => result,
                };
            self.insist(member, revoke).await;
        }
    }

    async fn follow_at(&self, client: &Client, number: usize, last: u64) -> Result<(), Status> {
        let next = || self.record.borrow().next_revisions[number];
        let first = next();
        let create = WatchCreateRequest {
            key: ALL_KEYS,
            range_end: ALL_KEYS,
            start_revision: first.cast_signed(),
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest { request: Some(Request::CreateRequest(create)) };
        let mut answers =
            client.requiring_leader().stream("Watch", stream::iter([request])).await?;
        self.record.borrow_mut().watches[number].received.push(Received::Resume(first));
        while next() <= last {
            let answer: WatchResponse =
                answers.message().await?.ok_or_else(|| Status::aborted("it has ended"))?;
            let mut record = self.record.borrow_mut();
            for event in answer.events.into_iter().map(checked_event) {
                record.next_revisions[number] = event.change.revision + 1;
                record.watches[number].received.push(Received::Event(event));
            }
        }
        Ok(())
    }

    fn goes_on(&self) -> bool {
        !self.record.borrow().has_ended
    }

    fn now(&self) -> quorate_check::Instant {
        quorate_check::Instant::from_nanos(0) + self.began_at.elapsed()
    }
}

impl Record {
    const fn begin_turn(&mut self) {
        if self.holders > 0 {
            self.shared_turns += 1;
        }
        self.holders += 1;
        self.turns += 1;
    }
}

fn checked_event(event: Event) -> watch::Event {
    let is_put = event.r#type() == event::Kind::Put;
    let entry = event.kv.unwrap_or_default();
    let change = watch::Change {
        revision: entry.mod_revision.cast_unsigned(),
        key: text(&entry.key),
        value: is_put.then(|| text(&entry.value)),
    };
    let previous = event.prev_kv.map(|previous| text(&previous.value));
    watch::Event { change, is_create: is_put.then_some(entry.version == 1), previous }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// As `key` and as `range_end`, this names all keys.
pub(super) const ALL_KEYS: Bytes = Bytes::from_static(&[0]);

const PAUSE: Duration = Duration::from_millis(10);

const PATIENCE: Duration = Duration::from_secs(1);
