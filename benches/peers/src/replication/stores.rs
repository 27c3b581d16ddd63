//! Leaderless stores in one thread and in virtual time. Messages are encoded, and syncs are free.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::{Instant, NodeId, Output, Protocol as _, SplitMix64, Wire as _};
use quorate_replication::Copies;
use quorate_replication::leaderless::{Condition, Config, Message, Record, Store};

/// Replicas whose ids are their indexes.
pub(super) struct Stores {
    pub(super) replicas: Vec<Store>,
    pub(super) now: Instant,
    pub(super) sent_bytes: usize,
    /// Whether all messages are lost.
    pub(super) is_cut: bool,
    /// The records of replica 0, if they are kept for a restart.
    log: Option<Vec<Record>>,
    in_flight: VecDeque<Frame>,
    answers: usize,
}

struct Frame {
    from: NodeId,
    to: NodeId,
    bytes: Bytes,
}

impl Stores {
    /// Returns `count` replicas that hold the keys with the numbers below `keys`.
    pub(super) fn filled(count: u64, keys: u64) -> Self {
        Self::start(count, keys, None)
    }

    /// The same, and keeps the log of replica 0.
    pub(super) fn restartable(count: u64, keys: u64) -> Self {
        Self::start(count, keys, Some(Vec::new()))
    }

    fn start(count: u64, keys: u64, log: Option<Vec<Record>>) -> Self {
        let now = Instant::default();
        let start = |id| Store::new(config(id, count), [], id, now).expect("defaults are valid");
        let mut stores = Self {
            replicas: (0..count).map(start).collect(),
            now,
            sent_bytes: 0,
            is_cut: false,
            log,
            in_flight: VecDeque::new(),
            answers: 0,
        };
        stores.pass(Duration::from_secs(5));
        assert!(stores.replicas.iter().all(|it| it.status().condition == Condition::Complete));
        stores.put_each(0, 0..keys, Copies::All);
        stores
    }

    /// Restarts replica 0, which thereby loses its hints and its unsent messages.
    pub(super) fn restart(&mut self) {
        let count = self.replicas.len() as u64;
        let records = self.log.take().expect("the log is kept");
        let restarted = Store::new(config(0, count), records, count, self.now);
        self.replicas[0] = restarted.expect("the log is its own");
    }

    /// Writes the keys with these numbers, `DEPTH` at a time.
    pub(super) fn put_each(
        &mut self,
        replica: usize,
        numbers: impl Iterator<Item = u64>,
        copies: Copies,
    ) {
        let mut requests = self.answers;
        for number in numbers {
            let value = Bytes::copy_from_slice(&value(number));
            let request = self.replicas[replica].put(self.now, key(number), value, copies);
            request.expect("the store has room");
            requests += 1;
            if requests.is_multiple_of(DEPTH) {
                self.settle();
            }
        }
        self.settle();
        assert_eq!(self.answers, requests, "requests wait");
    }

    /// Lets `duration` pass, and runs the timers.
    pub(super) fn pass(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.now + TICK;
            for replica in &mut self.replicas {
                replica.handle_timeout(self.now);
            }
            self.settle();
        }
    }

    /// Carries out outputs until there are no more.
    pub(super) fn settle(&mut self) {
        loop {
            for index in 0..self.replicas.len() {
                self.drain(index);
            }
            if self.in_flight.is_empty() {
                return;
            }
            while let Some(Frame { from, to, mut bytes }) = self.in_flight.pop_front() {
                self.sent_bytes += bytes.len();
                let message = Message::decode(&mut bytes).expect("a replica has encoded it");
                self.replicas[to.0 as usize].handle_message(self.now, from, message);
            }
        }
    }

    fn drain(&mut self, index: usize) {
        let mut unsynced = None;
        while let Some(output) = self.replicas[index].poll_output() {
            match output {
                Output::Send { to, message } if !self.is_cut => {
                    let mut bytes = BytesMut::new();
                    message.encode(&mut bytes);
                    let from = NodeId(index as u64);
                    self.in_flight.push_back(Frame { from, to, bytes: bytes.freeze() });
                }
                Output::Persist { write, record } => {
                    unsynced = Some(write);
                    if let Some(log) = self.log.as_mut().filter(|_| index == 0) {
                        log.push(record);
                    }
                }
                Output::Deliver(reply) => {
                    reply.outcome.expect("enough replicas answer");
                    self.answers += 1;
                }
                Output::Send { .. } | Output::Event(_) => {}
            }
        }
        if let Some(write) = unsynced {
            self.replicas[index].handle_persisted(self.now, write);
            self.drain(index);
        }
    }
}

fn config(id: u64, count: u64) -> Config {
    Config::new(NodeId(id), (0..count).map(NodeId))
}

/// Returns the key with this number. The order of keys is unrelated to that of their numbers.
pub(super) fn key(number: u64) -> Bytes {
    Bytes::copy_from_slice(&key_array(number))
}

pub(super) fn key_array(number: u64) -> [u8; KEY_BYTES] {
    let scattered = SplitMix64::new(number).next_u64();
    (u128::from(scattered) << 64 | u128::from(number)).to_be_bytes()
}

pub(super) fn value(number: u64) -> [u8; VALUE_BYTES] {
    u128::from(number).to_be_bytes()
}

pub(super) const KEY_BYTES: usize = 16;
pub(super) const VALUE_BYTES: usize = 16;

/// The number of concurrent requests.
const DEPTH: usize = 64;
const TICK: Duration = Duration::from_millis(10);
