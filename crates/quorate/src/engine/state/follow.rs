//! The stream of the commands that a node applies.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use futures::stream::{Stream, StreamExt as _};
use quorate_consensus::Index;
use thiserror::Error;

use crate::codec;
use crate::engine::state::machine::Machine;
use crate::engine::state::machine::erased::{AnyAnswer, downcast};

/// The commands that a node applies after a call of [`Node::follow`](crate::Node::follow).
///
/// The stream ends after its first error. Dropping it costs the node nothing further.
pub struct Commands<S: Machine> {
    receiver: UnboundedReceiver<Result<Noted, FollowError>>,
    buffered_bytes: Arc<AtomicUsize>,
    error: Option<FollowError>,
    machine: PhantomData<fn(S) -> S>,
}

/// A command that was applied.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Applied<C, A> {
    /// The entry of the command. The commands of one batch of a client share their index.
    pub index: Index,
    /// The command.
    pub command: C,
    /// The answer of `apply`.
    pub answer: A,
}

/// Why a stream of [`Commands`] has ended.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum FollowError {
    /// The next commands are not available: 16 MiB of them waited for the consumer, or the node has
    /// replaced its state by a snapshot. Call [`follow`](crate::Node::follow) again.
    #[error("commands were missed: follow again, from the present state")]
    Gap,
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

/// The streams of one state.
pub(crate) struct Followers {
    streams: Vec<Follower>,
    /// The commands of the present entry. If a later one of them panics, none has happened.
    unpublished: Vec<Noted>,
}

struct Follower {
    sender: UnboundedSender<Result<Noted, FollowError>>,
    buffered_bytes: Arc<AtomicUsize>,
}

/// An applied command. The consumer decodes it, so that the state does not wait for this.
struct Noted {
    index: Index,
    command: StoredCommand,
    answer: Box<dyn AnyAnswer>,
    /// Its share of the buffer.
    bytes: usize,
}

/// A command as the log has it.
#[derive(Clone)]
pub(crate) enum StoredCommand {
    Own(Bytes),
    /// Only `migrate_command` reads it.
    Foreign(Bytes),
}

impl<S: Machine> Commands<S> {
    /// Returns the next command, once it is applied. Dropping the future loses nothing.
    ///
    /// # Errors
    ///
    /// [`FollowError`] if the stream has ended. Each later call returns the same error.
    pub async fn recv(&mut self) -> Result<Applied<S::Command, S::Answer>, FollowError> {
        match self.next().await {
            Some(result) => result,
            None => Err(self.error.unwrap_or(FollowError::Stopped)),
        }
    }

    fn decode(&self, noted: Noted) -> Result<Applied<S::Command, S::Answer>, FollowError> {
        let Noted { index, command, answer, bytes } = noted;
        self.buffered_bytes.fetch_sub(bytes, Ordering::Relaxed);
        let command = match command {
            StoredCommand::Own(bytes) => {
                let decode = || codec::decode_command(&bytes, S::migrated);
                codec::with_stack_for(&bytes, decode).ok()
            }
            StoredCommand::Foreign(bytes) => S::migrated(&bytes),
        };
        // The state has read the command, so only the lack of a thread lets this fail.
        Ok(Applied { index, command: command.ok_or(FollowError::Gap)?, answer: downcast(answer) })
    }
}

impl<S: Machine> Stream for Commands<S> {
    type Item = Result<Applied<S::Command, S::Answer>, FollowError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.error.is_some() {
            return Poll::Ready(None);
        }
        let received = ready!(self.receiver.poll_next_unpin(cx));
        let result = received.unwrap_or(Err(FollowError::Stopped)).and_then(|it| self.decode(it));
        if let Err(error) = &result {
            self.error = Some(*error);
        }
        Poll::Ready(Some(result))
    }
}

impl<S: Machine> fmt::Debug for Commands<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Commands").field("error", &self.error).finish_non_exhaustive()
    }
}

impl Followers {
    pub(crate) const fn new() -> Self {
        Self { streams: Vec::new(), unpublished: Vec::new() }
    }

    /// Begins a stream of the commands after the present state.
    pub(crate) fn add<S: Machine>(&mut self) -> Commands<S> {
        // While the state does not change, dropped streams would pile up.
        self.streams.retain(|stream| !stream.sender.is_closed());
        let (sender, receiver) = mpsc::unbounded();
        let buffered_bytes = Arc::new(AtomicUsize::new(0));
        self.streams.push(Follower { sender, buffered_bytes: Arc::clone(&buffered_bytes) });
        Commands { receiver, buffered_bytes, error: None, machine: PhantomData }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// Notes a command of the entry `index`, whose `answer` has about `answer_bytes`.
    pub(crate) fn note(
        &mut self,
        index: Index,
        command: StoredCommand,
        answer: Box<dyn AnyAnswer>,
        answer_bytes: usize,
    ) {
        let (StoredCommand::Own(data) | StoredCommand::Foreign(data)) = &command;
        let bytes = size_of::<Noted>() + size_of_val(&*answer) + data.len() + answer_bytes;
        self.unpublished.push(Noted { index, command, answer, bytes });
    }

    /// Passes on the commands of an entry that is applied completely.
    pub(crate) fn publish(&mut self) {
        for noted in self.unpublished.drain(..) {
            self.streams.retain(|stream| stream.offer(&noted));
        }
    }

    /// Ends all streams, because the state has changed without a command.
    pub(crate) fn report_gap(&mut self) {
        for stream in self.streams.drain(..) {
            _ = stream.sender.unbounded_send(Err(FollowError::Gap));
        }
    }
}

impl Follower {
    /// Returns whether the stream continues.
    fn offer(&self, noted: &Noted) -> bool {
        if self.buffered_bytes.fetch_add(noted.bytes, Ordering::Relaxed) > BUFFER_BYTES_MAX {
            _ = self.sender.unbounded_send(Err(FollowError::Gap));
            return false;
        }
        let copy =
            Noted { command: noted.command.clone(), answer: noted.answer.duplicate(), ..*noted };
        self.sender.unbounded_send(Ok(copy)).is_ok()
    }
}

/// The size of the commands and answers that wait for one consumer.
const BUFFER_BYTES_MAX: usize = 16 << 20;
