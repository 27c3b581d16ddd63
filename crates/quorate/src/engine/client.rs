//! The client of a cluster, for processes that are no members.

mod admin;
mod config;
mod echo;
mod error;
mod links;
mod session;
mod targets;
mod writer;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use links::{Answered, Kind, Links};
use quorate_transport::TraceContext;
use quorate_transport::any_runtime::ambient_runtime;
use serde::Serialize;
use serde::de::DeserializeOwned;
use writer::Writer;

use crate::engine::protocol::calls::{Answer, Mode, Operation};
use crate::engine::state::machine::Machine;
use crate::engine::state::query::Query;
use crate::server::config::COMMAND_BYTES_MAX;
use crate::{ConfigError, codec};

pub use config::ClientConfig;
pub use echo::settle_echoes;
pub use error::{ClientError, Right};
pub(crate) use session::{Ended, Session, Step};

/// Writes and reads the state `S` of a cluster, from a process that is no member. Cheap to clone.
///
/// Clones share one connection to each node. Concurrent writes travel as one call, one entry and
/// one reply, so use one client for the whole process. Its methods work under any executor.
///
/// ```text
/// write --+
/// write --+--> batch --> the leader, or any node --> one entry --> an answer for each write
/// write --+      ^                |
///                +----------------+ no reply: the same numbers go to the next node
/// ```
///
/// # Writes are applied once
///
/// Each write has a number, and a replicated table recognizes its repeats. The table forgets the
/// clients that have been idle longest, beyond [100,000](crate::Node::set_max_clients). So each
/// write also has a *stamp*: an index from before its first attempt. The cluster refuses a write
/// whose stamp is older than the last write of a forgotten client. Such a write ends as
/// [`Unknown`](ClientError::Unknown), and is never applied twice.
///
/// Source: Ongaro, "Consensus: Bridging Theory and Practice" (2014), section 6.3, for the table.
///
/// # One cluster
///
/// Before its first write or change of members, a client asks all its addresses for their cluster.
/// If they name two, the call fails as [`OtherCluster`](ClientError::OtherCluster). An address that
/// does not answer delays that call by up to a second. A client with an
/// [`identity`](ClientConfig::identity) does not ask, and passes over the nodes of other clusters.
///
/// # Examples
///
/// ```
/// use quorate::{Client, ClientConfig, Config, Node, NodeId, Query, StateMachine};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Deserialize, Serialize)]
/// struct Counter(u64);
///
/// impl StateMachine for Counter {
///     type Command = u64;
///     type Answer = ();
///
///     fn apply(&mut self, amount: u64) {
///         self.0 += amount;
///     }
/// }
///
/// #[derive(Deserialize, Serialize)]
/// struct Total;
///
/// impl Query<Counter> for Total {
///     const NAME: &str = "total";
///     type Answer = u64;
///
///     fn run(self, counter: &Counter) -> u64 {
///         counter.0
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let directory = tempfile::tempdir()?;
///     let mut config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
///     config.client_address = Some("127.0.0.1:0".to_owned());
///     let node = Node::<Counter>::start(config).await?;
///     node.serve::<Total>();
///     let address = node.status().await?.client_address;
///
///     // Usually in another process.
///     let client = Client::<Counter>::new(ClientConfig::new(address))?;
///     client.write(5).await?;
///     assert_eq!(client.read(Total).await?, 5);
///
///     node.stop().await;
///     Ok(())
/// }
/// ```
pub struct Client<S> {
    links: Arc<Links>,
    writer: Arc<Writer>,
    trace: Option<TraceContext>,
    state: PhantomData<fn() -> S>,
}

impl<S> Client<S> {
    /// Makes a client. It connects at its first request.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if there is no address, if one is malformed, or if the certificates
    /// cannot be used.
    pub fn new(config: ClientConfig) -> Result<Self, ConfigError> {
        config.check()?;
        let links = Arc::new(Links::new(&config, config.load_security()?, &config.dialer()?));
        let writer = Arc::new(Writer::new(Arc::clone(&links), config.max_writes));
        Ok(Self { links, writer, trace: None, state: PhantomData })
    }

    /// Returns a clone whose requests continue a W3C trace. A batch continues the trace of one of
    /// its writes.
    #[must_use]
    pub fn in_trace(&self, trace: TraceContext) -> Self {
        Self { trace: Some(trace), ..self.clone() }
    }

    async fn request(&self, operation: &Operation, kind: Kind) -> Result<Answered, ClientError> {
        if kind == Kind::Change && !self.links.is_surveyed() {
            // A survey during an outage would prove nothing.
            self.links.request(&Operation::Ping, Kind::Local, None).await?;
            self.links.survey().await?;
        }
        self.links.request(operation, kind, self.trace.as_ref()).await
    }
}

