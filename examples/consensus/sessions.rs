//! Idempotent Receiver: a client repeats a request after a lost answer, and the request is applied
//! only once.
//!
//! Raft does not recognize repeated requests: a change that is proposed twice is in the log twice.
//! Each change therefore has the id of its client and a number, and each node keeps the last
//! answers to each client in its `Sessions` (Ongaro's thesis, section 6.3).
//!
//! Run with `cargo example consensus_sessions`.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::time::Duration;

use bytes::Buf as _;
use quorate_consensus::raft::{Config, Delivery, Output, Raft, Role};
use quorate_consensus::{Instant, Membership, NodeId, Payload, Protocol as _};
use quorate_transactions::{Offer, Sessions};

/// The replicated state of one node.
#[derive(Debug, Default)]
struct Account {
    balance: u64,
    /// The last changes of each client, with their answers.
    sessions: Sessions,
}

impl Account {
    /// Adds `amount`, unless this change was applied before. Returns the balance after the change.
    fn deposit(&mut self, client: u64, number: u32, amount: u64) -> Result<u64, Box<dyn Error>> {
        match self.sessions.offer(client, EPOCH, number, 1) {
            Offer::Execute => {
                self.balance += amount;
                self.sessions.answer(client, self.balance.to_be_bytes().to_vec());
                Ok(self.balance)
            }
            Offer::Duplicate(mut answer) => Ok(answer.try_get_u64()?),
            refused => Err(format!("change {number} of client {client}: {refused:?}").into()),
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let founders = Membership::of((1..=3).map(NodeId));
    let mut cluster = Cluster::default();
    for id in founders.nodes() {
        cluster.nodes.insert(id, Raft::new(Config::new(id), founders.clone(), id.0, cluster.now)?);
    }
    cluster.wait(Duration::from_secs(3));

    let change = "client=7 number=0 amount=100";
    let first = cluster.leader().ok_or("there is no leader")?;
    cluster.with(first, |raft, now| raft.propose(now, change.into()))?;
    cluster.settle();
    // The change is committed, but the leader fails before it answers the client.
    cluster.nodes.remove(&first);
    cluster.wait(Duration::from_secs(5));
    let second = cluster.leader().ok_or("there is no leader")?;
    println!("{first} has failed without an answer, so the client repeats the change at {second}");
    cluster.with(second, |raft, now| raft.propose(now, change.into()))?;
    cluster.settle();

    let mut account = Account::default();
    let mut times = 0;
    let mut answer = 0;
    let delivered = cluster.delivered.iter().filter(|(node, _)| *node == second);
    for (_, delivery) in delivered {
        let Delivery::Committed(entries) = delivery else { continue };
        for entry in entries {
            if let Payload::Data(data) = &entry.payload {
                let [client, number, amount] = parse(data).ok_or("not a deposit")?;
                answer = account.deposit(client, number.try_into()?, amount)?;
                times += 1;
            }
        }
    }
    println!("{times} times in the log, balance {}, answer {answer}", account.balance);
    assert_eq!((times, account.balance, answer), (2, 100, 100));
    Ok(())
}

/// Returns the three numbers of a change such as `client=7 number=0 amount=100`.
fn parse(data: &[u8]) -> Option<[u64; 3]> {
    let mut numbers: Vec<u64> = Vec::new();
    for field in str::from_utf8(data).ok()?.split(' ') {
        let (_name, number) = field.split_once('=')?;
        numbers.push(number.parse().ok()?);
    }
    numbers.try_into().ok()
}

/// Raft nodes in one thread. Messages arrive at once and in order, and disks take no time.
#[derive(Default)]
struct Cluster {
    nodes: BTreeMap<NodeId, Raft>,
    now: Instant,
    delivered: Vec<(NodeId, Delivery)>,
}

impl Cluster {
    fn with<R>(&mut self, id: NodeId, command: impl FnOnce(&mut Raft, Instant) -> R) -> R {
        command(self.nodes.get_mut(&id).expect("the node runs"), self.now)
    }

    /// Advances the clock by `time`, in steps of 10 ms.
    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        self.settle();
        while self.now < end {
            self.now = self.now + Duration::from_millis(10);
            for raft in self.nodes.values_mut() {
                raft.handle_timeout(self.now);
            }
            self.settle();
        }
    }

    /// Delivers messages until no node has any output left.
    fn settle(&mut self) {
        let mut messages = VecDeque::new();
        loop {
            for (id, raft) in &mut self.nodes {
                while let Some(output) = raft.poll_output() {
                    match output {
                        Output::Send { to, message } => messages.push_back((*id, to, message)),
                        Output::Persist { write, .. } => raft.handle_persisted(self.now, write),
                        Output::Fetch { .. } => unreachable!("the whole log fits into the cache"),
                        Output::Deliver(delivery) => self.delivered.push((*id, delivery)),
                        Output::Event(_) => {}
                    }
                }
            }
            let Some((from, to, message)) = messages.pop_front() else { return };
            if let Some(raft) = self.nodes.get_mut(&to) {
                raft.handle_message(self.now, from, message);
            }
        }
    }

    /// Returns the leader with the highest term.
    fn leader(&self) -> Option<NodeId> {
        let leaders = self.nodes.iter().filter(|(_, raft)| raft.status().role == Role::Leader);
        leaders.max_by_key(|(_, raft)| raft.status().term).map(|(id, _)| *id)
    }
}

/// A client begins a higher epoch only if it has lost its numbers.
const EPOCH: u16 = 0;
