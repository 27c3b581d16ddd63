//! A node with a replicator. Its log may be a backup, or the one that a backup had replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_crdt::quorate_core::{
    DecodeError, FetchId, Instant, NodeId, Output, OutputOf, Protocol, SplitMix64, Storage as _,
    Wire, WriteId, varint,
};
use quorate_crdt::{Config, Event, Message, Record, Replicator};
use quorate_sim::{Boot, Done, Invoked, Node, OpId, Records, Refused, System};

use super::document::{Change, Document};
use crate::cluster::encode;

pub(crate) struct Group<T> {
    logs: Logs,
    is_tuned: bool,
    document: PhantomData<fn() -> T>,
}

/// The operator's treatment of the log of node 1.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Logs {
    Kept,
    /// Replaces it by a backup.
    Restored,
    /// Replaces it by a backup, and later brings it back.
    BroughtBack,
}

pub(crate) struct Member<T: Document> {
    pub(crate) replicator: Replicator<T>,
    /// The change of the log with which this run began. It is the first record of the run, and the
    /// replicator waits until it is durable.
    switch: Option<Switch>,
    is_switch_written: bool,
    durable: u64,
    /// The last record of the replicator. Each change of the value has one.
    pub(crate) last_write: WriteId,
    keeps_log: bool,
    seen: BTreeSet<&'static str>,
}

pub(crate) enum Stored<T: Document> {
    Record(Record<T>),
    Switch(Switch),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Switch {
    /// The node continues from its first records.
    ToBackup { records: usize },
    /// The node continues from all records before the backup.
    ToFormer,
}

/// The path of a change.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, serde::Deserialize, serde::Serialize)]
pub(crate) struct Path(pub(crate) Vec<u64>);

#[derive(Clone, Debug)]
pub(crate) struct Notice(pub(crate) Event);

impl Path {
    /// Returns the number of the event, if this is the path of one.
    pub(crate) fn event(&self) -> Option<u64> {
        if let [1, event, ..] = self.0[..] { Some(event / 16) } else { None }
    }
}

impl<T> Group<T> {
    pub(crate) fn new(logs: Logs) -> Self {
        Self { logs, is_tuned: true, document: PhantomData }
    }

    /// Gives all nodes the default limits.
    pub(crate) fn without_tuning(self) -> Self {
        Self { is_tuned: false, ..self }
    }

    /// Returns what the operator does at this start of node 1, after the `last` switch.
    fn switch(&self, last: Option<Switch>, records: usize, seed: u64) -> Option<Switch> {
        let mut random = SplitMix64::new(seed);
        let is_chosen = random.below(3) > 0;
        match last {
            None if self.logs != Logs::Kept && records > 3 && is_chosen => {
                Some(Switch::ToBackup { records: pick(&mut random, records as u64) })
            }
            Some(Switch::ToBackup { .. }) if self.logs == Logs::BroughtBack && is_chosen => {
                Some(Switch::ToFormer)
            }
            _ => None,
        }
    }
}

impl<T: Document> Member<T> {
    /// Returns whether this run has begun on the former directory, for good.
    pub(crate) fn is_on_former_directory(&self) -> bool {
        self.switch == Some(Switch::ToFormer) && self.durable > 0
    }

    fn switch_records(&self) -> u64 {
        self.switch.is_some().into()
    }

    pub(crate) fn value(&self) -> &T {
        self.replicator.value()
    }

    pub(crate) fn seen(&self) -> impl Iterator<Item = &'static str> {
        self.seen.iter().copied()
    }
}

impl<T: Document> Protocol for Member<T> {
    type Message = Message;
    type Record = Stored<T>;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Path;
    type Event = Notice;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        let text = message.to_string();
        if text.starts_with("Next") {
            self.seen.insert("parts");
        }
        if text.starts_with("Spread") {
            self.seen.insert("spread");
        }
        if text.contains("live") {
            self.seen.insert("full comparison");
        }
        self.replicator.handle_message(now, from, message);
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.durable = write.0;
        if write.0 > self.switch_records() {
            self.replicator.handle_persisted(now, WriteId(write.0 - self.switch_records()));
        }
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn first_needed(&self) -> WriteId {
        // Each beginning of a whole log may be a backup.
        if self.keeps_log { WriteId(0) } else { self.replicator.first_needed() }
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.replicator.handle_timeout(now);
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        if let Some(switch) = self.switch.filter(|_| !self.is_switch_written) {
            self.is_switch_written = true;
            return Some(Output::Persist { write: WriteId(1), record: Stored::Switch(switch) });
        }
        if self.durable < self.switch_records() {
            return None;
        }
        Some(match self.replicator.poll_output()? {
            Output::Send { to, message } => Output::Send { to, message },
            Output::Persist { write, record } => {
                self.last_write = write;
                let write = WriteId(write.0 + self.switch_records());
                Output::Persist { write, record: Stored::Record(record) }
            }
            Output::Fetch { query, .. } => match query {},
            Output::Deliver(delivery) => Output::Deliver(T::path(delivery)),
            Output::Event(event) => Output::Event(Notice(event)),
        })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.replicator.poll_timeout()
    }
}

