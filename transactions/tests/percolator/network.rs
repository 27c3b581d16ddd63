//! Three shards and their callers, on a network that a test controls.
//!
//! `n1` has the keys before "2", `n2` those before "3", and `n3` the others.

use std::collections::VecDeque;

use quorate_core::{Instant, NodeId, Output, Protocol as _};
use quorate_transactions::Bytes;
use quorate_transactions::percolator::{
    Answer, Caller, Client, ClientId, Collector, Config, Error, Isolation, KeyRange, Message,
    Record, Reply, Request, Shard, ShardConfig, Timestamp,
};

pub(crate) struct Network {
    pub(crate) now: Instant,
    pub(crate) config: Config,
    pub(crate) shards: Vec<Shard>,
    pub(crate) logs: Vec<Vec<Record>>,
    /// The messages and records so far.
    pub(crate) trace: Vec<String>,
    pub(crate) requests: usize,
    clients: u64,
}

/// The fate of a request.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Fate {
    Answered,
    Lost,
    AnswerLost,
}

impl Network {
    pub(crate) fn new() -> Self {
        let mut network = Self {
            now: Instant::default(),
            config: Config::default(),
            shards: Vec::new(),
            logs: vec![Vec::new(); 3],
            trace: Vec::new(),
            requests: 0,
            clients: 0,
        };
        network.restart();
        network
    }

    pub(crate) fn restart(&mut self) {
        let start = |(index, log): (usize, &Vec<Record>)| {
            Shard::new(shard_config(index), log.clone(), self.now).unwrap()
        };
        self.shards = self.logs.iter().enumerate().map(start).collect();
    }

    pub(crate) const fn next_number(&mut self) -> u64 {
        self.clients += 1;
        self.clients
    }

    pub(crate) fn begin(&mut self, isolation: Isolation) -> Client {
        let mut client =
            Client::begin(self.config, ClientId(self.next_number()), self.now, isolation);
        self.answer(&mut client).unwrap();
        client
    }

    /// Returns a transaction that has written `pairs`, and has begun its commit.
    pub(crate) fn committing(&mut self, pairs: &[(&str, &str)]) -> Client {
        let mut client = self.begin(Isolation::Serializable);
        for (key, value) in pairs {
            client.put(bytes(key), bytes(value)).unwrap();
        }
        client.commit(self.now).unwrap();
        client
    }

    pub(crate) fn write(&mut self, pairs: &[(&str, &str)]) -> Result<Answer, Error> {
        let mut client = self.committing(pairs);
        self.answer(&mut client)
    }

    pub(crate) fn get(&mut self, client: &mut Client, key: &str) -> Result<Option<Bytes>, Error> {
        client.get(self.now, [bytes(key)])?;
        let Answer::Values(mut values) = self.answer(client)? else { panic!("not a value") };
        Ok(values.remove(0))
    }

    /// Returns all rows of `range`, in pages of `max_rows`.
    pub(crate) fn scan(
        &mut self,
        client: &mut Client,
        mut range: KeyRange,
        max_rows: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let mut all = Vec::new();
        loop {
            client.scan(self.now, range.clone(), max_rows)?;
            let Answer::Page { rows, next } = self.answer(client)? else { panic!("not a page") };
            assert!(rows.len() <= max_rows);
            all.extend(rows);
            let Some(next) = next else { return Ok(all) };
            range.first = next;
        }
    }

    /// Returns all rows of a new snapshot, as `1=10 2=20`.
    pub(crate) fn content(&mut self) -> String {
        let mut client = self.begin(Isolation::Snapshot);
        show(&self.scan(&mut client, KeyRange::default(), 100).unwrap())
    }

    pub(crate) fn collect(&mut self, retention: std::time::Duration) -> Timestamp {
        let mut collector =
            Collector::begin(self.config, ClientId(self.next_number()), self.now, retention);
        self.run(&mut collector, Collector::poll_answer, |_| Fate::Answered).unwrap()
    }

    pub(crate) fn answer(&mut self, client: &mut Client) -> Result<Answer, Error> {
        self.run(client, Client::poll_answer, |_| Fate::Answered)
    }

    /// Carries the requests of `caller`, and lets time pass until it has an answer.
    pub(crate) fn run<C: Caller, T>(
        &mut self,
        caller: &mut C,
        poll_answer: fn(&mut C) -> Option<T>,
        mut fate: impl FnMut(&Request) -> Fate,
    ) -> T {
        for _ in 0..10_000 {
            while let Some(request) = caller.poll_request() {
                let fate = fate(&request);
                self.carry(caller, request, fate);
            }
            if let Some(answer) = poll_answer(caller) {
                return answer;
            }
            self.now = self.now.max(caller.poll_timeout().expect("the caller waits for nothing"));
            caller.handle_timeout(self.now);
        }
        panic!("the caller never gets its answer");
    }

    /// Carries the requests of `caller` until it waits, or has some for which `holds` is true.
    /// Returns those.
    pub(crate) fn run_until(
        &mut self,
        caller: &mut impl Caller,
        holds: impl Fn(&Request) -> bool,
    ) -> VecDeque<Request> {
        let mut held = VecDeque::new();
        while let Some(request) = caller.poll_request() {
            if holds(&request) {
                held.push_back(request);
            } else {
                self.carry(caller, request, Fate::Answered);
            }
        }
        held
    }

    pub(crate) fn carry(&mut self, caller: &mut impl Caller, request: Request, fate: Fate) {
        let id = request.id;
        if fate != Fate::Lost {
            let reply = self.serve(request);
            if fate == Fate::Answered {
                caller.handle_reply(self.now, id, reply);
            }
        }
    }

    pub(crate) fn serve(&mut self, request: Request) -> Reply {
        self.requests += 1;
        let index = (0..3).find(|it| shard_config(*it).keys.contains(&request.key)).unwrap();
        let node = NodeId(index as u64 + 1);
        let message = Message::Request(request);
        self.trace.push(format!("{CLIENTS}: -> {node} {message}"));
        let shard = &mut self.shards[index];
        shard.handle_message(self.now, CLIENTS, message);
        loop {
            let output = shard.poll_output().expect("the shard answers");
            self.trace.push(format!("{node}: {output}"));
            match output {
                Output::Persist { write, record } => {
                    self.logs[index].push(record);
                    shard.handle_persisted(self.now, write);
                }
                Output::Send { message: Message::Reply { reply, .. }, .. } => return reply,
                Output::Send { message, .. } => panic!("a shard sends {message}"),
            }
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.shards.iter().map(Shard::bytes).sum()
    }
}

pub(crate) fn shard_config(index: usize) -> ShardConfig {
    let bounds = [Some(""), Some("2"), Some("3"), None];
    let mut config = ShardConfig::default();
    config.keys =
        KeyRange { first: bytes(bounds[index].unwrap()), end: bounds[index + 1].map(bytes) };
    config
}

pub(crate) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) fn show(rows: &[(Bytes, Bytes)]) -> String {
    let pair =
        |(key, value): &(Bytes, Bytes)| format!("{}={}", key.escape_ascii(), value.escape_ascii());
    if rows.is_empty() {
        "empty".to_owned()
    } else {
        Vec::from_iter(rows.iter().map(pair)).join(" ")
    }
}

/// The node that runs all callers.
const CLIENTS: NodeId = NodeId(0);
