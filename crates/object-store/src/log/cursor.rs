//! The rule by which a reader follows a log.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_core::RequestId;

use super::keys::{Keys, SegmentName};
use super::objects::{Head, Manifest, Segment};
use super::records::Records;
use crate::Error;
use crate::client::{Link, Rule};
use crate::format::Format as _;
use crate::request::{Listed, Request, Response};

/// Delivers the next records of a log, once for each [`read`](Self::read).
///
/// # Invariants
///
/// - The delivered records have no gap and no repeat. An error does not move the cursor.
/// - A segment counts as lost only if a manifest that was read afterwards still needs it.
#[derive(Clone, Debug, PartialEq)]
pub struct Cursor {
    keys: Keys,
    poll_interval: Duration,
    /// The next index. `None` stands for the low-water mark, until the reader has begun.
    next: Option<u64>,
    /// `None` while no caller waits.
    demand: Option<AtEnd>,
    head: Option<Head>,
    /// Whether the last request for the manifest is newer than the read. Only such a manifest has
    /// all appends that were acknowledged before, and can show the end of the log.
    has_asked_since_read: bool,
    manifest_request: Option<RequestId>,
    /// The listed segments, from that of the next record on.
    ahead: VecDeque<Download>,
    /// An index for which no segment was found.
    not_found: Option<u64>,
}

/// The behavior of a read at the end of the log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "only our own code uses it")]
pub enum AtEnd {
    /// Delivers `None`.
    Return,
    /// Polls for more records.
    Wait,
}

type Outcome = Result<Option<Records>, Error>;

#[derive(Clone, Debug, PartialEq)]
struct Download {
    object: Listed,
    name: SegmentName,
    request: Option<RequestId>,
    result: Option<Result<Response, Error>>,
}

impl Cursor {
    /// Begins at the index `next`, or with `None` at the low-water mark.
    #[must_use]
    pub const fn new(keys: Keys, poll_interval: Duration, next: Option<u64>) -> Self {
        Self {
            keys,
            poll_interval,
            next,
            demand: None,
            head: None,
            has_asked_since_read: false,
            manifest_request: None,
            ahead: VecDeque::new(),
            not_found: None,
        }
    }

    /// Asks for the next records. It replaces an earlier read that has no outcome yet.
    pub const fn read(&mut self, at_end: AtEnd) {
        // A follower that only repeats its read keeps its pace of polls.
        let is_repeated_wait = matches!((self.demand, at_end), (Some(AtEnd::Wait), AtEnd::Wait));
        self.has_asked_since_read &= is_repeated_wait;
        self.demand = Some(at_end);
    }

    /// Delivers records, or sends the requests that lead to them.
    fn serve(&mut self, link: &mut Link<Outcome>, manifest: Manifest) -> Result<(), Error> {
        let Manifest { log, low_water_mark, tail, .. } = manifest;
        let next = self.next.unwrap_or(low_water_mark);

        if next < low_water_mark {
            return Err(Error::Truncated { first: low_water_mark });
        }
        // A manifest that was read after the miss still needs this record.
        if self.not_found == Some(next) {
            let directory = self.keys.segments(log);
            let object = format!("the segment of record {next} in {directory}");
            return Err(Error::Missing { object });
        }

        // A reader that has reached the end must not skip to a later mark.
        if next == tail.end {
            self.next = Some(next);
        }

        if next < tail.first {
            self.serve_from_segments(link, log, next)?;
        } else if next < tail.end {
            self.forget_segments(link);
            self.deliver(link, tail, next);
        } else if !self.has_asked_since_read {
            self.read_manifest(link, Duration::ZERO);
        } else if next > tail.end {
            return Err(Error::invalid(format!(
                "the reader starts at record {next}, but the log ends at {}: check whether it is \
                 the right log, or a restored one",
                tail.end - 1
            )));
        } else if self.demand == Some(AtEnd::Wait) {
            self.read_manifest(link, self.poll_interval);
        } else {
            self.answer(link, Ok(None));
        }
        Ok(())
    }

    fn serve_from_segments(
        &mut self,
        link: &mut Link<Outcome>,
        log: u64,
        next: u64,
    ) -> Result<(), Error> {
        self.start_downloads(link);
        let Some(Download { object, name, result, .. }) = self.ahead.front_mut() else {
            if link.is_idle() {
                link.send(self.keys.list_from(log, next));
            }
            return Ok(());
        };
        let Some(result) = result.take() else { return Ok(()) };
        let Response::Found { content, .. } = result? else {
            self.note_not_found(link, next);
            return Ok(());
        };

        let Segment { writer, records } = Segment::from_object(&object.key, content)?;
        if writer != name.writer || records.end - 1 != name.last_index {
            return Err(Error::corrupt(&object.key, "it has the content of another segment"));
        }

        if (records.first..records.end).contains(&next) {
            self.ahead.pop_front();
            self.deliver(link, records, next);
        } else {
            self.note_not_found(link, next);
        }
        Ok(())
    }

