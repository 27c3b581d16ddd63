//! Dependencies of time: the order of each process, and the order of transactions that do not
//! overlap.

use std::collections::BTreeMap;

use super::Status;
use crate::cycles::{Edges, Kinds};
use crate::history::History;

/// Adds the edges of processes and of real time. Takes O(n log n) time, and adds at most four edges
/// for each transaction.
pub(super) fn add<O, R>(history: &History<O, R>, edges: &mut Edges) {
    let mut last: BTreeMap<u64, u32> = BTreeMap::new();
    for (index, span) in (0..).zip(history.spans()) {
        if Status::of(span) != Status::Fail
            && let Some(before) = last.insert(span.process, index)
        {
            edges.add(before, index, Kinds::PROCESS, 0);
        }
    }
    let all = 0..u32::try_from(history.spans().len()).expect("`Edges` limits their number");
    let mut barriers = Barriers::default();
    for moment in moments(history, all) {
        match moment {
            Moment::Called(index) => {
                if let Some(barrier) = barriers.before_call(edges, Kinds::REAL_TIME) {
                    edges.add(barrier, index, Kinds::REST, 0);
                }
            }
            Moment::Returned(index) => barriers.returned.push((index, 0)),
        }
    }
}

/// The call of a transaction, or the return of one that committed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Moment {
    Called(u32),
    Returned(u32),
}

/// Returns the calls and returns of these transactions in the order of time. At equal times, calls
/// come first, because the transactions may overlap.
pub(super) fn moments<O, R>(
    history: &History<O, R>,
    transactions: impl Iterator<Item = u32>,
) -> Vec<Moment> {
    let mut moments = Vec::new();
    for index in transactions {
        let span = &history.spans()[index as usize];
        match Status::of(span) {
            Status::Fail => continue,
            Status::Info => {}
            Status::Ok => {
                let at = span.outcome.at().expect("a committed transaction has returned");
                moments.push(((at, true, index), Moment::Returned(index)));
            }
        }
        moments.push(((span.called, false, index), Moment::Called(index)));
    }
    moments.sort_unstable_by_key(|(key, _)| *key);
    moments.into_iter().map(|(_, moment)| moment).collect()
}

/// Intermediate nodes in the order of time, each between some returns and the next call.
#[derive(Debug, Default)]
pub(super) struct Barriers {
    /// The transactions that returned since the last call, with the key of their edge.
    pub(super) returned: Vec<(u32, u32)>,
    /// The last intermediate node.
    last: Option<u32>,
}

impl Barriers {
    /// Returns the node that can be reached from all transactions that have returned so far. If it
    /// is new, edges of this kind lead to it. Returns `None` if no transaction has returned.
    pub(super) fn before_call(&mut self, edges: &mut Edges, kind: Kinds) -> Option<u32> {
        if self.returned.is_empty() {
            return self.last;
        }
        let barrier = edges.add_node();
        if let Some(last) = self.last {
            edges.add(last, barrier, Kinds::REST, 0);
        }
        for (index, key) in self.returned.drain(..) {
            edges.add(index, barrier, kind, key);
        }
        self.last = Some(barrier);
        self.last
    }
}
