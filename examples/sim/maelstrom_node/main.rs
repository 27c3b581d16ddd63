//! A node program for all workloads of Maelstrom. It reads and writes JSON lines, and runs with
//! `maelstrom` or with `sim_maelstrom`.
//!
//! | workload | method |
//! |---|---|
//! | `echo`, `unique-ids` | no other node is needed; an id is the name of the node and a number |
//! | `broadcast` | values go to all neighbors except the sender, and are repeated if lost |
//! | `g-set`, `g-counter`, `pn-counter` | a set and a counter of `quorate-crdt` |
//! | `lin-kv`, `kafka`, `txn-list-append`, `txn-rw-register` | a state machine over a Raft log |
//!
//! ```text
//! cargo build --release --examples --features examples
//! cd target/release/examples
//! ./sim_maelstrom -w broadcast --bin maelstrom_node --nodes 25 --latency 100 --nemesis partition
//! maelstrom test -w broadcast --bin ./maelstrom_node --node-count 25 --time-limit 20 --rate 100
//! ```
//!
//! The node derives the workload from the first requests. A `read` before the first `add` is
//! ambiguous: it gets the error 11 ("temporarily unavailable"), unless `--workload` is given.
//!
//! The program ends when its input ends. Invalid input ends it with exit code 2.

mod broadcast;
mod gossip;
mod machine;
mod node;
mod replicated;

use std::io;
use std::process::ExitCode;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use quorate_sim::maelstrom::{Message, Workload};

use self::node::Node;

/// Answer messages of Maelstrom
#[derive(Debug, Parser)]
#[command(name = "maelstrom_node")]
struct Cli {
    /// The workload; by default, the node derives it from the first requests
    #[arg(long)]
    workload: Option<Workload>,
}

#[expect(clippy::disallowed_methods, reason = "a node runs in real time")]
fn main() -> ExitCode {
    let mut node = Node::new(Instant::now(), Cli::parse().workload, io::stdout().lock());
    let (sender, messages) = sync_channel(QUEUE);
    thread::spawn(move || {
        let mut input = io::stdin().lock();
        loop {
            let next = Message::read(&mut input).transpose();
            let is_last = !matches!(next, Some(Ok(_)));
            if sender.send(next).is_err() || is_last {
                return;
            }
        }
    });
    let mut next_tick = Instant::now() + TICK;
    loop {
        let wait = next_tick.saturating_duration_since(Instant::now());
        // All waiting messages are handled before the answers are written, in one batch.
        let mut next = messages.recv_timeout(wait).ok();
        for _ in 0..QUEUE {
            let done = match next {
                Some(Some(Ok(message))) => node.handle(Instant::now(), &message),
                Some(Some(Err(error))) => {
                    eprintln!("maelstrom_node: {error}");
                    return ExitCode::from(2);
                }
                Some(None) => return ExitCode::SUCCESS,
                None => break,
            };
            if done.is_err() {
                return ExitCode::SUCCESS; // The reader of the output has gone.
            }
            next = messages.try_recv().ok();
        }
        let mut done = Ok(());
        if next_tick <= Instant::now() {
            next_tick = Instant::now() + TICK;
            done = node.tick(Instant::now());
        }
        if done.and_then(|()| node.flush()).is_err() {
            return ExitCode::SUCCESS;
        }
    }
}

/// The number of messages that are read ahead. Others wait in the pipe.
const QUEUE: usize = 1024;
/// The interval in which a node checks its timeouts.
const TICK: Duration = Duration::from_millis(20);
