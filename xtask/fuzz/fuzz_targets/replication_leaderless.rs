//! Decodes messages, records and contexts. Two replicas then run with any commands, and get each
//! other's messages with changed bytes. A replica must not panic, and the records that it still
//! needs must restore its keys.

#![no_main]

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use quorate::replication::simulated::Addresses;
use quorate_core::{Instant, NodeId, Output, Protocol as _, Wire as _, WriteId};
use quorate_fuzz::check_decoder;
use quorate_replication::Copies;
use quorate_replication::leaderless::{
    Ballot, Config, Context, Message, Placement, Record, Scan, Store,
};

fuzz_target!(|input: &[u8]| {
    // A deletion of 1 byte takes 32, in a vector that doubles.
    check_decoder::<Message>(input, 160);
    check_decoder::<Record>(input, 160);
    check_decoder::<Context>(input, 8);
    check_decoder::<Addresses>(input, 48);
    let mut now = Instant::default();
    let mut bytes = Bytes::copy_from_slice(input);
    let records = std::iter::from_fn(|| Record::decode(&mut bytes).ok());
    _ = Store::new(config(0), records, 0, now);

    let mut nodes = [0, 1].map(|id| Node::start(id, Vec::new(), now));
    let handshake = [0, 0, 0, 1, 0, 0].repeat(12);
    for step in handshake.chunks_exact(3).chain(input.chunks_exact(3)) {
        let id = usize::from(step[0] % 2);
        let action = step[0] / 2 % 15;
        now = now + Duration::from_millis(if action == 3 { 1000 } else { 1 });
        nodes[id].step(now, action, step[1], step[2]);
        let sent = nodes[id].poll();
        nodes[1 - id].inbox.extend(sent);
    }
});

fn config(id: u64) -> Config {
    let mut config = Config::new(NodeId(id), [NodeId(0), NodeId(1)]);
    config.exchange_interval = Duration::from_secs(1);
    config.tombstone_age = Duration::ZERO;
    config.log_slack_bytes = 0;
    config.max_siblings = 3;
    config
}

struct Node {
    id: u64,
    store: Store,
    inbox: VecDeque<Message>,
    /// The records of former runs have the write 0.
    log: Vec<(WriteId, Record)>,
    ballot: Option<Ballot>,
}

impl Node {
    fn start(id: u64, records: Vec<Record>, now: Instant) -> Self {
        let store = Store::new(config(id), records.clone(), 0, now).expect("the records fit");
        let log = records.into_iter().map(|record| (WriteId(0), record)).collect();
        Self { id, store, inbox: VecDeque::new(), log, ballot: None }
    }

    fn step(&mut self, now: Instant, action: u8, first: u8, second: u8) {
        let key = Bytes::from(vec![first % 4]);
        let value = Bytes::from(vec![second; if first == 255 { 40_000 } else { 1 }]);
        let copies = Copies::Number(usize::from(second % 4));
        match action {
            0 => {
                let last = self.log.last().map(|(write, _)| *write).unwrap_or_default();
                self.store.handle_persisted(now, last);
                self.receive(now, 0, 0);
            }
            1 => self.receive(now, 0, 0),
            2 => self.receive(now, first, second),
            3 => self.store.handle_timeout(now),
            4 => _ = self.store.put(now, key, value, copies),
            5 => _ = self.store.replace(now, key, Some(value), Context::default(), copies),
            6 => _ = self.store.delete(now, key, copies),
            7 => _ = self.store.get(now, key, copies),
            8 => self.store.handle_storage_full(now, first.is_multiple_of(2)),
            10 => _ = self.store.scan(now, Scan::new(key..).limit(2), copies),
            11 => _ = self.store.scan(now, Scan::new(..key).reversed().limit(2), copies),
            12 => _ = self.store.prepare(now, key),
            13 => {
                if let Some(ballot) = self.ballot {
                    _ = self.store.accept(now, key, ballot, value);
                }
            }
            14 => self.change_layout(now, key, second),
            _ if first.is_multiple_of(4) => *self = Self::start(self.id, Vec::new(), now),
            _ => {
                let first_needed = self.store.first_needed();
                let needed = self.log.drain(..).filter(|(write, _)| *write >= first_needed);
                let restarted = Self::start(self.id, needed.map(|it| it.1).collect(), now);
                assert!(restarted.store.iter(None).eq(self.store.iter(None)));
                *self = restarted;
            }
        }
    }

    /// Finishes a move, or begins one in which the keys from `first` on have other replicas.
    fn change_layout(&mut self, now: Instant, first: Bytes, bits: u8) {
        let mut layout = self.store.layout().clone();
        if let Some(copied) = self.store.copied_version() {
            layout.finish_move(copied);
        } else {
            let nodes = |bits: u8| (0..2).filter(move |id| bits >> id & 1 == 1).map(NodeId);
            let ranges =
                [(Bytes::new(), nodes(bits).collect()), (first, nodes(bits >> 2).collect())];
            let mut target = Placement::new(nodes(bits | bits >> 2));
            _ = target.insert(Bytes::new(), ranges.into());
            _ = layout.move_to(target);
        }
        self.store.set_layout(now, layout);
    }

    fn receive(&mut self, now: Instant, offset: u8, flipped_bits: u8) {
        let Some(message) = self.inbox.pop_front() else { return };
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes);
        let index = usize::from(offset) % bytes.len();
        bytes[index] ^= flipped_bits;
        if let Ok(message) = Message::decode(&mut bytes.freeze()) {
            self.store.handle_message(now, NodeId(1 - self.id), message);
        }
    }

    fn poll(&mut self) -> Vec<Message> {
        let mut sent = Vec::new();
        while let Some(output) = self.store.poll_output() {
            match output {
                Output::Send { message, .. } => sent.push(message),
                Output::Persist { write, record } => self.log.push((write, record)),
                Output::Deliver(reply) => self.ballot = reply.outcome.ok().and_then(|it| it.ballot),
                Output::Event(_) => {}
            }
        }
        sent
    }
}
