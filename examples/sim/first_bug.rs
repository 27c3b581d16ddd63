//! Deterministic Simulation: finds a bug in a lease, shrinks the run that shows it, and draws the
//! run.
//!
//! A server grants the right to write for twenty seconds. The holder counts them from the time of
//! its request, which seems safe, because the server starts to count later. But clocks drift: with
//! a slow clock, the holder still writes after the server has granted the lease to another node.
//!
//! `docs/tour/finding_a_bug.md` explains each step.
//!
//! ```text
//! cargo example sim_first_bug
//! ```

use std::fmt;
use std::time::Duration;

use quorate_core::{FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, WriteId};
use quorate_sim::{
    Badge, Boot, Done, Family, Faults, Invoked, Law, Node, OpId, Records, Refused, Suite, System,
};

const LEASE: Duration = Duration::from_secs(20);
const SERVER: NodeId = NodeId(1);

/// A server that grants a lease, and nodes that request it. A holder stops `margin` before the end
/// of its lease.
struct Lender {
    id: NodeId,
    margin: Duration,
    lease: Option<Lease>,
    deadline: Instant,
    outputs: Outputs<OutputOf<Self>>,
}

/// A lease, as a node knows it. The end is a time of the node's own clock.
struct Lease {
    holder: NodeId,
    end: Instant,
}

/// A request has the time of the requesting node, and the answer returns it.
#[derive(Clone, Debug)]
enum Message {
    Request { asked: Instant },
    Grant { asked: Instant },
}

/// The server has granted the lease to this node.
#[derive(Clone, Debug)]
struct Granted(NodeId);

/// A node has made the write of this operation.
#[derive(Clone, Debug)]
struct Write(OpId);

impl Lender {
    fn holds(&self, now: Instant) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.holder == self.id && now < lease.end)
    }
}

impl Protocol for Lender {
    type Message = Message;
    type Record = Message;
    type Query = Message;
    type Answer = Message;
    type Delivery = Write;
    type Event = Granted;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        match message {
            Message::Request { asked } if self.lease.as_ref().is_none_or(|it| it.end <= now) => {
                self.lease = Some(Lease { holder: from, end: now + LEASE });
                self.outputs.event(Granted(from));
                self.outputs.send(from, Message::Grant { asked });
            }
            Message::Request { .. } => {}
            Message::Grant { asked } => {
                self.lease = Some(Lease { holder: self.id, end: asked + (LEASE - self.margin) });
            }
        }
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Message) {}

    fn handle_timeout(&mut self, now: Instant) {
        if now < self.deadline {
            return;
        }
        self.deadline = now + Duration::from_millis(2);
        if self.id != SERVER && !self.holds(now) {
            self.outputs.send(SERVER, Message::Request { asked: now });
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.deadline)
    }
}

struct Leases {
    margin: Duration,
}

impl System for Leases {
    type Core = Lender;
    type Storage = Records<Lender>;
    type Application = ();
    type Operation = &'static str;
    type Return = &'static str;

    fn boot(&self, boot: &Boot<'_, Lender>) -> Result<(Lender, Records<Lender>), Refused> {
        let id = boot.id();
        let now = boot.now();
        let outputs = Outputs::default();
        let margin = self.margin;
        let lender = Lender { id, margin, lease: None, deadline: now, outputs };
        Ok((lender, boot.records(|_, query| query)))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        _: &&'static str,
        done: &mut Done<&'static str>,
    ) -> Invoked {
        if !node.core.holds(node.now()) {
            return Invoked::BUSY;
        }
        node.core.outputs.deliver(Write(id));
        done.ok(id, "written");
        Invoked::Started
    }

    fn deliver(&self, _: &mut Node<Self>, _: Write, _: &mut Done<&'static str>) {}

    fn badge(&self, core: &Lender) -> Badge {
        let role = match &core.lease {
            Some(lease) if lease.holder == core.id => "leader",
            _ if core.id == SERVER => "server",
            _ => "follower",
        };
        Badge { role, number: core.lease.as_ref().map_or(0, |lease| lease.holder.0) }
    }
}

/// Only the node to which the server granted the last lease may write.
#[derive(Clone, Default)]
struct OneWriter {
    holder: Option<NodeId>,
}

impl Law<Leases> for OneWriter {
    fn name(&self) -> &'static str {
        "one writer"
    }

    fn told(&mut self, _: &Node<Leases>, event: &Granted) -> Result<(), String> {
        self.holder = Some(event.0);
        Ok(())
    }

    fn delivered(&mut self, node: &Node<Leases>, _: &Write) -> Result<(), String> {
        match self.holder {
            Some(holder) if holder == node.id => Ok(()),
            Some(holder) => Err(format!("{} writes, but {holder} has the lease", node.id)),
            None => Err(format!("{} writes, and nobody has the lease", node.id)),
        }
    }
}

fn suite(margin: Duration) -> Suite<Leases> {
    let families = [Family::Delay, Family::Loss, Family::Pause, Family::Skew, Family::Drift];
    Suite::new("sim_first_bug", Leases { margin })
        .nodes(3..=5)
        .clients(10)
        .time(Duration::from_secs(70))
        // All nodes may fail, but all must be up in the end, because only the server grants leases.
        .spare(|_| 0)
        .faults(families.into_iter().fold(Faults::none(), Faults::with))
        .adjust(|plan| plan.max_down = 1)
        .workload(|_| "write")
        .law(OneWriter::default())
        // Each run is long, and further runs would only remove a few more operations.
        .max_shrink_runs(100)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let failure = suite(Duration::ZERO).first_failure(0..1_000).ok_or("the bug was not found")?;
    println!("seed {}: {}", failure.seed, failure.violation.headline());
    println!("{}\nshrunk to {}\nplan {}", failure.before, failure.after, failure.violation.plan);
    let is_important = |line: &&str| !line.contains("timeout") && !line.contains("Request");
    let lines: Vec<&str> = failure.violation.story.lines().filter(is_important).collect();
    lines[lines.len().saturating_sub(15)..].iter().for_each(|line| println!("  {line}"));
    let page = failure.page_path.ok_or("the picture could not be written")?;
    println!("picture: {}", page.display());
    assert!(failure.after.faults <= 3, "drifting clocks are enough: {}", failure.after);

    // Clocks gain or lose at most 500 us per second, so that two clocks differ by at most 20 ms
    // after twenty seconds. A holder that stops 21 ms earlier is safe.
    let sound = suite(Duration::from_millis(21)).first_failure(0..20);
    assert!(sound.is_none(), "{}", sound.map_or_else(String::new, |it| it.to_string()));
    println!("with a margin of 21 ms no law is broken");
    Ok(())
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request { asked } => write!(f, "Request, asked at {asked}"),
            Self::Grant { asked } => write!(f, "Grant, asked at {asked}"),
        }
    }
}

impl fmt::Display for Granted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lends to {}", self.0)
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write of {}", self.0)
    }
}
