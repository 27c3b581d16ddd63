//! A lock that gives each holder a fencing token.

use std::fmt;

use crate::Model;
use crate::history::{Value, Vocabulary, Words};

/// A lock, initially free. Each holder gets a larger token than all before it. The first token is
/// at least 1, and numbers may be skipped.
///
/// If the token of an acquisition is unknown, the model assumes the smallest possible one.
///
/// Source: Burrows, "The Chubby lock service" (2006), 2.4: the sequencer grows with each holder.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::exhaustive_structs, reason = "there is nothing to configure")]
pub struct Lock;

/// The state of a lock.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "tests construct these values")]
pub struct LockState {
    /// The client that holds the lock.
    pub holder: Option<Value>,
    /// The smallest number that the last token can have; 0 before the first one.
    pub token: u64,
}

/// An operation on a lock.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum LockOp {
    /// Acquires the lock for this client.
    Acquire(Value),
    /// Releases the lock, which this client holds.
    Release(Value),
}

/// The result of an operation on a lock.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum LockReturn {
    /// The lock was acquired, with this token.
    Token(u64),
    /// The lock was not acquired, because it is held.
    Held,
    /// The lock was released.
    Released,
}

impl Model for Lock {
    type State = LockState;
    type Operation = LockOp;
    type Return = LockReturn;

    fn initial(&self) -> LockState {
        LockState::default()
    }

    fn step(
        &self,
        state: &LockState,
        operation: &LockOp,
        returned: Option<&LockReturn>,
    ) -> Option<LockState> {
        match (operation, returned) {
            (LockOp::Acquire(_), Some(LockReturn::Held)) => {
                state.holder.is_some().then(|| state.clone())
            }
            (LockOp::Acquire(client), None | Some(LockReturn::Token(_))) => {
                let token = match returned {
                    Some(LockReturn::Token(token)) => *token,
                    _ => state.token.checked_add(1)?,
                };
                let is_free = state.holder.is_none() && state.token < token;
                is_free.then(|| LockState { holder: Some(client.clone()), token })
            }
            (LockOp::Release(client), None | Some(LockReturn::Released)) => {
                let is_held = state.holder.as_ref() == Some(client);
                is_held.then_some(LockState { holder: None, token: state.token })
            }
            _ => None,
        }
    }

    fn is_read(&self, _operation: &LockOp, returned: Option<&LockReturn>) -> bool {
        returned == Some(&LockReturn::Held)
    }

    fn state_bytes(&self, state: &LockState) -> usize {
        size_of::<LockState>() + state.holder.as_ref().map_or(0, Value::bytes)
    }

    fn describe(&self, state: &LockState) -> String {
        match &state.holder {
            Some(holder) => format!("is held by {holder}, token {}", state.token),
            None => format!("is free, last token {}", state.token),
        }
    }
}

impl Vocabulary for Lock {
    type Operation = LockOp;
    type Return = LockReturn;

    fn operation(&self, words: Words) -> Result<LockOp, &'static str> {
        match &*words.f {
            "acquire" => Ok(LockOp::Acquire(words.value)),
            "release" => Ok(LockOp::Release(words.value)),
            _ => Err("acquire or release"),
        }
    }

    fn returned(&self, operation: &LockOp, value: Value) -> Result<LockReturn, &'static str> {
        match (operation, value) {
            (LockOp::Release(_), _) => Ok(LockReturn::Released),
            (LockOp::Acquire(_), Value::Null) => Ok(LockReturn::Held),
            (LockOp::Acquire(_), value) => {
                value.as_natural().map(LockReturn::Token).ok_or("a token, or null if it is held")
            }
        }
    }

    fn words(&self, operation: &LockOp) -> Words {
        match operation {
            LockOp::Acquire(client) => Words::new("acquire", client.clone()),
            LockOp::Release(client) => Words::new("release", client.clone()),
        }
    }

    fn value(&self, _operation: &LockOp, returned: &LockReturn) -> Value {
        match returned {
            LockReturn::Token(token) => Value::Integer(i64::try_from(*token).unwrap_or(i64::MAX)),
            LockReturn::Held | LockReturn::Released => Value::Null,
        }
    }
}

impl fmt::Display for LockOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acquire(client) => write!(f, "acquire by {client}"),
            Self::Release(client) => write!(f, "release by {client}"),
        }
    }
}

impl fmt::Display for LockReturn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Token(token) => write!(f, "token {token}"),
            Self::Held => f.write_str("held"),
            Self::Released => f.write_str("released"),
        }
    }
}
