//! A node with a replicator. Its log may be an old copy.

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

pub(crate) struct Group<T> {
    pub(crate) has_backups: bool,
    pub(crate) document: PhantomData<fn() -> T>,
}

pub(crate) struct Member<T: Document> {
    replicator: Replicator<T>,
    /// The content of the backup, if this run began with one. It comes first in the log, and the
    /// replicator waits until it is durable.
    backup: Vec<Stored<T>>,
    written: u64,
    durable: u64,
    /// The last record of the replicator. Each change of the value has one.
    pub(crate) last_write: WriteId,
    keeps_log: bool,
    seen: BTreeSet<&'static str>,
}

pub(crate) enum Stored<T: Document> {
    Record(Record<T>),
    /// The node continues from a backup, whose records follow.
    Backup,
}

/// The path of a change.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Path(pub(crate) Vec<u64>);

#[derive(Clone, Debug)]
pub(crate) struct Notice(pub(crate) Event);

impl Path {
    /// Returns the number of the event, if this is the path of one.
    pub(crate) fn event(&self) -> Option<u64> {
        if let [1, event, ..] = self.0[..] { Some(event / 16) } else { None }
    }
}

impl<T: Document> Member<T> {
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
        if text.contains("live") {
            self.seen.insert("full comparison");
        }
        self.replicator.handle_message(now, from, message);
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.durable = write.0;
        let backup = self.backup.len() as u64;
        if backup < write.0 {
            self.replicator.handle_persisted(now, WriteId(write.0 - backup));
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
        let backup = self.backup.len() as u64;
        if self.written < backup {
            let at = usize::try_from(self.written).expect("it is an index");
            self.written += 1;
            let record = self.backup[at].clone();
            return Some(Output::Persist { write: WriteId(self.written), record });
        }
        if self.durable < backup {
            return None;
        }
        Some(match self.replicator.poll_output()? {
            Output::Send { to, message } => Output::Send { to, message },
            Output::Persist { write, record } => {
                self.last_write = write;
                Output::Persist { write: WriteId(write.0 + backup), record: Stored::Record(record) }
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
        let mut records = Vec::new();
        let mut had_backup = false;
        for stored in storage.replay() {
            match stored.map_err(Refused::new)? {
                Stored::Record(record) => records.push(record),
                Stored::Backup => {
                    records.clear();
                    had_backup = true;
                }
            }
        }
        let mut random = SplitMix64::new(boot.seed());
        let mut backup = Vec::new();
        let is_restored = self.has_backups && boot.id() == NodeId(1) && !had_backup;
        if is_restored && 3 < records.len() && random.below(2) == 0 {
            let count = usize::try_from(random.below(records.len() as u64)).unwrap_or(0);
            records.truncate(count);
            backup.push(Stored::Backup);
            backup.extend(records.iter().cloned().map(Stored::Record));
        }
        let mut config = Config::new(boot.id(), boot.ids().iter().copied());
        config.audit_interval = Duration::from_secs(5);
        if let Some(mut tuning) = boot.tuning() {
            config.max_buffered_bytes = [0, 1000, 16 << 20][pick(&mut tuning, 3)];
            config.max_message_bytes = [50, 1000, 1 << 20][pick(&mut tuning, 3)];
        }
        let seen = backup.first().map(|_| "backup").into_iter().collect();
        let replicator = Replicator::new(config, records, random.next_u64(), boot.now());
        let keeps_log = self.has_backups;
        let last_write = WriteId(0);
        let member =
            Member { replicator, backup, written: 0, durable: 0, last_write, keeps_log, seen };
        Ok((member, storage))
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
            Self::Backup => Self::Backup,
        }
    }
}

impl<T: Document> fmt::Display for Stored<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Record(record) => record.fmt(f),
            Self::Backup => f.write_str("backup"),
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
