//! Runs a core against a real store.
//!
//! Requests and timers use a runtime of this crate. So leases are renewed while the code of the
//! user blocks its own threads, and the handles work under any executor.
#![expect(clippy::disallowed_methods, reason = "the driver supplies the time and the seeds")]

use std::collections::{BTreeMap, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_core::{Instant, Output, Protocol as _, RequestId, system};
use tokio::runtime::{self, Runtime};
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::Sleep;

use crate::Error;
use crate::client::{Client, Link, Rule, STORE};
use crate::request::{Message, Request, Response};

/// A bucket, or a table of PostgreSQL. Each key must be linearizable.
pub trait Store: Send + Sync + 'static {
    /// Makes one attempt, on the runtime of this crate. The future may be dropped at any time.
    fn call(&self, request: Request, activity: Activity) -> BoxFuture<'_, Result<Response, Error>>;

    /// Returns a lasting fault of the setup that fails no request.
    fn problem(&self) -> Option<String> {
        None
    }
}

/// The time at which the last part of an unfinished response has arrived.
#[derive(Clone, Debug, Default)]
pub struct Activity(Arc<Mutex<Option<Instant>>>);

impl Activity {
    pub(crate) fn note_now(&self) {
        *self.0.lock() = Some(system::now());
    }
}

/// A core with its running attempts. Dropping it aborts them.
pub(crate) struct Driver<R: Rule> {
    client: Client<R>,
    store: Arc<dyn Store>,
    runtime: &'static Runtime,
    tasks: JoinSet<Message>,
    attempts: BTreeMap<RequestId, Attempts>,
}

/// The running attempts of one request.
#[derive(Default)]
struct Attempts {
    oldest_first: VecDeque<AbortHandle>,
    activity: Activity,
}

impl<R: Rule> Driver<R> {
    pub(crate) fn new(store: &Arc<dyn Store>, rule: R, timeout: Duration) -> Result<Self, Error> {
        Ok(Self {
            client: Client::new(system::now(), rule, timeout, system::random()),
            store: Arc::clone(store),
            runtime: runtime()?,
            tasks: JoinSet::new(),
            attempts: BTreeMap::new(),
        })
    }

    pub(crate) fn command<T>(
        &mut self,
        command: impl FnOnce(&mut R, &mut Link<R::Delivery>) -> T,
    ) -> T {
        self.report_progress();
        self.client.command(system::now(), command)
    }

    /// Runs the core until its next delivery. Dropping the future loses nothing.
    pub(crate) async fn next(&mut self) -> R::Delivery {
        loop {
            // After a pause of the caller, these responses make the overdue repeats needless.
            while let Some(ended) = self.tasks.try_join_next() {
                self.handle_ended(ended);
            }
            self.abort_needless_attempts();
            if let Some(delivery) = self.carry_out_outputs() {
                return delivery;
            }

            let timer = self.timer();
            tokio::select! {
                biased;
                Some(ended) = self.tasks.join_next() => self.handle_ended(ended),
                () = timer => {
                    self.report_progress();
                    self.client.handle_timeout(system::now());
                }
            }
        }
    }

    fn handle_ended(&mut self, attempt: Result<Message, JoinError>) {
        // An aborted attempt has no response.
        if let Ok(response) = attempt {
            self.report_progress();
            self.client.handle_message(system::now(), STORE, response);
        }
    }

    /// Precedes each other input of the core, because any input may cause an overdue repeat.
    fn report_progress(&mut self) {
        for (id, attempts) in &self.attempts {
            if let Some(at) = attempts.activity.0.lock().take() {
                self.client.handle_progress(*id, at);
            }
        }
    }

    fn carry_out_outputs(&mut self) -> Option<R::Delivery> {
        loop {
            match self.client.poll_output()? {
                Output::Deliver(delivery) => return Some(delivery),
                Output::Event(error) => warn(&error),
                Output::Send { message: Message::Request { id, request }, .. } => {
                    self.start_attempt(id, request);
                }
                Output::Send { .. } => unreachable!("only stores send responses"),
            }
        }
    }

