//! Decodes messages and records of a register. One to three nodes then run, the first from any
//! records. They get any commands, any messages, and each other's messages with changed bytes.
//!
//! A node must not panic or produce outputs without end, must answer each request once and in
//! order, and must accept the records that it adds.
//!
//! The nodes answer each other, because a fuzzer does not guess the answers that let a node vote.

#![no_main]

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use quorate_consensus::paxos::{Config, ConfigError, Message, Record, Register, Version};
use quorate_consensus::{Instant, Majority, NodeId, Protocol as _};
use quorate_core::{Output, Wire};
use quorate_fuzz::check_decoder;

fuzz_target!(|input: &[u8]| {
    check_decoder::<Message>(input, 1);
    check_decoder::<Record>(input, 1);

    let mut input = Bytes::copy_from_slice(input);
    let Ok(count) = input.try_get_u8() else { return };
    let ids = (0..=u64::from(count % 3)).map(NodeId);
    let voters = Majority::new(ids.clone()).expect("there is a voter");
    let mut log: Vec<Record> =
        (0..count / 64).map_while(|_| Wire::decode(&mut input).ok()).collect();
    let now = Instant::default();
    let nodes = ids.map(|id| Node::start(id, &voters, std::mem::take(&mut log), now));
    let Ok(nodes) = nodes.collect() else { return };
    let mut cluster = Cluster { voters, nodes, network: VecDeque::new(), now };
    while let Ok([step, detail]) = input.try_get_u16().map(u16::to_be_bytes) {
        cluster.step(step, detail, &mut input);
    }
});

struct Cluster {
    voters: Majority,
    nodes: Vec<Node>,
    /// The messages in transit, oldest first.
    network: VecDeque<Mail>,
    now: Instant,
}

struct Node {
    register: Register,
    log: Vec<Record>,
    last_reply: u64,
}

struct Mail {
    from: NodeId,
    to: usize,
    message: Message,
}

impl Cluster {
    /// The low bits of `step` choose the action, and the next ones the node.
    fn step(&mut self, step: u8, detail: u8, input: &mut Bytes) {
        let at = usize::from(step >> 3 & 7) % self.nodes.len();
        let now = self.now;
        let Node { register, log, .. } = &mut self.nodes[at];
        let value = Bytes::from(vec![detail; usize::from(detail % 6)]);
        match step & 7 {
            0 => drop(register.read(now)),
            1 => drop(register.write(now, value)),
            2 => drop(register.compare_and_set(now, Version(u64::from(detail % 4)), value)),
            3 => self.now = now + Duration::from_millis(100) * detail.into(),
            4 => {
                let kept = if detail < 192 { std::mem::take(log) } else { Vec::new() };
                let node = Node::start(NodeId(at as u64), &self.voters, kept, now);
                self.nodes[at] = node.expect("a node accepts its own records");
            }
            5 => {
                let Ok(message) = Message::decode(input) else { return };
                register.handle_message(now, NodeId(u64::from(detail % 4)), message);
            }
            6 => (0..detail).for_each(|_| self.deliver_oldest()),
            _ => self.change_oldest(usize::from(detail), input.try_get_u8().unwrap_or_default()),
        }
        self.nodes[at].register.handle_timeout(self.now);
        // Some steps leave their outputs and writes to a later one.
        if step < 192 {
            self.drain(at);
        }
    }

    fn deliver_oldest(&mut self) {
        let Some(Mail { from, to, message }) = self.network.pop_front() else { return };
        self.nodes[to].register.handle_message(self.now, from, message);
        self.drain(to);
    }

    /// Replaces one byte of the oldest message. A message that no longer decodes is lost.
    fn change_oldest(&mut self, offset: usize, byte: u8) {
        let Some(mail) = self.network.pop_front() else { return };
        let mut bytes = BytesMut::new();
        mail.message.encode(&mut bytes);
        let offset = offset % bytes.len();
        bytes[offset] = byte;
        if let Ok(message) = Message::decode(&mut bytes.freeze()) {
            self.network.push_front(Mail { message, ..mail });
        }
    }

    fn drain(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        for _ in 0..OUTPUTS_MAX {
            let Some(output) = node.register.poll_output() else { return };
            match output {
                Output::Send { to, message } => {
                    let to = usize::try_from(to.0).expect("the id is small");
                    self.network.push_back(Mail { from: NodeId(at as u64), to, message });
                }
                Output::Persist { write, record } => {
                    node.log.push(record);
                    node.register.handle_persisted(self.now, write);
                }
                Output::Deliver(reply) => {
                    node.last_reply += 1;
                    assert_eq!(reply.request.0, node.last_reply);
                }
            }
        }
        panic!("n{at} does not stop producing outputs");
    }
}

impl Node {
    fn start(
        id: NodeId,
        voters: &Majority,
        log: Vec<Record>,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        let mut config = Config::new(id);
        config.max_value_bytes = 4;
        config.max_requests = 3;
        config.max_outputs = 8;
        let register = Register::new(config, voters.clone(), log.clone(), 7, now)?;
        Ok(Self { register, log, last_reply: 0 })
    }
}

/// A limit that detects endless outputs: far above `max_outputs`.
const OUTPUTS_MAX: usize = 100_000;
