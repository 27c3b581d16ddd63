//! Simulators: hosts in virtual time that send datagrams and answer each one.
//!
//! Source: none. The hosts are made for these rows, and do as little as possible.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::convert::Infallible;
use std::fmt;
use std::hint::black_box;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::{Duration, Instant as Moment};

use quorate_consensus::raft::Raft;
use quorate_sim::quorate_core::{FetchId, Output, OutputOf, Outputs, WriteId};
use quorate_sim::{
    Boot, Delay, Done, Instant, Invoked, Node, NodeId, OpId, Plan, Protocol, Records, Refused,
    System, World,
};
use turmoil::net::UdpSocket;

use crate::raft;
use crate::report::Row;

/// Runs all rows.
pub fn run(is_quick: bool) -> io::Result<Vec<Row>> {
    let dense_seconds = if is_quick { 2 } else { 10 };
    let sparse_seconds = if is_quick { 60 } else { 600 };
    let dense = Load { every: Duration::from_millis(1), burst: 20, seconds: dense_seconds };
    let sparse = Load { every: Duration::from_millis(500), burst: 4, seconds: sparse_seconds };
    let mut rows = vec![compare("dense", dense)?, compare("sparse", sparse)?];
    rows.push(trivial(if is_quick { 1 } else { 10 }));
    rows.push(raft5(if is_quick { 10 } else { 60 }));
    Ok(rows)
}

/// How much each host sends.
#[derive(Clone, Copy)]
struct Load {
    /// The time between two bursts.
    every: Duration,
    /// The number of messages in a burst.
    burst: usize,
    /// The length of the simulation.
    seconds: u64,
}

const HOSTS: usize = 5;

/// Compares the time that both simulators need for `load`.
fn compare(name: &str, load: Load) -> io::Result<Row> {
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    let mut count = 0.0;
    let mut their_count = 0.0;
    for _ in 0..3 {
        let start = Moment::now();
        count = run_ours(load) as f64;
        ours.push(start.elapsed().as_secs_f64() * 1e3);
        let start = Moment::now();
        their_count = run_theirs(load)? as f64;
        theirs.push(start.elapsed().as_secs_f64() * 1e3);
    }
    // At the end, a few messages have been sent and not delivered, so the counts differ a little.
    assert!((count - their_count).abs() < 0.02 * count + 50.0, "{count} and {their_count}");
    let median = |mut times: Vec<f64>| {
        times.sort_by(f64::total_cmp);
        times[times.len() / 2]
    };
    Ok(Row {
        family: "sim",
        row: format!("world: {name}"),
        peer: "turmoil",
        version: "0.7.2",
        unit: "ms",
        ours: median(ours),
        peer_value: median(theirs),
        spread: None,
        target: None,
        note: format!("{count} deliveries in {} virtual s", load.seconds),
    })
}

/// Sends bursts to the other hosts at regular times, and answers each message.
struct Echo {
    load: Load,
    id: usize,
    sent: usize,
    deadline: Instant,
    outputs: Outputs<Output<Ping>>,
}

#[derive(Clone, Copy)]
enum Ping {
    Ping,
    Pong,
}

impl Protocol for Echo {
    type Message = Ping;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Infallible;
    type Event = Infallible;

    fn handle_message(&mut self, _: Instant, from: NodeId, message: Ping) {
        if let Ping::Ping = message {
            self.outputs.send(from, Ping::Pong);
        }
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_timeout(&mut self, now: Instant) {
        if now < self.deadline {
            return;
        }
        self.deadline = self.deadline + self.load.every;
        for _ in 0..self.load.burst {
            self.sent += 1;
            let to = receiver(self.id, self.sent);
            self.outputs.send(NodeId(to as u64 + 1), Ping::Ping);
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.deadline)
    }
}

/// Returns the host that receives the message number `count` of the host `id`. It is never the
/// sender.
fn receiver(id: usize, count: usize) -> usize {
    (id + 1 + count % (HOSTS - 1)) % HOSTS
}

impl fmt::Display for Ping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ping => "Ping",
            Self::Pong => "Pong",
        })
    }
}

