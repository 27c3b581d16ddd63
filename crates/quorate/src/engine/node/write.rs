//! The writes of a node.

use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;

use super::{AnyNode, Node, RequestKey};
use crate::codec::{self, EncodeError};
use crate::engine::admin::meter::Kind;
use crate::engine::error::WriteError;
use crate::engine::protocol::keys::KeyLimits;
use crate::engine::protocol::relay::Content;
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
        let write = self.encode(command).map(Content::Command);
        self.any().write(write).await.map(|answer| downcast(answer))
    }

    /// Like [`write`](Self::write), with an idempotency key: any text, or a [`RequestKey`]. The
    /// command is applied once for each key, and a repeat at any node gets the first answer. So the
    /// call is safe to repeat after each error, also after [`WriteError::Unknown`].
    ///
    /// A key is kept for **10 minutes at least**, and longer while there is room. The table has
    /// 128 MiB, and a key takes 128 bytes plus its encoded answer. That sustains 1,000 new keys a
    /// second with answers of up to 90 bytes. A full table refuses new keys, and forgets none
    /// early. [`set_key_limits`](Self::set_key_limits) changes both limits.
    ///
    /// Keys age by the wall time that a majority of the voters has reached, so one clock that is
    /// ahead expires nothing. They survive restarts, and are part of each backup.
    ///
    /// All callers share one set of keys. If your users choose the keys, put the user in front, as
    /// in `"ada/4711"`. Otherwise, one of them could get the answer of another.
    ///
    /// # Errors
    ///
    /// - [`Mismatch`](WriteError::Mismatch) if the key was used for another command. A repeat must
    ///   therefore not have a new time or random number. The order within sets and maps, the names
    ///   of types, and fields of structs that are empty make no difference.
    /// - [`EmptyKey`](WriteError::EmptyKey) for an empty text.
    /// - [`TooManyKeys`](WriteError::TooManyKeys) if the key is new, and the table is full.
    /// - [`Unknown`](WriteError::Unknown) also if a client that numbers its requests has written a
    ///   later one, or if the first answer does not round-trip.
    /// - The errors of [`write`](Self::write).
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
    /// async fn count_once(node: &Node<Counter>, key: &str) -> Result<u64, WriteError> {
    ///     match node.write_once(key, 1).await {
    ///         // The key makes the repeat safe, even if the first attempt was applied.
    ///         Err(WriteError::Unknown) => node.write_once(key, 1).await,
    ///         result => result,
    ///     }
    /// }
    /// ```
    #[doc(alias = "idempotency key")]
    pub async fn write_once(
        &self,
        key: impl Into<RequestKey>,
        command: S::Command,
    ) -> Result<S::Answer, WriteError> {
        let write = self.encode_keyed(key.into(), command);
        self.any().write(write).await.map(|answer| downcast(answer))
    }

    /// Sets for how long the keys of [`write_once`](Self::write_once) are kept at least, and the
    /// size of their table. Default: 10 minutes and 128 MiB. The limits are part of the replicated
    /// state, so one call changes them on all nodes, also for the present keys.
    ///
    /// The table grows to `max_bytes` in the memory of each node, also for a state on disk.
    ///
    /// # Errors
    ///
    /// [`WriteError`]. After [`Unknown`](WriteError::Unknown), call this again.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use quorate::{Node, StateMachine, WriteError};
    ///
    /// /// Keeps each key for a day. That leaves room for about 20 new keys a second.
    /// async fn keep_keys_longer<S: StateMachine>(node: &Node<S>) -> Result<(), WriteError> {
    ///     node.set_key_limits(Duration::from_hours(24), 256 << 20).await
    /// }
    /// ```
    pub async fn set_key_limits(
        &self,
        retention: Duration,
        max_bytes: u64,
    ) -> Result<(), WriteError> {
        self.any().change(Content::KeyLimits(KeyLimits::new(retention, max_bytes))).await
    }

    /// Sets how many [remote clients](crate::Client) the cluster remembers. Default: 100,000. The
    /// limit is part of the replicated state, so one call changes it on all nodes.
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

    fn encode_keyed(&self, key: RequestKey, command: S::Command) -> Result<Content, WriteError> {
        if key == RequestKey::OF_EMPTY_TEXT {
            return Err(WriteError::EmptyKey);
        }

        // Each attempt gets other random ids, so the fingerprint must not include them.
        let claim = key.claim(&command);
        Ok(Content::Keyed(claim, self.encode(command)?))
    }
}

impl AnyNode {
    /// Writes a command. A failure to encode it is passed in, so that the metrics count it.
    async fn write(
        &self,
        encoded: Result<Content, WriteError>,
    ) -> Result<Box<dyn AnyAnswer>, WriteError> {
        let written = async {
            let content = encoded?;
            self.request(|relay, now| relay.write(now, content), Caller::Write).await
        };
        self.observe(Kind::Write, written).await
    }

    fn check_command(&self, encoded: Result<Bytes, EncodeError>) -> Result<Bytes, WriteError> {
        let encoded = match encoded {
            Ok(encoded) => encoded,
            Err(error) => {
                *self.command_error() = Some(error.to_string());
                if error.is_too_deep() {
                    return Err(WriteError::TooDeep { reason: error.to_string() });
                }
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
