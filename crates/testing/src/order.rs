//! Checks that the log is a linearization of the history.
//!
//! A *position* is a number of applied commands. A write returns the position after its command,
//! and a read the one that it has seen. The model has the answer and the state for each position.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sim::{OpId, Reply};

/// The order of the writes, by [`OpId::unique`].
#[derive(Debug, Default)]
pub(crate) struct Order {
    positions: BTreeMap<u64, usize>,
    /// The writes that have ended with a definite error.
    failed: BTreeSet<u64>,
    /// The greatest position that a client has been told.
    last_returned: usize,
    /// The value of `last_returned` at the start of each open operation.
    floors: BTreeMap<OpId, usize>,
}

impl Order {
    pub(crate) fn invoked(&mut self, id: OpId) {
        self.floors.insert(id, self.last_returned);
    }

    /// Notes that a node has applied `write` at `position`.
    pub(crate) fn applied(&mut self, write: u64, position: usize) -> Result<(), String> {
        let next = self.positions.len() + 1;
        let expected = *self.positions.entry(write).or_insert(next);
        if position != expected {
            return Err(format!("command {expected} is applied as command {position}"));
        }
        if self.failed.contains(&write) {
            return Err(format!("command {position} is applied after a definite error"));
        }
        Ok(())
    }

    pub(crate) fn completed(
        &mut self,
        id: OpId,
        is_write: bool,
        reply: &Reply<usize>,
    ) -> Result<(), String> {
        let floor = self.floors.remove(&id).unwrap_or_default();
        let applied = self.positions.get(&id.unique()).copied();
        match *reply {
            Reply::Ok(position) if is_write && applied != Some(position) => {
                return Err(format!("{id} gets the answer of another write, command {position}"));
            }
            Reply::Ok(position) if position < floor => {
                return Err(format!("{id} misses command {floor}, which had ended before"));
            }
            Reply::Ok(position) => self.last_returned = self.last_returned.max(position),
            Reply::Fail if applied.is_some() => {
                return Err(format!("{id} gets a definite error, but was applied"));
            }
            Reply::Fail => {
                self.failed.insert(id.unique());
            }
            Reply::Info => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histories_that_the_log_does_not_explain_are_refused() {
        let [first, concurrent, later] = [0, 1, 2].map(|client| OpId::new(client, 0));
        let after_one_write = || {
            let mut order = Order::default();
            order.invoked(first);
            order.invoked(concurrent);
            order.applied(first.unique(), 1).unwrap();
            order.completed(first, true, &Reply::Ok(1)).unwrap();
            order.invoked(later);
            order
        };
        assert!(after_one_write().completed(concurrent, false, &Reply::Ok(0)).is_ok());
        assert!(after_one_write().completed(later, false, &Reply::Ok(0)).is_err(), "stale");
        assert!(after_one_write().completed(later, true, &Reply::Ok(2)).is_err(), "lost");
        assert!(after_one_write().applied(first.unique(), 2).is_err(), "twice");
        assert!(after_one_write().applied(later.unique(), 1).is_err(), "two logs");
        assert!(after_one_write().completed(first, true, &Reply::Fail).is_err(), "denied");
        let mut order = after_one_write();
        order.completed(later, true, &Reply::Fail).unwrap();
        assert!(order.applied(later.unique(), 2).is_err(), "applied after its error");
    }
}
