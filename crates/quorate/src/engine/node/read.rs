//! The reads of a node. Their closures run on the thread of the state.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread;
use std::time::Duration;

use futures::channel::oneshot;
use quorate_consensus::raft::ReadPolicy;
use quorate_core::Instant;

use super::{AnyNode, Node};
use crate::engine::admin::meter::Kind;
use crate::engine::error::ReadError;
use crate::engine::protocol::relay::Relay;
use crate::engine::state::follow::Commands;
use crate::engine::state::machine::Machine;
use crate::engine::state::machine::erased::{self, AnyState, AnyValue, downcast};
use crate::engine::state::reply::Reply;
use crate::engine::state::{Task, View};

impl<S: Machine> Node<S> {
    /// Reads the state of this node, which contains every write that was acknowledged before this
    /// call, at any node.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if there is no leader, or if too many requests are open.
    ///
    /// # Panics
    ///
    /// If `read` panics.
    ///
    /// # Examples
    ///
    /// Reads are linearizable, so another node sees the write:
    ///
    /// ```
    /// use quorate::Node;
    /// # #[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter { total: u64 }
    /// # impl quorate::StateMachine for Counter {
    /// #     type Command = u64;
    /// #     type Answer = u64;
    /// #     fn apply(&mut self, amount: u64) -> u64 { self.total += amount; self.total }
    /// # }
    ///
    /// async fn write_then_read(
    ///     first: &Node<Counter>,
    ///     second: &Node<Counter>,
    /// ) -> Result<(), Box<dyn std::error::Error>> {
    ///     let written = first.write(1).await?;
    ///     let seen = second.read(|counter| counter.total).await?;
    ///     assert!(seen >= written);
    ///     Ok(())
    /// }
    /// ```
    pub async fn read<R: Send + 'static>(
        &self,
        read: impl FnOnce(&S::State) -> R + Send + 'static,
    ) -> Result<R, ReadError> {
        self.read_with(ReadPolicy::Lease, read).await
    }

    /// Reads the present state of this node, without a message to other nodes. The state may lack
    /// writes of the last `max_age`. A follower learns its age from heartbeats, so choose a
    /// `max_age` of at least four heartbeat intervals.
    ///
    /// # Errors
    ///
    /// [`ReadError::TooOld`] if the state may be older. After a start, the state is too old for
    /// every `max_age` until the node has caught up with a leader once. A read with
    /// [`Duration::MAX`] waits for this during the first two election timeouts.
    ///
    /// # Panics
    ///
    /// If `read` panics.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use quorate::{Node, ReadError};
    /// # #[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter { total: u64 }
    /// # impl quorate::StateMachine for Counter {
    /// #     type Command = u64;
    /// #     type Answer = u64;
    /// #     fn apply(&mut self, amount: u64) -> u64 { self.total += amount; self.total }
    /// # }
    ///
    /// async fn recent_total(node: &Node<Counter>) -> Result<u64, ReadError> {
    ///     match node.read_stale(Duration::from_secs(5), |counter| counter.total).await {
    ///         // This node lags, so ask the leader.
    ///         Err(ReadError::TooOld { .. }) => node.read(|counter| counter.total).await,
    ///         result => result,
    ///     }
    /// }
    /// ```
    pub async fn read_stale<R: Send + 'static>(
        &self,
        max_age: Duration,
        read: impl FnOnce(&S::State) -> R + Send + 'static,
    ) -> Result<R, ReadError> {
        self.read_with(ReadPolicy::Stale { max_age, max_lag: u64::MAX }, read).await
    }

    /// Waits until `read` returns a value. Calls it now and after every change of the state of this
    /// node. Changes that follow each other closely may be seen as one.
    ///
    /// Sends no message, and has no timeout: drop the future to stop waiting. After a start, the
    /// first call waits until this node has heard of a leader and of all that was written before.
    ///
    /// # Errors
    ///
    /// [`ReadError::Stopped`] if the node stops.
    ///
    /// # Panics
    ///
    /// If `read` panics.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, ReadError};
    /// # #[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter { total: u64 }
    /// # impl quorate::StateMachine for Counter {
    /// #     type Command = u64;
    /// #     type Answer = u64;
    /// #     fn apply(&mut self, amount: u64) -> u64 { self.total += amount; self.total }
    /// # }
    ///
    /// async fn wait_for_hundred(node: &Node<Counter>) -> Result<(), ReadError> {
    ///     let total = node.wait_for(|counter| Some(counter.total).filter(|it| *it >= 100)).await?;
    ///     assert!(total >= 100);
    ///     Ok(())
    /// }
    /// ```
    pub async fn wait_for<R: Send + 'static>(
        &self,
        mut read: impl FnMut(&S::State) -> Option<R> + Send + 'static,
    ) -> Result<R, ReadError> {
        let condition = move |state: &dyn AnyState| read(state.get()).map(erased::value);
        self.any().wait_for(Box::new(condition)).await.map(|seen| downcast(seen))
    }

    /// Returns the result of `read`, and a stream of all commands that are applied after it. No
    /// command falls between the two. The read is linearizable.
    ///
    /// The stream feeds a cache, an index or a socket. A consumer never slows the node: after a
    /// [`Gap`](crate::FollowError::Gap), follow again. The stream does not survive a restart. For
    /// that, keep an outbox in the state, as the example `node_outbox` does.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if there is no leader, or if too many requests are open.
    ///
    /// # Panics
    ///
    /// If `read` panics.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, ReadError};
    /// # #[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter { total: u64 }
    /// # impl quorate::StateMachine for Counter {
    /// #     type Command = u64;
    /// #     type Answer = u64;
    /// #     fn apply(&mut self, amount: u64) -> u64 { self.total += amount; self.total }
    /// # }
    ///
    /// async fn show_changes(node: &Node<Counter>) -> Result<(), ReadError> {
    ///     loop {
    ///         let (total, mut commands) = node.follow(|counter| counter.total).await?;
    ///         println!("{total}");
    ///         while let Ok(applied) = commands.recv().await {
    ///             println!("+{} = {}", applied.command, applied.answer);
    ///         }
    ///     }
    /// }
    /// ```
    pub async fn follow<R: Send + 'static>(
        &self,
        read: impl FnOnce(&S::State) -> R + Send + 'static,
    ) -> Result<(R, Commands<S>), ReadError> {
        let begin = |view: View<'_>| {
            let seen = read(view.state().get());
            let commands = view.followers.add::<S>();
            erased::value((seen, commands))
        };
        self.any().read(ReadPolicy::Lease, Box::new(begin)).await.map(|begun| downcast(begun))
    }

    async fn read_with<R: Send + 'static>(
        &self,
        policy: ReadPolicy,
        read: impl FnOnce(&S::State) -> R + Send + 'static,
    ) -> Result<R, ReadError> {
        let read = |view: View<'_>| erased::value(read(view.state().get()));
        self.any().read(policy, Box::new(read)).await.map(|seen| downcast(seen))
    }
}

