//! Models: how objects behave if their operations run one after the other.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::Hash;

use crate::history::{Value, Vocabulary, Words};

/// The correct behavior of an object: its states, and the effects of operations.
///
/// # Examples
///
/// A flag that can be set once:
///
/// ```
/// use quorate_check::Model;
///
/// struct Flag;
///
/// impl Model for Flag {
///     type State = bool;
///     type Operation = &'static str; // "set", "is set"
///     type Return = bool;
///
///     fn initial(&self) -> bool {
///         false
///     }
///     fn step(&self, state: &bool, operation: &&str, returned: Option<&bool>) -> Option<bool> {
///         let (next, result) = match *operation {
///             "set" => (true, !state),
///             _ => (*state, *state),
///         };
///         returned.is_none_or(|it| *it == result).then_some(next)
///     }
/// }
/// ```
pub trait Model {
    /// The state of the object between two operations.
    type State: Clone + Eq + Hash;
    /// An operation.
    type Operation;
    /// The result of an operation.
    type Return;

    /// Returns the state before the first operation.
    fn initial(&self) -> Self::State;

    /// Returns the state after `operation` ran in `state` and returned `returned`, or `None` if it
    /// cannot return this here.
    ///
    /// If the result is unknown, `returned` is `None`. The method then returns the state after the
    /// operation took effect, or `None` if it cannot take effect here. It must depend on nothing
    /// but its arguments.
    fn step(
        &self,
        state: &Self::State,
        operation: &Self::Operation,
        returned: Option<&Self::Return>,
    ) -> Option<Self::State>;

    /// Returns whether `operation` changes no state if it returned `returned`.
    ///
    /// `true` must hold for every state: a write of the current value is not a read. `false` is
    /// always correct. `true` saves work, because the checker does not try several places for the
    /// operation.
    fn is_read(&self, _operation: &Self::Operation, _returned: Option<&Self::Return>) -> bool {
        false
    }

    /// Returns the approximate memory of `state` in bytes, for the budget of a checker. The default
    /// is the size of the type, without memory on the heap.
    fn state_bytes(&self, _state: &Self::State) -> usize {
        size_of::<Self::State>()
    }

    /// Returns a text that describes `state`, such as `holds 3`. Counterexamples show it, unless it
    /// is empty.
    fn describe(&self, _state: &Self::State) -> String {
        String::new()
    }
}

/// A model of one of many objects, each with a key. The objects can be checked separately.
///
/// Source: Herlihy and Wing, "Linearizability" (1990), theorem 1: a history is linearizable if and
/// only if the history of each object is linearizable.
pub trait Keyed: Model {
    /// The key of an object.
    type Key: Ord + Clone + Hash;

    /// Returns the key of the object that `operation` concerns.
    fn key<'a>(&self, operation: &'a Self::Operation) -> &'a Self::Key;

    /// Returns a text for `key`; empty if there is only one object.
    fn describe_key(&self, _key: &Self::Key) -> String {
        String::new()
    }
}

/// An operation on the object `key`. If there is only one object, its key is [`Value::Null`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "a pair")]
pub struct At<O> {
    /// The key of the object.
    pub key: Value,
    /// The operation.
    pub operation: O,
}

impl<O> At<O> {
    /// Makes an operation on the object `key`.
    pub fn new(key: impl Into<Value>, operation: O) -> Self {
        Self { key: key.into(), operation }
    }
}

impl<O: fmt::Display> fmt::Display for At<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.key != Value::Null {
            write!(f, "{}: ", self.key)?;
        }
        write!(f, "{}", self.operation)
    }
}

/// One object of the model `M` for each key.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::exhaustive_structs, reason = "a wrapper around one model")]
pub struct Each<M>(pub M);

impl<M: Model> Model for Each<M> {
    type State = M::State;
    type Operation = At<M::Operation>;
    type Return = M::Return;

    fn initial(&self) -> M::State {
        self.0.initial()
    }

    fn step(
        &self,
        state: &M::State,
        operation: &At<M::Operation>,
        returned: Option<&M::Return>,
    ) -> Option<M::State> {
        self.0.step(state, &operation.operation, returned)
    }

    fn is_read(&self, operation: &At<M::Operation>, returned: Option<&M::Return>) -> bool {
        self.0.is_read(&operation.operation, returned)
    }

    fn state_bytes(&self, state: &M::State) -> usize {
        self.0.state_bytes(state)
    }

    fn describe(&self, state: &M::State) -> String {
        self.0.describe(state)
    }
}

impl<M: Model> Keyed for Each<M> {
    type Key = Value;

    fn key<'a>(&self, operation: &'a At<M::Operation>) -> &'a Value {
        &operation.key
    }

    fn describe_key(&self, key: &Value) -> String {
        if *key == Value::Null { String::new() } else { key.to_string() }
    }
}

impl<M: Vocabulary> Vocabulary for Each<M> {
    type Operation = At<M::Operation>;
    type Return = M::Return;

    fn operation(&self, mut words: Words) -> Result<Self::Operation, &'static str> {
        let key = words.key.take().unwrap_or_default();
        Ok(At { key, operation: self.0.operation(words)? })
    }

    fn returned(
        &self,
        operation: &Self::Operation,
        value: Value,
    ) -> Result<M::Return, &'static str> {
        self.0.returned(&operation.operation, value)
    }

    fn words(&self, operation: &Self::Operation) -> Words {
        let key = Some(operation.key.clone()).filter(|it| *it != Value::Null);
        Words { key, ..self.0.words(&operation.operation) }
    }

    fn value(&self, operation: &Self::Operation, returned: &M::Return) -> Value {
        self.0.value(&operation.operation, returned)
    }
}

/// All objects of a keyed model as one object, to check them without splitting the history by key.
///
/// Each state has the states of all objects, and each step copies them.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::exhaustive_structs, reason = "a wrapper around one model")]
pub struct Whole<M>(pub M);

impl<M: Keyed> Model for Whole<M> {
    /// The states of all objects that are not in their initial state.
    type State = BTreeMap<M::Key, M::State>;
    type Operation = M::Operation;
    type Return = M::Return;

    fn initial(&self) -> Self::State {
        BTreeMap::new()
    }

    fn step(
        &self,
        state: &Self::State,
        operation: &M::Operation,
        returned: Option<&M::Return>,
    ) -> Option<Self::State> {
        let key = self.0.key(operation);
        let initial = self.0.initial();
        let one = self.0.step(state.get(key).unwrap_or(&initial), operation, returned)?;
        let mut next = state.clone();
        if one == initial {
            next.remove(key);
        } else {
            next.insert(key.clone(), one);
        }
        Some(next)
    }

    fn is_read(&self, operation: &M::Operation, returned: Option<&M::Return>) -> bool {
        self.0.is_read(operation, returned)
    }

    fn state_bytes(&self, state: &Self::State) -> usize {
        let entry = size_of::<M::Key>() + 2 * size_of::<usize>();
        size_of::<Self::State>()
            + state.values().map(|it| entry + self.0.state_bytes(it)).sum::<usize>()
    }

    fn describe(&self, state: &Self::State) -> String {
        let one = |(key, state)| {
            format!("{} {}", self.0.describe_key(key), self.0.describe(state)).trim().to_owned()
        };
        state.iter().map(one).collect::<Vec<_>>().join(", ")
    }
}
