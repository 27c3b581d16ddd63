//! Checks one register: the certain orders of its values, and the dependencies that follow from
//! them.

use super::anomaly::AnomalyKind;
use super::explain::{Maybe, Name};
use super::list_append::Access;
use super::register::{RegisterAccess, RegisterHistory};
use super::times::{Barriers, Moment, moments};
use super::verdict::Findings;
use super::{Status, WrittenTwice};
use crate::cycles::{Edges, Kinds};
use crate::history::Value;

/// All accesses to a register.
pub(super) struct RegisterKey<'a> {
    key: &'a Value,
    id: u32,
    accesses: &'a [Access<RegisterAccess>],
    statuses: &'a [Status],
    /// All writes, sorted by value.
    writes: Vec<Write>,
}

#[derive(Clone, Copy, Debug)]
struct Write {
    value: i64,
    transaction: u32,
    /// Whether this is the last write of its transaction to this register.
    is_last: bool,
    /// Whether a transaction read the value.
    is_seen: bool,
}

/// The accesses of one transaction to a register.
struct Run<'a> {
    transaction: u32,
    accesses: &'a [Access<RegisterAccess>],
    /// The value that it read before its first write. The inner `None` is an empty register.
    read: Option<Option<i64>>,
    /// Whether it wrote to the register.
    writes: bool,
}

impl<'a> RegisterKey<'a> {
    pub(super) fn new(
        key: &'a Value,
        id: u32,
        accesses: &'a [Access<RegisterAccess>],
        statuses: &'a [Status],
    ) -> Result<Self, WrittenTwice> {
        let mut writes: Vec<Write> = Vec::new();
        for access in accesses {
            let RegisterAccess::Write(value) = access.kind else { continue };
            let transaction = access.transaction;
            if let Some(before) = writes.last_mut()
                && before.transaction == transaction
            {
                before.is_last = false;
            }
            writes.push(Write { value, transaction, is_last: true, is_seen: false });
        }
        writes.sort_by_key(|write| write.value);
        if let Some(pair) = writes.windows(2).find(|pair| pair[0].value == pair[1].value) {
            return Err(WrittenTwice {
                key: key.clone(),
                value: pair[0].value,
                first: pair[0].transaction as usize,
                second: pair[1].transaction as usize,
            });
        }
        let mut register = Self { key, id, accesses, statuses, writes };
        for access in accesses {
            if let RegisterAccess::Read(Some(value)) = access.kind
                && let Some(place) = register.place(value)
            {
                register.writes[place].is_seen = true;
            }
        }
        Ok(register)
    }

    fn place(&self, value: i64) -> Option<usize> {
        self.writes.binary_search_by_key(&value, |write| write.value).ok()
    }

    /// Returns the transaction that wrote `value`, unless it failed.
    fn writer(&self, value: i64) -> Option<u32> {
        let transaction = self.writes[self.place(value)?].transaction;
        (self.statuses[transaction as usize] != Status::Fail).then_some(transaction)
    }

