//! A stream of watches. It has no task and no queue: an answer is made when the connection can
//! take it, so a client that does not read only falls behind in the history.

use std::collections::{BTreeMap, VecDeque};

use futures::stream::{self, Stream, StreamExt as _};
use prost::Message as _;
use quorate::coordination::{Change, Changes, Notice, Refused, Revision, WatchId, Watches};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, timeout};

use super::kv::REQUEST_BYTES_MAX;
use crate::errors::{Result, TIMED_OUT, status_of};
use crate::member::REQUEST_TIMEOUT;
use crate::proto::watch_create_request::Filter;
use crate::proto::watch_request::Request;
use crate::proto::{
    self, Event, KeyValue, WatchCreateRequest, WatchRequest, WatchResponse, event, signed,
};
use crate::wire::connection::Caller;
use crate::wire::method::Messages;

struct WatchStream {
    caller: Caller,
    requests: Messages<WatchRequest>,
    watches: Watches,
    watchers: BTreeMap<i64, Watcher>,
    /// The first id to try for a client that chooses none.
    next_id: i64,
    /// The answers of the last step.
    answers: VecDeque<WatchResponse>,
    ticks: Interval,
    /// Whether the client has asked for the progress of all watches.
    owes_progress: bool,
    /// Whether idle watches are due to learn their progress.
    owes_notifications: bool,
}

/// The options of one watch.
struct Watcher {
    first: Revision,
    wants_puts: bool,
    wants_deletions: bool,
    wants_previous: bool,
    wants_fragments: bool,
    wants_notifications: bool,
    /// Whether it has had no event since the last notifications.
    is_idle: bool,
    _memory: OwnedSemaphorePermit,
}

