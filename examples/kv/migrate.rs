//! Reads the entries and snapshots of the first version, commit 2aad4e2.
//!
//! ```text
//! entry      u8 kind: 1 put, 2 delete, 3 cas | u64 client | u64 number | key and values
//! snapshot   u64 applied | u64 count, then for each key: key, value
//!            u64 count, then for each client, oldest change first: u64 client, u64 number, u64 at,
//!                u8 outcome: 0 done, 1 differs (no such key), 2 differs, followed by the value
//! field      u32 length | bytes
//! ```
//!
//! Integers are little-endian. In that version, clients repeated their requests in the log, and the
//! state skipped the repeats. Old entries therefore need the last change of each client.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes};
use quorate::quorate_core::take_bytes;
use serde::{Deserialize, Serialize};

use super::state::{Operation, Outcome, Pairs, Values};

/// The clients of the first version.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(super) struct Clients {
    /// The number of applied changes.
    applied: u64,
    last: BTreeMap<u64, Change>,
    /// The clients in the order of their last changes, oldest first.
    order: BTreeMap<u64, u64>,
}

/// The last change of a client.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
struct Change {
    number: u64,
    outcome: Outcome,
    /// The key of the client in `order`.
    at: u64,
}

/// An entry of the first version: a change, and the request that it comes from.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct Stored {
    pub(super) client: u64,
    pub(super) number: u64,
    pub(super) operation: Operation,
}

/// Reads an entry.
pub(super) fn command(bytes: &[u8]) -> Option<Stored> {
    let input = &mut Bytes::copy_from_slice(bytes);
    let kind = input.try_get_u8().ok()?;
    let client = take_number(input)?;
    let number = take_number(input)?;
    let key = take_field(input)?;
    let operation = match kind {
        1 => Operation::Put { key, value: take_field(input)? },
        2 => Operation::Delete { key },
        3 => Operation::Cas { key, old: take_field(input)?, new: take_field(input)? },
        _ => return None,
    };
    input.is_empty().then_some(Stored { client, number, operation })
}

/// Reads a snapshot.
pub(super) fn state(bytes: &[u8]) -> Option<Pairs> {
    let input = &mut Bytes::copy_from_slice(bytes);
    let mut clients = Clients { applied: take_number(input)?, ..Clients::default() };
    let mut values = Values::default();
    for _ in 0..take_number(input)? {
        values.insert(take_field(input)?, take_field(input)?);
    }
    for _ in 0..take_number(input)? {
        let client = take_number(input)?;
        let number = take_number(input)?;
        let at = take_number(input)?;
        let outcome = match input.try_get_u8().ok()? {
            0 => Outcome::Done,
            1 => Outcome::Missing,
            2 => Outcome::Differs(take_field(input)?),
            _ => return None,
        };
        clients.last.insert(client, Change { number, outcome, at });
        clients.order.insert(at, client);
    }
    input.is_empty().then_some(Pairs { values, clients: Some(clients), delivered: 0 })
}

impl Pairs {
    /// Applies an old entry, unless it was applied before or is older than the last change of its
    /// client. Returns the outcome of the last change.
    pub(super) fn change_once(&mut self, stored: Stored) -> Outcome {
        let Stored { client, number, operation } = stored;
        let mut clients = self.clients.take().unwrap_or_default();
        clients.applied += 1;
        let last = clients.last.get(&client).filter(|last| number <= last.number);
        let outcome = match last {
            Some(last) => last.outcome.clone(),
            None => {
                let outcome = self.change(operation);
                clients.store(client, number, outcome.clone());
                outcome
            }
        };
        self.clients = Some(clients);
        outcome
    }
}

impl Clients {
    fn store(&mut self, client: u64, number: u64, outcome: Outcome) {
        let at = self.applied;
        if let Some(before) = self.last.insert(client, Change { number, outcome, at }) {
            self.order.remove(&before.at);
        }
        self.order.insert(at, client);
        if CLIENTS_MAX < self.last.len()
            && let Some((_, oldest)) = self.order.pop_first()
        {
            self.last.remove(&oldest);
        }
    }
}

fn take_number(input: &mut Bytes) -> Option<u64> {
    input.try_get_u64_le().ok()
}

fn take_field(input: &mut Bytes) -> Option<Bytes> {
    let needed = input.try_get_u32_le().ok()? as usize;
    take_bytes(input, needed).ok()
}

/// The number of clients that the first version remembered.
const CLIENTS_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use quorate::StateMachine as _;

    use super::super::state::Command;
    use super::*;

    fn put(client: u64, number: u64, value: &'static str) -> Command {
        let operation = Operation::Put { key: "k".into(), value: value.into() };
        Command::Old(Stored { client, number, operation })
    }

    #[test]
    fn each_kind_of_entry_is_read() {
        let key = || Bytes::from("k");
        let head = [&7_u64.to_le_bytes()[..], &8_u64.to_le_bytes(), b"\x01\0\0\0k"].concat();
        let cases: [(u8, &[u8], Operation); 3] = [
            (1, b"\x01\0\0\0v", Operation::Put { key: key(), value: "v".into() }),
            (2, b"", Operation::Delete { key: key() }),
            (
                3,
                b"\x01\0\0\0a\x01\0\0\0b",
                Operation::Cas { key: key(), old: "a".into(), new: "b".into() },
            ),
        ];
        for (kind, values, operation) in cases {
            let entry = [&[kind], &head[..], values].concat();
            assert_eq!(command(&entry), Some(Stored { client: 7, number: 8, operation }));
        }
    }

    #[test]
    fn a_repeated_old_change_is_skipped() {
        let mut state = Pairs::default();
        for (command, value) in [
            (put(1, 1, "a"), "a"),
            (put(2, 1, "b"), "b"),
            (put(1, 1, "a"), "b"),
            (put(1, 2, "c"), "c"),
            (put(1, 1, "a"), "c"),
        ] {
            state.apply(command);
            assert_eq!(state.values[&b"k"[..]], value);
        }
    }

    #[test]
    fn the_client_with_the_oldest_change_is_forgotten() {
        let mut state = Pairs::default();
        for client in 0..=CLIENTS_MAX as u64 {
            state.apply(put(client, 1, "a"));
            state.apply(put(0, client + 1, "a"));
        }
        let clients = state.clients.expect("there was no new change");
        assert_eq!((clients.last.len(), clients.order.len()), (CLIENTS_MAX, CLIENTS_MAX));
        assert!(clients.last.contains_key(&0) && !clients.last.contains_key(&1));
    }

    #[test]
    fn damaged_bytes_are_refused() {
        let mut snapshot = [5_u64, 1].map(u64::to_le_bytes).concat();
        snapshot.extend([1, 0, 0, 0, b'k', 1, 0, 0, 0, b'v']);
        snapshot.extend([1_u64, 7, 1, 5].map(u64::to_le_bytes).concat());
        snapshot.push(0);
        let whole = state(&snapshot).expect("it is whole");
        assert_eq!(whole.values[&b"k"[..]], "v");
        for end in 0..snapshot.len() {
            assert!(state(&snapshot[..end]).is_none(), "cut at {end}");
        }
        snapshot.push(0);
        assert!(state(&snapshot).is_none());
        assert!(command(&[9; 40]).is_none() && command(&[]).is_none());
    }
}
