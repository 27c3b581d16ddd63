//! Remote clients that the table of requests forgets, while roles and leaders change.
//!
//! The test carries the calls itself, as `rpc` does: it delays and loses calls and replies, and
//! delivers a call at most once, also long after its client has given up.

use std::collections::BTreeMap;
use std::error::Error;
use std::num::NonZeroU32;
use std::time::Duration;

use quorate::NodeId;
use quorate::quorate_core::{Certainty as _, Instant, SplitMix64};
use quorate::simulated::{RemoteCall, RemoteClient, RemoteReply, RunningCall};
use quorate_harness::campaign;
use quorate_sim::World;

use super::cluster::Cluster;
use super::list::{Command, List, Operation};
use super::{InMemory, SEEDS, hurry, suite};

#[test]
fn writes_of_remote_clients_are_applied_at_most_once() {
    let name = "writes_of_remote_clients_are_applied_at_most_once";
    quorate_sim::check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(SEEDS / 2), |seed| {
        Run::new(name, seed).play().map_err(|error| error.to_string())
    });
}

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

struct Run {
    world: World<Cluster<InMemory>>,
    random: SplitMix64,
    clients: Vec<RemoteClient>,
    flights: Vec<Flight>,
    /// For each open write, the greatest answer that any client had when it began.
    open: BTreeMap<u64, u64>,
    /// Whether each ended write was applied. `None` if that is unknown.
    ended: BTreeMap<u64, Option<bool>>,
    greatest_answer: u64,
    stale_replies: u64,
}

/// A call, from its client to a node and back.
struct Flight {
    client: usize,
    call: RemoteCall,
    stage: Stage,
    /// `None` once the client has given up.
    times_out_at: Option<Instant>,
}

enum Stage {
    Sent { arrives_at: Instant },
    Running(RunningCall),
    Replied { arrives_at: Instant, reply: RemoteReply },
    Over,
}

impl Run {
    fn new(name: &'static str, seed: u64) -> Self {
        let suite = suite(name, true)
            .nodes(5..=5)
            .clients(1)
            .time(FAULTS_FOR)
            .spare(|_| 0)
            .adjust(|plan| {
                hurry(plan);
                plan.max_down = 1;
            })
            .workload(|_| Operation::Read);
        Self {
            world: suite.world(suite.plan(seed)),
            random: SplitMix64::new(!seed),
            clients: (1..=4).map(RemoteClient::new).collect(),
            flights: Vec::new(),
            open: BTreeMap::new(),
            ended: BTreeMap::new(),
            greatest_answer: 0,
            stale_replies: 0,
        }
    }

    fn play(mut self) -> Outcome<String> {
        self.world.stop_clients();
        while self.world.now() < Instant::default() + FAULTS_FOR {
            self.operate()?;
            self.step(true)?;
        }
        self.world.heal_all()?;
        // Without faults, writes must succeed again.
        let before = self.greatest_answer;
        let give_up_at = self.world.now() + Duration::from_secs(120);
        while self.greatest_answer == before || !self.open.is_empty() || !self.flights.is_empty() {
            if self.world.now() > give_up_at {
                return Err("no write succeeds after the faults have ended".into());
            }
            self.step(self.greatest_answer == before)?;
        }
        self.world.run_for(Duration::from_secs(2))?;
        self.check_states()?;
        let unknown = self.ended.values().filter(|it| it.is_none()).count();
        Ok(format!("{} writes, {unknown} unknown, {} stale", self.ended.len(), self.stale_replies))
    }

    /// Sometimes shrinks the table, moves the leadership, or changes the role of node 4 or 5.
    fn operate(&mut self) -> Outcome {
        let choice = self.random.below(200);
        let at = NodeId(1 + self.random.below(3));
        let member = NodeId(4 + self.random.below(2));
        let target = NodeId(1 + self.random.below(5));
        if choice > 6 || self.world.node(at).is_none() {
            return Ok(());
        }
        Ok(self.world.with(at, |node| {
            let now = node.now();
            let (relay, application) = (&mut node.core, &mut node.application.node);
            drop(match choice {
                0 => application.add_reader(relay, now, member),
                1 => application.change(relay, now, member, true),
                2 => application.transfer(relay, now, Some(target)),
                _ => application.set_max_clients(relay, now, NonZeroU32::MIN),
            });
        })?)
    }