/// The refusal of a read, or else the result or the panic of its closure.
type Outcome<R> = Result<thread::Result<R>, ReadError>;

/// Returns a value once the state is ready for it.
type Condition = Box<dyn FnMut(&dyn AnyState) -> Option<AnyValue> + Send>;

// These methods are not `async`, because a future that held the closure would not be `Sync`. A
// request therefore begins at the call, and not at the first poll.
impl AnyNode {
    /// Runs `read` on the thread of the state. Waits at most `patience` for a leader.
    pub(crate) fn view<R: Send + 'static, F: FnOnce(View<'_>) -> R + Send + 'static>(
        &self,
        policy: ReadPolicy,
        patience: Duration,
        read: F,
    ) -> impl Future<Output = Result<R, ReadError>> + use<R, F> {
        let begun = self.begin_view(policy, patience, self.max_requests, read);
        async move {
            let outcome = begun?.await.map_err(|_| ReadError::Stopped)?;
            outcome.map(resume_panic)
        }
    }

    /// Makes the read of a readiness check. A node that refuses further writes still serves, so
    /// open requests do not take the room of this read.
    pub(super) async fn probe(
        &self,
        patience: Duration,
        read: impl FnOnce(View<'_>) + Send + 'static,
    ) -> Result<(), ReadError> {
        let limit = self.max_requests.saturating_add(PROBES_MAX);
        let begun = self.begin_view(ReadPolicy::Index, patience, limit, read)?;
        begun.await.map_err(|_| ReadError::Stopped)?.map(resume_panic)
    }

    pub(crate) fn wait_for(
        &self,
        mut read: Condition,
    ) -> impl Future<Output = Result<AnyValue, ReadError>> + use<> {
        let (sender, result) = oneshot::channel();
        let mut sender = Some(sender);
        // Returns whether the watch is over.
        let watch = Box::new(move |state: Option<&dyn AnyState>| {
            if sender.as_ref().is_none_or(oneshot::Sender::is_canceled) {
                return true;
            }
            let Some(state) = state else { return false };
            // A panic ends the watch, and continues in the caller.
            let seen = catch_unwind(AssertUnwindSafe(|| read(state))).transpose();
            if state.check_store().is_err() {
                // Dropping the sender tells the caller that the node has stopped.
                return true;
            }
            let Some(seen) = seen else { return false };
            if let Some(sender) = sender.take() {
                _ = sender.send(seen);
            }
            true
        });

        let given = self.give(|_, _| Task::Watch(watch));
        async move {
            given?;
            let caught = result.await.map_err(|_| ReadError::Stopped)?;
            Ok(resume_panic(caught))
        }
    }

    /// Runs a read of the user, and counts it.
    fn read(
        &self,
        policy: ReadPolicy,
        read: Box<dyn FnOnce(View<'_>) -> AnyValue + Send>,
    ) -> impl Future<Output = Result<AnyValue, ReadError>> {
        self.observe(Kind::Read, self.view(policy, Duration::MAX, read))
    }

    fn begin_view<R: Send + 'static>(
        &self,
        policy: ReadPolicy,
        patience: Duration,
        limit: usize,
        read: impl FnOnce(View<'_>) -> R + Send + 'static,
    ) -> Result<oneshot::Receiver<Outcome<R>>, ReadError> {
        if self.config.is_refused() {
            return Err(ReadError::NoLeader);
        }

        let (reply, result) = Reply::new(&self.open, limit).ok_or(ReadError::Full { limit })?;
        let call = Box::new(move |view: Result<View<'_>, ReadError>| {
            reply.send(view.and_then(|view| view.run(read)));
        });
        self.give(move |relay, now| Task::Read(relay.read_within(now, policy, patience), call))?;
        Ok(result)
    }

    /// Passes a task to the state.
    fn give(
        &self,
        task: impl FnOnce(&mut Relay, Instant) -> Task + Send + 'static,
    ) -> Result<(), ReadError> {
        let given = self.handle().with(move |relay, dispatcher, now| {
            let task = task(relay, now);
            dispatcher.give(relay, now, task);
        });
        given.map(drop).map_err(|_| ReadError::Stopped)
    }
}

/// Returns the result of a closure, or continues its panic on this thread.
fn resume_panic<R>(caught: thread::Result<R>) -> R {
    caught.unwrap_or_else(|panic| resume_unwind(panic))
}

/// The number of readiness checks that may be open beyond `max_requests`.
const PROBES_MAX: usize = 8;
