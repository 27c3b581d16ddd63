//! Follow-up work of the state, such as encoding a snapshot, and its results for the core.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use futures::channel::oneshot;
use quorate_consensus::Index;
use quorate_core::{Instant, NodeId};

use crate::codec::{self, Spool};
use crate::engine::admin::backup::Content;
use crate::engine::admin::meter::{Stopwatch, Timed};
use crate::engine::error::WriteError;
use crate::engine::node::dispatcher::Progress;
use crate::engine::protocol::entry::Member;
use crate::engine::protocol::relay::{
    ChangeRequest, Effort, PieceRequest, Relay, StoreReport, TrialResult, Unwritten,
};
use crate::engine::protocol::requests::Request;
use crate::engine::state::keeper::{EncodeJob, Job};
use crate::engine::state::machine::erased::{AnyAnswer, AnyMachine};
use crate::engine::state::reply::Reply;

/// Work that needs no access to the state, so it may run on another thread.
pub(crate) enum Work {
    /// The report is complete, and only has to reach the core.
    Done(Report),
    /// Encodes a clone of the state at this entry.
    Snapshot { at: Index, encode: EncodeJob<Spool> },
    /// Loads the next bytes of the snapshot that the core is writing.
    Refill { rest: Unwritten, min_bytes: usize },
    /// Prepares a clone of the state for the caller of a backup.
    Backup { encode: EncodeJob<Content>, caller: oneshot::Sender<Result<Content, String>> },
    /// Encodes a clone of the state at this entry for a check of the health. Dropping `done` wakes
    /// that check.
    TrySaving { at: Index, encode: Job<Result<usize, String>>, done: oneshot::Sender<()> },
    /// Computes the fingerprint of a clone of the state at this entry.
    Check { at: Index, compute: Job<Option<u64>> },
    /// Reads a chunk of a copy that has begun.
    Piece { peer: NodeId, request: PieceRequest },
    /// Reads the command of another node.
    Trial { writer: NodeId, request: Request, command: Bytes },
    /// Compares a command of this node with the encoding that another binary gives it.
    Echo { reader: NodeId, request: Request, command: Bytes, echo: Bytes },
}

/// A message to the core.
pub(crate) enum Report {
    /// The work does not concern the core.
    Nothing,
    /// The answers to the writes of one delivery. Callers that are woken together, on the thread of
    /// the driver, write their next commands together too, and share a sync.
    Answers(Answers, Effort),
    /// The requests of this node that a snapshot contains.
    Answered(Vec<Request>),
    /// The desired members, and the request that waits for one of them.
    Members { desired: Vec<Member>, change: Option<ChangeRequest> },
    /// The state contains everything that was committed before this read.
    Confirmed(u64),
    /// The answer to an order for the store.
    Store(StoreReport),
    /// The last applied entry.
    Progress(Index),
    /// The encoded state after the entry `at`, or why it cannot be encoded.
    Snapshot { at: Index, encoded: Result<Unwritten, String> },
    /// The result of [`Work::Refill`].
    Refilled(Result<Unwritten, String>),
    /// The fingerprint of the state after the entry `at`, if it has a stable one.
    Fingerprint { at: Index, fingerprint: Option<u64> },
    /// The result of [`Work::Trial`], which the core sends to `writer`.
    Trial { writer: NodeId, request: Request, result: TrialResult },
    /// The result of [`Work::Echo`], which ends the compatibility check at `reader`.
    Echo { reader: NodeId, request: Request, result: TrialResult },
}

/// Dropping this list sends the answers, also if a later entry has failed.
pub(crate) type Answers = Vec<Reply<Result<Box<dyn AnyAnswer>, WriteError>>>;

