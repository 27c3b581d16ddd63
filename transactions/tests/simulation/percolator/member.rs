//! One node: a shard, and the driver of some clients and a collector.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use quorate_clocks::Wait;
use quorate_core::{
    Deadlines, FetchId, Instant, Output, OutputOf, Protocol, SplitMix64, TimeSource as _, WriteId,
};
use quorate_sim::{Boot, Clock, NodeId, OpId};
use quorate_transactions::Bytes;
use quorate_transactions::percolator::{
    Answer, Call, Caller, Client, ClientId, Collector, Config, Error, Isolation, KeyRange, Message,
    Record, Reply, Request, RequestId, Shard, ShardConfig, Timestamp, TimestampWait,
};

use super::program::{Execution, Lists, Program};

pub(super) struct Member {
    pub(super) shard: Shard,
    id: NodeId,
    nodes: usize,
    config: Config,
    random: SplitMix64,
    transactions: BTreeMap<ClientId, Running>,
    collector: Option<Collector>,
    collect_at: Instant,
    retention: Duration,
    /// Only with [`TimeFrom::Bound`].
    clock: Option<Clock>,
    waits: BTreeMap<RequestId, TimestampWait>,
    wait_ends: Deadlines<RequestId>,
    /// Whether this oracle gives snapshots its last timestamp, as a replicated one does.
    repeats_timestamps: bool,
    last_timestamp: Option<(Timestamp, Instant)>,
    now: Instant,
    outputs: VecDeque<OutputOf<Self>>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum TimeFrom {
    Oracle,
    Bound,
}

#[derive(Clone)]
pub(super) struct Ended {
    pub(super) id: OpId,
    pub(super) result: Result<Lists, Error>,
}

struct Running {
    client: Client,
    /// `None` once the caller has its answer.
    id: Option<OpId>,
    execution: Execution,
    requests: u64,
}

impl Member {
    pub(super) fn new(boot: &Boot<'_, Self>, records: Vec<Record>, time: TimeFrom) -> Self {
        let mut config = Config::default();
        let mut shard_config = ShardConfig::default();
        let mut retention = Duration::from_secs(3);
        shard_config.keys = range_of(boot.id(), boot.ids().len());
        config.timeout = Duration::from_millis(600);
        config.repeat_interval = Duration::from_millis(100);
        config.lock_life = Duration::from_millis([30, 300][usize::from(boot.tuning().is_none())]);
        if let Some(mut tuning) = boot.tuning() {
            config.max_batch_requests = 1 + usize::from(tuning.next_u64() % 2 == 0);
            shard_config.checkpoint_after_bytes = 0;
            shard_config.max_outputs = 30;
            retention = Duration::from_millis(100 + tuning.next_u64() % 400);
        }
        Self {
            shard: Shard::new(shard_config, records, boot.now()).unwrap(),
            id: boot.id(),
            nodes: boot.ids().len(),
            config,
            random: SplitMix64::new(boot.seed()),
            transactions: BTreeMap::new(),
            collector: None,
            collect_at: boot.now() + retention,
            retention,
            clock: (time == TimeFrom::Bound).then(|| boot.clock()),
            waits: BTreeMap::new(),
            wait_ends: Deadlines::new(),
            repeats_timestamps: boot.tuning_number().is_multiple_of(2),
            last_timestamp: None,
            now: boot.now(),
            outputs: VecDeque::new(),
        }
    }

    pub(super) fn begin(&mut self, now: Instant, id: OpId, program: Program, level: Isolation) {
        let number = ClientId(self.random.next_u64());
        let client = Client::begin(self.config, number, now, level);
        let execution = Execution::new(program);
        self.transactions.insert(number, Running { client, id: Some(id), execution, requests: 0 });
        self.advance(now);
    }

    pub(super) fn first_key(&self) -> Bytes {
        range_of(self.id, self.nodes).first
    }

    /// Passes on the answers and the requests of all callers.
    fn advance(&mut self, now: Instant) {
        self.now = now;
        let mut requests = Vec::new();
        for (number, mut running) in std::mem::take(&mut self.transactions) {
            let mut result = running.take_result(now);
            let is_alive = running.take_requests(&mut requests);
            if !is_alive && result.is_none() {
                result = Some(Err(Error::Unknown));
            }
            if let Some(result) = result
                && let Some(id) = running.id.take()
            {
                self.outputs.push_back(Output::Deliver(Ended { id, result }));
            }
            if is_alive && running.client.poll_timeout().is_some() {
                self.transactions.insert(number, running);
            }
        }
        if let Some(collector) = &mut self.collector {
            requests.extend(std::iter::from_fn(|| collector.poll_request()));
            if collector.poll_answer().is_some() {
                self.collector = None;
                self.collect_at = now + self.retention;
            }
        }
        for request in requests {
            self.send(now, request);
        }
    }

