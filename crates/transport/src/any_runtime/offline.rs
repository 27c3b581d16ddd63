//! A runtime without a network, for a core on a plain thread.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::channel::mpsc::UnboundedSender;
use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate_core::{Instant, Timer as _};

use super::{AnyListener, AnyNetwork, AnyRuntime, AnyStream, Executor};
use crate::ThreadTimer;

struct Offline {
    timer: ThreadTimer,
    tasks: UnboundedSender<BoxFuture<'static, ()>>,
}

impl AnyRuntime {
    /// Returns a runtime that sends its tasks to `tasks`, whose receiver must run them.
    pub(crate) fn offline(
        timer: ThreadTimer,
        tasks: UnboundedSender<BoxFuture<'static, ()>>,
    ) -> Self {
        let offline = Arc::new(Offline { timer, tasks });
        Self::of(offline.clone(), offline)
    }
}

impl Executor for Offline {
    fn time(&self) -> Instant {
        self.timer.now()
    }

    fn wait_until(&self, at: Instant) -> BoxFuture<'_, ()> {
        self.timer.sleep_until(at).boxed()
    }

    fn start_task(&self, task: BoxFuture<'static, ()>) {
        // After its end, a runtime drops new tasks.
        _ = self.tasks.unbounded_send(task);
    }

    fn draw(&self) -> Option<u64> {
        None
    }
}

impl AnyNetwork for Offline {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<AnyStream>> {
        ready(Err(io::ErrorKind::Unsupported.into())).boxed()
    }

    fn listen(&self, _: SocketAddr) -> io::Result<(Box<dyn AnyListener>, SocketAddr)> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
