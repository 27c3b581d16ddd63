//! Applies committed entries.

use bytes::Bytes;
use quorate::internal::{Buffered, KeyError, encode_request, encode_result};
use quorate::{ClientError, Machine, StopError};
use quorate_consensus::{Entry, Payload};
use quorate_core::Wire;

use super::{ReplicaMeta, Report, State, keys, spans};
use crate::command::{Command, SPAN_PREFIX, Write};
use crate::halt::{Cause, Consent, Halt, Position, ReplicaWrite, unreadable_state};
use crate::request::{Outcome, Requester};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Applied {
    Wholly,
    /// The replica has halted or must wait, so the entry has to be passed again.
    NotYet,
}

/// Why this binary cannot apply a write. Another binary may be able to.
#[derive(Debug, PartialEq)]
pub(super) struct Failure {
    pub(super) cause: Cause,
    pub(super) message: String,
}

impl<S: Machine> State<S> {
    pub(super) fn apply(&mut self, number: u32, entry: &Entry) -> Result<Applied, StopError> {
        let index = entry.index;
        let Some(meta) = self.metas.get(&number) else { return Ok(Applied::Wholly) };
        if index <= meta.applied.index {
            // A copy has covered it.
            return Ok(Applied::Wholly);
        }
        assert!(
            meta.applied.index.next() == index,
            "replica {number} lacks entries before {index}"
        );

        let is_retry = self.may_retry.remove(&number);
        if meta.halt.is_some() && !is_retry {
            return Ok(Applied::NotYet);
        }
        self.range = meta.descriptor.id;
        self.index = index;

        let Payload::Data(data) = &entry.payload else {
            let meta = self.advance(number, entry);
            if let Payload::Membership(members) = &entry.payload {
                meta.descriptor.set_members(members);
            }
            self.report_change(number);
            return Ok(Applied::Wholly);
        };

        // Only a newer version of this crate writes an entry that this one cannot read.
        let command = Command::from_bytes(data.clone())
            .map_err(|error| StopError::Unreadable { index, reason: error.to_string() })?;
        match command {
            Command::Writes { time, writes } => self.apply_writes(number, entry, time, writes),
            change => {
                let is_prepared = match &change {
                    Command::Absorb { piece, .. } => self.prepare_space(number, piece),
                    _ => true,
                };
                if !is_prepared {
                    if self.is_frozen_for_recovery() {
                        self.relocate(number);
                    }
                    return Ok(Applied::NotYet);
                }

                self.apply_change(number, entry, change)?;
                self.report_change(number);
                Ok(Applied::Wholly)
            }
        }
    }

    /// Applies a command that runs no code of the user.
    fn apply_change(
        &mut self,
        number: u32,
        entry: &Entry,
        command: Command,
    ) -> Result<(), StopError> {
        let meta = self.advance(number, entry);
        match command {
            // Stale: the range has changed since this was proposed.
            Command::Split { epoch, .. }
            | Command::SplitDone { epoch }
            | Command::Freeze { epoch, .. }
                if epoch != meta.descriptor.epoch => {}
            Command::Split { key, child, .. } => self.split(number, &key, child)?,
            Command::SplitDone { .. } => {
                meta.split = None;
                meta.descriptor.epoch += 1;
            }
            Command::Freeze { target, .. } => self.freeze(number, target),
            Command::Absorb { requester, piece } => {
                let outcome = self.absorb(number, *piece)?;
                self.answer(requester, outcome);
            }
            Command::Check { skip_count } => self.begin_check(number, skip_count),
            Command::Edits { edits } => self.edit_catalog(&edits),
            Command::Writes { .. } => unreachable!("`apply` passes writes to `apply_writes`"),
        }
        Ok(())
    }

    fn apply_writes(
        &mut self,
        number: u32,
        entry: &Entry,
        time: u64,
        writes: Vec<Write>,
    ) -> Result<Applied, StopError> {
        self.load_table(number)?;
        let meta = &self.metas[&number];
        let first = meta.next_write();
        let former_time = meta.time;

        // A replica that resumes has applied the writes before its halt.
        for (position, write) in (0..).zip(writes).skip(first.write as usize) {
            let at = Position { index: entry.index, write: position };
            match self.apply_write(ReplicaWrite { number, at }, &write, former_time.max(time)) {
                Ok(outcome) => self.answer(write.requester, outcome),
                Err(Failure { cause, message }) => {
                    let mut halt = Halt::new(at, &write.key, cause, &message);
                    let former = self.metas[&number].halt.as_ref();
                    halt.is_unanswered = former.is_some_and(|it| it.at == at && it.is_unanswered);
                    if cause == Cause::UnreadableState {
                        self.reports.push(Report::UnreadableState);
                    }
                    if cause == Cause::Hang {
                        halt.consent = Some(Consent::Operator);
                    }
                    self.reports.push(Report::Failed { number, time });
                    self.set_halt(number, Some(halt));
                    return Ok(Applied::NotYet);
                }
            }
        }

        let meta = self.advance(number, entry);
        meta.time = former_time.max(time);
        if meta.halt.is_some() {
            self.set_halt(number, None);
        }

        // The entries alone decide when senders are forgotten, so all replicas do the same.
        let memory = self.setup.limits.memory_millis;
        if time / memory > former_time / memory {
            self.load_table(number)?.forget_idle(time.saturating_sub(memory));
        }
        Ok(Applied::Wholly)
    }

