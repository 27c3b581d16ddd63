//! Processes that take a log from each other, without an election, and read and collect it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use quorate_core::{Instant, NodeId, Reply, RequestId};
use quorate_object_store::internal::{
    AtEnd, Change, Client, Collector, Cursor, Head, Keys, Takeover, Writer,
};
use quorate_object_store::{Bytes, Config, Error, Generation};
use quorate_sim::{Law, Node};

use super::world::{Context, Process, Processes};

#[derive(Default)]
pub(super) struct User {
    takeover: Option<Client<Takeover>>,
    writer: Option<Client<Writer>>,
    collector: Option<Client<Collector>>,
    cursor: Option<Client<Cursor>>,
    opened: Option<Head>,
    last_acknowledged: u64,
    /// The mark that each open truncation asks for.
    truncations: BTreeMap<RequestId, u64>,
    is_reading: bool,
    open_at: Instant,
    write_at: Instant,
    read_at: Instant,
}

#[derive(Clone, Debug)]
pub(super) enum Report {
    Opening(Generation),
    Opened,
    Appending(u64),
    Appended { value: u64, outcome: Result<u64, Error> },
    Truncating(u64),
    Collected,
    NewReader,
    Reading,
    Read { index: u64, value: u64 },
    End,
    Failed(Error),
}

impl User {
    fn open(&mut self, context: &mut Context<Report>) {
        let is_closed = self.writer.is_none() && self.takeover.is_none();
        if context.is_due(&mut self.open_at, 4000) && is_closed {
            let is_former_leader = context.random.below(4) == 0;
            let token = Generation(if is_former_leader { 1 } else { 2 });
            let writer = context.random.next_u64();
            let takeover = Takeover::new(keys(), token, writer, context.now + TIMEOUT);
            self.takeover = context.start(takeover, TIMEOUT);
            context.report(Report::Opening(token));
        }

        let Some(outcome) = context.run(&mut self.takeover).pop() else { return };
        self.takeover = None;
        let head = match outcome {
            Ok(head) => head,
            Err(error) => return context.report(Report::Failed(error)),
        };

        let mut config = Config::default();
        config.timeout = TIMEOUT;
        config.segment_bytes = 1 << context.random.below(8);
        config.max_batch_bytes = 1 << context.random.below(12);
        config.max_queued_bytes = 256 << context.random.below(6);
        self.opened = Some(head.clone());
        self.writer = context.start(Writer::new(context.now, keys(), config, head), TIMEOUT);
        context.report(Report::Opened);
    }

    fn write(&mut self, context: &mut Context<Report>) {
        if let Some(writer) = &mut self.writer
            && context.is_due(&mut self.write_at, 40)
        {
            let id = RequestId(context.random.next_u64());
            let change = if context.random.below(15) == 0 {
                let mark = (self.last_acknowledged + 1).saturating_sub(context.random.below(30));
                self.truncations.insert(id, mark);
                context.report(Report::Truncating(mark));
                Change::TruncatePrefix(mark)
            } else {
                context.report(Report::Appending(id.0));
                Change::Append(vec![Bytes::copy_from_slice(&id.0.to_le_bytes())])
            };
            writer.command(context.now, |writer, link| writer.submit(link, id, change));
        }

        for Reply { request, outcome } in context.run(&mut self.writer) {
            match outcome {
                Ok(index) => self.last_acknowledged = index,
                Err(Error::Fenced) => self.writer = None,
                Err(_) => {}
            }
            match (self.truncations.remove(&request), outcome) {
                (None, outcome) => context.report(Report::Appended { value: request.0, outcome }),
                (Some(_), Err(error)) => context.report(Report::Failed(error)),
                (Some(mark), Ok(_)) => {
                    let collector = Collector::new(keys(), self.opened.as_ref().unwrap(), mark);
                    self.collector = context.start(collector, TIMEOUT);
                }
            }
        }
    }

    fn read(&mut self, context: &mut Context<Report>) {
        // Some reads replace one that waits, as after a dropped future.
        let is_due = context.is_due(&mut self.read_at, 150);
        if is_due && (!self.is_reading || context.random.below(10) == 0) {
            if self.cursor.is_none() || context.random.below(20) == 0 {
                self.cursor = context.start(Cursor::new(keys(), TIMEOUT / 20, None), TIMEOUT);
                context.report(Report::NewReader);
            }
            let at_end = if context.random.below(2) == 0 { AtEnd::Wait } else { AtEnd::Return };
            self.cursor.as_mut().unwrap().command(context.now, |it, _| it.read(at_end));
            self.is_reading = true;
            context.report(Report::Reading);
        }

        for outcome in context.run(&mut self.cursor) {
            assert!(std::mem::take(&mut self.is_reading), "an outcome without a read");
            match outcome {
                Ok(Some(records)) => {
                    // A reader that always pauses would never catch up with small segments.
                    if context.random.below(8) != 0 {
                        self.read_at = context.now;
                    }
                    for entry in records {
                        let value = u64::from_le_bytes(entry.data[..].try_into().unwrap());
                        context.report(Report::Read { index: entry.index, value });
                        if self.writer.is_some() && entry.index == self.last_acknowledged {
                            context.note_progress();
                        }
                    }
                }
                Ok(None) => context.report(Report::End),
                Err(error) => {
                    self.cursor.take_if(|_| matches!(error, Error::Truncated { .. }));
                    context.report(Report::Failed(error));
                }
            }
        }
    }
}

