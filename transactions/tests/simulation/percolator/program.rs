//! Transactions that read lists and append to them.
//!
//! The list `n` has the key `[n, 0]` or `[n, 1]`. Each append moves an odd list to its other key,
//! so that the runs have deletions and new keys.

use std::collections::BTreeMap;
use std::fmt;

use quorate_core::Instant;
use quorate_sim::Draw;
use quorate_sim::check::transactions::ListOp;
use quorate_sim::history::Value;
use quorate_transactions::Bytes;
use quorate_transactions::percolator::{Answer, Client, KeyRange};

#[derive(Clone, Debug)]
pub(super) struct Program {
    steps: Vec<Step>,
    /// The client dies after this number of requests.
    pub(super) max_requests: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Get { list: u8 },
    Scan { first: u8, end: u8 },
    Append { list: u8, element: i64 },
}

/// The result of each read.
#[derive(Clone, Debug, Default)]
pub(super) struct Lists(pub(super) Vec<Vec<i64>>);

/// A program that has begun.
pub(super) struct Execution {
    pub(super) program: Program,
    position: usize,
    /// The rows that the present step has read.
    rows: BTreeMap<Bytes, Bytes>,
    pub(super) lists: Lists,
}

impl Program {
    pub(super) fn draw(draw: &mut Draw) -> Self {
        let unique = i64::try_from(draw.id().unique()).unwrap();
        let mut steps = Vec::new();
        for position in 0..=draw.below(4).cast_signed() {
            let list = u8::try_from(draw.below(LISTS.into())).unwrap();
            steps.push(match draw.below(5) {
                0 | 1 => Step::Append { list, element: unique * 4 + position },
                2 | 3 => Step::Get { list },
                _ => Step::Scan { first: list / 2, end: LISTS.min(list + 2) },
            });
        }
        let max_requests = (draw.below(6) == 0).then(|| 3 + draw.below(14));
        Self { steps, max_requests }
    }

    pub(super) fn list_operations(&self) -> Vec<ListOp> {
        let key = |list: u8| Value::Integer(list.into());
        let mut operations = Vec::new();
        for step in &self.steps {
            match *step {
                Step::Get { list } => operations.push(ListOp::Read { key: key(list) }),
                Step::Scan { first, end } => {
                    operations.extend((first..end).map(|list| ListOp::Read { key: key(list) }));
                }
                Step::Append { list, element } => {
                    operations.push(ListOp::Append { key: key(list), element });
                }
            }
        }
        operations
    }
}

impl Execution {
    pub(super) fn new(program: Program) -> Self {
        Self { program, position: 0, rows: BTreeMap::new(), lists: Lists::default() }
    }

    /// Handles an answer before the commit, and makes the next call.
    pub(super) fn resume(&mut self, now: Instant, client: &mut Client, answer: Answer) {
        match (answer, self.program.steps.get(self.position).copied()) {
            (Answer::Begun(_), _) => return self.begin_step(now, client),
            (Answer::Values(values), Some(Step::Get { list } | Step::Append { list, .. })) => {
                let rows = keys(list).into_iter().zip(values);
                self.rows.extend(rows.filter_map(|(key, value)| Some((key, value?))));
            }
            (Answer::Page { rows, next }, Some(Step::Scan { end, .. })) => {
                self.rows.extend(rows);
                if let Some(first) = next {
                    let rest = KeyRange { first, end: Some(vec![end].into()) };
                    return client.scan(now, rest, PAGE_ROWS).unwrap();
                }
            }
            (answer, step) => panic!("{step:?} has the answer {answer}"),
        }
        self.end_step(client);
        self.begin_step(now, client);
    }

    fn begin_step(&self, now: Instant, client: &mut Client) {
        match self.program.steps.get(self.position).copied() {
            Some(Step::Get { list } | Step::Append { list, .. }) => client.get(now, keys(list)),
            Some(Step::Scan { first, end }) => {
                let range = KeyRange { first: vec![first].into(), end: Some(vec![end].into()) };
                client.scan(now, range, PAGE_ROWS)
            }
            None => client.commit(now),
        }
        .unwrap();
    }

    fn end_step(&mut self, client: &mut Client) {
        match self.program.steps[self.position] {
            Step::Get { list } => self.lists.0.push(self.list(list)),
            Step::Scan { first, end } => {
                for list in first..end {
                    self.lists.0.push(self.list(list));
                }
            }
            Step::Append { list, element } => {
                let mut elements = self.list(list);
                let [mut target, mut other] = keys(list);
                if list % 2 == 1 && elements.len() % 2 == 1 {
                    std::mem::swap(&mut target, &mut other);
                }
                if self.rows.contains_key(&other) {
                    client.delete(other).unwrap();
                }
                elements.push(element);
                client
                    .put(target, elements.iter().flat_map(|it| it.to_be_bytes()).collect())
                    .unwrap();
            }
        }
        self.rows.clear();
        self.position += 1;
    }

    fn list(&self, list: u8) -> Vec<i64> {
        let values = keys(list).map(|key| self.rows.get(&key));
        let value = match values {
            [Some(_), Some(_)] => {
                // No serial order explains this element, so the judge reports the read.
                return vec![-1];
            }
            [first, second] => first.or(second).cloned().unwrap_or_default(),
        };
        value.chunks(8).map(|it| i64::from_be_bytes(it.try_into().unwrap())).collect()
    }
}

fn keys(list: u8) -> [Bytes; 2] {
    [0, 1].map(|place| vec![list, place].into())
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.steps)
    }
}

impl fmt::Display for Lists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

const LISTS: u8 = 6;
const PAGE_ROWS: usize = 3;
