//! Lightweight transactions and SERIAL reads, on one Paxos register for each bucket of a table.
//!
//! 1. Prepare. If the register has an unfinished update, accept it again, and write it.
//! 2. Read the rows from a quorum, and decide.
//! 3. Accept the own update, or none. Success proves that no other transaction came between, and
//!    that no update which a minority accepted earlier can still take effect (CASSANDRA-12126).
//! 4. Write the update to a quorum, and take it out of the register.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_replication::Copies;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::Node;
use crate::call::{Miss, Outcome};
use crate::clock::{next_timestamp, wall_seconds};
use crate::error::Error;
use crate::key::PartitionKey;
use crate::mutation::Update;
use crate::operation::{Answer, Slice, Transaction, Verdict};
use crate::packed::{pack, unpack};
use crate::replica::Turn;
use crate::uuid::random;

/// The work of step 2.
pub(super) enum Step<'a> {
    Transact(&'a Transaction),
    Read(&'a Slice),
    /// Only finishes or rules out earlier transactions.
    Settle,
}

/// The value of a register, in MessagePack.
#[derive(Default, Deserialize, Serialize)]
struct Register {
    /// The time of the last update, in microseconds since 1970. It never decreases.
    time: i64,
    unfinished: Option<Update>,
}

struct Decision {
    register: Register,
    answer: Answer,
}

impl Node {
    pub(super) async fn run_serially(
        &self,
        key: &PartitionKey,
        step: Step<'_>,
        copies: Copies,
    ) -> Outcome {
        let deadline = Instant::now() + self.options.request_timeout;
        let mut turn = self.replica.take_turn(key.register()).await?;
        let mut pause = FIRST_PAUSE;
        loop {
            let miss = match self.decide(&mut turn, key, &step).await {
                Ok(Decision { register, answer }) => match turn.accept(pack(&register)).await {
                    Ok(()) => return self.finish(turn, register, copies).await.map(|()| answer),
                    // Another node may finish the update, so a second attempt could repeat it.
                    Err(miss @ Miss::TimedOut { .. }) if register.unfinished.is_some() => {
                        return Err(miss);
                    }
                    Err(miss) => miss,
                },
                Err(miss) => miss,
            };
            if !matches!(miss, Miss::Busy | Miss::TimedOut { .. }) || Instant::now() >= deadline {
                return Err(miss);
            }

            // A random pause lets one of two competing nodes finish.
            sleep(pause * u32::from(random().to_le_bytes()[0]) / 256).await;
            pause = (pause * 2).min(self.options.request_timeout / 8);
        }
    }

    async fn decide(
        &self,
        turn: &mut Turn<'_>,
        key: &PartitionKey,
        step: &Step<'_>,
    ) -> Outcome<Decision> {
        let mut register = Register::default();
        if let Some(value) = turn.prepare().await? {
            let unreadable = || Error::Server("a Paxos register cannot be read".to_owned());
            register = unpack(&value).ok_or_else(unreadable)?;
            if let Some(update) = register.unfinished.take() {
                turn.accept(value).await?;
                self.commit_chosen(update, Copies::Quorum).await?;
            }
        }

        let answer = match step {
            Step::Transact(transaction) => {
                Answer::Verdict(self.evaluate(key, transaction, &mut register).await?)
            }
            Step::Read(slice) => {
                // Cells must expire by the same clock as for conditions.
                let slice = Slice { now: wall_seconds(), ..Slice::clone(slice) };
                let layout = self.layout();
                Answer::Rows(self.replica.read(&slice, Copies::Quorum, layout.current()).await?)
            }
            Step::Settle => Answer::Done,
        };
        Ok(Decision { register, answer })
    }

    /// Puts the update into `register` if the conditions hold.
    async fn evaluate(
        &self,
        key: &PartitionKey,
        transaction: &Transaction,
        register: &mut Register,
    ) -> Outcome<Verdict> {
        let Transaction { conditions, update, edits } = transaction;
        let named: BTreeSet<Bytes> = conditions.rows().into_iter().collect();
        let mut touched = named.clone();
        touched.extend(update.cells.row_keys().chain(edits.iter().map(|edit| edit.row.clone())));

        let present = self.replica.fetch(key, &touched, Copies::Quorum).await?;
        let last = touched.iter().filter_map(|row| present.last_timestamp(row)).max();
        let now = wall_seconds();
        let mut rows: Vec<_> = present.into_rows(now).collect();
        let is_applied = conditions.hold(&rows)?;

        if is_applied {
            let deleted: Vec<_> = update.cells.deleted_ranges().collect();
            let last = last.max(self.replica.last_timestamp(key, &deleted).await?);
            register.time = next_timestamp().max(register.time.saturating_add(TIMESTAMP_STEP));
            // A plain write from a clock that is ahead must not hide the update.
            let timestamp = register.time.max(last.unwrap_or(0).saturating_add(TIMESTAMP_STEP));
            let mut update = update.clone();
            update.complete(edits, &rows, register.time, now)?;
            update.cells = update.cells.shifted(timestamp);
            self.replica.admit(update.clone()).await?;
            register.unfinished = Some(update);
        }

        rows.retain(|row| named.contains(&row.key));
        Ok(Verdict { is_applied, rows })
    }

    async fn finish(
        &self,
        mut turn: Turn<'_>,
        mut register: Register,
        copies: Copies,
    ) -> Outcome<()> {
        if let Some(update) = register.unfinished.take() {
            // The update is chosen, so no error may promise that nothing was written.
            let unknown = |miss: Miss| miss.or_graver(Miss::TimedOut { answered: 0 });
            self.commit_chosen(update, copies).await.map_err(unknown)?;

            // Clear the register, unless a queued transaction will. If clearing fails, the next
            // transaction repeats the write, which is harmless.
            if !turn.has_successor() {
                _ = turn.accept(pack(&register)).await;
            }
        }
        turn.hand_over(pack(&register));
        Ok(())
    }

    async fn commit_chosen(&self, update: Update, copies: Copies) -> Outcome<()> {
        let mut spread = self.spread(&update.key.prefix, copies);
        // The next transaction reads from a quorum.
        spread.copies = spread.at_least_quorum;
        self.replica.commit(update, spread).await
    }
}

/// An update uses two timestamps, because it deletes a collection just before it writes it.
const TIMESTAMP_STEP: i64 = 2;
const FIRST_PAUSE: Duration = Duration::from_millis(16);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::Partition;
    use crate::schema::TableId;

    #[test]
    fn a_register_keeps_its_bytes() {
        let key = PartitionKey::new(TableId(7), "k".into());
        let unfinished = Some(Update { key, cells: Partition::default() });
        let stored = b"\x92\x05\x92\x92\x07\xC4\x01k\xC4\x03\x01\0\0";
        assert_eq!(pack(&Register { time: 5, unfinished }), stored[..]);
    }
}
