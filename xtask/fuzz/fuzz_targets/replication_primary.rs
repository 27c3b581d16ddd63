//! Decodes messages, roles and the state of a store. Two replicas then run with any commands, and
//! get each other's messages with changed bytes. A replica must not panic, and must start again
//! from the records that it writes.

#![no_main]

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use libfuzzer_sys::fuzz_target;
use quorate::replication::simulated::{Packet, RolesRecord};
use quorate_core::{Instant, NodeId, Output, Protocol as _, Storage as _, Wire as _};
use quorate_fuzz::check_decoder;
use quorate_replication::Copies;
use quorate_replication::primary::{Config, Delivery, Index, LogStore, Message, Replica, Roles};
use quorate_wal::{Memory, Preallocate, Wal};

fuzz_target!(|input: &[u8]| {
    // An entry of 2 bytes takes 48, and is moved once.
    check_decoder::<Packet>(input, 48);
    check_decoder::<Roles>(input, 48);
    check_decoder::<RolesRecord>(input, 48);
    open_with_state(1, input);
    open_with_state(2, input);

    let roles = Roles::new(NodeId(0), [NodeId(1)]);
    let now = Instant::default();
    let nodes = [0, 1].map(|id| Node::start(id, Memory::new(), &roles, now));
    let mut pair = Pair { nodes, roles, network: VecDeque::new(), now };
    for id in [0, 1].repeat(20) {
        pair.step(id, 0, 0);
    }
    for step in input.chunks_exact(3) {
        pair.step(step[0], step[1], step[2]);
    }
});

fn files() -> quorate_wal::Config {
    let mut config = LogStore::config();
    config.preallocate = Preallocate::None;
    config.seed = Some(1);
    config
}

fn open_with_state(format: u8, input: &[u8]) {
    let disk = Memory::new();
    let mut config = files();
    config.initial_state = [&b"PRIMARY"[..], &[format], input].concat().into();
    let Ok((wal, _)) = Wal::open_on(disk.clone(), config) else { return };
    drop(wal.append("entry").expect("the memory has room"));
    wal.close().expect("the memory has room");
    if let Ok(store) = LogStore::open_inline(disk, files()) {
        _ = store.read(store.range(), 100);
    }
}

struct Pair {
    nodes: [Node; 2],
    roles: Roles,
    /// Each message with its receiver.
    network: VecDeque<(NodeId, Message)>,
    now: Instant,
}

struct Node {
    replica: Replica,
    store: LogStore<Memory>,
    disk: Memory,
}

impl Node {
    fn start(id: u8, disk: Memory, roles: &Roles, now: Instant) -> Self {
        let store = LogStore::open_inline(disk.clone(), files()).expect("the store opens");
        let mut config = Config::new(NodeId(id.into()));
        config.max_push_bytes = 1024;
        config.max_cache_bytes = 200;
        let records = store.replay().flatten();
        let mut replica = Replica::new(config, records, Index(0), 0, now).expect("the records fit");
        replica.assign(now, roles.clone());
        Self { replica, store, disk }
    }
}

impl Pair {
    fn step(&mut self, kind: u8, first: u8, second: u8) {
        self.now = self.now + Duration::from_millis(if kind / 2 % 10 == 3 { 1000 } else { 1 });
        let now = self.now;
        let id = kind % 2;
        let other = NodeId((1 - id).into());
        let node = &mut self.nodes[usize::from(id)];
        let replica = &mut node.replica;
        match kind / 2 % 10 {
            action @ 0..=2 => {
                if action == 0 {
                    let synced = node.store.sync().now_or_never().expect("it has no thread");
                    replica.handle_persisted(now, synced.expect("the records fit"));
                }
                let at = self.network.iter().position(|(to, _)| *to != other);
                if let Some((_, message)) = at.and_then(|at| self.network.remove(at)) {
                    let mut bytes = BytesMut::new();
                    message.encode(&mut bytes);
                    if let Some(byte) = bytes.get_mut(usize::from(first % 32)) {
                        *byte ^= if action == 2 { second } else { 0 };
                    }
                    if let Ok(message) = Message::decode(&mut bytes.freeze()) {
                        replica.handle_message(now, other, message);
                    }
                }
            }
            3 => replica.handle_timeout(now),
            4 | 5 => {
                let data = Bytes::from(vec![1; usize::from(first) * 8]);
                _ = replica.append(now, data, Copies::Number(usize::from(second % 4)));
            }
            6 => replica.compact(now, Index(first.into())),
            7 if first % 2 == 0 => replica.take_over(now),
            7 => _ = replica.transfer(now, other),
            8 => replica.handle_storage_full(now, first % 2 == 0),
            _ => {
                node.store.close();
                let disk = if first % 4 == 0 { Memory::new() } else { node.disk.clone() };
                *node = Node::start(id, disk, &self.roles, now);
            }
        }
        self.poll(id);
    }

    fn poll(&mut self, id: u8) {
        let Node { replica, store, .. } = &mut self.nodes[usize::from(id)];
        while let Some(output) = replica.poll_output() {
            match output {
                Output::Send { to, message } => self.network.push_back((to, message)),
                Output::Persist { write, record } => {
                    store.append(write, record).expect("the store works");
                }
                Output::Fetch { fetch, query } => {
                    let answer = store.fetch(query).now_or_never().expect("it has no thread");
                    replica.handle_fetched(self.now, fetch, answer.expect("the store works"));
                }
                Output::Deliver(Delivery::Propose(roles)) => {
                    self.roles.compare_and_set(roles);
                    replica.assign(self.now, self.roles.clone());
                }
                Output::Deliver(_) | Output::Event(_) => {}
            }
        }
    }
}