    /// Reads several segments at once, because the latency of a store limits a single stream.
    fn start_downloads(&mut self, link: &mut Link<Outcome>) {
        let mut bytes = 0_u64;
        for download in self.ahead.iter_mut().take(READ_AHEAD_SEGMENTS) {
            if download.request.is_none() {
                download.request = Some(link.send(Request::get(&download.object.key)));
            }
            bytes = bytes.saturating_add(download.object.bytes);
            if bytes >= READ_AHEAD_BYTES {
                break;
            }
        }
    }

    /// A collector may have deleted the segment, which a new manifest would show.
    fn note_not_found(&mut self, link: &mut Link<Outcome>, index: u64) {
        self.forget_segments(link);
        self.not_found = Some(index);
        self.read_manifest(link, Duration::ZERO);
    }

    fn forget_segments(&mut self, link: &mut Link<Outcome>) {
        assert!(self.manifest_request.is_none(), "only lists and downloads are cancelled");
        self.ahead.clear();
        self.not_found = None;
        link.cancel_all();
    }

    fn read_manifest(&mut self, link: &mut Link<Outcome>, pause: Duration) {
        let known = self.head.as_ref().map(|head| head.version.clone());
        let get = Request::Get { key: self.keys.manifest(), known };
        self.manifest_request = Some(link.send_after(pause, get));
        self.has_asked_since_read = true;
    }

    fn handle_manifest(&mut self, response: Response) -> Result<(), Error> {
        let object = self.keys.manifest();
        match response {
            Response::Found { content, version } => {
                let manifest = Manifest::from_object(&object, content)?;
                if self.head.as_ref().is_some_and(|head| !manifest.follows(&head.manifest)) {
                    return Err(Error::RolledBack { object });
                }
                self.head = Some(Head { manifest, version });
            }
            Response::Unchanged => {}
            _ if self.head.is_some() => return Err(Error::Missing { object }),
            _ if self.has_asked_since_read => return Err(Error::NoLog),
            // A writer may have created the log since this request, so `advance` asks again.
            _ => {}
        }
        Ok(())
    }

    fn handle_list(&mut self, link: &mut Link<Outcome>, response: Response) {
        let (Response::Listed(page), Some(Head { manifest, .. })) = (response, &self.head) else {
            return;
        };

        let next_page = self.keys.next_page(manifest.log, &page);
        for object in page {
            if let Some(name) = self.keys.parse_segment(manifest.log, &object.key)
                && manifest.has_segment(name)
            {
                self.ahead.push_back(Download { object, name, request: None, result: None });
            }
        }
        if !self.ahead.is_empty() {
            return;
        }

        // A writer in a crash loop can fill a page with segments that it has not committed.
        if let Some(list) = next_page {
            link.send(list);
        } else {
            self.note_not_found(link, self.next.unwrap_or(manifest.low_water_mark));
        }
    }

    fn deliver(&mut self, link: &mut Link<Outcome>, mut records: Records, next: u64) {
        records.skip_to(next);
        debug_assert_eq!(records.first, next, "delivered records have no gap and no repeat");
        self.next = Some(records.end);
        self.answer(link, Ok(Some(records)));
    }

    fn answer(&mut self, link: &mut Link<Outcome>, outcome: Outcome) {
        // The next read lists the segments again, which may have been restored.
        if outcome.is_err() {
            self.forget_segments(link);
        }
        self.demand = None;
        link.deliver(outcome);
    }
}

impl Rule for Cursor {
    type Delivery = Outcome;

    fn handle_response(
        &mut self,
        link: &mut Link<Outcome>,
        id: RequestId,
        result: Result<Response, Error>,
    ) {
        // The error of a later segment waits until the records before it are delivered.
        if let Some(download) = self.ahead.iter_mut().find(|it| it.request == Some(id)) {
            download.result = Some(result);
            return;
        }

        let handled = if self.manifest_request == Some(id) {
            self.manifest_request = None;
            result.and_then(|response| self.handle_manifest(response))
        } else {
            result.map(|response| self.handle_list(link, response))
        };
        if let Err(error) = handled {
            self.answer(link, Err(error));
        }
    }

    fn advance(&mut self, link: &mut Link<Outcome>) {
        let Some(at_end) = self.demand else { return };
        if let Some(id) = self.manifest_request {
            // The request may be the next poll of a follower whose future was dropped.
            if at_end == AtEnd::Return {
                link.skip_pause(id);
            }
            return;
        }

        let Some(head) = &self.head else {
            self.read_manifest(link, Duration::ZERO);
            return;
        };
        if let Err(error) = self.serve(link, head.manifest.clone()) {
            self.answer(link, Err(error));
        }
    }
}

/// Each download needs a connection.
const READ_AHEAD_SEGMENTS: usize = 16;

/// As much as a commit has by default, so that a link that suits the writer suits a reader.
const READ_AHEAD_BYTES: u64 = 4 << 20;
