//! Runs the state on its own thread or, in a simulation, beside the driver.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use quorate::internal::{NodeConfig, Resources};
use quorate::{Machine, StartError, StopError};
use quorate_core::{Instant, Timer as _};
use quorate_transport::Handle;
use quorate_transport::any_runtime::AnyRuntime;

use super::Dispatcher;
use crate::relay::Relay;
use crate::state::{Report, State, Work};

/// Works until the driver has ended, or the state has failed.
pub(super) struct Worker<S: Machine> {
    state: State<S>,
    driver: Handle<Relay, Dispatcher>,
    runtime: AnyRuntime,
    resources: Arc<Resources>,
    upkeep_at: Instant,
}

/// The sender of the work. The relay limits its size.
pub(super) enum Queue {
    Thread(mpsc::Sender<Vec<Work>>),
    Task(UnboundedSender<Vec<Work>>),
}

pub(super) enum Inbox {
    Thread(mpsc::Receiver<Vec<Work>>),
    Task(UnboundedReceiver<Vec<Work>>),
}

pub(super) fn queue(config: &NodeConfig) -> (Queue, Inbox) {
    if config.has_threads() {
        let (sender, receiver) = mpsc::channel();
        (Queue::Thread(sender), Inbox::Thread(receiver))
    } else {
        let (sender, receiver) = unbounded();
        (Queue::Task(sender), Inbox::Task(receiver))
    }
}

impl Queue {
    pub(super) fn send(&self, works: Vec<Work>) {
        // A state that has failed reports this itself.
        match self {
            Self::Thread(sender) => _ = sender.send(works),
            Self::Task(sender) => _ = sender.unbounded_send(works),
        }
    }
}

impl<S: Machine> Worker<S> {
    pub(super) fn new(
        state: State<S>,
        driver: Handle<Relay, Dispatcher>,
        runtime: AnyRuntime,
        resources: Arc<Resources>,
    ) -> Self {
        Self { state, driver, upkeep_at: runtime.now(), runtime, resources }
    }

    pub(super) fn spawn(
        self,
        inbox: mpsc::Receiver<Vec<Work>>,
    ) -> Result<JoinHandle<()>, StartError> {
        let work = move || {
            self.resources.watch_this_thread();
            self.run(&inbox);
        };
        let builder = thread::Builder::new().name("quorate-state".to_owned());
        builder.stack_size(quorate_codec::node::STACK_BYTES).spawn(work).map_err(StartError::Thread)
    }

    pub(super) async fn run_inline(mut self, mut inbox: UnboundedReceiver<Vec<Work>>) {
        loop {
            let received = if self.state.has_upkeep() {
                self.runtime.within(UPKEEP_PAUSE, inbox.next()).await
            } else {
                Some(inbox.next().await)
            };
            let is_closed = matches!(received, Some(None));
            if is_closed || self.step(received.flatten()).is_break() {
                return;
            }
        }
    }

    fn run(mut self, inbox: &mpsc::Receiver<Vec<Work>>) {
        loop {
            let wait = if self.state.has_upkeep() { UPKEEP_PAUSE } else { Duration::MAX };
            let received = inbox.recv_timeout(wait);
            let is_closed = matches!(received, Err(RecvTimeoutError::Disconnected));
            if is_closed || self.step(received.ok()).is_break() {
                return;
            }
        }
    }

    /// Performs `works` and the due upkeep, and reports the results to the driver.
    fn step(&mut self, works: Option<Vec<Work>>) -> ControlFlow<()> {
        match self.perform(works) {
            Ok(reports) if reports.is_empty() => ControlFlow::Continue(()),
            Ok(reports) => {
                match self.driver.with(|relay, _, now| relay.handle_reports(now, reports)) {
                    Ok(_) => ControlFlow::Continue(()),
                    Err(_) => ControlFlow::Break(()),
                }
            }
            Err(error) => {
                _ = self.driver.with(|_, dispatcher, _| dispatcher.stop(Err(error)));
                ControlFlow::Break(())
            }
        }
    }

    fn perform(&mut self, works: Option<Vec<Work>>) -> Result<Vec<Report>, StopError> {
        let mut reports = match works {
            Some(works) if works.iter().any(|work| matches!(work, Work::Apply { .. })) => {
                self.resources.observe_apply(|| self.state.perform(works))?
            }
            Some(works) => self.state.perform(works)?,
            None => Vec::new(),
        };
        if self.runtime.now() >= self.upkeep_at {
            reports.extend(self.state.keep_up()?);
            self.upkeep_at = self.runtime.now() + UPKEEP_PAUSE;
        }
        Ok(reports)
    }
}

/// Leaves most of the thread to requests.
const UPKEEP_PAUSE: Duration = Duration::from_millis(4);
