//! Runs a function through its recorded turns, and then through a new one.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_core::Instant;

use super::Cause;
use super::tape::{Room, SharedTape};
use crate::saga::flow::{Decision, Halt, Input, TurnRequest};

/// A call of a function, with its encoded output or failure.
pub(super) type Body = BoxFuture<'static, Result<Result<Bytes, Bytes>, Halt>>;

/// A suspended function. It is the content of a `Memory`.
pub(super) struct Replay {
    pub(super) tape: SharedTape,
    /// Locked separately from the tape, so that attempts find their code during a slow turn.
    player: Mutex<Player>,
}

struct Player {
    tape: SharedTape,
    /// `None` once the function has returned.
    body: Option<Body>,
    result: Option<Result<Bytes, Bytes>>,
    seen_inputs: usize,
    has_begun: bool,
    wakeup: Arc<Wakeup>,
}

/// Notes that the function must be polled.
#[derive(Default)]
struct Wakeup(AtomicBool);

impl Replay {
    pub(super) fn new(call: impl FnOnce(SharedTape) -> Body) -> Self {
        let tape = SharedTape::default();
        let player = Player {
            tape: Arc::clone(&tape),
            body: Some(call(Arc::clone(&tape))),
            result: None,
            seen_inputs: 0,
            has_begun: false,
            wakeup: Arc::default(),
        };
        Self { tape, player: Mutex::new(player) }
    }

    pub(super) fn turn(&self, request: &TurnRequest) -> Result<Decision, Halt> {
        let player = &mut *self.player.lock();
        let mut inputs = &request.inputs[..];
        for recorded in &request.recorded {
            self.tape.lock().begin_replay(recorded);
            let (of_turn, later) = inputs.split_at(recorded.seen_inputs - player.seen_inputs);
            inputs = later;
            player.play(of_turn, recorded.at)?;
            self.tape.lock().end_replay(recorded, player.result.as_ref())?;
        }

        let mut turn = None;
        if let Some(at) = request.at {
            let &TurnRequest { free_bytes, max_value_bytes, .. } = request;
            let room = Room { bytes: free_bytes, value_bytes: max_value_bytes };
            self.tape.lock().begin_recording(at, room);
            player.play(inputs, at)?;
            player.check_wait()?;

            let result = fit(player.result.take(), max_value_bytes)?;
            turn = Some(Arc::new(self.tape.lock().end_recording(player.seen_inputs, result)?));
        }
        Ok(Decision { turn, policies: std::mem::take(&mut self.tape.lock().policies) })
    }
}

impl Drop for Replay {
    fn drop(&mut self) {
        let body = self.player.get_mut().body.take();
        let code = self.tape.lock().take_code();
        // A driver drops the values of the user, and must outlive their panics.
        _ = catch_unwind(AssertUnwindSafe(|| drop((body, code))));
    }
}

impl Player {
    /// Passes the inputs of one turn to the function, and ends the timers that are due at `at`.
    fn play(&mut self, inputs: &[Input], at: Instant) -> Result<(), Halt> {
        if self.wakeup.take() {
            // Only a foreign future can wake the function between two turns.
            return Err(Halt::new(Cause::Function, FOREIGN_FUTURE));
        }
        if !self.has_begun {
            self.has_begun = true;
            self.poll()?;
        }

        for input in inputs {
            if let Input::Signal(signal) = input {
                // First fire the timers that have ended before its arrival. The signal wins a tie.
                let before = signal.at.min(at).as_nanos().saturating_sub(1);
                self.settle(Instant::from_nanos(before))?;
            }
            self.tape.lock().enqueue(input.clone());
            self.seen_inputs += 1;
        }
        self.settle(at)
    }

    /// Fails if a waiting function also awaits a foreign future, such as a timeout of tokio. That
    /// future would never end, because a waiting function is dropped.
    fn check_wait(&mut self) -> Result<(), Halt> {
        if self.body.is_none() || self.tape.lock().has_running_step() {
            return Ok(());
        }

        // Only the futures that the function awaits now take a clone of a new waker.
        self.wakeup = Arc::default();
        self.poll()?;
        let clones = Arc::strong_count(&self.wakeup) - 1;
        if clones > self.tape.lock().waker_count() {
            return Err(Halt::new(Cause::Function, FOREIGN_FUTURE));
        }
        Ok(())
    }

    /// Offers answers, including the timers that are due at `time`, while any has a recipient.
    fn settle(&mut self, time: Instant) -> Result<(), Halt> {
        loop {
            let Some(waker) = self.tape.lock().next_offer(time) else { return Ok(()) };
            waker.wake();
            self.poll()?;
        }
    }

    /// Polls the function until it waits. Combinators such as `join_all` yield in between.
    fn poll(&mut self) -> Result<(), Halt> {
        let waker = Waker::from(Arc::clone(&self.wakeup));
        self.wakeup.take();

        for _ in 0..YIELDS_MAX {
            let Some(body) = &mut self.body else { return Ok(()) };
            if let Poll::Ready(result) = body.as_mut().poll(&mut Context::from_waker(&waker)) {
                self.result = Some(result?);
                self.body = None;
            }

            if let Some(fault) = &self.tape.lock().fault {
                return Err(fault.clone());
            }
            if !self.wakeup.take() {
                return Ok(());
            }
        }
        Err(Halt::new(Cause::Function, FOREIGN_FUTURE))
    }
}

impl Wakeup {
    fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Refuses a long output. A long failure is cut, because the compensations must run.
fn fit(
    mut result: Option<Result<Bytes, Bytes>>,
    max_bytes: usize,
) -> Result<Option<Result<Bytes, Bytes>>, Halt> {
    match &mut result {
        Some(Ok(output)) if output.len() > max_bytes => {
            return Err(too_large("output of the function", output, max_bytes));
        }
        Some(Err(failure)) if failure.len() > FAILURE_BYTES_MAX => {
            *failure = Bytes::copy_from_slice(&failure[..FAILURE_BYTES_MAX]);
        }
        _ => {}
    }
    Ok(result)
}

pub(super) fn too_large(what: &str, value: &[u8], max: usize) -> Halt {
    let bytes = value.len();
    let reason = format!("the {what} has {bytes} bytes, but the limit is {max}: pass a reference");
    Halt::new(Cause::TooLarge, reason)
}

pub(super) const FOREIGN_FUTURE: &str =
    "the function awaits a future that is not of its `Saga`: use a step, `Saga::sleep` or `within`";

/// Far more yields in a row than any combinator needs.
const YIELDS_MAX: usize = 100_000;

const FAILURE_BYTES_MAX: usize = 64 << 10;
