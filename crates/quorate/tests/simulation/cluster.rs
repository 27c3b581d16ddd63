//! Nodes with their clients, as a system of the simulator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use futures::channel::oneshot::Receiver;
use quorate::quorate_consensus::raft::{self, Answer, Query, Raft, ReadPolicy, Record};
use quorate::quorate_core::{Certainty as _, SplitMix64, Storage, Wire as _};
use quorate::simulated::{Application, Delivery, Event, Limits, Message, Relay, Written};
use quorate::{ClusterId, Index, NodeId, ReadError, StopError, WriteError};
use quorate_sim::{Badge, Boot, Done, Invoked, Law, Node, Nodes, OpId, Refused, System};

use super::directory::Directory;
use super::list::{Command, IS_OLD, List, Operation};

/// The nodes that `M` configures and starts.
pub(super) struct Cluster<M>(pub(super) M);

/// The disks, configurations and programs of all nodes.
pub(super) trait Machines: Send + Sync + 'static {
    type Storage: Storage<Record, Query = Query, Answer = Answer>;

    fn boot(&self, boot: &Boot<'_, Relay>) -> Result<(Relay, Self::Storage), Refused>;

    fn program(&self, _: NodeId) -> Program {
        Program::New
    }

    /// Returns whether some writes get a key, and are repeated. No backup may be restored then.
    fn repeats_keys(&self) -> bool {
        false
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Program {
    /// It cannot read `Command::NewWord`.
    Old,
    New,
    /// The clients of the simulation do not use it.
    OfAnotherCluster,
}

/// Nodes of one cluster that have applied the same entries have the same state.
#[derive(Clone, Debug, Default)]
pub(super) struct SameStates {
    /// The count, the digest and the time of each cluster after each entry.
    states: BTreeMap<(Option<ClusterId>, Index), (u64, u64, Duration)>,
    seen: BTreeSet<&'static str>,
    /// The nodes that have found their cluster, and need no leader to fill them.
    pub(super) voters: BTreeSet<NodeId>,
    /// The nodes that the test has started with an obsolete directory.
    pub(super) obsolete: BTreeSet<NodeId>,
}

impl<M: Machines> Law<Cluster<M>> for SameStates {
    fn name(&self) -> &'static str {
        "equal states"
    }

    fn delivered(&mut self, _: &Node<Cluster<M>>, delivery: &Delivery) -> Result<(), String> {
        match delivery {
            Delivery::Snapshot { is_last: true, .. } => _ = self.seen.insert("snapshot"),
            Delivery::Read { read: 1.., outcome: Ok(()) } => _ = self.seen.insert("read"),
            Delivery::Trial { .. } => _ = self.seen.insert("trial"),
            Delivery::CheckDue { .. } => _ = self.seen.insert("check"),
            Delivery::Changed { .. } => _ = self.seen.insert("members changed"),
            _ => {}
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Cluster<M>>, changed: &Node<Cluster<M>>) -> Result<(), String> {
        if let Some(error) = &changed.application.stop
            && !self.obsolete.contains(&changed.id)
        {
            return Err(format!("{} has ended: {error}", changed.id));
        }
        let status = changed.core.raft().map(Raft::status);
        if status.is_some_and(|status| status.is_log_lost) {
            self.seen.insert("log lost");
        }
        if status.is_some_and(|status| status.is_in_doubt) {
            self.seen.insert("doubt");
        }
        if status.is_some_and(|status| !status.is_log_lost && !status.is_in_doubt) {
            self.voters.insert(changed.id);
        } else {
            self.voters.remove(&changed.id);
        }
        let (applied, state) = changed.application.node.state();
        if !state.time.is_zero() {
            self.seen.insert("stamp");
        }
        let state = (state.count, state.digest, state.time);
        let known = self.states.entry((changed.application.identity, applied)).or_insert(state);
        if *known == state {
            return Ok(());
        }
        Err(format!("after {applied}, {} has {state:?}, and others have {known:?}", changed.id))
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

#[derive(Default)]
pub(super) struct Clients {
    pub(super) node: Application<List>,
    /// The identity of the cluster, once the node knows it.
    identity: Option<ClusterId>,
    /// Why the node has ended. Its core goes on, so only its peers keep it from doing harm.
    pub(super) stop: Option<StopError>,
    writes: Vec<(OpId, Written<u64>)>,
    /// The words that were written with themselves as their keys, and are not acknowledged yet.
    keyed: BTreeMap<OpId, String>,
    /// The acknowledged ones. Their repeats must have no effect.
    repeats: Vec<String>,
    reads: Vec<(OpId, Receiver<Result<List, ReadError>>)>,
    changes: Vec<(OpId, Receiver<Result<(), WriteError>>)>,
}

impl Clients {
    /// Answers the clients whose requests have ended.
    fn answer(&mut self, done: &mut Done<u64>) {
        let mut tell = |id: OpId, result: Result<u64, WriteError>| match result {
            Ok(length) => done.ok(id, length),
            Err(error) if error.is_definite() => done.fail(id),
            Err(_) => done.info(id),
        };
        self.writes.retain_mut(|(id, result)| {
            let result = result.try_recv().unwrap_or(Some(Err(WriteError::Unknown)));
            let Some(result) = result else { return true };
            self.repeats.extend(self.keyed.remove(id).filter(|_| result.is_ok()));
            tell(*id, result);
            false
        });
        self.changes.retain_mut(|(id, result)| {
            let result = result.try_recv().unwrap_or(Some(Err(WriteError::Unknown)));
            result.map(|result| tell(*id, result.map(|()| 0))).is_none()
        });
        self.reads.retain_mut(|(id, result)| {
            match result.try_recv().unwrap_or(Some(Err(ReadError::Stopped))) {
                None => return true,
                Some(Ok(list)) => done.ok(*id, list.count),
                Some(Err(_)) => done.fail(*id),
            }
            false
        });
        match self.node.ended() {
            None => {}
            Some(Err(
                error @ (StopError::Replaced | StopError::Superseded | StopError::Forked { .. }),
            )) => {
                self.stop = Some(error);
            }
            Some(result) => panic!("the node has ended: {result:?}"),
        }
    }
}

impl<M: Machines> System for Cluster<M> {
    type Core = Relay;
    type Storage = Directory<M::Storage>;
    type Application = Clients;
    type Operation = Operation;
    type Return = u64;

    fn boot(&self, boot: &Boot<'_, Relay>) -> Result<(Relay, Self::Storage), Refused> {
        let (relay, records) = self.0.boot(boot)?;
        Ok((relay, Directory { records, disk: boot.disk() }))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        done: &mut Done<u64>,
    ) -> Invoked {
        let now = node.now();
        let program = self.0.program(node.id);
        IS_OLD.set(program == Program::Old);
        let Clients { node: application, writes, keyed, repeats, reads, changes, .. } =
            &mut node.application;
        for word in repeats.drain(..) {
            drop(application.write_once(&mut node.core, now, &word, &Command::Word(word.clone())));
        }
        match operation {
            _ if program == Program::OfAnotherCluster => done.fail(id),
            Operation::Write(word) if word.ends_with('3') && self.0.repeats_keys() => {
                let command = Command::Word(word.clone());
                writes.push((id, application.write_once(&mut node.core, now, word, &command)));
                keyed.insert(id, word.clone());
            }
            Operation::Write(word) => {
                let is_new = program == Program::New && word.ends_with(['0', '5']);
                let form = if is_new { Command::NewWord } else { Command::Word };
                writes.push((id, application.write(&mut node.core, now, &form(word.clone()))));
            }
            Operation::Read => {
                reads.push((id, application.read(&mut node.core, now, ReadPolicy::Lease)));
            }
            Operation::Change { node: member, is_added } => {
                changes.push((id, application.change(&mut node.core, now, *member, *is_added)));
            }
        }
        node.application.answer(done);
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<u64>) {
        let now = node.now();
        IS_OLD.set(self.0.program(node.id) == Program::Old);
        node.application.node.deliver(&mut node.core, now, delivery);
        node.application.answer(done);
    }

    fn event(&self, node: &mut Node<Self>, event: Event, done: &mut Done<u64>) {
        match &event {
            // A real node would end. This one takes part again if it is added again, and may then
            // lead, so its state must keep applying.
            Event::Removed => return,
            Event::Identified(_) => node.application.identity = node.core.status().identity,
            Event::DirectoriesDue(numbers) => {
                node.storage.store_numbers(numbers);
                node.core.handle_directories_stored(numbers.clone());
            }
            Event::DoubtEnded => {
                node.storage.end_doubt();
                _ = node.storage.save_mark().now_or_never();
            }
            _ => {}
        }
        node.application.node.event(event);
        node.application.answer(done);
    }

    fn badge(&self, core: &Relay) -> Badge {
        let Some(status) = core.raft().map(Raft::status) else {
            return Badge { role: "empty", number: 0 };
        };
        let role = match status.role {
            raft::Role::Leader => "leader",
            raft::Role::Follower => "follower",
            _ => "candidate",
        };
        Badge { role, number: status.term.0 }
    }

    fn bytes(&self, message: &Message) -> u64 {
        encode(message).len() as u64
    }

    fn damage(&self, message: &Message, random: &mut SplitMix64) -> Option<Message> {
        quorate_sim::damage(message, crc32fast::hash, random)
    }
}

/// Draws limits: some are reached all the time, others never.
pub(super) fn draw_limits(mut random: SplitMix64) -> Limits {
    let mut pick = |choices: [usize; 3]| choices[usize::try_from(random.below(3)).unwrap_or(0)];
    Limits {
        min_log_bytes: pick([500, 5_000, 4 << 20]),
        kept_bytes: pick([0, 500, 4 << 20]),
        piece_bytes: pick([10, 100, 256 << 10]),
        message_bytes: pick([1, 200, 1 << 20]),
        sent_bytes: pick([1, 200, 4 << 20]),
        max_postponed_bytes: pick([20_000, usize::MAX, usize::MAX]),
        min_streak: [1, 2, 32][pick([0, 1, 2])],
    }
}

pub(super) fn encode(message: &Message) -> Bytes {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    out.freeze()
}
