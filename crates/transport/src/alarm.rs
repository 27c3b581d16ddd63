//! The poll loop of all connections, and time limits.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::{Either, Fuse, FutureExt as _, maybe_done, select};
use quorate_core::{Instant, Runtime};

/// Calls `turn` until it fails, and returns the error. Each turn returns the time of the next one,
/// which may be [`AT_ONCE`] or [`NEVER`]. The next turn comes earlier if the task is woken.
///
/// The deadline of a busy connection moves with every call, almost always to a later time. The
/// alarm then keeps its earlier sleep, so a call costs no operation on the timers of the runtime.
pub(crate) async fn take_turns<E>(
    runtime: &impl Runtime,
    mut turn: impl FnMut(&mut Context<'_>) -> Result<Instant, E>,
) -> E {
    let mut alarm = pin!(Fuse::terminated());
    let mut alarm_at = NEVER;
    let turns = poll_fn(|cx| {
        for _ in 0..TURNS_MAX {
            match turn(cx) {
                Err(end) => return Poll::Ready(end),
                Ok(AT_ONCE) => continue,
                Ok(next) if next < alarm_at => {
                    alarm.set(runtime.sleep_until(next).fuse());
                    alarm_at = next;
                }
                Ok(_) => {}
            }
            ready!(alarm.poll_unpin(cx));
            alarm_at = NEVER;
        }
        // A busy task yields, so that other tasks can run.
        cx.waker().wake_by_ref();
        Poll::Pending
    });
    turns.await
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

/// Runs two futures until both have ended. They take turns at being polled first: on tokio, the
/// first one may use up the budget of the task.
pub(crate) async fn join_in_turns(one: impl Future<Output = ()>, other: impl Future<Output = ()>) {
    let mut one = pin!(maybe_done(one));
    let mut other = pin!(maybe_done(other));
    let mut is_one_first = false;
    let both = poll_fn(|cx| {
        is_one_first = !is_one_first;
        let polled = if is_one_first {
            [one.poll_unpin(cx), other.poll_unpin(cx)]
        } else {
            [other.poll_unpin(cx), one.poll_unpin(cx)]
        };
        if polled.iter().all(Poll::is_ready) { Poll::Ready(()) } else { Poll::Pending }
    });
    both.await;
}

/// The time of the next turn of a task that can make progress.
pub(crate) const AT_ONCE: Instant = Instant::from_nanos(0);

/// Later than every deadline.
pub(crate) const NEVER: Instant = Instant::from_nanos(u64::MAX);

const TURNS_MAX: u32 = 8;
