//! Deterministic Simulation of your own protocol: an outbox that delivers each letter exactly once.
//!
//! The sender repeats each letter until the receiver confirms it. The receiver remembers all
//! letters that it has received. Both make their state durable before they confirm anything.
//!
//! ```text
//! client --> n1: letter is durable --> "accepted"
//!                n1 -- letter --> n2: letter is durable --> inbox
//!                n1 <-- receipt -- n2
//! ```
//!
//! [`OutboxSystem`] connects the protocol to the simulator: how a node starts, what clients
//! request, and what a delivery does. [`Letters`] and [`suite`] define what must hold in each run.
//!
//! ```text
//! cargo example sim_own_system
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use quorate_core::{FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, Storage as _, WriteId};
use quorate_sim::{
    Boot, Done, Invoked, Law, Node, OpId, Records, Refused, Reply, Suite, System, World,
};

const SENDER: NodeId = NodeId(1);
const RECEIVER: NodeId = NodeId(2);
const REPEAT_AFTER: Duration = Duration::from_millis(200);

/// Both sides of the outbox.
#[derive(Default)]
struct Outbox {
    /// Sent letters without a receipt.
    open: BTreeSet<Letter>,
    /// Received letters.
    inbox: BTreeSet<Letter>,
    deadline: Option<Instant>,
    /// Whether a receipt is sent only after the letter is durable. `false` is a bug.
    is_careful: bool,
    outputs: Outputs<OutputOf<Self>>,
}

/// A letter, which consists only of its unique number.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Letter(u64);

#[derive(Clone, Copy, Debug)]
enum Message {
    Letter(Letter),
    Receipt(Letter),
}

/// A durable record.
#[derive(Clone, Copy, Debug)]
enum Record {
    Accepted(Letter),
    Delivered(Letter),
    Received(Letter),
}

/// An output to the application.
#[derive(Clone, Copy, Debug)]
enum Delivery {
    Accepted(OpId),
    Received(Letter),
}

impl Outbox {
    fn recover(records: impl Iterator<Item = Record>, now: Instant, is_careful: bool) -> Self {
        let mut outbox = Self { is_careful, deadline: Some(now), ..Self::default() };
        for record in records {
            match record {
                Record::Accepted(letter) => _ = outbox.open.insert(letter),
                Record::Delivered(letter) => _ = outbox.open.remove(&letter),
                Record::Received(letter) => {
                    outbox.inbox.insert(letter);
                    outbox.outputs.deliver(Delivery::Received(letter));
                }
            }
        }
        outbox
    }

    fn accept(&mut self, id: OpId, letter: Letter) {
        self.open.insert(letter);
        self.outputs.persist(Record::Accepted(letter));
        self.outputs.deliver_when_durable(Delivery::Accepted(id));
        // The letter is sent before it is durable. If it is lost here in a crash, the client has no
        // answer yet, so the letter may arrive or not.
        self.outputs.send(RECEIVER, Message::Letter(letter));
    }
}

impl Protocol for Outbox {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Delivery;
    type Event = Infallible;

    fn handle_message(&mut self, _: Instant, from: NodeId, message: Message) {
        match message {
            Message::Letter(letter) => {
                if self.inbox.insert(letter) {
                    self.outputs.persist(Record::Received(letter));
                    self.outputs.deliver_when_durable(Delivery::Received(letter));
                }
                if self.is_careful {
                    self.outputs.send_when_durable(from, Message::Receipt(letter));
                } else {
                    self.outputs.send(from, Message::Receipt(letter));
                }
            }
            Message::Receipt(letter) => {
                if self.open.remove(&letter) {
                    self.outputs.persist(Record::Delivered(letter));
                }
            }
        }
    }

    fn handle_persisted(&mut self, _: Instant, write: WriteId) {
        self.outputs.handle_persisted(write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, now: Instant) {
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            self.deadline = Some(now + REPEAT_AFTER);
            for letter in &self.open {
                self.outputs.send(RECEIVER, Message::Letter(*letter));
            }
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.deadline
    }
}

/// The protocol as a system of the simulator.
struct OutboxSystem {
    is_careful: bool,
}

impl System for OutboxSystem {
    type Core = Outbox;
    type Storage = Records<Outbox>;
    /// How often each letter was delivered.
    type Application = BTreeMap<Letter, u64>;
    type Operation = Letter;
    type Return = &'static str;

