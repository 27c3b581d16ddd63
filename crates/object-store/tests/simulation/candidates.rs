//! Processes that campaign and resign, each time with another ttl.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use quorate_core::{Instant, NodeId, TimeSource as _, Wall};
use quorate_object_store::Bytes;
use quorate_object_store::internal::{Campaign, Candidate, Client, Observation, Progress};
use quorate_sim::{Law, Node, Nodes};

use super::world::{Context, Process, Processes};

#[derive(Default)]
pub(super) struct Campaigner {
    candidate: Option<Client<Candidate>>,
    observation: Observation,
    act_at: Instant,
    has_won: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Report {
    Won { token: u64, until: Instant },
    Renewed { token: u64, until: Instant },
    Resigned,
    Lost,
}

/// A process trusts its lease only while no greater token exists.
#[derive(Clone, Default)]
pub(super) struct OneLeader {
    last_token: u64,
    /// The token that each process trusts, until a time on its own clock.
    trusted: BTreeMap<NodeId, Trust>,
    seen: BTreeSet<&'static str>,
}

#[derive(Clone, Copy)]
struct Trust {
    token: u64,
    until: Instant,
}

impl Campaigner {
    fn campaign(&mut self, context: &mut Context<Report>) {
        let ttl = Duration::from_millis(100 << context.random.below(5));
        // Some machines have no idea of the date.
        let wall = if context.random.below(2) == 0 { Wall(0) } else { context.clock.wall() };
        let campaign = Campaign {
            key: "lease".to_owned(),
            id: context.random.next_u64(),
            ttl,
            value: Bytes::new(),
            started_at: context.now,
            wall,
        };
        self.candidate = context.start(Candidate::new(campaign, self.observation.clone()), ttl);
        self.has_won = false;
    }
}

impl Process for Campaigner {
    type Report = Report;

    fn run(&mut self, context: &mut Context<Report>) {
        if context.is_due(&mut self.act_at, 300) {
            match &mut self.candidate {
                None => self.campaign(context),
                Some(candidate) if context.random.below(10) == 0 => {
                    context.report(Report::Resigned);
                    candidate.command(context.now, Candidate::resign);
                }
                Some(_) => {}
            }
        }

        for progress in context.run(&mut self.candidate) {
            match progress {
                Progress::Observed(observation) => self.observation = observation,
                Progress::Leads { token, until } if self.has_won => {
                    context.report(Report::Renewed { token: token.0, until });
                }
                Progress::Leads { token, until } => {
                    self.has_won = true;
                    context.note_progress();
                    context.report(Report::Won { token: token.0, until });
                }
                Progress::Lost => context.report(Report::Lost),
                Progress::Ended(_) => self.candidate = None,
            }
        }
    }
}

type System = Processes<Campaigner>;

impl OneLeader {
    fn check_trust(&self, node: &Node<System>) -> Result<(), String> {
        match self.trusted.get(&node.id) {
            Some(&Trust { token, until }) if node.now() < until && token < self.last_token => {
                Err(format!("{} trusts token {token} beside {}", node.id, self.last_token))
            }
            _ => Ok(()),
        }
    }
}

impl Law<System> for OneLeader {
    fn name(&self) -> &'static str {
        "one leader"
    }

    fn booted(&mut self, node: &Node<System>) {
        self.trusted.remove(&node.id);
    }

    fn delivered(&mut self, node: &Node<System>, report: &Report) -> Result<(), String> {
        self.check_trust(node)?;
        let former = self.trusted.remove(&node.id);

        match *report {
            Report::Won { token, until } => {
                if token <= self.last_token {
                    return Err(format!("token {token} follows {}", self.last_token));
                }
                if !self.trusted.is_empty() {
                    self.seen.insert("expiry");
                }
                self.last_token = token;
                self.trusted.insert(node.id, Trust { token, until });
            }
            Report::Renewed { token, until } => {
                if former.is_none_or(|former| former.token != token || former.until <= node.now()) {
                    return Err(format!("token {token} is renewed after its end"));
                }
                self.trusted.insert(node.id, Trust { token, until });
            }
            Report::Resigned => self.seen.extend(former.map(|_| "release")),
            Report::Lost => self.seen.extend(["loss"]),
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<System>, changed: &Node<System>) -> Result<(), String> {
        self.check_trust(changed)
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
