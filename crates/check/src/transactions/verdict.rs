//! The result of a check of transactions.

use std::collections::BTreeMap;
use std::fmt;

use super::anomaly::{Anomaly, AnomalyKind, Dependency, Step};
use super::explain::Describe;
use super::model::{ConsistencyModel, Time};
use crate::cycles::{
    Cycle, Edges, Found, Graph, Kinds, Pattern, Shape, components, find, find_any,
};

/// The anomalies of a history, and the consistency models that they exclude.
///
/// `Display` writes the kinds of anomalies, or `valid`. `{:#}` explains each anomaly.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Verdict {
    anomalies: Vec<Anomaly>,
    steps: u64,
    is_complete: bool,
}

impl Verdict {
    /// Returns the anomalies, one of each kind, with the most severe first.
    #[must_use]
    pub fn anomalies(&self) -> &[Anomaly] {
        &self.anomalies
    }

    /// Returns whether there is an anomaly of this kind.
    #[must_use]
    pub fn has(&self, kind: AnomalyKind) -> bool {
        self.anomalies.iter().any(|it| it.kind == kind)
    }

    /// Returns whether no anomaly was found that a store with the guarantees of `model` never
    /// shows.
    #[must_use]
    pub fn permits(&self, model: ConsistencyModel) -> bool {
        !self.anomalies.iter().any(|it| it.kind.is_excluded_by(model))
    }

    /// Returns the anomalies that a store with the guarantees of `model` never shows.
    pub fn against(&self, model: ConsistencyModel) -> impl Iterator<Item = &Anomaly> {
        self.anomalies.iter().filter(move |it| it.kind.is_excluded_by(model))
    }

    /// Returns the weakest models that are excluded.
    #[must_use]
    pub fn weakest_excluded(&self) -> Vec<ConsistencyModel> {
        let excluded = || ConsistencyModel::all().filter(|it| !self.permits(*it));
        let is_weakest =
            |it: &ConsistencyModel| !excluded().any(|other| other != *it && it.is_at_least(other));
        excluded().filter(is_weakest).collect()
    }

    /// Returns the strongest models that are still possible.
    #[must_use]
    pub fn strongest_possible(&self) -> Vec<ConsistencyModel> {
        let possible = || ConsistencyModel::all().filter(|it| self.permits(*it));
        let is_strongest =
            |it: &ConsistencyModel| !possible().any(|other| other != *it && other.is_at_least(*it));
        possible().filter(is_strongest).collect()
    }

    /// Returns whether the search for cycles was complete.
    ///
    /// If it was not, there is at least one cycle, and one is reported. There may be more severe or
    /// shorter ones.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Adds the anomalies of `timed`, a check in which each key keeps the order of real time. They
    /// only exclude models that keep this order.
    pub(super) fn and_in_real_time(mut self, timed: Self) -> Self {
        self.steps += timed.steps;
        self.is_complete &= timed.is_complete;
        let mut found = Vec::new();
        for mut anomaly in timed.anomalies {
            anomaly.kind = anomaly.kind.in_real_time();
            let excludes_more = anomaly.kind.weakest_models().iter().any(|it| self.permits(*it));
            if excludes_more && found.iter().all(|it: &Anomaly| it.kind != anomaly.kind) {
                found.push(anomaly);
            }
        }
        self.anomalies.append(&mut found);
        self.anomalies.sort_by_key(|it| it.kind);
        self
    }

    /// Returns the number of operations and edges that the check visited.
    #[must_use]
    pub const fn steps(&self) -> u64 {
        self.steps
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.anomalies.is_empty() {
            return f.write_str("valid");
        }
        let list = |models: Vec<ConsistencyModel>| {
            models.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        };
        if !f.alternate() {
            let names = self.anomalies.iter().map(|it| it.kind.to_string());
            return f.write_str(&names.collect::<Vec<_>>().join(" "));
        }
        for anomaly in &self.anomalies {
            writeln!(f, "{anomaly}")?;
        }
        writeln!(f, "not {}", list(self.weakest_excluded()))?;
        let possible = self.strongest_possible();
        let possible = if possible.is_empty() { "nothing".into() } else { list(possible) };
        writeln!(f, "at most {possible}")?;
        if !self.is_complete {
            writeln!(f, "the search for cycles was cut short: there may be other kinds")?;
        }
        Ok(())
    }
}

/// The anomalies that were found so far.
#[derive(Debug, Default)]
pub(super) struct Findings {
    anomalies: BTreeMap<AnomalyKind, Anomaly>,
    pub(super) steps: u64,
}

impl Findings {
    /// Records an anomaly. Only the first case of each kind is described.
    pub(super) fn note(
        &mut self,
        kind: AnomalyKind,
        transactions: &[u32],
        text: impl FnOnce() -> String,
    ) {
        let anomaly = self.anomalies.entry(kind).or_insert_with(|| Anomaly {
            kind,
            transactions: transactions.iter().map(|it| *it as usize).collect(),
            text: text(),
            cycle: Vec::new(),
            count: 0,
        });
        anomaly.count += 1;
    }
}

