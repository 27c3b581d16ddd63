//! The writes of a node.

use std::num::NonZeroU32;

use bytes::Bytes;

use super::{AnyNode, Node, RequestKey};
use crate::codec::{self, EncodeError};
use crate::engine::admin::meter::Kind;
use crate::engine::error::WriteError;
use crate::engine::protocol::relay::{Content, Relay};
use crate::engine::state::Caller;
use crate::engine::state::machine::Machine;
use crate::engine::state::machine::erased::{AnyAnswer, downcast};

impl<S: Machine> Node<S> {
    /// Applies `command` on every node, and returns the answer of the state. Every node accepts
    /// writes. The command is applied once, even if the leader changes meanwhile.
    ///
    /// Concurrent calls are applied in any order. To keep an order, await each call before the next
    /// one. If the future is dropped, the command may still be written.
    ///
    /// # Errors
    ///
    /// [`WriteError`]. Only after [`Unknown`](WriteError::Unknown) may the command have been
    /// written.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, WriteError};
    /// # #[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter { total: u64 }
    /// # impl quorate::StateMachine for Counter {
    /// #     type Command = u64;
    /// #     type Answer = u64;
    /// #     fn apply(&mut self, amount: u64) -> u64 { self.total += amount; self.total }
    /// # }
    ///
    /// async fn count_visit(node: &Node<Counter>) {
    ///     match node.write(1).await {
    ///         Ok(total) => println!("{total} visits"),
    ///         Err(WriteError::Unknown) => println!("the visit may have been counted"),
    ///         Err(error) => println!("the visit was not counted: {error}"),
    ///     }
    /// }
    /// ```
    pub async fn write(&self, command: S::Command) -> Result<S::Answer, WriteError> {
        let write = self.encode(command);
        self.any().write(None, write).await.map(|answer| downcast(answer))
    }

    /// Like [`write`](Self::write), for a client that may repeat its request at any node, also
    /// after [`WriteError::Unknown`]. The command is applied once for each `key`.
    ///
    /// A client has one open request at a time, and the numbers of its requests rise. The last
    /// 100,000 clients are remembered, unless [`set_max_clients`](Self::set_max_clients) changes
    /// this. The repeat of a forgotten client is applied again.
    ///
    /// This does not suit idempotency keys, such as a random key in each HTTP request: each key
    /// would be a client, and be forgotten within seconds under load. Keep such keys in the state
    /// instead, each with its answer, and expire them by a time that the commands carry.
    ///
    /// Source: Ongaro, "Consensus: Bridging Theory and Practice" (2014), section 6.3.
    ///
    /// # Errors
    ///
    /// [`WriteError`]. It is [`Unknown`](WriteError::Unknown) if the client has written a later
    /// request already.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, RequestKey, WriteError};
    /// # #[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter { total: u64 }
    /// # impl quorate::StateMachine for Counter {
    /// #     type Command = u64;
    /// #     type Answer = u64;
    /// #     fn apply(&mut self, amount: u64) -> u64 { self.total += amount; self.total }
    /// # }
    ///
    /// async fn count_once(node: &Node<Counter>, key: RequestKey) -> Result<u64, WriteError> {
    ///     match node.write_once(key, 1).await {
    ///         // The key makes the repeat safe, even if the first attempt was applied.
    ///         Err(WriteError::Unknown) => node.write_once(key, 1).await,
    ///         result => result,
    ///     }
    /// }
    /// ```
    pub async fn write_once(
        &self,
        key: RequestKey,
        command: S::Command,
    ) -> Result<S::Answer, WriteError> {
        let write = self.encode(command);
        self.any().write(Some(key), write).await.map(|answer| downcast(answer))
    }

    /// Sets how many clients of [`write_once`](Self::write_once) the cluster remembers. Default:
    /// 100,000. It remembers as many [remote clients](crate::Client) in addition. The limit is part
    /// of the replicated state, so one call changes it on all nodes.
    ///
    /// Each client takes about 300 bytes of memory. Stored answers have a limit of 16 MiB together;
    /// a repeat whose answer is gone ends as [`Unknown`](WriteError::Unknown).
    ///
    /// # Errors
    ///
    /// [`WriteError`]. After [`Unknown`](WriteError::Unknown), call this again.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::num::NonZeroU32;
    ///
    /// use quorate::{Node, StateMachine, WriteError};
    ///
    /// async fn remember_more<S: StateMachine>(node: &Node<S>) -> Result<(), WriteError> {
    ///     let million = NonZeroU32::new(1_000_000).expect("it is not 0");
    ///     node.set_max_clients(million).await
    /// }
    /// ```
    pub async fn set_max_clients(&self, count: NonZeroU32) -> Result<(), WriteError> {
        self.any().change(Content::MaxClients(count)).await
    }

    /// Encodes a command, and checks that it round-trips.
    fn encode(&self, mut command: S::Command) -> Result<Bytes, WriteError> {
        S::fill_ids(&mut command, || self.any().random());
        self.any().check_command(codec::encode(&command))
    }
}

impl AnyNode {
    /// Writes a command. A failure to encode it is passed in, so that the metrics count it.
    async fn write(
        &self,
        key: Option<RequestKey>,
        encoded: Result<Bytes, WriteError>,
    ) -> Result<Box<dyn AnyAnswer>, WriteError> {
        let written = async {
            let command = encoded?;
            let open = move |relay: &mut Relay, now| match key {
                Some(RequestKey { client, number }) => {
                    relay.write_once(now, client, number, command)
                }
                None => relay.write(now, Content::Command(command)),
            };
            self.request(open, Caller::Write).await
        };
        self.observe(Kind::Write, written).await
    }

    fn check_command(&self, encoded: Result<Bytes, EncodeError>) -> Result<Bytes, WriteError> {
        let encoded = match encoded {
            Ok(encoded) => encoded,
            Err(error) => {
                *self.command_error() = Some(error.to_string());
                return Err(WriteError::Unreadable);
            }
        };
        let max = self.max_command_bytes();
        if encoded.len() > max {
            return Err(WriteError::TooLarge { bytes: encoded.len(), max });
        }
        Ok(encoded)
    }
}
