//! The safety properties in figure 3 of the Raft paper, and the guarantees for clients.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consensus::raft::{Delivery, Event, Raft, Role, SnapshotMeta, Status};
use quorate_consensus::{Entry, Index, LogId, NodeId, Payload, Term};
use quorate_sim::{Law, Node, Nodes, OpId, Reply};

use super::application::{Application, digest, state_of};
use super::{At, Cluster, Operation, RaftStorage, offset, zone_of};

/// The global state of the cluster, which no single node knows.
#[derive(Clone, Debug, Default)]
pub(crate) struct RaftLaws {
    leaders: BTreeMap<Term, NodeId>,
    /// For each entry that was ever in a log, the term of the entry before it. Equal entries must
    /// have equal predecessors.
    pasts: BTreeMap<LogId, Term>,
    /// The log of each node at the last check.
    logs: BTreeMap<NodeId, LastLog>,
    /// The entries that some node knew to be committed.
    committed: Vec<Committed>,
    /// The entries that were delivered to some application.
    delivered: Vec<Payload>,
    /// The state of the application after each entry.
    states: Vec<u64>,
    /// The proposals that were reported to clients as lost.
    lost: BTreeSet<Bytes>,
    /// The greatest index that a client knows of.
    acknowledged: Index,
    /// For each read, the greatest index that any client knew of when it began.
    known: BTreeMap<OpId, Index>,
    /// The entries that were durable in each zone, with their payloads.
    stored: BTreeSet<(LogId, u32)>,
    /// The number of committed entries whose zones were checked.
    checked_for_zones: usize,
    seen: BTreeSet<&'static str>,
}

/// An entry that is committed.
#[derive(Clone, Copy, Debug)]
struct Committed {
    term: Term,
    /// The term in which it was committed.
    within: Term,
}

#[derive(Clone, Debug, Default)]
struct LastLog {
    /// The last entry that was dropped.
    start: Index,
    terms: Vec<Term>,
    commit_index: Index,
    /// The zone that the log counts for. `None` in a witness, and if commits need no zones.
    zone: Option<u32>,
    /// The last entry that was added to `stored`.
    last_stored: Index,
    /// The number that `set_zones` has received in this run of the node.
    min_zones: Option<usize>,
}

impl RaftLaws {
    /// Returns the greatest index that a client knows of.
    pub(crate) fn acknowledged(&self) -> Index {
        self.acknowledged
    }

    /// Announces a call of `set_zones` at `node`. The law then demands this number, whatever the
    /// node reports.
    pub(super) fn expect_min_zones(&mut self, node: NodeId, min_zones: usize) {
        self.logs.entry(node).or_default().min_zones = Some(min_zones);
    }

    /// State machine safety: no two applications receive different entries at the same index.
    fn apply(&mut self, entry: &Entry, before: Index) -> Result<(), String> {
        if entry.index != before.next() {
            return Err(format!("{entry} after {before}"));
        }
        match self.delivered.get(offset(entry.index)) {
            Some(payload) if *payload != entry.payload => {
                return Err(format!("another application has {payload:?} at {entry}"));
            }
            Some(_) => {}
            None => {
                self.delivered.push(entry.payload.clone());
                let before = self.states.last().copied().unwrap_or_default();
                self.states.push(digest(before, entry));
            }
        }
        if let Payload::Data(data) = &entry.payload
            && self.lost.contains(data)
        {
            return Err(format!("this was reported to a client as lost: {entry}"));
        }
        Ok(())
    }

    fn check_proposal(&mut self, value: &Bytes, reply: &Reply<At>) -> Result<(), String> {
        let data = Payload::Data(value.clone());
        match reply {
            Reply::Ok(At(index)) => {
                self.seen.insert("done");
                self.acknowledged = self.acknowledged.max(*index);
                match self.delivered.get(offset(*index)) {
                    Some(payload) if *payload == data => Ok(()),
                    other => Err(format!("{value:?} is reported at {index}, which has {other:?}")),
                }
            }
            Reply::Fail if self.delivered.contains(&data) => {
                Err(format!("{value:?} is reported as lost, but was delivered"))
            }
            Reply::Fail => {
                self.seen.insert("lost");
                self.lost.insert(value.clone());
                Ok(())
            }
            Reply::Info => Ok(()),
        }
    }