    fn step(&mut self, may_write: bool) -> Outcome {
        self.world.run_for(Duration::from_millis(10))?;
        let now = self.world.now();
        for client in 0..self.clients.len() {
            if may_write && self.random.below(20) == 0 {
                for _ in 0..=self.random.below(3) {
                    let write = (self.open.len() + self.ended.len()) as u64;
                    self.open.insert(write, self.greatest_answer);
                    let command = Command::Word(format!("#{write}"));
                    self.clients[client].write::<List>(write, &command, now + WRITE_TIMEOUT);
                }
            }
            let awaited = |it: &&Flight| it.client == client && it.times_out_at.is_some();
            if self.flights.iter().filter(awaited).count() < 2
                && let Some(call) = self.clients[client].next_call(now)
            {
                let stage = Stage::Sent { arrives_at: self.arrival() };
                let times_out_at = Some(now + CALL_TIMEOUT);
                self.flights.push(Flight { client, call, stage, times_out_at });
            }
        }
        for mut flight in std::mem::take(&mut self.flights) {
            self.advance(&mut flight)?;
            if flight.times_out_at.is_some() || matches!(flight.stage, Stage::Sent { .. }) {
                self.flights.push(flight);
            }
        }
        self.collect_outcomes()
    }

    fn advance(&mut self, flight: &mut Flight) -> Outcome {
        let now = self.world.now();
        flight.stage = match std::mem::replace(&mut flight.stage, Stage::Over) {
            Stage::Sent { arrives_at } if arrives_at <= now => self.deliver(&flight.call)?,
            Stage::Running(mut running) => match running.try_reply() {
                Some(_) if self.random.below(5) == 0 => Stage::Over,
                Some(reply) => Stage::Replied { arrives_at: self.arrival(), reply },
                None => Stage::Running(running),
            },
            Stage::Replied { arrives_at, reply } if arrives_at <= now => {
                if flight.times_out_at.take().is_some() {
                    self.stale_replies += u64::from(reply.is_stale());
                    self.clients[flight.client].handle_reply(now, &flight.call, Some(reply));
                }
                Stage::Over
            }
            stage => stage,
        };
        if flight.times_out_at.take_if(|at| *at <= now).is_some() {
            self.clients[flight.client].handle_reply(now, &flight.call, None);
        }
        Ok(())
    }

    /// Passes a call to one of the founders, unless that one is down.
    fn deliver(&mut self, call: &RemoteCall) -> Outcome<Stage> {
        let id = NodeId(1 + self.random.below(3));
        if self.world.node(id).is_none() {
            return Ok(Stage::Over);
        }
        Ok(Stage::Running(self.world.with(id, |node| {
            let now = node.now();
            node.application.node.begin_call(&mut node.core, now, id, call.clone())
        })?))
    }

    fn arrival(&mut self) -> Instant {
        let max_millis = if self.random.below(10) == 0 { 1500 } else { 20 };
        self.world.now() + Duration::from_millis(self.random.below(max_millis))
    }

    fn collect_outcomes(&mut self) -> Outcome {
        for (write, result) in self.clients.iter_mut().flat_map(RemoteClient::take_ended::<List>) {
            let earlier_answer = self.open.remove(&write).ok_or("a write has ended twice")?;
            let is_applied = match result {
                Ok(answer) if answer <= earlier_answer => {
                    return Err(format!("#{write} is ordered before an earlier write").into());
                }
                Ok(answer) => {
                    self.greatest_answer = self.greatest_answer.max(answer);
                    Some(true)
                }
                Err(error) if error.is_definite() => Some(false),
                Err(_) => None,
            };
            self.ended.insert(write, is_applied);
        }
        Ok(())
    }

    fn check_states(&self) -> Outcome {
        let states = self.world.nodes().iter().map(|node| node.application.node.state());
        let (_, list) = states.max_by_key(|(index, _)| *index).ok_or("no node runs")?;
        for (write, is_applied) in &self.ended {
            let times = list.remote.get(write).copied().unwrap_or(0);
            if times > 1 || is_applied.is_some_and(|it| it != (times == 1)) {
                let told = format!("its client was told {is_applied:?}");
                return Err(format!("#{write} was applied {times} times, and {told}").into());
            }
        }
        Ok(())
    }
}

const FAULTS_FOR: Duration = Duration::from_secs(8);
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
const WRITE_TIMEOUT: Duration = Duration::from_millis(1500);