    fn send(&mut self, now: Instant, request: Request) {
        if let (Some(clock), Call::Timestamp { .. }) = (&self.clock, &request.call) {
            if let Ok(bound) = clock.bound() {
                self.waits.entry(request.id).or_insert_with(|| TimestampWait::new(bound));
                self.wait_ends.set(request.id, now);
            }
            return;
        }
        let mut nodes = (1..).map(NodeId).take(self.nodes);
        let to = nodes.find(|node| range_of(*node, self.nodes).contains(&request.key)).unwrap();
        self.outputs.push_back(Output::Send { to, message: Message::Request(request) });
    }

    fn pass_reply(&mut self, now: Instant, id: RequestId, reply: Reply) {
        match (self.transactions.get_mut(&id.client), &mut self.collector) {
            (Some(running), _) => running.client.handle_reply(now, id, reply),
            (None, Some(collector)) => collector.handle_reply(now, id, reply),
            (None, None) => {}
        }
    }

    fn end_waits(&mut self, now: Instant) {
        while let Some(id) = self.wait_ends.pop_due(now) {
            let wait = self.waits[&id];
            match wait.poll(self.clock.as_ref().unwrap().bound()) {
                Wait::Ready => {
                    self.waits.remove(&id);
                    self.pass_reply(now, id, Reply::Timestamp(wait.timestamp()));
                }
                Wait::For(time) => self.wait_ends.set(id, now + time),
                Wait::Unbounded(_) => _ = self.waits.remove(&id),
            }
        }
    }

    fn recent_timestamp(&self, now: Instant) -> Option<Timestamp> {
        let (last, at) = self.last_timestamp.filter(|_| self.repeats_timestamps)?;
        (now < at + Duration::from_millis(20)).then_some(last)
    }
}

impl Running {
    fn take_result(&mut self, now: Instant) -> Option<Result<Lists, Error>> {
        loop {
            match self.client.poll_answer()? {
                Ok(Answer::Committed(_)) => return Some(Ok(self.execution.lists.clone())),
                Ok(answer) => self.execution.resume(now, &mut self.client, answer),
                Err(error @ Error::Refused { .. }) => panic!("{error}"),
                Err(error) => return Some(Err(error)),
            }
        }
    }

    /// Returns whether the client has survived its requests.
    fn take_requests(&mut self, requests: &mut Vec<Request>) -> bool {
        while let Some(request) = self.client.poll_request() {
            requests.push(request);
            self.requests += 1;
            if Some(self.requests) == self.execution.program.max_requests {
                return false;
            }
        }
        true
    }
}

impl Protocol for Member {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Ended;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        match (message, self.recent_timestamp(now)) {
            (Message::Reply { id, reply }, _) => self.pass_reply(now, id, reply),
            (
                Message::Request(Request {
                    id, call: Call::Timestamp { may_repeat: true }, ..
                }),
                Some(last),
            ) => {
                let message = Message::Reply { id, reply: Reply::Timestamp(last) };
                self.outputs.push_back(Output::Send { to: from, message });
            }
            (request, _) => self.shard.handle_message(now, from, request),
        }
        self.advance(now);
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.now = now;
        self.shard.handle_persisted(now, write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn first_needed(&self) -> WriteId {
        self.shard.first_needed()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.end_waits(now);
        for running in self.transactions.values_mut() {
            running.client.handle_timeout(now);
        }
        match &mut self.collector {
            Some(collector) => collector.handle_timeout(now),
            None if self.collect_at <= now => {
                let number = self.random.next_u64();
                self.collector =
                    Some(Collector::begin(self.config, ClientId(number), now, self.retention));
            }
            None => {}
        }
        self.advance(now);
        self.end_waits(now);
        self.advance(now);
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.pop_front().or_else(|| match self.shard.poll_output()? {
            Output::Persist { write, record } => Some(Output::Persist { write, record }),
            Output::Send { to, message } => {
                if let Message::Reply { reply: Reply::Timestamp(timestamp), .. } = message {
                    self.last_timestamp = Some((timestamp, self.now));
                }
                Some(Output::Send { to, message })
            }
        })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let collection =
            self.collector.as_ref().map_or(Some(self.collect_at), Caller::poll_timeout);
        let clients = self.transactions.values().filter_map(|it| it.client.poll_timeout());
        clients.chain(collection).chain(self.wait_ends.earliest()).min()
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.result {
            Ok(lists) => write!(f, "{} committed {lists}", self.id),
            Err(error) => write!(f, "{}: {error}", self.id),
        }
    }
}

/// The bounds lie between the two keys of the lists that move.
fn range_of(node: NodeId, nodes: usize) -> KeyRange {
    let number = u8::try_from(node.0).unwrap();
    let bound = |after: u8| Bytes::from(vec![2 * after - 1, 1]);
    KeyRange {
        first: if number == 1 { Bytes::new() } else { bound(number - 1) },
        end: (usize::from(number) < nodes).then(|| bound(number)),
    }
}