/// Searches for cycles of dependencies, and returns the verdict.
pub(super) fn verdict(edges: &Edges, mut findings: Findings, describe: &impl Describe) -> Verdict {
    let graph = Graph::new(edges);
    let mut steps = findings.steps + edges.len() as u64;
    let components = components(&graph, Kinds::ALL, &mut steps);
    let mut is_complete = true;
    if components.iter().any(|it| *it != u32::MAX) {
        let inner = graph.within(&components);
        let mut timed: Option<Time> = None;
        for shape in
            [Shape::Writes, Shape::Reads, Shape::SingleMiss, Shape::Nonadjacent, Shape::Adjacent]
        {
            for (time, required) in TIMES {
                // A more severe cycle with this order of time was found. Cycles of this shape can
                // always be made from it.
                if time != Time::Any && timed.is_some_and(|timed| timed <= time) {
                    continue;
                }
                let times = times_up_to(time);
                let pattern = Pattern { shape, times, required };
                match find(&inner, pattern, MAX_STEPS, &mut steps) {
                    Found::Cycle(cycle) => {
                        note_cycle(&mut findings, kind(shape, time), &cycle, describe);
                        if time != Time::Any {
                            timed = Some(time);
                        }
                        // The same cycle would be found again with more edges of time.
                        break;
                    }
                    Found::Nothing => {}
                    Found::Spent => is_complete = false,
                }
            }
        }
        if !is_complete {
            note_any_cycle(&inner, &mut findings, describe, &mut steps);
        }
    }
    let anomalies = findings.anomalies.into_values().collect();
    Verdict { anomalies, steps, is_complete }
}

/// Notes a cycle if there is one, after a search for cycles by kind that was not complete.
fn note_any_cycle(
    graph: &Graph,
    findings: &mut Findings,
    describe: &impl Describe,
    steps: &mut u64,
) {
    for (time, _) in TIMES {
        let strongest = ConsistencyModel::new(super::Level::Serializable, time);
        if findings.anomalies.keys().any(|it| it.is_excluded_by(strongest)) {
            continue;
        }
        let allowed = Kinds::WW | Kinds::WR | Kinds::RW | Kinds::REST | times_up_to(time);
        if let Some(cycle) = find_any(graph, allowed, steps) {
            note_cycle(findings, kind_of(&cycle), &cycle, describe);
        }
    }
}

/// Returns the kind of a cycle.
fn kind_of(cycle: &Cycle) -> AnomalyKind {
    let has = |kind: Kinds| cycle.iter().any(|hop| hop.kind == kind);
    let time = if has(Kinds::REAL_TIME) {
        Time::RealTime
    } else if has(Kinds::PROCESS) {
        Time::Session
    } else {
        Time::Any
    };
    let misses = cycle.iter().filter(|hop| hop.kind == Kinds::RW).count();
    let next = cycle.iter().cycle().skip(1);
    let has_adjacent_misses =
        cycle.iter().zip(next).any(|(one, two)| one.kind == Kinds::RW && two.kind == Kinds::RW);
    let shape = match misses {
        0 if has(Kinds::WR) => Shape::Reads,
        0 => Shape::Writes,
        1 => Shape::SingleMiss,
        _ if has_adjacent_misses => Shape::Adjacent,
        _ => Shape::Nonadjacent,
    };
    kind(shape, time)
}

const fn kind(shape: Shape, time: Time) -> AnomalyKind {
    match shape {
        Shape::Writes => AnomalyKind::G0(time),
        Shape::Reads => AnomalyKind::G1c(time),
        Shape::SingleMiss => AnomalyKind::GSingle(time),
        Shape::Nonadjacent => AnomalyKind::GNonadjacent(time),
        Shape::Adjacent => AnomalyKind::G2Item(time),
    }
}

const fn times_up_to(time: Time) -> Kinds {
    match time {
        Time::Any => Kinds::NONE,
        Time::Session => Kinds::PROCESS,
        Time::RealTime => Kinds(Kinds::PROCESS.0 | Kinds::REAL_TIME.0),
    }
}

fn note_cycle(findings: &mut Findings, kind: AnomalyKind, cycle: &Cycle, describe: &impl Describe) {
    let transactions: Vec<u32> = cycle.iter().map(|hop| hop.from).collect();
    findings.note(kind, &transactions, || {
        let mut text: Vec<String> =
            cycle.iter().take(HOPS_SHOWN).map(|hop| describe.hop(hop)).collect();
        if HOPS_SHOWN < cycle.len() {
            text.push(format!("and so on, {} steps in all", cycle.len()));
        }
        for hop in cycle.iter().take(HOPS_SHOWN) {
            text.push(format!("\n  {}", describe.transaction(hop.from as usize)));
        }
        text.join("; ").replace("; \n", "\n")
    });
    let steps = cycle.iter().map(|hop| {
        let dependency = match hop.kind {
            Kinds::WW => Dependency::Write,
            Kinds::WR => Dependency::Read,
            Kinds::RW => Dependency::Miss,
            Kinds::PROCESS => Dependency::Process,
            _ => Dependency::RealTime,
        };
        Step { from: hop.from as usize, to: hop.to as usize, dependency }
    });
    if let Some(anomaly) = findings.anomalies.get_mut(&kind)
        && anomaly.cycle.is_empty()
    {
        anomaly.cycle = steps.collect();
    }
}

/// The orders of time, each with the kind of edge that a cycle must have for it.
const TIMES: [(Time, Kinds); 3] =
    [(Time::Any, Kinds::NONE), (Time::Session, Kinds::PROCESS), (Time::RealTime, Kinds::REAL_TIME)];

/// The maximum number of steps of the search for one kind of cycle. They take less than a second.
const MAX_STEPS: u64 = 20_000_000;

/// The number of dependencies of a cycle that are described.
const HOPS_SHOWN: usize = 12;