    /// A read sees all entries that any client knew of when the read began.
    fn check_read(&mut self, id: OpId, reply: &Reply<At>) -> Result<(), String> {
        let known = self.known.remove(&id).unwrap_or_default();
        match reply {
            Reply::Ok(At(at)) if *at < known => {
                Err(format!("read {id} is answered at {at}, but {known} was acknowledged"))
            }
            Reply::Ok(At(at)) => {
                self.seen.insert("read");
                self.acknowledged = self.acknowledged.max(*at);
                Ok(())
            }
            Reply::Fail | Reply::Info => {
                self.seen.insert("refused read");
                Ok(())
            }
        }
    }

    /// Election safety: a term has at most one leader. Leader completeness: a leader has all
    /// entries that were committed in earlier terms.
    fn check_leader(&mut self, raft: &Raft, status: &Status) -> Result<(), String> {
        if status.role != Role::Leader {
            return Ok(());
        }
        let term = status.term;
        match self.leaders.insert(term, status.id) {
            Some(leader) if leader == status.id => return Ok(()),
            Some(leader) => return Err(format!("{} and {leader} lead in term {term}", status.id)),
            None => {
                self.seen.insert("leader");
            }
        }
        for (index, committed) in (1..).map(Index).zip(&self.committed) {
            let is_there =
                index < status.start_index || raft.term_at(index) == Some(committed.term);
            if committed.within < term && !is_there {
                let id = LogId { term: committed.term, index };
                return Err(format!("{} leads in term {term} without {id}", status.id));
            }
        }
        Ok(())
    }

    /// Log matching: equal entries have equal predecessors.
    fn check_log(&mut self, raft: &Raft, status: &Status) -> Result<(), String> {
        let LastLog { start, terms, last_stored, .. } = self.logs.entry(status.id).or_default();
        if *start != status.start_index {
            let dropped = start.distance_to(status.start_index);
            let dropped = if *start < status.start_index { dropped } else { u64::MAX };
            terms.drain(..terms.len().min(usize::try_from(dropped).unwrap_or(usize::MAX)));
            *start = status.start_index;
        }
        let count = usize::try_from(start.distance_to(status.last_index))
            .expect("the value fits into memory");
        if terms.len() == count && terms.last().copied() == raft.term_at(status.last_index) {
            return Ok(());
        }
        let mut kept = terms.len().min(count);
        if kept < terms.len() {
            self.seen.insert("truncation");
        }
        let at = |kept: usize| Index(start.0 + kept as u64);
        while 0 < kept && raft.term_at(at(kept)) != Some(terms[kept - 1]) {
            kept -= 1;
        }
        terms.truncate(kept);
        // A node may replace entries and crash in one event. Its restart then shows them first.
        *last_stored = at(kept).min(*last_stored);
        for index in (at(kept).0 + 1..=status.last_index.0).map(Index) {
            let term = raft.term_at(index).ok_or("a log has a hole")?;
            let past = raft.term_at(index.previous()).ok_or("a log has a hole")?;
            let id = LogId { term, index };
            if *self.pasts.entry(id).or_insert(past) != past {
                return Err(format!("{} has {id} after another entry", status.id));
            }
            terms.push(term);
            if status.role == Role::Candidate {
                self.seen.insert("pull");
            }
        }
        Ok(())
    }

    /// Committed entries stay in every log, and are the same on all nodes.
    fn check_commit(&mut self, raft: &Raft, status: &Status) -> Result<(), String> {
        let seen = self.logs.entry(status.id).or_default();
        let before = seen.commit_index;
        if status.last_index < status.commit_index {
            return Err(format!("{} lost a committed entry", status.id));
        }
        seen.commit_index = status.commit_index;
        for index in (before.0 + 1..=status.commit_index.0).map(Index) {
            match (raft.term_at(index), self.committed.get(offset(index))) {
                (Some(term), Some(committed)) if committed.term != term => {
                    let other = committed.term;
                    return Err(format!(
                        "entry {index} is committed with terms {other} and {term}"
                    ));
                }
                (_, Some(_)) => {}
                (Some(term), None) => self.committed.push(Committed { term, within: status.term }),
                (None, None) => return Err(format!("only a snapshot has {index}")),
            }
        }
        Ok(())
    }

