//! One node, whose peers the test plays. Their messages are built from the documented format.

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::{Instant, NodeId, Output, OutputOf, Protocol as _, Wire, varint};
use quorate_membership::{Config, Message, Swim};

use crate::lan;

/// The node n0 in generation 5.
pub(crate) struct Solo {
    pub(crate) swim: Swim,
    pub(crate) now: Instant,
}

impl Solo {
    /// Starts a node that knows the nodes 1 to `peers` as `A5.0`, and has nothing to gossip.
    pub(crate) fn new(peers: u64) -> Self {
        Self::with(peers, |_| {})
    }

    pub(crate) fn with(peers: u64, adjust: impl FnOnce(&mut Config)) -> Self {
        let mut config = lan::config(0);
        config.generation = 5;
        adjust(&mut config);
        let now = Instant::default();
        let mut solo = Self { swim: Swim::new(config, 1, now).expect("it is valid"), now };
        let records: Vec<_> = (1..=peers).map(|node| record(node, "A5.0")).collect();
        solo.receive(1, RECORDS, &[0], &records);
        solo
    }

    /// Hands over a message of `from` in generation 5, and returns the outputs as text.
    pub(crate) fn receive(
        &mut self,
        from: u64,
        kind: u8,
        body: &[u64],
        records: &[Bytes],
    ) -> Vec<String> {
        self.handle(from, message(kind, 5, self.swim.digest(), body, records));
        self.lines()
    }

    pub(crate) fn gossip(&mut self, record: Bytes) -> Vec<String> {
        self.receive(1, UPDATES, &[], &[record])
    }

    pub(crate) fn handle(&mut self, from: u64, mut bytes: Bytes) {
        let message = Message::decode(&mut bytes).expect("the message is valid");
        self.swim.handle_message(self.now, NodeId(from), message);
    }

    /// Runs until the next deadline.
    pub(crate) fn step(&mut self) -> Vec<String> {
        self.now = self.swim.poll_timeout().expect("the node runs").max(self.now);
        self.swim.handle_timeout(self.now);
        self.lines()
    }

    /// Lets time pass, and acknowledges every ping.
    pub(crate) fn idle(&mut self, time: Duration) -> Vec<String> {
        let end = self.now + time;
        let mut lines = Vec::new();
        while self.swim.poll_timeout().is_some_and(|at| at <= end) {
            let step = self.step();
            for (to, sequence) in sent("Ping", &step) {
                let generation = self.swim.get(NodeId(to)).expect("it is known").generation;
                self.handle(to, message(ACK, generation, self.swim.digest(), &[sequence], &[]));
            }
            lines.extend(step);
        }
        self.now = end;
        lines.extend(self.lines());
        lines
    }

    /// Runs until messages of this kind are sent. Returns their receivers and sequences.
    pub(crate) fn until(&mut self, kind: &str) -> Vec<(u64, u64)> {
        let mut steps = (0..1000).map(|_| sent(kind, &self.step()));
        steps.find(|sent| !sent.is_empty()).expect("such a message is sent")
    }

    pub(crate) fn outputs(&mut self) -> Vec<OutputOf<Swim>> {
        std::iter::from_fn(|| self.swim.poll_output()).collect()
    }

    pub(crate) fn lines(&mut self) -> Vec<String> {
        self.outputs().iter().map(Output::to_string).collect()
    }

    /// Returns a record in the form `A5.3`, or `-`.
    pub(crate) fn held(&self, node: u64) -> String {
        let Some(it) = self.swim.get(NodeId(node)) else { return "-".to_owned() };
        format!("{:.1}{}.{}", format!("{:?}", it.state), it.generation, it.incarnation)
    }
}

/// Returns the receiver and the sequence of each message of this kind.
pub(crate) fn sent(kind: &str, lines: &[String]) -> Vec<(u64, u64)> {
    let parse = |line: &String| {
        let (to, rest) = line.strip_prefix("-> n")?.split_once(&format!(" {kind} #"))?;
        Some((to.parse().ok()?, rest.split(' ').next()?.parse().ok()?))
    };
    lines.iter().filter_map(parse).collect()
}

pub(crate) fn message(
    kind: u8,
    generation: u64,
    digest: u64,
    body: &[u64],
    records: &[Bytes],
) -> Bytes {
    let mut out = BytesMut::from(&[1, kind][..]);
    varint::put(generation, &mut out);
    out.put_u8(0);
    out.put_u64_le(digest);
    body.iter().for_each(|number| varint::put(*number, &mut out));
    if kind == SYNC {
        // No group has this sum.
        out.put_bytes(1, 512);
    }
    out.put_slice(&records.concat());
    out.freeze()
}

/// Encodes a text such as `S5.3 by=2 port=9 data=abc`: state, generation, incarnation, and options.
pub(crate) fn record(node: u64, text: &str) -> Bytes {
    let number = |text: &str| text.parse::<u64>().expect("it is a number");
    let option = |name| text.split(' ').find_map(|word| word.strip_prefix(name));
    let state = (0..).zip("ASDL".chars()).find(|(_, letter)| text.starts_with(*letter));
    let (state, _): (u8, _) = state.expect("the state is A, S, D or L");
    let (accuser, data) = (option("by="), option("data=").unwrap_or_default());
    let mut out = BytesMut::new();
    varint::put(node, &mut out);
    text[1..].split(['.', ' ']).take(2).for_each(|it| varint::put(number(it), &mut out));
    out.put_u8(state | u8::from(accuser.is_some()) << 3 | u8::from(!data.is_empty()) << 4);
    accuser.into_iter().for_each(|it| varint::put(number(it), &mut out));
    out.put_slice(&[127, 0, 0, 1]);
    out.put_uint_le(option("port=").map_or(7000 + node % 50_000, number), 2);
    if !data.is_empty() {
        out.put_uint_le(data.len() as u64, 2);
        out.put_slice(data.as_bytes());
    }
    out.freeze()
}

pub(crate) fn encode(message: &Message) -> Bytes {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    out.freeze()
}

pub(crate) const PING: u8 = 0;
pub(crate) const ACK: u8 = 1;
pub(crate) const PING_REQUEST: u8 = 2;
pub(crate) const NACK: u8 = 3;
pub(crate) const UPDATES: u8 = 4;
pub(crate) const SYNC: u8 = 5;
pub(crate) const RECORDS: u8 = 6;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