    fn runs(&self) -> impl Iterator<Item = Run<'a>> {
        self.accesses.chunk_by(|one, two| one.transaction == two.transaction).map(|accesses| Run {
            transaction: accesses[0].transaction,
            accesses,
            read: match accesses[0].kind {
                RegisterAccess::Read(value) => Some(value),
                RegisterAccess::Write(_) => None,
            },
            writes: accesses.iter().any(|access| matches!(access.kind, RegisterAccess::Write(_))),
        })
    }

    /// Notes anomalies of this register, and adds the dependencies that follow from it.
    pub(super) fn scan(&self, edges: &mut Edges, findings: &mut Findings) {
        // Values with the transactions that read them, and values with the transactions that read
        // and then overwrote them.
        let mut readers: Vec<(Option<i64>, u32)> = Vec::new();
        let mut updates: Vec<(Option<i64>, u32)> = Vec::new();
        for run in self.runs() {
            self.internal(&run, findings);
            for access in run.accesses {
                let RegisterAccess::Read(value) = access.kind else { break };
                self.check_read(value, run.transaction, findings);
                readers.push((value, run.transaction));
                if let Some(writer) = value.and_then(|value| self.writer(value)) {
                    edges.add(writer, run.transaction, Kinds::WR, self.id);
                }
            }
            if let (Some(value), true) = (run.read, run.writes) {
                updates.push((value, run.transaction));
            }
        }
        readers.sort_unstable();
        readers.dedup();
        updates.sort_unstable();
        for pair in updates.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
            let one = pair[0].1;
            let two = pair[1].1;
            findings.note(AnomalyKind::LostUpdate, &[one, two], || {
                let name = Name(self.key);
                let value = Maybe(pair[0].0);
                format!("T{one} and T{two} read {name} = {value}, and both overwrote it")
            });
        }
        self.add_edges(&readers, &updates, edges);
    }

    fn add_edges(
        &self,
        readers: &[(Option<i64>, u32)],
        updates: &[(Option<i64>, u32)],
        edges: &mut Edges,
    ) {
        let with = |list: &[(Option<i64>, u32)], value| -> Vec<u32> {
            let start = list.partition_point(|(of, _)| *of < value);
            let here = list[start..].iter().take_while(|(of, _)| *of == value);
            here.map(|(_, transaction)| *transaction).collect()
        };
        for group in updates.chunk_by(|one, two| one.0 == two.0) {
            let Some(value) = group[0].0 else { continue };
            let later = with(updates, Some(value));
            if let Some(writer) = self.writer(value) {
                edges.fan(&[writer], &later, Kinds::WW, self.id);
            }
            edges.fan(&with(readers, Some(value)), &later, Kinds::RW, self.id);
        }
        // The empty register comes before all values.
        let is_known = |write: &&Write| match self.statuses[write.transaction as usize] {
            Status::Ok => true,
            Status::Info => write.is_seen,
            Status::Fail => false,
        };
        let mut written: Vec<u32> =
            self.writes.iter().filter(is_known).map(|write| write.transaction).collect();
        written.sort_unstable();
        written.dedup();
        edges.fan(&with(readers, None), &written, Kinds::RW, self.id);
    }

    /// Notes a value that should not have been read.
    fn check_read(&self, value: Option<i64>, reader: u32, findings: &mut Findings) {
        let Some(value) = value else { return };
        let name = Name(self.key);
        let Some(write) = self.place(value).map(|place| self.writes[place]) else {
            findings.note(AnomalyKind::GarbageRead, &[reader], || {
                format!("T{reader} read {name} = {value}, which nobody wrote")
            });
            return;
        };
        let writer = write.transaction;
        if self.statuses[writer as usize] == Status::Fail {
            findings.note(AnomalyKind::G1a, &[reader, writer], || {
                format!("T{reader} read {name} = {value}, which T{writer} wrote and failed")
            });
        }
        if !write.is_last && writer != reader {
            findings.note(AnomalyKind::G1b, &[reader, writer], || {
                format!("T{reader} read {name} = {value}, which T{writer} then overwrote itself")
            });
        }
    }

    /// Notes reads that contradict other accesses of the same transaction.
    fn internal(&self, run: &Run<'_>, findings: &mut Findings) {
        let reader = run.transaction;
        let name = Name(self.key);
        let mut current: Option<Option<i64>> = None;
        for access in run.accesses {
            let found = match access.kind {
                RegisterAccess::Write(value) => {
                    current = Some(Some(value));
                    continue;
                }
                RegisterAccess::Read(found) => found,
            };
            let own = found.and_then(|value| self.place(value));
            let is_own = own.is_some_and(|place| self.writes[place].transaction == reader);
            if is_own && !wrote_before(run.accesses, access, found) {
                findings.note(AnomalyKind::FutureRead, &[reader], || {
                    format!("T{reader} read {name} = {}, and wrote it later", Maybe(found))
                });
            } else if current.is_some_and(|current| current != found) {
                findings.note(AnomalyKind::Internal, &[reader], || {
                    let current = Maybe(current.flatten());
                    format!("T{reader} had {name} = {current}, and read {}", Maybe(found))
                });
            }
            current = Some(found);
        }
    }

    /// Adds the order of values that follows if this register is linearizable: a transaction that
    /// ended before another one began wrote the earlier value.
    pub(super) fn add_times(&self, history: &RegisterHistory, edges: &mut Edges) {
        let writers = self.runs().filter(|run| run.writes).map(|run| run.transaction);
        let is_known = |index: &u32| self.statuses[*index as usize] == Status::Ok;
        let writers: Vec<u32> = writers.filter(is_known).collect();
        let mut barriers = Barriers::default();
        let mut after: Vec<(u32, Option<u32>)> = Vec::new();
        let mut returned = Vec::new();
        let mut calls = Vec::new();
        for moment in moments(history, writers.into_iter()) {
            match moment {
                Moment::Returned(index) => {
                    barriers.returned.push((index, self.id));
                    returned.push((index, calls.len()));
                }
                Moment::Called(index) => {
                    if let Some(barrier) = barriers.before_call(edges, Kinds::WW) {
                        edges.add(barrier, index, Kinds::REST, self.id);
                        for (writer, _) in returned.iter().skip(after.len()) {
                            after.push((*writer, Some(barrier)));
                        }
                    }
                    calls.push(index);
                }
            }
        }
        after.sort_unstable();
        returned.sort_unstable();
        let place_of = |writer: u32| {
            after.binary_search_by_key(&writer, |(writer, _)| *writer).ok().map(|it| after[it].1)
        };
        for run in self.runs() {
            let Some(writer) = run.read.flatten().and_then(|value| self.writer(value)) else {
                continue;
            };
            if !run.writes {
                if let Some(Some(barrier)) = place_of(writer) {
                    edges.add(run.transaction, barrier, Kinds::RW, self.id);
                }
                continue;
            }
            // The transaction is one of these writers itself. Edges to a barrier would lead back to
            // it.
            if let Ok(place) = returned.binary_search_by_key(&writer, |(writer, _)| *writer) {
                for later in calls.iter().skip(returned[place].1).take(WRITERS_MISSED) {
                    edges.add(run.transaction, *later, Kinds::RW, self.id);
                }
            }
        }
    }
}

/// Returns whether `value` was written before `access`.
fn wrote_before(
    accesses: &[Access<RegisterAccess>],
    access: &Access<RegisterAccess>,
    value: Option<i64>,
) -> bool {
    accesses
        .iter()
        .take_while(|it| !std::ptr::eq(*it, access))
        .any(|it| matches!(it.kind, RegisterAccess::Write(written) if Some(written) == value))
}

/// The number of later writers to which edges lead from a transaction that reads and writes.
const WRITERS_MISSED: usize = 8;