impl Process for User {
    type Report = Report;

    fn run(&mut self, context: &mut Context<Report>) {
        self.open(context);
        self.write(context);
        self.read(context);
        for outcome in context.run(&mut self.collector) {
            context.report(outcome.map_or_else(Report::Failed, |()| Report::Collected));
        }
    }
}

/// Writers and readers agree on one record for each index, and on one index for each record.
#[derive(Clone, Default)]
pub(super) struct OneHistory {
    values: BTreeMap<u64, u64>,
    indexes: BTreeMap<u64, u64>,
    /// The values that had a definite error, or went to a writer after its successor had opened.
    forbidden: BTreeSet<u64>,
    max_mark: u64,
    /// Writers are numbered in the order in which they have opened the log.
    last_writer: u64,
    last_fenced_writer: u64,
    max_token: Generation,
    views: BTreeMap<NodeId, View>,
    seen: BTreeSet<&'static str>,
}

#[derive(Clone, Default)]
struct View {
    writer: u64,
    /// The last writer when this process began to open the log.
    predecessor: u64,
    token: Generation,
    /// Whether a greater token had opened the log when this process began to.
    is_outdated: bool,
    last_read: Option<u64>,
    /// The last committed index when the open read began.
    must_reach: u64,
}

impl OneHistory {
    fn note_record(&mut self, index: u64, value: u64) -> Result<(), String> {
        if *self.values.entry(index).or_insert(value) != value {
            return Err(format!("index {index} has two records"));
        }
        if *self.indexes.entry(value).or_insert(index) != index {
            return Err(format!("the record at {index} is doubled"));
        }
        if self.forbidden.contains(&value) {
            return Err(format!("the record at {index} was refused or fenced"));
        }
        Ok(())
    }

    fn note_error(&mut self, error: &Error) -> Result<(), String> {
        let situation = match error {
            Error::Fenced => "fenced",
            Error::Unknown { .. } => "unknown",
            Error::Truncated { first } if *first <= self.max_mark => "truncated",
            Error::Unavailable { .. } | Error::Full | Error::NoLog => return Ok(()),
            _ => return Err(format!("an undamaged log has failed: {error}")),
        };
        self.seen.insert(situation);
        Ok(())
    }
}

impl Law<Processes<User>> for OneHistory {
    fn name(&self) -> &'static str {
        "one history"
    }

    fn delivered(&mut self, node: &Node<Processes<User>>, report: &Report) -> Result<(), String> {
        let view = self.views.entry(node.id).or_default();
        match report.clone() {
            Report::Opening(token) => {
                view.predecessor = self.last_writer;
                view.token = token;
                view.is_outdated = token < self.max_token;
            }
            Report::Opened if view.is_outdated => {
                return Err("a former leader has opened the log".to_owned());
            }
            Report::Opened => {
                self.max_token = self.max_token.max(view.token);
                self.last_writer += 1;
                view.writer = self.last_writer;
                self.last_fenced_writer = self.last_fenced_writer.max(view.predecessor);
            }

            Report::Appending(value) => {
                if view.writer <= self.last_fenced_writer {
                    self.forbidden.insert(value);
                }
            }
            Report::Appended { value, outcome: Ok(index) } => self.note_record(index, value)?,
            Report::Appended { value, outcome: Err(error) } => {
                self.note_error(&error)?;
                if !matches!(error, Error::Unknown { .. }) {
                    self.forbidden.insert(value);
                }
                if let Some(&index) = self.indexes.get(&value) {
                    self.note_record(index, value)?;
                }
            }
            Report::Truncating(mark) => self.max_mark = self.max_mark.max(mark),
            Report::Collected => self.seen.extend(["collected"]),

            Report::NewReader => view.last_read = None,
            Report::Reading => view.must_reach = self.values.keys().last().copied().unwrap_or(0),
            Report::Read { index, value } => {
                let last = view.last_read.replace(index);
                let may_be_first = index <= self.max_mark.max(1);
                if !last.map_or(may_be_first, |last| index == last + 1) {
                    return Err(format!("a reader jumps from {last:?} to {index}"));
                }
                self.note_record(index, value)?;
            }
            Report::End => {
                self.seen.insert("end");
                let reached = view.last_read.unwrap_or_else(|| self.max_mark.saturating_sub(1));
                if reached < view.must_reach {
                    return Err(format!("a reader ends at {reached}, before {}", view.must_reach));
                }
            }
            Report::Failed(error) => self.note_error(&error)?,
        }
        Ok(())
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

fn keys() -> Keys {
    Keys::new("orders").unwrap()
}

const TIMEOUT: Duration = Duration::from_secs(2);
