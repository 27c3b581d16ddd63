//! The future behind each step and each wait.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::tape::{Answer, Request, SharedTape};
use super::{Cause, Value, value};

/// Registers its operation at the first poll, and withdraws it when it is dropped.
///
/// After a fault, such as a mismatch, it stays pending. The function thus cannot catch the fault,
/// and take a branch that its history does not have.
pub(super) struct Pending<'a> {
    tape: &'a SharedTape,
    pub(super) name: Arc<str>,
    /// `None` after the first poll.
    request: Option<Request>,
    /// The index of the operation, from the first poll until its answer is taken.
    index: Option<usize>,
}

impl<'a> Pending<'a> {
    pub(super) fn new(tape: &'a SharedTape, request: Request) -> Self {
        Self { tape, name: Arc::clone(&request.name), request: Some(request), index: None }
    }

    pub(super) fn adjust(&mut self, change: impl FnOnce(&mut Request)) {
        match &mut self.request {
            Some(request) => change(request),
            None => {
                let reason = format!("the settings of {} come after its first poll", self.name);
                self.tape.lock().fail(Cause::Function, reason);
            }
        }
    }

    /// Reads a recorded value, or parks the saga.
    pub(super) fn decode<T: Value>(&self, what: &str, bytes: &[u8]) -> Poll<T> {
        match value::decode(bytes) {
            Ok(value) => Poll::Ready(value),
            Err(error) => {
                let reason = format!("the function cannot read the {what} {}: {error}", self.name);
                self.tape.lock().fail(Cause::Changed, reason);
                Poll::Pending
            }
        }
    }
}

impl Future for Pending<'_> {
    type Output = Answer;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Answer> {
        let mut tape = self.tape.lock();
        if let Some(request) = self.request.take() {
            self.index = tape.register(request);
        }

        let Some(index) = self.index else { return Poll::Pending };
        let answer = tape.take_answer(index, cx.waker());
        if answer.is_ready() {
            self.index = None;
        }
        answer
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if let Some(index) = self.index {
            self.tape.lock().withdraw(index);
        }
    }
}