impl<T: Document> System for Group<T> {
    type Core = Member<T>;
    type Storage = Records<Member<T>>;
    /// The clients that wait for an event.
    type Application = BTreeMap<u64, OpId>;
    type Operation = Change;
    type Return = Change;

    fn boot(&self, boot: &Boot<'_, Member<T>>) -> Result<(Member<T>, Records<Member<T>>), Refused> {
        let storage = boot.records_without_fetch();
        let mut directories = Directories { present: Vec::new(), former: Vec::new() };
        let mut last_switch = None;
        for stored in storage.replay() {
            match stored.map_err(Refused::new)? {
                Stored::Record(record) => directories.present.push(record),
                Stored::Switch(switch) => {
                    directories.switch(switch);
                    last_switch = Some(switch);
                }
            }
        }
        let switch = self.switch(last_switch, directories.present.len(), boot.seed());
        let switch = switch.filter(|_| boot.id() == NodeId(1));
        let mut seen = BTreeSet::new();
        if let Some(switch) = switch {
            directories.switch(switch);
            seen.insert(if switch == Switch::ToFormer { "former directory" } else { "backup" });
        }
        let mut config = Config::new(boot.id(), boot.ids().iter().copied());
        config.audit_interval = Duration::from_secs(5);
        if let Some(mut tuning) = boot.tuning().filter(|_| self.is_tuned) {
            config.max_buffered_bytes = [0, 1000, 16 << 20][pick(&mut tuning, 3)];
            config.max_message_bytes = [50, 1000, 1 << 20][pick(&mut tuning, 3)];
        }
        let member = Member {
            replicator: Replicator::new(config, directories.present, boot.seed(), boot.now()),
            switch,
            is_switch_written: false,
            durable: 0,
            last_write: WriteId(0),
            keeps_log: self.logs != Logs::Kept,
            seen,
        };
        Ok((member, storage))
    }

    fn bytes(&self, message: &Message) -> u64 {
        encode(message).len() as u64
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        change: &Change,
        _: &mut Done<Change>,
    ) -> Invoked {
        let now = node.now();
        let number = id.unique();
        match node.core.replicator.write(now, |document| document.play(number, *change)) {
            Ok(()) => {
                node.application.insert(number, id);
                Invoked::Started
            }
            Err(_) => Invoked::redirect(None),
        }
    }

    fn deliver(&self, node: &mut Node<Self>, path: Path, done: &mut Done<Change>) {
        if let Some(event) = path.event()
            && let Some(id) = node.application.remove(&event)
        {
            done.ok(id, Change::Reset);
        }
    }
}

struct Directories<T: Document> {
    present: Vec<Record<T>>,
    former: Vec<Record<T>>,
}

impl<T: Document> Directories<T> {
    fn switch(&mut self, switch: Switch) {
        match switch {
            Switch::ToBackup { records } => {
                self.former = self.present.clone();
                self.present.truncate(records);
            }
            Switch::ToFormer => self.present = std::mem::take(&mut self.former),
        }
    }
}

fn pick(random: &mut SplitMix64, count: u64) -> usize {
    usize::try_from(random.below(count)).expect("it is small")
}

impl Wire for Path {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.0.len() as u64, out);
        self.0.iter().for_each(|part| varint::put(*part, out));
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let length = varint::take_count("path", 1, input)?;
        (0..length).map(|_| varint::take("part", input)).collect::<Result<_, _>>().map(Self)
    }
}

// A derive would need a value that is `Clone`.
impl<T: Document> Clone for Stored<T> {
    fn clone(&self) -> Self {
        match self {
            Self::Record(record) => Self::Record(record.clone()),
            Self::Switch(switch) => Self::Switch(*switch),
        }
    }
}

impl<T: Document> fmt::Display for Stored<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Record(record) => record.fmt(f),
            Self::Switch(switch) => write!(f, "{switch:?}"),
        }
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "changed {:?}", self.0)
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}