impl<S: Machine> Client<S> {
    /// Applies `command` on every node, once, and returns the answer of the state.
    ///
    /// Concurrent calls are applied in any order. If the future is dropped, the command may still
    /// be written. An answer above 8 MB cannot be sent, so its write ends as
    /// [`Unknown`](ClientError::Unknown).
    ///
    /// # Errors
    ///
    /// [`ClientError`], at the latest after [`ClientConfig::timeout`].
    pub async fn write(&self, mut command: S::Command) -> Result<S::Answer, ClientError> {
        S::fill_ids(&mut command, || ambient_runtime().random());
        let send = |command| self.writer.write(command, self.trace.as_ref());
        decode_answer(&settle_echoes::<S::Command, _, _>(encode_command(&command)?, send).await?)
    }

    /// Runs `query` on a state that contains every write that was acknowledged before this call.
    ///
    /// # Errors
    ///
    /// [`ClientError`], at the latest after [`ClientConfig::timeout`].
    pub async fn read<Q: Query<S>>(&self, query: Q) -> Result<Q::Answer, ClientError> {
        let query = encode_request(&query)?;
        let Answer::Value { index, value } = self.ask::<Q>(query, Mode::Linearizable).await? else {
            return Err(unexpected_answer());
        };
        self.writer.note_read(index);
        decode_answer(&value)
    }

    /// Runs `query` at any node whose state lacks at most the writes of the last `max_age`.
    ///
    /// # Errors
    ///
    /// [`ClientError::TooOld`] if the state of each node may be older.
    pub async fn read_stale<Q: Query<S>>(
        &self,
        max_age: Duration,
        query: Q,
    ) -> Result<Q::Answer, ClientError> {
        match self.ask::<Q>(encode_request(&query)?, Mode::Stale { max_age }).await? {
            Answer::Value { value, .. } => decode_answer(&value),
            _ => Err(unexpected_answer()),
        }
    }

    /// Like [`read`](Self::read), but waits until the query [is ready](Query::is_ready).
    ///
    /// The wait has no time limit: drop the future to end it. The client asks again several times
    /// in each [`ClientConfig::timeout`], so it leaves a node that is cut off from the others. An
    /// answer that is arriving over a slow link may take longer.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if no node with a leader has answered for a whole timeout.
    pub async fn wait_for<Q: Query<S>>(&self, query: Q) -> Result<Q::Answer, ClientError> {
        // The node must reply within the limit of an attempt, also after a wait for a leader.
        let within = self.links.first_limit() / 2;
        let query = encode_request(&query)?;
        loop {
            match self.ask::<Q>(query.clone(), Mode::WhenReady { within }).await? {
                Answer::Value { value, .. } => return decode_answer(&value),
                Answer::Done => {}
                _ => return Err(unexpected_answer()),
            }
        }
    }

    async fn ask<Q: Query<S>>(&self, query: Bytes, mode: Mode) -> Result<Answer, ClientError> {
        let kind = match mode {
            Mode::Linearizable => Kind::Read,
            Mode::Stale { .. } => Kind::Local,
            Mode::WhenReady { .. } => Kind::Wait,
        };
        let send = |query| async move {
            let operation = Operation::Query { mode, name: Q::NAME.to_owned(), query };
            Ok(self.request(&operation, kind).await?.answer)
        };
        settle_echoes::<Q, _, _>(query, send).await
    }
}

impl<S> Clone for Client<S> {
    fn clone(&self) -> Self {
        Self {
            links: Arc::clone(&self.links),
            writer: Arc::clone(&self.writer),
            trace: self.trace.clone(),
            state: PhantomData,
        }
    }
}

impl<S> fmt::Debug for Client<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

/// Writes an encoded command, and returns the encoded answer.
#[doc(hidden)]
pub async fn write_bytes<S>(client: &Client<S>, command: Bytes) -> Result<Bytes, ClientError> {
    client.writer.write(command, client.trace.as_ref()).await
}

/// Sends an encoded query, and returns the encoded answer.
#[doc(hidden)]
pub async fn read_bytes<S>(
    client: &Client<S>,
    name: &str,
    query: Bytes,
) -> Result<Bytes, ClientError> {
    let operation = Operation::Query { mode: Mode::Linearizable, name: name.to_owned(), query };
    match client.request(&operation, Kind::Read).await?.answer {
        Answer::Value { value, .. } => Ok(value),
        _ => Err(unexpected_answer()),
    }
}

/// Encodes a command, and checks that it round-trips. The nodes have the limit of its size.
#[doc(hidden)]
pub fn encode_command<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, ClientError> {
    codec::encode(value).map_err(|error| ClientError::Unreadable { reason: error.to_string() })
}

/// Like [`encode_command`], for a query or another value whose limit is the same at all nodes.
#[doc(hidden)]
pub fn encode_request<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, ClientError> {
    let encoded = encode_command(value)?;
    if encoded.len() > COMMAND_BYTES_MAX {
        return Err(ClientError::TooLarge { bytes: encoded.len(), max: COMMAND_BYTES_MAX });
    }
    Ok(encoded)
}

#[doc(hidden)]
pub fn decode_answer<T: DeserializeOwned + Send>(bytes: &[u8]) -> Result<T, ClientError> {
    codec::decode_reply(bytes)
        .map_err(|error| ClientError::UnreadableAnswer { reason: error.finding() })
}

fn unexpected_answer() -> ClientError {
    ClientError::UnreadableAnswer { reason: "it does not fit the request".to_owned() }
}