    fn start_attempt(&mut self, id: RequestId, request: Request) {
        if !self.client.is_open(id) {
            return;
        }

        let Attempts { oldest_first: attempts, activity } = self.attempts.entry(id).or_default();
        let activity = activity.clone();
        let store = Arc::clone(&self.store);
        let attempt = async move {
            let caught = AssertUnwindSafe(store.call(request, activity)).catch_unwind().await;
            let result = caught.unwrap_or_else(|_| Err(Error::unavailable("its client panicked")));
            Message::Response { id, result }
        };

        attempts.retain(|attempt| !attempt.is_finished());
        attempts.push_back(self.tasks.spawn_on(attempt, self.runtime.handle()));

        // The oldest attempt is never aborted, so that a transfer ends on the slowest link.
        if attempts.len() > ATTEMPTS_MAX
            && let Some(second_oldest) = attempts.remove(1)
        {
            second_oldest.abort();
        }
    }

    fn abort_needless_attempts(&mut self) {
        self.attempts.retain(|id, attempts| {
            let is_open = self.client.is_open(*id);
            if !is_open {
                for attempt in &attempts.oldest_first {
                    attempt.abort();
                }
            }
            is_open
        });
    }

    fn timer(&self) -> Sleep {
        let _context = self.runtime.enter();
        let deadline = self.client.poll_timeout();
        let wait = deadline.map(|at| at.saturating_duration_since(system::now()));
        tokio::time::sleep(wait.unwrap_or(Duration::MAX))
    }
}

/// Sends one request, with the retries of all cores.
pub(crate) async fn call(
    store: &Arc<dyn Store>,
    request: Request,
    timeout: Duration,
) -> Result<Response, Error> {
    Driver::new(store, OneRequest(Some(request)), timeout)?.next().await
}

struct OneRequest(Option<Request>);

impl Rule for OneRequest {
    type Delivery = Result<Response, Error>;

    fn handle_response(
        &mut self,
        link: &mut Link<Self::Delivery>,
        _: RequestId,
        result: Self::Delivery,
    ) {
        link.deliver(result);
    }

    fn advance(&mut self, link: &mut Link<Self::Delivery>) {
        if let Some(request) = self.0.take() {
            link.send(request);
        }
    }
}

/// Blocks until `work` has ended. Unlike the `block_on` of an executor, it may run inside one.
pub(crate) fn block_on<T: Send + 'static>(
    work: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    let (sender, result) = mpsc::channel();
    runtime()?.spawn(async move { _ = sender.send(work.await) });
    result.recv().expect(TASK_RUNS)
}

/// Returns the runtime that all buckets of the process share.
pub(crate) fn runtime() -> Result<&'static Runtime, Error> {
    static RUNTIME: OnceLock<std::io::Result<Runtime>> = OnceLock::new();

    // With two threads, the checksum of a large upload delays no renewal.
    let started = RUNTIME.get_or_init(|| {
        let mut builder = runtime::Builder::new_multi_thread();
        builder.worker_threads(2).thread_name("quorate-store").enable_all().build()
    });
    started.as_ref().map_err(|error| Error::unavailable(format!("no runtime: {error}")))
}

/// Reports a failure that no caller gets.
pub(crate) fn warn(error: &Error) {
    #[cfg(feature = "tracing")]
    tracing::warn!(target: "quorate_object_store", %error, "request failed");
    #[cfg(not(feature = "tracing"))]
    let _ = error;
}

/// Why a channel to a task of this crate stays open.
pub(crate) const TASK_RUNS: &str = "the runtime never ends, so each task runs until its answer";

/// The concurrent attempts of one request. An earlier one may only be slow, so it runs on.
const ATTEMPTS_MAX: usize = 4;
