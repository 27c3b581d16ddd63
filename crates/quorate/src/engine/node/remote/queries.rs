//! The queries that a node serves.

use std::any::{TypeId, type_name};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use quorate_consensus::Index;
use quorate_consensus::raft::ReadPolicy;
use quorate_core::{NodeId, Timer as _};
use tokio::sync::Semaphore;

use crate::codec::{self, DecodeError, Request};
use crate::engine::client::ClientError;
use crate::engine::node::{AnyNode, Node};
use crate::engine::protocol::calls::{Answer, Mode};
use crate::engine::server::service::value_of;
use crate::engine::state::View;
use crate::engine::state::backlog::Backlog;
use crate::engine::state::machine::Machine;
use crate::engine::state::machine::erased::{self, AnyState, downcast};
use crate::engine::state::query::Query;

/// The served queries, by their names.
pub(super) struct Queries {
    served: RwLock<BTreeMap<&'static str, Served>>,
    /// The room for queries that wait until they are ready.
    waits: Semaphore,
}

struct Served {
    type_id: TypeId,
    decode: Decode,
}

type Decode = fn(&[u8]) -> Result<Request<Box<dyn Decoded>>, DecodeError>;

/// A query of any type.
pub(super) trait Decoded: Send {
    fn is_ready(&self, state: &dyn AnyState) -> bool;

    /// Runs the query on the state after the entry `index`.
    fn run(self: Box<Self>, index: Index, state: &dyn AnyState) -> Result<Answer, ClientError>;
}

struct TypedQuery<S, Q>(Q, PhantomData<fn() -> S>);

impl<S: Machine, Q: Query<S>> Decoded for TypedQuery<S, Q> {
    fn is_ready(&self, state: &dyn AnyState) -> bool {
        self.0.is_ready(state.get())
    }

    fn run(self: Box<Self>, index: Index, state: &dyn AnyState) -> Result<Answer, ClientError> {
        value_of(index, &self.0.run(state.get()))
    }
}

/// The result of passing a query to the state.
enum Attempt {
    Answered(Answer),
    /// The query has not run, because its client has too many unread answers.
    Postponed(Box<dyn Decoded>),
}

impl Queries {
    pub(super) fn new(max_waits: usize) -> Self {
        let waits = Semaphore::new(max_waits.min(Semaphore::MAX_PERMITS));
        Self { served: RwLock::default(), waits }
    }

    /// Serves a query unless its name is taken. Returns the type that has the name.
    fn add(&self, name: &'static str, query: Served) -> TypeId {
        let mut served = self.served.write().unwrap_or_else(PoisonError::into_inner);
        served.entry(name).or_insert(query).type_id
    }

    /// Returns `query` as a value of the type that `node`, which is this one, serves as `name`.
    pub(super) fn resolve(
        &self,
        node: NodeId,
        name: String,
        query: &[u8],
    ) -> Result<Box<dyn Decoded>, ClientError> {
        let served = self.served.read().unwrap_or_else(PoisonError::into_inner);
        let decode = served.get(name.as_str()).map(|served| served.decode);
        drop(served);
        // A newer node may read a query that this one cannot.
        let decoded = decode.and_then(|decode| catch_unwind(|| decode(query)).ok()?.ok());
        match decoded {
            Some(Request { value, echo: None }) => Ok(value),
            Some(Request { echo: Some(echo), .. }) => Err(ClientError::Echo { node, echo }),
            None => {
                Err(ClientError::UnknownQuery { name: name.chars().take(NAME_CHARS_MAX).collect() })
            }
        }
    }
}

impl<S: Machine> Node<S> {
    /// Lets remote clients send the query `Q` to this node. [`Client`](crate::Client) has an
    /// example.
    ///
    /// # Panics
    ///
    /// If another type with the same [`NAME`](Query::NAME) is served.
    pub fn serve<Q: Query<S>>(&self) {
        let decode: Decode = |bytes| {
            let Request { value, echo } =
                codec::with_stack_for(bytes, || codec::decode_request::<Q>(bytes))?;
            Ok(Request { value: Box::new(TypedQuery::<S, Q>(value, PhantomData)), echo })
        };
        let type_id = TypeId::of::<Q>();
        let known = self.any().remote().queries.add(Q::NAME, Served { type_id, decode });
        assert!(
            known == type_id,
            "{} has the name of another query: {}",
            type_name::<Q>(),
            Q::NAME
        );
    }
}