impl Work {
    /// Does the work. A panic in the user's code makes it fail.
    pub(crate) fn run(self, machine: &dyn AnyMachine, progress: &Progress) -> Report {
        let meter = &progress.meter;
        match self {
            Self::Done(report) => report,
            Self::Piece { peer, request } => Report::Store(progress.outgoing.read(peer, request)),
            Self::Snapshot { at, encode } => {
                let stopwatch = Stopwatch::start();
                let encoded = attempt(|| encode(progress.new_spool())).and_then(Unwritten::open);
                if let Ok(snapshot) = &encoded {
                    meter.time(Timed::Snapshot, stopwatch);
                    meter.note_snapshot(snapshot.bytes());
                    progress.saveable.note_snapshot(snapshot.bytes());
                }
                Report::Snapshot { at, encoded }
            }
            Self::Refill { rest, min_bytes } => Report::Refilled(rest.refill(min_bytes)),
            Self::Backup { encode, caller } => {
                _ = caller.send(attempt(|| encode(progress.new_spool())));
                Report::Nothing
            }
            Self::TrySaving { at, encode, done } => {
                progress.saveable.finish(at, attempt(encode));
                drop(done);
                Report::Nothing
            }
            Self::Check { at, compute } => {
                let computed = catch_unwind(AssertUnwindSafe(compute));
                Report::Fingerprint { at, fingerprint: computed.unwrap_or(None) }
            }
            Self::Trial { writer, request, command } => {
                Report::Trial { writer, request, result: run_trial(machine, &command) }
            }
            Self::Echo { reader, request, command, echo } => {
                let result = compare_with_echo(machine, &command, &echo);
                Report::Echo { reader, request, result }
            }
        }
    }

    /// Returns the report for the case that the work gets no thread, or `None` if it needs none.
    pub(crate) fn failure(&self, reason: &str) -> Option<Report> {
        match self {
            Self::Snapshot { at, .. } => {
                Some(Report::Snapshot { at: *at, encoded: Err(reason.to_owned()) })
            }
            Self::Backup { .. } | Self::TrySaving { .. } => Some(Report::Nothing),
            Self::Check { at, .. } => Some(Report::Fingerprint { at: *at, fingerprint: None }),
            Self::Done(_)
            | Self::Refill { .. }
            | Self::Piece { .. }
            | Self::Trial { .. }
            | Self::Echo { .. } => None,
        }
    }
}

impl Report {
    pub(crate) fn pass_to(self, relay: &mut Relay, now: Instant) {
        match self {
            Self::Nothing => {}
            Self::Answers(answers, effort) => {
                relay.handle_effort(effort);
                // Dropping a reply sends its answer.
                drop(answers);
            }
            Self::Answered(requests) => relay.handle_answered(requests),
            Self::Members { desired, change } => relay.handle_desired_members(now, desired, change),
            Self::Confirmed(read) => relay.handle_confirmed(now, read),
            Self::Store(report) => relay.handle_store_report(now, report),
            Self::Progress(applied) => relay.handle_progress(applied),
            Self::Snapshot { at, encoded } => relay.save_snapshot(now, at, encoded),
            Self::Refilled(rest) => relay.handle_refilled(now, rest),
            Self::Fingerprint { at, fingerprint } => relay.handle_fingerprint(at, fingerprint),
            Self::Trial { writer, request, result } => relay.answer_trial(writer, request, result),
            Self::Echo { reader, request, result } => {
                relay.handle_trial_result(reader, request, result);
            }
        }
    }
}

/// Checks whether this binary reads the `command` of another one without a loss.
pub(crate) fn run_trial(machine: &dyn AnyMachine, command: &[u8]) -> TrialResult {
    let tried = attempt(|| {
        machine.try_command(command)?;
        Ok::<_, codec::DecodeError>(machine.echo(command))
    });
    match tried {
        Ok(None) => TrialResult::Accepted,
        Ok(Some(echo)) => TrialResult::Echo(echo),
        Err(reason) => TrialResult::Refused(reason.chars().take(REASON_MAX).collect()),
    }
}

/// Checks whether `echo`, the encoding of another binary, has the same value as `command`.
pub(crate) fn compare_with_echo(
    machine: &dyn AnyMachine,
    command: &[u8],
    echo: &[u8],
) -> TrialResult {
    let compared = attempt(|| {
        if machine.differs_from_echo(command, echo) {
            return Err(LOOKS_EMPTY);
        }
        Ok(())
    });
    match compared {
        Ok(()) => TrialResult::Accepted,
        Err(reason) => TrialResult::Refused(reason),
    }
}

/// Runs code of the user, and returns its error or its panic as a text.
fn attempt<T, E: ToString>(run: impl FnOnce() -> Result<T, E>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(panic) => Err(format!("serde has panicked: {}", message_of(&*panic))),
    }
}

/// Returns the message of a panic.
#[doc(hidden)]
#[must_use]
pub fn message_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned()
}

pub(crate) const LOOKS_EMPTY: &str =
    "it would ignore a new field that looks empty and is not the default";

/// The length of the longest reason for a refusal, in characters.
const REASON_MAX: usize = 1024;