struct Echoes(Load);

impl System for Echoes {
    type Core = Echo;
    type Storage = Records<Echo>;
    type Application = ();
    type Operation = u64;
    type Return = u64;

    fn boot(&self, boot: &Boot<'_, Echo>) -> Result<(Echo, Records<Echo>), Refused> {
        let id = usize::try_from(boot.id().0 - 1).map_err(Refused::new)?;
        let deadline = boot.now() + self.0.every;
        let echo = Echo { load: self.0, id, sent: 0, deadline, outputs: Outputs::default() };
        Ok((echo, boot.records_without_fetch()))
    }

    fn invoke(&self, _: &mut Node<Self>, _: OpId, _: &u64, _: &mut Done<u64>) -> Invoked {
        Invoked::BUSY
    }

    fn deliver(&self, _: &mut Node<Self>, delivery: Infallible, _: &mut Done<u64>) {
        match delivery {}
    }
}

/// Returns the number of delivered messages.
fn run_ours(load: Load) -> u64 {
    let mut plan = Plan::calm(HOSTS).with_seed(7);
    plan.knobs.delay = Delay::uniform(Duration::from_micros(500)..Duration::from_millis(10));
    let mut world = World::new(Echoes(load), plan).without_story();
    world.run_for(Duration::from_secs(load.seconds)).expect("there are no laws to break");
    world.stats().delivered
}

/// Returns the number of delivered messages.
fn run_theirs(load: Load) -> io::Result<u64> {
    let arrived = Rc::new(Cell::new(0));
    let mut sim = turmoil::Builder::new()
        .tick_duration(Duration::from_millis(1))
        .min_message_latency(Duration::from_micros(500))
        .max_message_latency(Duration::from_millis(10))
        .simulation_duration(Duration::from_secs(load.seconds + 1))
        .udp_capacity(1 << 20)
        .rng_seed(7)
        .build();
    for id in 0..HOSTS {
        let arrived = Rc::clone(&arrived);
        sim.host(format!("host{id}"), move || echo(load, id, Rc::clone(&arrived)));
    }
    sim.client("end", async move {
        tokio::time::sleep(Duration::from_secs(load.seconds)).await;
        Ok(())
    });
    sim.run().map_err(|error| io::Error::other(error.to_string()))?;
    Ok(arrived.get())
}

async fn echo(
    load: Load,
    id: usize,
    arrived: Rc<Cell<u64>>,
) -> Result<(), Box<dyn std::error::Error>> {
    let any = IpAddr::from(Ipv4Addr::UNSPECIFIED);
    let socket = UdpSocket::bind((any, 9000)).await?;
    let hosts: Vec<SocketAddr> =
        (0..HOSTS).map(|it| (turmoil::lookup(format!("host{it}")), 9000).into()).collect();
    let start = tokio::time::Instant::now() + load.every;
    let mut ticks = tokio::time::interval_at(start, load.every);
    let mut sent = 0;
    let mut bytes = [0; 16];
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                for _ in 0..load.burst {
                    sent += 1;
                    socket.send_to(b"ping", hosts[receiver(id, sent)]).await?;
                }
            }
            received = socket.recv_from(&mut bytes) => {
                let (_, from) = received?;
                arrived.set(arrived.get() + 1);
                if &bytes[..4] == b"ping" {
                    socket.send_to(b"pong", from).await?;
                }
            }
        }
    }
}

