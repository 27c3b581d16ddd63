//! Turns each rule of this crate into a [`Protocol`], and retries its requests to the store.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use quorate_core::{
    Certainty as _, FetchId, Instant, NodeId, Output, OutputOf, Outputs, Protocol, RequestId,
    SplitMix64, WriteId, exponential_backoff,
};

use crate::Error;
use crate::request::{Message, Request, Response};

/// A core whose only peer is the node [`STORE`]. Its events are the errors of single attempts.
///
/// Source: Dean and Barroso, "The Tail at Scale" (2013), for attempts that overlap.
#[derive(Clone, Debug, PartialEq)]
pub struct Client<R: Rule> {
    rule: R,
    link: Link<R::Delivery>,
}

/// The decisions of a core, without its retries.
pub trait Rule {
    /// The results for the caller.
    type Delivery;

    /// Takes the one outcome of a request that was not cancelled.
    fn handle_response(
        &mut self,
        link: &mut Link<Self::Delivery>,
        id: RequestId,
        result: Result<Response, Error>,
    );

    /// Does what is due. It runs at the start, and after each response, command and timeout.
    fn advance(&mut self, link: &mut Link<Self::Delivery>);

    /// Returns when `advance` must run even if nothing happens.
    fn deadline(&self) -> Option<Instant> {
        None
    }
}

/// The time, the open requests and the outputs of a rule.
///
/// All attempts of a request share its id, and the first answer counts. So a response shows the
/// store at some time after the first attempt was sent.
#[derive(Clone, Debug, PartialEq)]
pub struct Link<D> {
    pub(crate) now: Instant,
    pub(crate) random: SplitMix64,
    timeout: Duration,
    last_id: RequestId,
    open: BTreeMap<RequestId, OpenRequest>,
    outputs: Outputs<Output<Message, Infallible, Infallible, D, Error>>,
}

#[derive(Clone, Debug, PartialEq)]
struct OpenRequest {
    request: Request,
    /// The attempts that have got no answer, and those that have got an error.
    silences: u32,
    errors: u32,
    /// The value of `errors` when the first data arrived.
    errors_before_download: Option<u32>,
    send_at: Instant,
    /// `None` if the request is repeated after every error, for ever.
    give_up_at: Option<Instant>,
    last_error: Option<Error>,
}

impl<R: Rule> Client<R> {
    /// Starts `rule`. Its requests fail after `timeout`. Each client needs a seed of its own.
    pub fn new(now: Instant, rule: R, timeout: Duration, seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        // A late response to an earlier client of the same node must match no request.
        let last_id = RequestId(random.next_u64() / 2);
        let outputs = Outputs::default();
        let link = Link { now, random, timeout, last_id, open: BTreeMap::new(), outputs };

        let mut client = Self { rule, link };
        client.advance();
        client
    }

    /// Calls a method of the rule.
    pub fn command<T>(
        &mut self,
        now: Instant,
        command: impl FnOnce(&mut R, &mut Link<R::Delivery>) -> T,
    ) -> T {
        self.link.resume_at(now);
        let returned = command(&mut self.rule, &mut self.link);
        self.advance();
        returned
    }

    /// Notes that a part of the response to `id` has arrived `at` this time. A download that makes
    /// progress is neither repeated nor given up, however slow its link is.
    pub(crate) fn handle_progress(&mut self, id: RequestId, at: Instant) {
        let timeout = self.link.timeout;
        if let Some(open) = self.link.open.get_mut(&id) {
            open.send_at = open.send_at.max(at + timeout / 8);

            // A connection that breaks in each download must still end in an error.
            let errors_before = *open.errors_before_download.get_or_insert(open.errors);
            if open.errors - errors_before < BROKEN_DOWNLOADS_MAX {
                open.give_up_at = open.give_up_at.map(|former| former.max(at + timeout));
            }
        }
    }

    pub(crate) fn is_open(&self, id: RequestId) -> bool {
        self.link.open.contains_key(&id)
    }

    fn advance(&mut self) {
        self.rule.advance(&mut self.link);
        self.link.send_due_attempts();
    }
}

impl<D> Link<D> {
    /// Repeats `request` until its response, a permanent error or the timeout.
    pub(crate) fn send(&mut self, request: Request) -> RequestId {
        self.send_after(Duration::ZERO, request)
    }

    pub(crate) fn send_after(&mut self, pause: Duration, request: Request) -> RequestId {
        let send_at = self.now + pause;
        let give_up_at = send_at + self.timeout + upload_time(&request);
        self.add(request, send_at, Some(give_up_at))
    }

    /// Repeats `request` until its response. Even denied access may end, as credentials rotate.
    pub(crate) fn send_until_answered(&mut self, pause: Duration, request: Request) -> RequestId {
        self.add(request, self.now + pause, None)
    }

    /// Ends the repeats of a request, and ignores its response. It may still be carried out.
    pub(crate) fn cancel(&mut self, id: RequestId) {
        self.open.remove(&id);
    }

