//! One node of the simulated cluster: its core, its disk and its application.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fmt::Write as _;

use bytes::Bytes;
use quorate_consensus::raft::{
    Answer, Config, Delivery, Message, Output, Query, Raft, ReadError, ReadId, Record, Recovered,
    SnapshotMeta, StoredLog,
};
use quorate_consensus::{
    Entry, Index, Instant, Membership, NodeId, Payload, Protocol as _, WriteId,
};
use quorate_core::FetchId;

/// A message that a node has not received yet.
#[derive(Clone, Debug)]
pub(super) struct Mail {
    pub(super) from: NodeId,
    pub(super) message: Message,
    pub(super) is_held: bool,
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) config: Config,
    pub(super) founders: Membership,
    /// `None` after a crash.
    pub(super) raft: Option<Raft>,
    pub(super) clock: Instant,
    pub(super) inbox: VecDeque<Mail>,
    pub(super) disk: Disk,
    /// The state of the application: the data of all applied entries.
    applied: Vec<String>,
    pub(super) reads: BTreeMap<ReadId, Option<Result<Index, ReadError>>>,
    starts: u64,
}

/// The disk of a node. Only `durable` survives every crash.
#[derive(Debug, Default)]
pub(super) struct Disk {
    /// Whether writes become durable only by the command `persist`.
    pub(super) is_manual: bool,
    pub(super) durable: Vec<Record>,
    /// The number of records in `durable` that were written before the last start.
    from_earlier_runs: usize,
    /// The number of writes since the last start that were removed from `durable`.
    removed: u64,
    pub(super) pending: VecDeque<(WriteId, Record)>,
    pub(super) damaged: Option<Index>,
    fetches: VecDeque<(FetchId, Query)>,
    /// Whether the core gets the answers to its queries only by the command `answer`.
    pub(super) is_slow: bool,
    answers: Vec<(FetchId, Answer)>,
}

impl Node {
    pub(super) fn new(config: Config, founders: Membership, disk: Disk) -> Self {
        Self {
            config,
            founders,
            raft: None,
            clock: Instant::default(),
            inbox: VecDeque::new(),
            disk,
            applied: Vec::new(),
            reads: BTreeMap::new(),
            starts: 0,
        }
    }

    /// Starts the node from its durable records, with an empty application.
    pub(super) fn start(&mut self) -> Result<(), Box<dyn Error>> {
        self.applied.clear();
        self.reads.clear();
        self.starts += 1;
        let config = self.config.clone();
        let seed = self.config.id.0 + 100 * self.starts;
        let records = self.disk.durable.clone();
        self.disk.from_earlier_runs = records.len();
        self.disk.removed = 0;
        let raft = if records.is_empty() {
            Raft::new(config, self.founders.clone(), seed, self.clock)?
        } else {
            let recovered = Recovered { applied: Index::ZERO, damaged: self.disk.damaged.take() };
            Raft::restore(config, records, recovered, seed, self.clock)?
        };
        self.raft = Some(raft);
        Ok(())
    }

    pub(super) fn crash(&mut self, loses_pending: bool) {
        let pending = std::mem::take(&mut self.disk.pending);
        if !loses_pending {
            self.disk.durable.extend(pending.into_iter().map(|(_, record)| record));
        }
        self.disk.fetches.clear();
        self.disk.answers.clear();
        self.inbox.clear();
        self.raft = None;
    }

    /// Makes the next `count` writes durable.
    pub(super) fn persist(&mut self, count: usize) {
        let count = count.min(self.disk.pending.len());
        let mut last = None;
        for (write, record) in self.disk.pending.drain(..count) {
            self.disk.durable.push(record);
            last = Some(write);
        }
        if let (Some(write), Some(raft)) = (last, &mut self.raft) {
            raft.handle_persisted(self.clock, write);
        }
    }

    /// Sets whether the disk is full. While it is, writes wait.
    pub(super) fn set_full(&mut self, is_full: bool) -> Result<(), Box<dyn Error>> {
        self.disk.is_manual = is_full;
        let raft = self.raft.as_mut().ok_or("the node is down")?;
        raft.handle_storage_full(self.clock, is_full);
        Ok(())
    }