    fn boot(&self, boot: &Boot<'_, Outbox>) -> Result<(Outbox, Records<Outbox>), Refused> {
        let records = boot.records_without_fetch();
        let found: Result<Vec<Record>, _> = records.replay().collect();
        let found = found.map_err(Refused::new)?.into_iter();
        Ok((Outbox::recover(found, boot.now(), self.is_careful), records))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        letter: &Letter,
        _: &mut Done<&'static str>,
    ) -> Invoked {
        if node.id != SENDER {
            return Invoked::redirect(Some(SENDER));
        }
        node.core.accept(id, *letter);
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<&'static str>) {
        match delivery {
            Delivery::Accepted(id) => done.ok(id, "accepted"),
            Delivery::Received(letter) => *node.application.entry(letter).or_insert(0) += 1,
        }
    }
}

/// No letter is delivered twice. The law also collects the accepted letters for `all_arrived`.
#[derive(Clone, Default)]
struct Letters {
    accepted: BTreeSet<Letter>,
}

impl Law<OutboxSystem> for Letters {
    fn name(&self) -> &'static str {
        "letters"
    }

    fn completed(
        &mut self,
        _: OpId,
        letter: &Letter,
        outcome: &Reply<&'static str>,
    ) -> Result<(), String> {
        if matches!(outcome, Reply::Ok(_)) {
            self.accepted.insert(*letter);
        }
        Ok(())
    }

    fn delivered(&mut self, node: &Node<OutboxSystem>, delivery: &Delivery) -> Result<(), String> {
        match delivery {
            Delivery::Received(letter) if node.application.contains_key(letter) => {
                Err(format!("{} delivers {letter} twice", node.id))
            }
            _ => Ok(()),
        }
    }
}

/// Checks that all accepted letters were delivered.
fn all_arrived(world: &World<OutboxSystem>) -> Result<(), String> {
    let receiver = world.node(RECEIVER).ok_or("the receiver is down")?;
    let letters = world.law::<Letters>().ok_or("the suite lacks the law")?;
    match letters.accepted.iter().find(|it| !receiver.application.contains_key(it)) {
        Some(letter) => Err(format!("{letter} was accepted and never arrives")),
        None => Ok(()),
    }
}

fn suite(is_careful: bool) -> Suite<OutboxSystem> {
    Suite::new("sim_own_system", OutboxSystem { is_careful })
        .nodes(2..=2)
        .clients(3)
        .operations(20)
        .time(Duration::from_secs(10))
        // Either node may fail, but both must be up in the end.
        .spare(|_| 0)
        .adjust(|plan| plan.max_down = 1)
        .workload(|draw| Letter(draw.id().unique()))
        .law(Letters::default())
        .converges(Duration::from_secs(60), all_arrived)
        .must_see(["loss", "repeat", "crash", "power cut", "partition"])
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    suite(true).seeds(0..500).run();
    println!("500 runs with all kinds of faults: each letter arrives exactly once");

    let failure = suite(false).first_failure(0..1_000).ok_or("the bug was not found")?;
    println!("with receipts that are sent too early, seed {}:", failure.seed);
    println!("{}\n{}\nshrunk to {}", failure.violation.headline(), failure.before, failure.after);
    assert!(failure.violation.why.contains("never arrives"), "{}", failure.violation.why);
    let page = failure.page_path.ok_or("the picture could not be written")?;
    println!("picture: {}", page.display());
    Ok(())
}

impl fmt::Display for Letter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "letter {}", self.0)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Letter(letter) => write!(f, "Letter {}", letter.0),
            Self::Receipt(letter) => write!(f, "Receipt {}", letter.0),
        }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted(letter) => write!(f, "accepted {}", letter.0),
            Self::Delivered(letter) => write!(f, "delivered {}", letter.0),
            Self::Received(letter) => write!(f, "received {}", letter.0),
        }
    }
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted(id) => write!(f, "{id} is accepted"),
            Self::Received(letter) => write!(f, "{letter}"),
        }
    }
}
