//! Singular Update Queue: one thread owns the state, and clients send their changes to it. Changes
//! that arrive at the same time share one sync.
//!
//! Run with `cargo example consensus_update_queue`.

use std::error::Error;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use quorate_consensus::{UpdateQueue, UpdateSender};
use quorate_wal::{Config, Wal};

/// A change, and the channel for its result.
struct Deposit {
    cents: u64,
    balance: Sender<u64>,
}

#[expect(clippy::disallowed_methods, reason = "each client is a thread")]
fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let (wal, _) = Wal::open(folder.path(), Config::default())?;
    // book: singular-update-queue
    let (sender, queue) = UpdateQueue::new(1_000, 1 << 20);
    let owner = thread::spawn(move || own(queue, &wal));
    // book: end

    let clients: Vec<_> = (0..CLIENTS)
        .map(|_| {
            let sender = sender.clone();
            thread::spawn(move || deposit(&sender))
        })
        .collect();
    drop(sender);
    for client in clients {
        client.join().map_err(|_| "a client panicked")?;
    }
    let (balance, batches) = owner.join().map_err(|_| "the owner panicked")?;
    let changes = CLIENTS * DEPOSITS;
    println!("{changes} changes, {batches} syncs, {balance} cents");
    assert_eq!(balance, changes);
    assert!(batches < changes, "changes share syncs");
    Ok(())
}

// book: singular-update-queue
/// Runs the thread that owns the balance. No lock is needed, because no other thread accesses it.
fn own(mut queue: UpdateQueue<Deposit>, wal: &Wal) -> (u64, u64) {
    let mut balance = 0;
    let mut batches = 0;
    let mut batch = Vec::new();
    while queue.recv_blocking(&mut batch) {
        let records = batch.iter().map(|deposit| deposit.cents.to_le_bytes().to_vec());
        wal.append_batch(records).and_then(|ack| ack.wait()).expect("the disk has room");
        batches += 1;
        for deposit in batch.drain(..) {
            balance += deposit.cents;
            // The client may have stopped waiting.
            _ = deposit.balance.send(balance);
        }
    }
    (balance, batches)
}
// book: end

/// Deposits one cent at a time, and waits for each result.
fn deposit(sender: &UpdateSender<Deposit>) {
    for _ in 0..DEPOSITS {
        let (balance, answer) = channel();
        sender.send_blocking(Deposit { cents: 1, balance }, 8).ok().expect("the owner runs");
        assert!(0 < answer.recv().expect("the owner answers"));
    }
}

const CLIENTS: u64 = 16;
const DEPOSITS: u64 = 50;