    /// Records that the log of `node`, as of the last check, is durable up to `last`.
    fn note_stored(&mut self, node: NodeId, last: Index) {
        let log = self.logs.entry(node).or_default();
        let Some(zone) = log.zone else { return };
        let skipped = usize::try_from(log.start.distance_to(log.last_stored)).unwrap_or(usize::MAX);
        let first = log.start.max(log.last_stored).next();
        log.last_stored = log.last_stored.min(last);
        for (index, &term) in (first.0..=last.0).map(Index).zip(log.terms.iter().skip(skipped)) {
            self.stored.insert((LogId { term, index }, zone));
            log.last_stored = index;
        }
    }

    /// Records the whole last log of a crashed node. The node may have acknowledged any part of it
    /// after the last check.
    fn note_crash(&mut self, node: NodeId) {
        self.note_stored(node, Index(u64::MAX));
        self.logs.entry(node).or_default().last_stored = Index::ZERO;
    }

    /// An entry is durable in `min_zones` zones before it is committed. The number is that of the
    /// first node that reports the commit.
    fn check_zones<S: RaftStorage>(
        &mut self,
        nodes: &Nodes<Cluster<S>>,
        min_zones: usize,
    ) -> Result<(), String> {
        while let Some(&Committed { term, .. }) = self.committed.get(self.checked_for_zones) {
            self.checked_for_zones += 1;
            let id = LogId { term, index: Index(self.checked_for_zones as u64) };
            let count = |laws: &Self| laws.stored.range((id, 0)..=(id, u32::MAX)).count();
            if count(self) < min_zones {
                let is_down = |id: &&NodeId| nodes.iter().all(|node| node.id != **id);
                nodes.ids().iter().filter(is_down).for_each(|node| self.note_crash(*node));
            }
            let zones = count(self);
            if zones < min_zones {
                return Err(format!("{id} is committed in {zones} of {min_zones} zones"));
            }
            self.seen.insert("zones");
        }
        Ok(())
    }

    /// A snapshot has the state and the members as of its last entry.
    fn check_snapshot(&mut self, meta: &SnapshotMeta, state: &[u8]) -> Result<(), String> {
        self.seen.insert("snapshot");
        let SnapshotMeta { last, membership, .. } = meta;
        if self.states.get(offset(last.index)) != Some(&state_of(state)) {
            return Err(format!("the snapshot at {last} has another state"));
        }
        let members = self.delivered[..=offset(last.index)].iter().rev();
        let known = members.filter_map(|payload| match payload {
            Payload::Membership(membership) => Some(membership),
            _ => None,
        });
        match known.take(1).next() {
            Some(known) if known != membership => {
                Err(format!("the snapshot at {last} has {membership}, not {known}"))
            }
            _ => Ok(()),
        }
    }
}

/// A witness receives all committed entries, but without payloads.
fn check_ids(entries: &[Entry], before: Index) -> Result<(), String> {
    let is_next = |(entry, index): (&Entry, u64)| entry.index.0 == index;
    let is_bare = |entry: &Entry| !matches!(entry.payload, Payload::Data(_));
    if entries.iter().zip(before.0 + 1..).all(is_next) && entries.iter().all(is_bare) {
        Ok(())
    } else {
        Err(format!("a witness received {entries:?} after {before}"))
    }
}

