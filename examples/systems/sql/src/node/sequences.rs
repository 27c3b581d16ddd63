//! The counters of `serial` columns.
//!
//! Numbers are drawn in a transaction of their own, so that inserts do not conflict over them. A
//! statement that fails or is repeated therefore leaves a gap. No node caches numbers, so they
//! ascend across all nodes.

use quorate_shards::transactions::{self, Attempts, Isolation};

use super::Node;
use crate::error::{Code, Error, Result};
use crate::sql::ColumnDefinition;
use crate::table::key;

impl Node {
    /// Returns the first of `count` consecutive numbers for the serial `column`.
    pub(crate) async fn draw(&self, column: &ColumnDefinition, count: usize) -> Result<i128> {
        let id = column.sequence.expect("only serial columns draw numbers");
        // The sessions of one node take turns, instead of conflicting.
        let _turn = self.sequence_turns[id as usize % self.sequence_turns.len()].lock().await;

        let mut attempts = self.transactions.attempts();
        let mut result = self.try_draw(id, column, count, &attempts).await;
        for _ in 0..REPEATS_MAX {
            if !result.as_ref().is_err_and(|error| error.code == Code::Conflict) {
                break;
            }
            attempts.wait().await;
            result = self.try_draw(id, column, count, &attempts).await;
        }
        attempts.end().await;
        result
    }

    async fn try_draw(
        &self,
        id: u32,
        column: &ColumnDefinition,
        count: usize,
        attempts: &Attempts,
    ) -> Result<i128> {
        let mut counter = self.transactions.begin(Isolation::Snapshot).await?;
        let stored = counter.get(key::sequence(id)).await?;
        let last = stored.as_deref().map_or(Ok(0), decode_number)?;
        let new_last = last.saturating_add(count as u64);
        if !column.data_type.holds(new_last.into()) {
            let message = format!("the sequence of column \"{}\" is used up", column.name);
            return Err(Code::SequenceExhausted.error(message));
        }

        counter.put(key::sequence(id), encode_number(new_last))?;
        attempts.enlist(&mut counter);
        match counter.commit().await {
            Ok(_) => Ok(i128::from(last) + 1),
            // At most some numbers are lost. The transaction of the client has not committed.
            Err(unknown @ transactions::Error::Unknown) => {
                Err(Code::Unavailable.error(format!("cannot draw a serial number: {unknown}")))
            }
            Err(error) => Err(error.into()),
        }
    }
}

const fn encode_number(last: u64) -> [u8; 8] {
    last.to_be_bytes()
}

fn decode_number(stored: &[u8]) -> Result<u64> {
    Ok(u64::from_be_bytes(stored.try_into().map_err(|_| Error::corrupted("sequence"))?))
}

/// After a few conflicts, an attempt holds a lock, so this limit only ends a broken loop.
const REPEATS_MAX: u32 = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_number_keeps_its_bytes() {
        let stored = [0, 0, 0, 0, 0, 0, 1, 2];
        assert_eq!(encode_number(258), stored);
        assert_eq!(decode_number(&stored).unwrap(), 258);
        assert!(decode_number(&stored[1..]).is_err());
    }
}
