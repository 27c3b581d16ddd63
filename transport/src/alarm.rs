//! Time limits for tasks that are written as poll loops.

use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, Either, FutureExt as _, select};
use quorate_core::{Instant, Runtime};

/// Wakes a task at its deadline, or earlier.
///
/// The deadline of a busy connection moves with every call, almost always to a later time. The
/// alarm then keeps its earlier sleep, so a call costs no operation on the timers of the runtime.
#[derive(Default)]
pub(crate) struct Alarm {
    sleep: Option<(Instant, BoxFuture<'static, ()>)>,
}

impl Alarm {
    /// Returns whether the deadline may have passed. Otherwise, the task is woken by then.
    pub(crate) fn has_rung(
        &mut self,
        cx: &mut Context<'_>,
        runtime: &impl Runtime,
        deadline: Instant,
    ) -> bool {
        self.sleep.take_if(|(at, _)| deadline < *at);
        let (_, sleep) = self.sleep.get_or_insert_with(|| {
            let runtime = runtime.clone();
            (deadline, async move { runtime.sleep_until(deadline).await }.boxed())
        });
        let has_rung = sleep.poll_unpin(cx).is_ready();
        self.sleep.take_if(|_| has_rung);
        has_rung
    }
}

/// Calls `turn` until it returns `Ok(false)`, which means that it waits, or until it fails. A busy
/// task yields after some turns, so that other tasks can run.
pub(crate) fn poll_turns<E>(
    cx: &mut Context<'_>,
    mut turn: impl FnMut(&mut Context<'_>) -> Result<bool, E>,
) -> Poll<E> {
    for _ in 0..TURNS_MAX {
        match turn(cx) {
            Ok(true) => {}
            Ok(false) => return Poll::Pending,
            Err(end) => return Poll::Ready(end),
        }
    }
    cx.waker().wake_by_ref();
    Poll::Pending
}

/// Returns the output of `future`, or `None` if it takes longer than `limit`.
pub(crate) async fn within<T>(
    runtime: &impl Runtime,
    limit: Duration,
    future: impl Future<Output = T>,
) -> Option<T> {
    match select(pin!(future), pin!(runtime.sleep_until(runtime.now() + limit))).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}

const TURNS_MAX: u32 = 8;
