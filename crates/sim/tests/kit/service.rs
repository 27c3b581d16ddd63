//! Functions that the tests of services share.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::{Poll, Waker};

/// Yields once, so that other clients can run between two steps.
pub(crate) async fn pause() {
    let mut is_over = false;
    poll_fn(|cx| {
        cx.waker().wake_by_ref();
        if std::mem::replace(&mut is_over, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// A mutual exclusion between clients. A client that enters must also leave.
#[derive(Default)]
pub(crate) struct Gate {
    is_taken: Cell<bool>,
    waiting: RefCell<Vec<Waker>>,
}

impl Gate {
    pub(crate) async fn enter(&self) {
        poll_fn(|cx| {
            if !self.is_taken.replace(true) {
                return Poll::Ready(());
            }
            self.waiting.borrow_mut().push(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    pub(crate) fn leave(&self) {
        self.is_taken.set(false);
        self.waiting.take().into_iter().for_each(Waker::wake);
    }
}