    /// A failure leaves the data unchanged.
    fn apply_write(
        &mut self,
        id: ReplicaWrite,
        write: &Write,
        time: u64,
    ) -> Result<Outcome, Failure> {
        let meta = self.metas.get_mut(&id.number).expect("`apply` has found the replica");
        let table = self.tables.get_mut(&id.number).expect("`apply_writes` has loaded the table");
        if !meta.serves(&write.key) {
            // A split or a freeze is earlier in the log.
            return Ok(Outcome::Again);
        }
        let written_before = self.store.written_bytes();
        let changes_before = self.store.change_count();

        let result = table.apply_once(write.ticket, time, || {
            // The table remembers a skipped write, so that its repeats are left out too.
            if let Some(skip) = meta.skips.last()
                && skip.at == id.at
            {
                return Ok(match &meta.halt {
                    Some(halt) if skip.is_refusal => {
                        let reason = unreadable_state(&halt.message);
                        Some(encode_result(&Err(ClientError::Refused { reason })))
                    }
                    _ => None,
                });
            }
            if self.setup.write_to_skip == Some(id) {
                return Err(Failure { cause: Cause::Hang, message: String::new() });
            }

            *self.running_write.lock() = Some((id, write.key.clone()));
            let on_panic = |message| Failure { cause: Cause::Panic, message };
            let apply = |store: &mut Buffered| {
                #[cfg(feature = "transactions")]
                {
                    let rows = super::rows::StoredRows { store, meta, layout: self.setup.layout };
                    if let Some(result) =
                        self.leader_memory.intercept(rows, &write.key, &write.command)?
                    {
                        return Ok(Some(result));
                    }
                }
                run::<S>(store, meta, write)
            };
            let result = self.store.atomically(apply, on_panic);
            *self.running_write.lock() = None;
            result
        })?;

        let written = self.store.written_bytes() - written_before;
        meta.bytes = meta.bytes.saturating_add(written);
        self.sizes.note_write(id.number, written, self.store.change_count() - changes_before);
        Ok(result.map_or(Outcome::Unknown, |result| Outcome::Done { result }))
    }

    /// Records that the replica has applied `entry`.
    fn advance(&mut self, number: u32, entry: &Entry) -> &mut ReplicaMeta {
        self.changed.insert(number);
        let meta = self.metas.get_mut(&number).expect("`apply` has found the replica");
        meta.applied = entry.id();
        meta
    }

    /// A leader answers all requesters, and a follower those of its own node.
    fn answer(&mut self, requester: Requester, outcome: Outcome) {
        if self.is_leader || requester.node == self.setup.node {
            self.reports.push(Report::Outcome(requester, outcome));
        }
    }
}

/// Runs the command of `write`. Returns the encoded result, or `None` if it cannot be stored.
fn run<S: Machine>(
    store: &mut Buffered,
    meta: &mut ReplicaMeta,
    write: &Write,
) -> Result<Option<Bytes>, Failure> {
    let Write { requester, key, command, .. } = write;
    let unreadable = |message| Failure { cause: Cause::UnreadableCommand, message };
    if let Some(rest) = command.strip_prefix(SPAN_PREFIX) {
        return spans::apply(store, meta, key, command.slice_ref(rest)).map_err(unreadable);
    }

    let command = quorate_codec::node::decode_command(command, S::migrated)
        .map_err(|error| unreadable(error.to_string()))?;
    store.set_horizon(meta.horizon);
    store.keep_somes(requester.id & Requester::KEEPS_SOMES != 0);

    match store.scoped(keys::scope(meta.space, key), |data| S::apply_to_key(data, command)) {
        Ok(answer) => Ok(encode_request(&answer).ok().map(|answer| encode_result(&Ok(answer)))),
        Err(KeyError::Refused(error)) => Ok(Some(encode_result(&Err(error)))),
        Err(KeyError::Unreadable(message)) => {
            Err(Failure { cause: Cause::UnreadableState, message })
        }
    }
}
