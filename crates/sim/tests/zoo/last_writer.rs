//! Last-writer-wins registers: three replicas accept writes independently, and converge later.
//!
//! An acknowledged write must survive, unless a later one replaces it. If a client writes after it
//! got a reply, its write must win over the value in the reply. Deleted values must not return, and
//! all tombstones must finally be dropped.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_sim::quorate_core::Storage as _;
use quorate_sim::{
    Boot, Done, Draw, Invoked, Law, Mistake, Node, NodeId, OpId, Records, Refused, Suite, System,
    World,
};

use crate::cases::{Case, Zoo};
use crate::copy::{Answer, Cell, Copy, Event, Timestamp};

/// A mistake in a replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Bug {
    None,
    /// A tombstone is dropped once one other replica has it.
    DropsEarly,
    /// Messages for or from an earlier run are accepted.
    TakesOldRuns,
    /// Timestamps ignore later ones that were received.
    ClockGoesBack,
    /// The value that arrives last wins, regardless of its timestamp.
    LastArrivalWins,
    /// If two writes have the same time, the one that arrives last wins.
    TiesByArrival,
    /// Sent registers count as acknowledged.
    CountsSentAsAcked,
    /// A replica sends values to others before they are durable.
    AcksBeforeSync,
    /// A replica replies to a client before the value is durable.
    AnswersBeforeSync,
    /// Replicas send no updates.
    Idles,
}

/// Returns the cases of this system.
pub(crate) fn cases() -> Vec<Case> {
    Zoo::new("last-writer register", suite)
        .sound("last_writer_register", Bug::None)
        .bug("last_writer_drops_early", Bug::DropsEarly, &["agreement"])
        .bug("last_writer_takes_old_runs", Bug::TakesOldRuns, &["agreement"])
        .bug("last_writer_clock_goes_back", Bug::ClockGoesBack, &["agreement", "later timestamps"])
        .bug("last_writer_last_arrival_wins", Bug::LastArrivalWins, &["agreement"])
        .bug("last_writer_ties_by_arrival", Bug::TiesByArrival, &["agreement"])
        .bug("last_writer_sent_is_acked", Bug::CountsSentAsAcked, &["agreement"])
        .bug("last_writer_acks_before_sync", Bug::AcksBeforeSync, &["agreement"])
        .bug(
            "last_writer_answers_early",
            Bug::AnswersBeforeSync,
            &["agreement", "later timestamps"],
        )
        .bug("last_writer_idles", Bug::Idles, &["agreement"])
        .mistake("last_writer_hasty", Bug::None, Mistake::Hasty, &["later timestamps"])
        .mistake(
            "last_writer_forgets_deadlines",
            Bug::None,
            Mistake::ForgetsDeadlines,
            &["agreement"],
        )
        .cases()
}

fn suite(name: &'static str, bug: Bug) -> Suite<Copies> {
    Suite::new(name, Copies { bug })
        .clients(4)
        .operations(30)
        .time(Duration::from_secs(8))
        .workload(draw)
        .law(Ledger::default())
        // All nodes are needed to converge. One may fail, but all must be healed in the end.
        .spare(|_| 0)
        .adjust(|plan| plan.max_down = 1)
        .converges(Duration::from_secs(20), agree)
        .must_see(["crash", "power cut", "partition", "tombstone dropped", "old run refused"])
}

/// A request to read a register, to write it, or to delete its value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Operation {
    Read { key: u64 },
    Write { key: u64, value: Option<u64> },
}

/// The value of a register.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Found(Option<u64>);

fn draw(draw: &mut Draw) -> Operation {
    let key = draw.key(4);
    let value = draw.id().unique();
    match draw.kind(3) {
        0 => Operation::Read { key },
        1 => Operation::Write { key, value: Some(value) },
        _ => Operation::Write { key, value: None },
    }
}

/// The system: replicas with or without a mistake.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Copies {
    bug: Bug,
}

impl System for Copies {
    type Core = Copy;
    type Storage = Records<Copy>;
    type Application = ();
    type Operation = Operation;
    type Return = Found;