    /// Ends the pause before the first attempt of a request.
    pub(crate) fn skip_pause(&mut self, id: RequestId) {
        if let Some(open) = self.open.get_mut(&id).filter(|it| it.silences == 0 && it.errors == 0) {
            open.send_at = self.now;
            open.give_up_at = open.give_up_at.map(|_| self.now + self.timeout);
        }
    }

    /// Reports `error` as an event, and keeps it as the cause of the delay of a request.
    pub(crate) fn note_error(&mut self, id: RequestId, error: Error) {
        if let Some(open) = self.open.get_mut(&id) {
            open.last_error = Some(error.clone());
        }
        self.outputs.event(error);
    }

    pub(crate) fn cancel_all(&mut self) {
        self.open.clear();
    }

    pub(crate) fn deliver(&mut self, delivery: D) {
        self.outputs.deliver(delivery);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns why the open requests have no response yet.
    pub(crate) fn cause_of_delay(&self) -> Error {
        let last_error = self.open.values().find_map(|open| open.last_error.clone());
        last_error.unwrap_or_else(|| self.timed_out())
    }

    fn timed_out(&self) -> Error {
        let timeout = self.timeout;
        Error::unavailable(format!("no answer within {timeout:?}, which is `timeout` or the ttl"))
    }

    fn add(
        &mut self,
        request: Request,
        send_at: Instant,
        give_up_at: Option<Instant>,
    ) -> RequestId {
        self.last_id.0 += 1;
        let open = OpenRequest {
            request,
            silences: 0,
            errors: 0,
            errors_before_download: None,
            send_at,
            give_up_at,
            last_error: None,
        };
        self.open.insert(self.last_id, open);
        self.last_id
    }

    /// Moves the time on, and extends the timeout of each overdue attempt by its delay. The process
    /// was suspended, or a reader was not polled, and neither is a failure of the store.
    fn resume_at(&mut self, now: Instant) {
        self.now = now;

        for open in self.open.values_mut().filter(|open| open.send_at < now) {
            if let Some(give_up_at) = open.give_up_at.filter(|at| open.send_at < *at) {
                open.give_up_at = Some(give_up_at + now.saturating_duration_since(open.send_at));
                open.send_at = now;
            }
        }
    }

    fn send_due_attempts(&mut self) {
        for (&id, open) in self.open.iter_mut().filter(|(_, open)| open.send_at <= self.now) {
            self.outputs.send(STORE, Message::Request { id, request: open.request.clone() });

            // The waits grow, because the attempts of a request compete for a slow link.
            let unit = self.timeout / 8 + upload_time(&open.request);
            let mut wait = exponential_backoff(unit, 8 * unit, open.silences);
            if open.silences == 0 {
                // Even the largest request outlasts one dead connection within the timeout.
                wait = wait.min(self.timeout / 2);
            }

            open.send_at = self.now + wait;
            open.silences = open.silences.saturating_add(1);
        }
    }

    fn first_expired(&self) -> Option<RequestId> {
        let has_expired = |open: &OpenRequest| open.give_up_at.is_some_and(|at| at <= self.now);
        self.open.iter().find(|(_, open)| has_expired(open)).map(|(id, _)| *id)
    }
}

impl<R: Rule> Protocol for Client<R> {
    type Message = Message;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = R::Delivery;
    type Event = Error;

    fn handle_message(&mut self, now: Instant, _: NodeId, message: Message) {
        let link = &mut self.link;
        link.resume_at(now);

        let Message::Response { id, result } = message else { return };
        // Another attempt was answered first, or the request was cancelled.
        let Some(open) = link.open.get_mut(&id) else { return };

        match result {
            Err(error) if !error.is_permanent() || open.give_up_at.is_none() => {
                let pause = exponential_backoff(RETRY_PAUSE, link.timeout / 32, open.errors);
                let jitter = link.random.below(quorate_core::system::nanos(pause) + 1);
                open.send_at = now + pause + Duration::from_nanos(jitter);

                open.silences = open.silences.saturating_sub(1);
                open.errors = open.errors.saturating_add(1);
                link.note_error(id, error);
            }
            result => {
                link.cancel(id);
                self.rule.handle_response(link, id, result);
            }
        }
        self.advance();
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.link.resume_at(now);
        while let Some(id) = self.link.first_expired() {
            let last_error = self.link.open.remove(&id).and_then(|open| open.last_error);
            let error = last_error.unwrap_or_else(|| self.link.timed_out());
            self.rule.handle_response(&mut self.link, id, Err(error));
        }
        self.advance();
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.link.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let of_requests = self.link.open.values().flat_map(|it| [Some(it.send_at), it.give_up_at]);
        of_requests.chain([self.rule.deadline()]).flatten().min()
    }
}

/// Returns the time in which a link of 2 Mbit/s carries `request`.
fn upload_time(request: &Request) -> Duration {
    let Request::Put { content, .. } = request else { return Duration::ZERO };
    Duration::from_micros(4 * content.len() as u64)
}

/// The node that answers the requests.
pub const STORE: NodeId = NodeId(1);

/// The pause after a first error or a refusal, so that a failing store is not flooded.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// After so many errors of a request, progress no longer extends its timeout.
const BROKEN_DOWNLOADS_MAX: u32 = 8;