impl<S: RaftStorage> Law<Cluster<S>> for RaftLaws {
    fn name(&self) -> &'static str {
        "raft"
    }

    fn booted(&mut self, node: &Node<Cluster<S>>) {
        self.note_crash(node.id);
        let log = self.logs.entry(node.id).or_default();
        log.commit_index = Index::ZERO;
        log.min_zones = None;
    }

    fn invoked(&mut self, id: OpId, operation: &Operation) {
        if let Operation::Read { .. } = operation {
            self.known.insert(id, self.acknowledged);
        }
    }

    fn completed(
        &mut self,
        id: OpId,
        operation: &Operation,
        reply: &Reply<At>,
    ) -> Result<(), String> {
        match operation {
            Operation::Propose(value) => self.check_proposal(value, reply),
            Operation::Read { .. } => self.check_read(id, reply),
            Operation::Change(_) => Ok(()),
        }
    }

    fn delivered(&mut self, node: &Node<Cluster<S>>, delivery: &Delivery) -> Result<(), String> {
        let Application { last_applied, reads, incoming, transfers, .. } = &node.application;
        let is_witness = node.core.membership().witnesses.contains(&node.id);
        match delivery {
            Delivery::Committed(entries) => {
                let mut before = *last_applied;
                let within = node.core.status().term;
                if is_witness {
                    self.seen.insert("witness");
                    return check_ids(entries, before);
                }
                entries.iter().try_for_each(|entry| {
                    // The entry may be dropped from the log before the next check.
                    if self.committed.len() == offset(entry.index) {
                        self.committed.push(Committed { term: entry.term, within });
                    }
                    self.apply(entry, before)?;
                    before = entry.index;
                    Ok(())
                })
            }
            Delivery::Snapshot { meta, .. } if meta.last.index <= *last_applied => {
                Err(format!("a snapshot at {}, but {last_applied} is already applied", meta.last))
            }
            Delivery::Snapshot { data, .. } if is_witness && !data.is_empty() => {
                Err("a witness received a state".into())
            }
            Delivery::Snapshot { meta, offset, data, last: true } if !is_witness => {
                let before = if *offset == 0 { &[][..] } else { &incoming[..] };
                self.check_snapshot(meta, &[before, &data[..]].concat())
            }
            Delivery::Snapshot { .. } => Ok(()),
            Delivery::Transferred { transfer, .. } if !transfers.contains(transfer) => {
                Err("an unknown transfer ended, or one ended twice".into())
            }
            Delivery::Transferred { outcome, .. } => {
                self.seen.insert(if outcome.is_ok() { "transfer" } else { "failed transfer" });
                Ok(())
            }
            Delivery::Read { read, .. } if !reads.contains_key(read) => {
                Err("an unknown read was answered, or one was answered twice".into())
            }
            Delivery::Read { read, outcome: Ok(at) } if last_applied < at => {
                Err(format!("read {read} is answered before {at} is delivered"))
            }
            Delivery::Read { .. } => Ok(()),
        }
    }

    fn told(&mut self, _: &Node<Cluster<S>>, event: &Event) -> Result<(), String> {
        match event {
            Event::LogLost { .. } => _ = self.seen.insert("log lost"),
            Event::Forked { .. } => return Err(format!("{event}, although no storage was lost")),
            Event::LogRefilled => _ = self.seen.insert("log refilled"),
            _ => {}
        }
        Ok(())
    }

    fn check(
        &mut self,
        nodes: &Nodes<Cluster<S>>,
        changed: &Node<Cluster<S>>,
    ) -> Result<(), String> {
        let status = changed.core.status();
        let membership = changed.core.membership();
        if membership.is_joint() {
            self.seen.insert("joint");
        }
        if !membership.learners.is_empty() {
            self.seen.insert("learner");
        }
        let log = self.logs.entry(status.id).or_default();
        let has_zones = 1 < status.min_zones || log.min_zones.is_some();
        let min_zones = log.min_zones.unwrap_or(status.min_zones);
        let counts = has_zones && !membership.witnesses.contains(&status.id);
        log.zone = counts.then_some(zone_of(status.id));
        // Entries may become durable and be compacted in one event, so this uses the previous log.
        self.note_stored(status.id, status.durable_index);
        self.check_log(&changed.core, &status)?;
        self.check_commit(&changed.core, &status)?;
        if has_zones {
            self.check_zones(nodes, min_zones)?;
        }
        self.check_leader(&changed.core, &status)
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}