pub(crate) fn watch(
    caller: Caller,
    requests: Messages<WatchRequest>,
) -> impl Stream<Item = Result<WatchResponse>> {
    let interval = caller.member.settings.progress_interval;
    let mut ticks = interval_at(Instant::now() + interval, interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let stream = Box::new(WatchStream {
        watches: caller.member.core.watches(),
        caller,
        requests,
        watchers: BTreeMap::new(),
        next_id: 0,
        answers: VecDeque::new(),
        ticks,
        owes_progress: false,
        owes_notifications: false,
    });
    stream::try_unfold(stream, |mut stream| async {
        loop {
            if let Some(answer) = stream.answers.pop_front() {
                return Ok(Some((answer, stream)));
            }
            stream.step().await?;
        }
    })
}

impl WatchStream {
    async fn step(&mut self) -> Result<()> {
        tokio::select! {
            biased;
            // The notices of one read run out, so they cannot starve the requests.
            notice = self.watches.next() => self.handle_notice(notice.map_err(status_of)?),
            // The watches go on after the last request.
            Some(request) = self.requests.next() => self.handle_request(request?).await?,
            _ = self.ticks.tick() => {
                self.owes_notifications = true;
                self.watches.request_progress();
            }
        }
        Ok(())
    }

    async fn handle_request(&mut self, request: WatchRequest) -> Result<()> {
        match request.request {
            Some(Request::CreateRequest(request)) => Box::pin(self.create(request)).await?,
            Some(Request::CancelRequest(request)) => {
                let id = request.watch_id;
                if let Some(_canceled) = self.watchers.remove(&id) {
                    self.watches.remove(WatchId(id.cast_unsigned()));
                    let answer = self.answer(id, self.caller.member.facts().revision);
                    self.answers.push_back(WatchResponse { canceled: true, ..answer });
                }
            }
            Some(Request::ProgressRequest(_)) => {
                self.owes_progress = true;
                self.watches.request_progress();
            }
            None => {}
        }
        Ok(())
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<()> {
        // After a start, this waits until the member has caught up.
        let newest = self.caller.member.node().wait_for(|store| Some(store.revision()));
        // After `no leader`, the Go client would close its watches instead of moving them.
        let newest = timeout(REQUEST_TIMEOUT, newest).await.map_err(|_| TIMED_OUT)?;
        let newest = newest.map_err(status_of)?;
        let answer = match self.insert(&request, newest) {
            Ok(id) => self.answer(id, newest),
            Err(cancel_reason) => {
                WatchResponse { canceled: true, cancel_reason, ..self.answer(NO_WATCH, newest) }
            }
        };
        self.answers.push_back(WatchResponse { created: true, ..answer });
        Ok(())
    }

    /// Returns the id of the new watch, or the reason for its refusal.
    fn insert(
        &mut self,
        request: &WatchCreateRequest,
        newest: Revision,
    ) -> std::result::Result<i64, String> {
        let key = if request.key.is_empty() { &[0] } else { &request.key[..] };
        let end = &request.range_end[..];
        if !matches!(end, [] | [0]) && key >= end {
            return Err("mvcc: watcher range is empty".to_owned());
        }
        let memory = self.caller.hold(WATCH_BYTES + 2 * key.len() + end.len());
        let _memory = memory.map_err(|status| status.message().to_owned())?;
        let id = if request.watch_id == 0 { self.take_free_id() } else { request.watch_id };
        if id == NO_WATCH || self.watchers.contains_key(&id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
        }
        let first = match request.start_revision {
            0 => Revision(newest.0 + 1),
            start => proto::revision(start).unwrap_or(Revision(1)),
        };
        let watcher = Watcher {
            first,
            wants_puts: request.filters().all(|filter| filter != Filter::Noput),
            wants_deletions: request.filters().all(|filter| filter != Filter::Nodelete),
            wants_previous: request.prev_kv,
            wants_fragments: request.fragment,
            wants_notifications: request.progress_notify,
            is_idle: true,
            _memory,
        };
        self.watchers.insert(id, watcher);
        self.watches.insert(WatchId(id.cast_unsigned()), proto::keys(key, end), first);
        Ok(id)
    }

    fn take_free_id(&mut self) -> i64 {
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    fn handle_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Changed { id, changes } => self.send_events(id.0.cast_signed(), changes),
            Notice::Progress(revision) => self.send_progress(revision),
            Notice::Ended { id, reason } => {
                self.watchers.remove(&id.0.cast_signed());
                let mut answer = self.answer(id.0.cast_signed(), Revision(0));
                answer.canceled = true;
                match reason {
                    Refused::Compacted { first } => answer.compact_revision = signed(first.0),
                    other => answer.cancel_reason = other.to_string(),
                }
                self.answers.push_back(answer);
            }
        }
    }

    fn send_events(&mut self, id: i64, changes: Changes) {
        let empty = self.answer(id, changes.revision);
        let watcher = self.watchers.get_mut(&id).expect("a removed watch has no notices");
        let mut events = Vec::with_capacity(changes.changes.len());
        let mut bytes = 0;
        for event in changes.changes.into_iter().filter_map(|change| watcher.event(change)) {
            // Only a client that joins fragments may get a part of a revision.
            if watcher.wants_fragments {
                if !events.is_empty() && bytes + event.encoded_len() > REQUEST_BYTES_MAX {
                    let events = std::mem::take(&mut events);
                    self.answers.push_back(WatchResponse {
                        events,
                        fragment: true,
                        ..empty.clone()
                    });
                    bytes = 0;
                }
                bytes += event.encoded_len();
            }
            events.push(event);
        }
        if !events.is_empty() {
            watcher.is_idle = false;
            self.answers.push_back(WatchResponse { events, ..empty });
        }
    }

    fn send_progress(&mut self, revision: Revision) {
        // A client resumes after the revision of a progress answer. For a watch that begins later,
        // it would then get events again that it has from another member.
        let has_begun = |watcher: &Watcher| watcher.first.0 <= revision.0 + 1;
        let answer = self.answer(NO_WATCH, revision);
        if self.owes_progress && !self.watchers.is_empty() && self.watchers.values().all(has_begun)
        {
            self.answers.push_back(answer.clone());
        }
        if self.owes_notifications {
            for (id, watcher) in &mut self.watchers {
                if watcher.wants_notifications && watcher.is_idle && has_begun(watcher) {
                    self.answers.push_back(WatchResponse { watch_id: *id, ..answer.clone() });
                }
                watcher.is_idle = true;
            }
        }
        self.owes_progress = false;
        self.owes_notifications = false;
    }

    fn answer(&self, watch_id: i64, revision: Revision) -> WatchResponse {
        WatchResponse {
            header: self.caller.member.header(revision),
            watch_id,
            ..WatchResponse::default()
        }
    }
}

impl Watcher {
    /// Returns `None` if a filter drops the change.
    fn event(&self, change: Change) -> Option<Event> {
        let (kind, entry) = match change.now {
            Some(now) if self.wants_puts => (event::Kind::Put, now.into()),
            None if self.wants_deletions => {
                let mod_revision = signed(change.revision.0);
                (
                    event::Kind::Delete,
                    KeyValue { key: change.key, mod_revision, ..KeyValue::default() },
                )
            }
            _ => return None,
        };
        let prev_kv = change.before.filter(|_| self.wants_previous).map(Into::into);
        Some(Event { r#type: kind.into(), kv: Some(entry), prev_kv })
    }
}

/// The id in refusals, and in answers for all watches.
const NO_WATCH: i64 = -1;

/// About the memory of a watch, apart from its keys.
const WATCH_BYTES: usize = 1024;
