//! A queue and a stack. They differ only in the end from which values are taken.

use std::collections::VecDeque;
use std::fmt;

use crate::Model;
use crate::history::{Value, Vocabulary, Words};

/// A queue, initially empty: first in, first out.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::exhaustive_structs, reason = "there is nothing to configure")]
pub struct Queue;

/// A stack, initially empty: last in, first out.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::exhaustive_structs, reason = "there is nothing to configure")]
pub struct Stack;

/// An operation on a queue.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum QueueOp {
    /// Adds a value at the end.
    Enqueue(Value),
    /// Removes the first value, and returns it.
    Dequeue,
    /// Returns the number of values.
    Len,
}

/// An operation on a stack.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum StackOp {
    /// Adds a value on top.
    Push(Value),
    /// Removes the top value, and returns it.
    Pop,
    /// Returns the number of values.
    Len,
}

/// The result of an operation on a queue or a stack.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum SequenceReturn {
    /// The value was added.
    Done,
    /// The value that was removed.
    Taken(Value),
    /// There was no value to remove.
    Empty,
    /// The number of values.
    Len(u64),
}

/// An operation on either of them. Values are added at the end.
enum Action<'a> {
    Put(&'a Value),
    Take { is_last: bool },
    Len,
}

impl QueueOp {
    const fn action(&self) -> Action<'_> {
        match self {
            Self::Enqueue(value) => Action::Put(value),
            Self::Dequeue => Action::Take { is_last: false },
            Self::Len => Action::Len,
        }
    }
}

impl StackOp {
    const fn action(&self) -> Action<'_> {
        match self {
            Self::Push(value) => Action::Put(value),
            Self::Pop => Action::Take { is_last: true },
            Self::Len => Action::Len,
        }
    }
}

fn step(
    state: &VecDeque<Value>,
    action: &Action<'_>,
    returned: Option<&SequenceReturn>,
) -> Option<VecDeque<Value>> {
    use SequenceReturn::{Done, Empty, Len, Taken};
    let first = match action {
        Action::Take { is_last: false } => state.front(),
        Action::Take { is_last: true } => state.back(),
        Action::Put(_) | Action::Len => None,
    };
    let fits = match (action, returned) {
        (_, None) | (Action::Put(_), Some(Done)) => true,
        (Action::Take { .. }, Some(Taken(value))) => first == Some(value),
        (Action::Take { .. }, Some(Empty)) => first.is_none(),
        (Action::Len, Some(Len(count))) => state.len() as u64 == *count,
        _ => false,
    };
    fits.then(|| {
        let mut next = state.clone();
        match action {
            Action::Put(value) => next.push_back(Value::clone(value)),
            Action::Take { is_last: false } => _ = next.pop_front(),
            Action::Take { is_last: true } => _ = next.pop_back(),
            Action::Len => {}
        }
        next
    })
}

/// Returns whether the operation changes no state: it found nothing to take, or returns the length.
fn is_read(action: &Action<'_>, returned: Option<&SequenceReturn>) -> bool {
    matches!(action, Action::Len) || returned == Some(&SequenceReturn::Empty)
}

fn state_bytes(state: &VecDeque<Value>) -> usize {
    size_of::<VecDeque<Value>>() + state.iter().map(Value::bytes).sum::<usize>()
}

