//! The queries that a node serves.

use std::any::{TypeId, type_name};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use quorate_consensus::Index;
use quorate_consensus::raft::ReadPolicy;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::value_of;
use crate::calls::{Answer, Mode};
use crate::client::ClientError;
use crate::codec::{self, DecodeError};
use crate::machine::StateMachine;
use crate::node::Node;
use crate::query::Query;
use crate::state::View;

/// The served queries, by their names.
pub(super) struct Queries<S> {
    served: RwLock<BTreeMap<&'static str, Served<S>>>,
    /// The room for queries that wait until they are ready.
    waits: Semaphore,
}

struct Served<S> {
    type_id: TypeId,
    decode: Decode<S>,
}

type Decode<S> = fn(&[u8]) -> Result<Box<dyn Decoded<S>>, DecodeError>;

/// A query of any type.
trait Decoded<S>: Send {
    fn is_ready(&self, state: &S) -> bool;

    /// Runs the query on the state after the entry `index`.
    fn run(self: Box<Self>, index: Index, state: &S) -> Result<Answer, ClientError>;
}

impl<S: StateMachine, Q: Query<S>> Decoded<S> for Q {
    fn is_ready(&self, state: &S) -> bool {
        Query::is_ready(self, state)
    }

    fn run(self: Box<Self>, index: Index, state: &S) -> Result<Answer, ClientError> {
        value_of(index, &Query::run(*self, state))
    }
}

impl<S> Queries<S> {
    pub(super) fn new(max_waits: usize) -> Self {
        let waits = Semaphore::new(max_waits.min(Semaphore::MAX_PERMITS));
        Self { served: RwLock::default(), waits }
    }

    fn decode(&self, name: String, query: &[u8]) -> Result<Box<dyn Decoded<S>>, ClientError> {
        let served = self.served.read().unwrap_or_else(PoisonError::into_inner);
        let decode = served.get(name.as_str()).map(|served| served.decode);
        drop(served);
        // A newer node may read a query that this one cannot.
        let decoded = decode.and_then(|decode| catch_unwind(|| decode(query)).ok()?.ok());
        decoded.ok_or_else(|| ClientError::UnknownQuery {
            name: name.chars().take(NAME_CHARS_MAX).collect(),
        })
    }
}

impl<S: StateMachine> Node<S> {
    /// Lets remote clients send the query `Q` to this node. [`Client`](crate::Client) has an
    /// example.
    ///
    /// # Panics
    ///
    /// If another type with the same [`NAME`](Query::NAME) is served.
    pub fn serve<Q: Query<S>>(&self) {
        let decode: Decode<S> = |bytes| {
            let query: Q = codec::with_stack_for(bytes, || codec::decode_command(bytes, |_| None))?;
            Ok(Box::new(query))
        };
        let type_id = TypeId::of::<Q>();
        let served = &self.service().queries.served;
        let mut served = served.write().unwrap_or_else(PoisonError::into_inner);
        let known = served.entry(Q::NAME).or_insert(Served { type_id, decode }).type_id;
        drop(served);
        assert!(
            known == type_id,
            "{} has the name of another query: {}",
            type_name::<Q>(),
            Q::NAME
        );
    }

    pub(super) async fn run_query(
        &self,
        name: String,
        query: &[u8],
        mode: Mode,
        patience: Duration,
    ) -> Result<Answer, ClientError> {
        let query = self.service().queries.decode(name, query)?;
        let policy = match mode {
            Mode::Linearizable => ReadPolicy::Lease,
            Mode::Stale { max_age } => ReadPolicy::Stale { max_age, max_lag: u64::MAX },
            Mode::WhenReady { within } => {
                return self.run_when_ready(query, within, patience).await;
            }
        };
        let ran = self.view(policy, patience, move |view| {
            guarded(|| query.run(view.last.index, &view.replicated.state))
        });
        ran.await?
    }

    /// Returns [`Answer::Done`] if the query is not ready `within` this time.
    async fn run_when_ready(
        &self,
        query: Box<dyn Decoded<S>>,
        within: Duration,
        patience: Duration,
    ) -> Result<Answer, ClientError> {
        let _permit = self.service().queries.waits.try_acquire().map_err(|_| ClientError::Busy)?;
        let deadline = Instant::now() + within.min(WAIT_MAX);
        let mut waiting = Some(query);
        let mut run_if_ready = move |state: &S| {
            let run = || match waiting.take_if(|query| query.is_ready(state)) {
                Some(query) => query.run(Index::ZERO, state).map(Some),
                None => Ok(None),
            };
            guarded(run).transpose()
        };
        // A node that is cut off fails here, so that its client asks another one. The first check
        // is a part of this read, because on a slow link the time may be over afterwards.
        let check = move |view: View<'_, S>| (run_if_ready(&view.replicated.state), run_if_ready);
        let (result, run_if_ready) = self.view(ReadPolicy::Lease, patience, check).await?;
        if let Some(result) = result {
            return result;
        }
        let ran = self.wait_for(run_if_ready);
        match timeout_at(deadline, ran).await {
            Ok(result) => result?,
            Err(_) => Ok(Answer::Done),
        }
    }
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
