//! The reads that other processes ask for.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::engine::state::machine::Machine;

/// A read of the state `S` that a [`Client`](crate::Client) can send.
///
/// A closure cannot cross the network, so a query is a value with a name. Each node that should
/// answer it calls [`Node::serve`](crate::Node::serve). A query is stored nowhere, so new ones need
/// no care in an upgrade: a client tries the nodes until one knows the name. With shards, the
/// leader of each range must know it.
///
/// # Examples
///
/// ```
/// use std::collections::BTreeMap;
///
/// use quorate::{Query, StateMachine};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Deserialize, Serialize)]
/// struct Poll(BTreeMap<String, u64>);
///
/// impl StateMachine for Poll {
///     type Command = String;
///     type Answer = ();
///
///     fn apply(&mut self, name: String) {
///         *self.0.entry(name).or_default() += 1;
///     }
/// }
///
/// #[derive(Deserialize, Serialize)]
/// struct Votes(String);
///
/// impl Query<Poll> for Votes {
///     const NAME: &str = "votes";
///     type Answer = u64;
///
///     fn run(self, poll: &Poll) -> u64 {
///         poll.0.get(&self.0).copied().unwrap_or(0)
///     }
/// }
///
/// let mut poll = Poll::default();
/// poll.apply("tea".to_owned());
/// assert_eq!(Votes("tea".to_owned()).run(&poll), 1);
/// ```
pub trait Query<S: Machine>: Serialize + DeserializeOwned + Send + 'static {
    /// The name by which nodes recognize the query. Each query of a state needs its own.
    const NAME: &str;

    /// The result. A client ignores fields that it does not know.
    type Answer: Serialize + DeserializeOwned + Send + 'static;

    /// Computes the answer. It runs on the thread of the state, so a slow query delays writes.
    fn run(self, state: &S::State) -> Self::Answer;

    /// Returns whether [`Client::wait_for`](crate::Client::wait_for) may run the query. The node
    /// calls this after each change of the state, so it should be quick. The default is `true`.
    fn is_ready(&self, state: &S::State) -> bool {
        _ = state;
        true
    }
}