fn returned(action: &Action<'_>, value: Value) -> Result<SequenceReturn, &'static str> {
    match (action, value) {
        (Action::Put(_), _) => Ok(SequenceReturn::Done),
        (Action::Take { .. }, Value::Null) => Ok(SequenceReturn::Empty),
        (Action::Take { .. }, value) => Ok(SequenceReturn::Taken(value)),
        (Action::Len, value) => {
            value.as_natural().map(SequenceReturn::Len).ok_or("the length, a number")
        }
    }
}

fn value(returned: &SequenceReturn) -> Value {
    match returned {
        SequenceReturn::Done | SequenceReturn::Empty => Value::Null,
        SequenceReturn::Taken(value) => value.clone(),
        SequenceReturn::Len(count) => Value::Integer(i64::try_from(*count).unwrap_or(i64::MAX)),
    }
}

impl Model for Queue {
    type State = VecDeque<Value>;
    type Operation = QueueOp;
    type Return = SequenceReturn;

    fn initial(&self) -> VecDeque<Value> {
        VecDeque::new()
    }

    fn step(
        &self,
        state: &VecDeque<Value>,
        operation: &QueueOp,
        returned: Option<&SequenceReturn>,
    ) -> Option<VecDeque<Value>> {
        step(state, &operation.action(), returned)
    }

    fn is_read(&self, operation: &QueueOp, returned: Option<&SequenceReturn>) -> bool {
        is_read(&operation.action(), returned)
    }

    fn state_bytes(&self, state: &VecDeque<Value>) -> usize {
        state_bytes(state)
    }

    fn describe(&self, state: &VecDeque<Value>) -> String {
        super::holds(&Value::list(state.iter().cloned()))
    }
}

impl Model for Stack {
    type State = VecDeque<Value>;
    type Operation = StackOp;
    type Return = SequenceReturn;

    fn initial(&self) -> VecDeque<Value> {
        VecDeque::new()
    }

    fn step(
        &self,
        state: &VecDeque<Value>,
        operation: &StackOp,
        returned: Option<&SequenceReturn>,
    ) -> Option<VecDeque<Value>> {
        step(state, &operation.action(), returned)
    }

    fn is_read(&self, operation: &StackOp, returned: Option<&SequenceReturn>) -> bool {
        is_read(&operation.action(), returned)
    }

    fn state_bytes(&self, state: &VecDeque<Value>) -> usize {
        state_bytes(state)
    }

    fn describe(&self, state: &VecDeque<Value>) -> String {
        super::holds(&Value::list(state.iter().cloned()))
    }
}

impl Vocabulary for Queue {
    type Operation = QueueOp;
    type Return = SequenceReturn;

    fn operation(&self, words: Words) -> Result<QueueOp, &'static str> {
        match &*words.f {
            "enqueue" => Ok(QueueOp::Enqueue(words.value)),
            "dequeue" => Ok(QueueOp::Dequeue),
            "len" => Ok(QueueOp::Len),
            _ => Err("enqueue, dequeue or len"),
        }
    }

    fn returned(&self, operation: &QueueOp, value: Value) -> Result<SequenceReturn, &'static str> {
        returned(&operation.action(), value)
    }

    fn words(&self, operation: &QueueOp) -> Words {
        match operation {
            QueueOp::Enqueue(value) => Words::new("enqueue", value.clone()),
            QueueOp::Dequeue => Words::new("dequeue", Value::Null),
            QueueOp::Len => Words::new("len", Value::Null),
        }
    }

    fn value(&self, _operation: &QueueOp, returned: &SequenceReturn) -> Value {
        value(returned)
    }
}

impl Vocabulary for Stack {
    type Operation = StackOp;
    type Return = SequenceReturn;

    fn operation(&self, words: Words) -> Result<StackOp, &'static str> {
        match &*words.f {
            "push" => Ok(StackOp::Push(words.value)),
            "pop" => Ok(StackOp::Pop),
            "len" => Ok(StackOp::Len),
            _ => Err("push, pop or len"),
        }
    }

    fn returned(&self, operation: &StackOp, value: Value) -> Result<SequenceReturn, &'static str> {
        returned(&operation.action(), value)
    }

    fn words(&self, operation: &StackOp) -> Words {
        match operation {
            StackOp::Push(value) => Words::new("push", value.clone()),
            StackOp::Pop => Words::new("pop", Value::Null),
            StackOp::Len => Words::new("len", Value::Null),
        }
    }

    fn value(&self, _operation: &StackOp, returned: &SequenceReturn) -> Value {
        value(returned)
    }
}

impl fmt::Display for QueueOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Enqueue(value) => write!(f, "enqueue {value}"),
            Self::Dequeue => f.write_str("dequeue"),
            Self::Len => f.write_str("len"),
        }
    }
}

impl fmt::Display for StackOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Push(value) => write!(f, "push {value}"),
            Self::Pop => f.write_str("pop"),
            Self::Len => f.write_str("len"),
        }
    }
}

impl fmt::Display for SequenceReturn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Taken(value) => write!(f, "{value}"),
            Self::Empty => f.write_str("none"),
            Self::Len(count) => write!(f, "{count}"),
        }
    }
}