/// Compares five hosts in our simulator with a loop that does as little as possible around the same
/// five hosts.
fn trivial(seconds: u64) -> Row {
    let load = Load { every: Duration::from_millis(1), burst: 1, seconds };
    let mut ours = Vec::new();
    let mut loop_times = Vec::new();
    for _ in 0..5 {
        let start = Moment::now();
        let mut world = World::new(Echoes(load), Plan::calm(HOSTS)).without_story();
        world.run_for(Duration::from_secs(seconds)).expect("there are no laws to break");
        let events = world.stats().events;
        ours.push(start.elapsed().as_secs_f64() * 1e9 / events as f64);
        let start = Moment::now();
        black_box(bare_loop(load, events));
        loop_times.push(start.elapsed().as_secs_f64() * 1e9 / events as f64);
    }
    ours.sort_by(f64::total_cmp);
    loop_times.sort_by(f64::total_cmp);
    Row {
        family: "sim",
        row: "world: trivial".into(),
        peer: "a bare loop",
        version: "std",
        unit: "ns/event",
        ours: ours[2],
        peer_value: loop_times[2],
        spread: None,
        target: None,
        note: format!("{:.1} M events/s", 1e3 / ours[2]),
    }
}

/// Measures five Raft nodes and eight clients. The simulator checks laws after every event, records
/// a history, and keeps the records of crashed nodes.
fn raft5(seconds: u64) -> Row {
    let suite = raft::suite::<Records<Raft>>("raft5");
    let mut times = Vec::new();
    let mut events = 0;
    for _ in 0..5 {
        let start = Moment::now();
        let plan = Plan::calm(5).with_seed(1).with_clients(8);
        let mut world = suite.world(plan).without_story();
        world.run_for(Duration::from_secs(seconds)).expect("Raft breaks no law");
        events = world.stats().events;
        times.push(start.elapsed().as_secs_f64() * 1e9 / events as f64);
    }
    times.sort_by(f64::total_cmp);
    Row {
        family: "sim",
        row: "world: raft5".into(),
        peer: "none",
        version: "",
        unit: "ns/event",
        ours: times[2],
        peer_value: f64::NAN,
        spread: None,
        target: None,
        note: format!("{:.1} M events/s, {events} in {seconds} virtual s", 1e3 / times[2]),
    }
}

/// A future event of the bare loop.
#[derive(Clone, Copy)]
enum LoopEvent {
    Wake { node: usize },
    Arrival { from: usize, to: usize, message: Ping },
}

/// Pops events from a heap, calls the same cores, and pushes their messages and timeouts. There is
/// no network, clock, disk, law, fault or trace. Returns the number of pushed events.
fn bare_loop(load: Load, events: u64) -> u64 {
    let core = |id| Echo {
        load,
        id,
        sent: 0,
        deadline: Instant::from_nanos(0) + load.every,
        outputs: Outputs::default(),
    };
    let mut cores: Vec<Echo> = (0..HOSTS).map(core).collect();
    let mut heap = BinaryHeap::new();
    let mut slots: Vec<LoopEvent> = (0..HOSTS).map(|node| LoopEvent::Wake { node }).collect();
    let mut free = Vec::new();
    let mut pushed = 0_u64;
    for (slot, core) in cores.iter().enumerate() {
        heap.push(Reverse((core.deadline.as_nanos(), pushed, slot)));
        pushed += 1;
    }
    for number in 0..events {
        let Some(Reverse((at, _, slot))) = heap.pop() else { break };
        let now = Instant::from_nanos(at);
        free.push(slot);
        let event = slots[slot];
        let node = match event {
            LoopEvent::Wake { node } => {
                cores[node].handle_timeout(now);
                node
            }
            LoopEvent::Arrival { from, to, message } => {
                cores[to].handle_message(now, NodeId(from as u64 + 1), message);
                to
            }
        };
        let mut push = |at: u64, event| {
            let slot = free.pop().unwrap_or(slots.len());
            if slot == slots.len() {
                slots.push(event);
            } else {
                slots[slot] = event;
            }
            pushed += 1;
            heap.push(Reverse((at, pushed, slot)));
        };
        while let Some(output) = cores[node].poll_output() {
            let Output::Send { to, message } = output;
            let delay = 500_000 + (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 44);
            let to = usize::try_from(to.0 - 1).expect("there are five hosts");
            push(at + delay, LoopEvent::Arrival { from: node, to, message });
        }
        if let LoopEvent::Wake { node } = event
            && let Some(deadline) = cores[node].poll_timeout()
        {
            push(deadline.as_nanos(), LoopEvent::Wake { node });
        }
    }
    pushed
}