    fn boot(&self, boot: &Boot<'_, Copy>) -> Result<(Copy, Records<Copy>), Refused> {
        let records = boot.records_without_fetch();
        let kept: Result<Vec<_>, _> = records.replay().collect();
        let kept = kept.map_err(Refused::new)?;
        Ok((Copy::new(boot.id(), boot.ids(), kept, boot.now(), self.bug), records))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        _: &mut Done<Found>,
    ) -> Invoked {
        let now = node.now();
        match *operation {
            Operation::Read { key } => node.core.read(id, key),
            Operation::Write { key, value } => node.core.write(now, id, key, value),
        }
        Invoked::Started
    }

    fn deliver(&self, _: &mut Node<Self>, answer: Answer, done: &mut Done<Found>) {
        done.ok(answer.id, Found(answer.cell.and_then(|cell| cell.value)));
    }
}

/// All writes, and those that were acknowledged.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    /// For each node, the latest timestamp in its replies.
    answered: BTreeMap<NodeId, Timestamp>,
    /// For each register, all writes, including those that are not durable.
    written: BTreeMap<u64, Vec<Cell>>,
    /// For each register, the latest acknowledged write.
    acknowledged: BTreeMap<u64, Cell>,
    is_dropped: bool,
    is_refused: bool,
}

impl Ledger {
    /// Checks whether a register may have the value `held` in the end.
    fn judge(&self, key: u64, held: Option<Cell>) -> Result<(), String> {
        let written = self.written.get(&key).map(Vec::as_slice).unwrap_or_default();
        let Some(last) = self.acknowledged.get(&key) else { return Ok(()) };
        let is_right = match held {
            Some(held) => last.at <= held.at && written.contains(&held),
            None => written.iter().any(|it| it.value.is_none() && last.at <= it.at),
        };
        if is_right {
            return Ok(());
        }
        Err(format!("register {key} holds {held:?}, but {last:?} was acknowledged"))
    }
}

impl Law<Copies> for Ledger {
    fn name(&self) -> &'static str {
        "later timestamps"
    }

    fn delivered(&mut self, node: &Node<Copies>, answer: &Answer) -> Result<(), String> {
        let Some(cell) = answer.cell else { return Ok(()) };
        let before = self.answered.entry(node.id).or_default();
        if answer.is_write && cell.at <= *before {
            return Err(format!("{} writes at {:?} after {before:?}", node.id, cell.at));
        }
        *before = cell.at.max(*before);
        if answer.is_write {
            let last = self.acknowledged.entry(answer.key).or_insert(cell);
            if last.at < cell.at {
                *last = cell;
            }
        }
        Ok(())
    }

    fn told(&mut self, _: &Node<Copies>, event: &Event) -> Result<(), String> {
        match event {
            Event::Writes { key, cell } => self.written.entry(*key).or_default().push(*cell),
            Event::Drops => self.is_dropped = true,
            Event::Refuses => self.is_refused = true,
        }
        Ok(())
    }

    fn seen(&self) -> Vec<&'static str> {
        let seen = [(self.is_dropped, "tombstone dropped"), (self.is_refused, "old run refused")];
        seen.into_iter().filter(|(is_seen, _)| *is_seen).map(|(_, name)| name).collect()
    }
}

/// Checks that all replicas are equal and valid, and have no tombstones.
fn agree(world: &World<Copies>) -> Result<(), String> {
    let ledger = world.law::<Ledger>().ok_or("the law is off")?;
    let mut values = None;
    for node in world.nodes().iter() {
        let held = node.core.values();
        for key in ledger.acknowledged.keys() {
            ledger.judge(*key, held.get(key).copied())?;
        }
        if *values.get_or_insert_with(|| held.clone()) != held {
            return Err(format!("{} holds {held:?}, and others do not", node.id));
        }
        if node.core.has_tombstones() {
            return Err(format!("{} has tombstones", node.id));
        }
    }
    Ok(())
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read { key } => write!(f, "read {key}"),
            Self::Write { key, value: Some(value) } => write!(f, "write {value} to {key}"),
            Self::Write { key, value: None } => write!(f, "delete {key}"),
        }
    }
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}