impl AnyNode {
    pub(super) async fn run_query(
        &self,
        query: Box<dyn Decoded>,
        mode: Mode,
        patience: Duration,
        backlog: Arc<Backlog>,
    ) -> Result<Answer, ClientError> {
        let query = match self.try_query(query, mode, patience, Arc::clone(&backlog)).await? {
            Attempt::Answered(answer) => return Ok(answer),
            Attempt::Postponed(query) => query,
        };
        // This call is polled only while its client reads, so at most one further answer waits.
        let _turn = backlog.turn.lock().await;
        let run = move |view: View<'_>| {
            let state = view.state();
            guarded(|| match mode {
                Mode::WhenReady { .. } if !query.is_ready(state) => Ok(Answer::Done),
                _ => query.run(view.current.applied.index, state),
            })
        };
        // The state was new enough for the first attempt, and never goes back.
        let any_age = ReadPolicy::Stale { max_age: Duration::MAX, max_lag: u64::MAX };
        self.view(any_age, patience, run).await?
    }

    async fn try_query(
        &self,
        query: Box<dyn Decoded>,
        mode: Mode,
        patience: Duration,
        backlog: Arc<Backlog>,
    ) -> Result<Attempt, ClientError> {
        let policy = match mode {
            Mode::Linearizable => ReadPolicy::Lease,
            Mode::Stale { max_age } => ReadPolicy::Stale { max_age, max_lag: u64::MAX },
            Mode::WhenReady { within } => {
                return self.try_when_ready(query, within, patience, backlog).await;
            }
        };
        let ran = self.view(policy, patience, move |view| {
            guarded(|| attempt(query, view.current.applied.index, view.state(), &backlog))
        });
        ran.await?
    }

    /// Answers with [`Answer::Done`] if the query is not ready `within` this time.
    async fn try_when_ready(
        &self,
        query: Box<dyn Decoded>,
        within: Duration,
        patience: Duration,
        backlog: Arc<Backlog>,
    ) -> Result<Attempt, ClientError> {
        let _permit = self.remote().queries.waits.try_acquire().map_err(|_| ClientError::Full)?;
        let runtime = self.config.runtime();
        let deadline = runtime.now() + within.min(WAIT_MAX);
        let mut waiting = Some(query);
        let mut run_if_ready = move |state: &dyn AnyState| {
            let run = || match waiting.take_if(|query| query.is_ready(state)) {
                Some(query) => attempt(query, Index::ZERO, state, &backlog).map(Some),
                None => Ok(None),
            };
            guarded(run).transpose()
        };
        // A node that is cut off fails here, so that its client asks another one. The first check
        // is a part of this read, because on a slow link the time may be over afterwards.
        let check = move |view: View<'_>| (run_if_ready(view.state()), run_if_ready);
        let (result, mut run_if_ready) = self.view(ReadPolicy::Lease, patience, check).await?;
        if let Some(result) = result {
            return result;
        }
        let ran = self.wait_for(Box::new(move |state| run_if_ready(state).map(erased::value)));
        match runtime.within(deadline.saturating_duration_since(runtime.now()), ran).await {
            Some(result) => downcast::<Result<Attempt, ClientError>>(result?),
            None => Ok(Attempt::Answered(Answer::Done)),
        }
    }
}

/// Runs `query` on the state after the entry `index`, unless `backlog` is full.
fn attempt(
    query: Box<dyn Decoded>,
    index: Index,
    state: &dyn AnyState,
    backlog: &Arc<Backlog>,
) -> Result<Attempt, ClientError> {
    if backlog.is_full() {
        return Ok(Attempt::Postponed(query));
    }
    let mut answer = query.run(index, state)?;
    if let Answer::Value { value, .. } = &mut answer {
        backlog.add(value);
    }
    Ok(Attempt::Answered(answer))
}

/// Runs code of the user. The message of a panic may quote the state, so it stays in this process.
fn guarded<T>(run: impl FnOnce() -> Result<T, ClientError>) -> Result<T, ClientError> {
    catch_unwind(AssertUnwindSafe(run))
        .unwrap_or_else(|_| Err(ClientError::Refused { reason: "the query has panicked".into() }))
}

/// The length of the longest unknown name that a refusal repeats.
const NAME_CHARS_MAX: usize = 128;

/// A waiting query ends after this time, and its client repeats it.
const WAIT_MAX: Duration = Duration::from_secs(60);