    /// Removes the records that no restart needs. Returns their number.
    pub(super) fn forget(&mut self) -> Result<usize, Box<dyn Error>> {
        let first = self.raft.as_ref().ok_or("the node is down")?.first_needed();
        let disk = &mut self.disk;
        let Some(removed) = first.0.checked_sub(1).filter(|removed| disk.removed < *removed) else {
            return Ok(0);
        };
        let count = disk.from_earlier_runs + usize::try_from(removed - disk.removed)?;
        disk.from_earlier_runs = 0;
        disk.removed = removed;
        Ok(disk.durable.drain(..count).count())
    }

    /// Carries out all outputs of the core, and returns the messages to send. Adds a line to `text`
    /// for each output; if `is_brief`, only for deliveries and events.
    pub(super) fn process(&mut self, text: &mut String, is_brief: bool) -> Vec<(NodeId, Message)> {
        let mut sent = Vec::new();
        loop {
            while let Some(output) = self.raft.as_mut().and_then(Raft::poll_output) {
                let is_important = matches!(output, Output::Deliver(_) | Output::Event(_));
                if is_important || !is_brief {
                    _ = writeln!(text, "{} {output}", self.config.id);
                }
                match output {
                    Output::Send { to, message } => sent.push((to, message)),
                    Output::Persist { write, record } => {
                        self.disk.pending.push_back((write, record));
                    }
                    Output::Fetch { fetch, query } => self.disk.fetches.push_back((fetch, query)),
                    Output::Deliver(delivery) => self.deliver(delivery),
                    Output::Event(_) => {}
                }
            }
            let is_writing = !self.disk.is_manual && !self.disk.pending.is_empty();
            if !is_writing && self.disk.fetches.is_empty() {
                return sent;
            }
            if is_writing {
                self.persist(usize::MAX);
            }
            let Disk { fetches, durable, answers, .. } = &mut self.disk;
            answers.extend(fetches.drain(..).map(|(fetch, query)| {
                let answer = StoredLog::answer_from(&*durable, &query);
                (fetch, answer)
            }));
            if !self.disk.is_slow {
                self.answer(None);
            }
        }
    }

    /// Passes the answers to the core: the one to the fetch `chosen`, or all.
    pub(super) fn answer(&mut self, chosen: Option<FetchId>) {
        let Some(raft) = &mut self.raft else { return };
        let is_chosen = |fetch: FetchId| chosen.is_none_or(|chosen| chosen == fetch);
        for (fetch, answer) in self.disk.answers.extract_if(.., |(fetch, _)| is_chosen(*fetch)) {
            raft.handle_fetched(self.clock, fetch, answer);
        }
    }

    fn deliver(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Committed(entries) => {
                let data = entries.iter().filter_map(|entry| match &entry.payload {
                    Payload::Data(data) => Some(String::from_utf8_lossy(data).into_owned()),
                    _ => None,
                });
                self.applied.extend(data);
            }
            Delivery::Snapshot { offset, data, .. } => {
                if offset == 0 {
                    self.applied.clear();
                }
                let lines = String::from_utf8_lossy(&data).into_owned();
                self.applied.extend(lines.lines().map(str::to_owned));
            }
            Delivery::Read { read, outcome } => _ = self.reads.insert(read, Some(outcome)),
            Delivery::Transferred { .. } => {}
        }
    }

    /// Writes a snapshot of the applied entries.
    pub(super) fn snapshot(&mut self) -> Result<SnapshotMeta, Box<dyn Error>> {
        let raft = self.raft.as_mut().ok_or("the node is down")?;
        let meta = raft.begin_snapshot(raft.status().last_delivered)?;
        for line in &self.applied {
            raft.write_snapshot(self.clock, Bytes::from(format!("{line}\n")), false)?;
        }
        raft.write_snapshot(self.clock, Bytes::new(), true)?;
        Ok(meta)
    }

    /// Returns the entries that are durable or being written.
    pub(super) fn log(&self) -> Vec<Entry> {
        let pending = self.disk.pending.iter().map(|(_, record)| record);
        let log = StoredLog::from_iter(self.disk.durable.iter().chain(pending));
        log.entries().cloned().collect()
    }
}
