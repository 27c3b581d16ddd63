//! Applies committed entries.

use bytes::Bytes;
use quorate::internal::{KeyError, encode_request, encode_result};
use quorate::{Data, Machine, StopError};
use quorate_consensus::{Entry, Payload};

use super::{Report, State, keys, spans};
use crate::command::{Command, SPAN_PREFIX, Write};
use crate::form::Form as _;
use crate::request::Outcome;

impl<S: Machine> State<S> {
    pub(super) fn apply(
        &mut self,
        number: u32,
        entry: Entry,
        is_leader: bool,
    ) -> Result<(), StopError> {
        let index = entry.index;
        // A copy may be ahead of the log.
        let Some(meta) = self.metas.get_mut(&number).filter(|meta| meta.applied.index < index)
        else {
            return Ok(());
        };
        assert!(
            meta.applied.index.next() == index,
            "replica {number} lacks entries before {index}"
        );
        meta.applied = entry.id();
        self.range = meta.descriptor.id;
        self.index = index;
        self.changed.insert(number);
        match entry.payload {
            Payload::Membership(members) => meta.descriptor.set_members(&members),
            Payload::Data(data) => {
                let command = Command::from_bytes(data)
                    .map_err(|error| StopError::Unreadable { index, reason: error.to_string() })?;
                match command {
                    Command::Writes { time, writes } => {
                        return self.write(number, time, writes, is_leader);
                    }
                    Command::Edits { edits } => self.edit_catalog(&edits),
                    Command::Split { epoch, .. } | Command::SplitDone { epoch }
                        if epoch != meta.descriptor.epoch => {}
                    Command::Split { key, child, .. } => self.split(number, &key, child)?,
                    Command::SplitDone { .. } => {
                        meta.split = None;
                        meta.descriptor.epoch += 1;
                    }
                }
            }
            _ => {}
        }
        self.reports.extend(self.metas.get(&number).cloned().map(Report::Changed));
        Ok(())
    }

    fn write(
        &mut self,
        number: u32,
        time: u64,
        writes: Vec<Write>,
        is_leader: bool,
    ) -> Result<(), StopError> {
        self.load_table(number)?;
        let Some((meta, table)) = self.metas.get_mut(&number).zip(self.tables.get_mut(&number))
        else {
            return Ok(());
        };
        let memory = self.setup.limits.memory_millis;
        // The entries alone decide when senders are forgotten, so all replicas do the same.
        let is_new_period = meta.time / memory < time / memory;
        meta.time = meta.time.max(time);
        let written_before = self.store.written_bytes();
        for Write { requester, ticket, key, command } in writes {
            // A split may be earlier in the log.
            let outcome = if meta.descriptor.contains(&key) {
                let time = meta.time;
                let apply = || {
                    if let Some(rest) = command.strip_prefix(SPAN_PREFIX) {
                        return spans::apply(&mut self.store, meta, &key, command.slice_ref(rest));
                    }
                    self.store.set_horizon(meta.horizon);
                    let scope = keys::scope(meta.space, &key);
                    self.store.scoped(scope, |data| apply_command::<S>(data, &command))
                };
                let result = table
                    .apply_once(ticket, time, apply)
                    .map_err(|reason| StopError::Unreadable { index: self.index, reason })?;
                result.map_or(Outcome::Unknown, |result| Outcome::Done { result })
            } else {
                Outcome::Again
            };
            if is_leader || requester.node == self.setup.node {
                self.reports.push(Report::Outcome(requester, outcome));
            }
        }
        meta.bytes = meta.bytes.saturating_add(self.store.written_bytes() - written_before);
        if is_new_period {
            table.forget_idle(time.saturating_sub(memory));
        }
        Ok(())
    }
}

/// Returns the encoded result, or `None` if the answer cannot be stored. Fails if this program
/// cannot read the command or the state.
fn apply_command<S: Machine>(data: &mut Data, command: &[u8]) -> Result<Option<Bytes>, String> {
    let command = quorate_codec::node::decode_command(command, S::migrated)
        .map_err(|error| error.to_string())?;
    match S::apply_to_key(data, command) {
        Ok(answer) => Ok(encode_request(&answer).ok().map(|answer| encode_result(&Ok(answer)))),
        Err(KeyError::Refused(error)) => Ok(Some(encode_result(&Err(error)))),
        Err(KeyError::Unreadable(reason)) => Err(reason),
    }
}
