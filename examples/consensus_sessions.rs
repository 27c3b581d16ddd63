//! Idempotent Receiver: a client repeats a request after a lost answer, and the request is applied
//! only once.
//!
//! Raft does not recognize repeated requests: a change that is proposed twice is in the log twice.
//! Each change therefore has the id of its client and a number, and each node keeps the last
//! answers to each client in its `Sessions` (Ongaro's thesis, section 6.3).
//!
//! Run with `cargo run --example consensus_sessions`.

use std::error::Error;
use std::time::Duration;

use bytes::Buf as _;
use quorate_consensus::raft::{Config, Delivery};
use quorate_consensus::{Membership, NodeId, Payload};
use quorate_examples::cluster::Cluster;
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
    founders.nodes().for_each(|id| cluster.start(Config::new(id), &founders));
    cluster.wait(Duration::from_secs(3));

    let change = "client=7 number=0 amount=100";
    let first = cluster.leader().ok_or("there is no leader")?;
    cluster.with(first, |raft, now| raft.propose(now, change.into()))?;
    cluster.settle();
    // The change is committed, but the leader fails before it answers the client.
    cluster.remove(first);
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

fn parse(data: &[u8]) -> Option<[u64; 3]> {
    let text = std::str::from_utf8(data).ok()?;
    let mut numbers = text.split(' ').map(|field| field.split_once('=')?.1.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

/// A client begins a higher epoch only if it has lost its numbers.
const EPOCH: u16 = 0;
