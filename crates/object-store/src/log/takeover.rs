//! The rule by which a new writer fences the former one.

use quorate_clocks::Generation;
use quorate_core::{Instant, RequestId};

use super::keys::Keys;
use super::objects::{Fence, Head, Manifest};
use super::records::Records;
use crate::Error;
use crate::client::{Link, RETRY_PAUSE, Rule};
use crate::format::Format as _;
use crate::request::{Condition, Request, Response};

/// Creates a log, or raises its epoch. Delivers the manifest with which a writer can begin.
///
/// ```text
/// read the fence -> read the manifest -> list segments (once) -> claim -> announce the epoch
///                           ^   ^-------------' newer ones         | refused
///                           '------- ask the writer to yield <-----'
/// ```
///
/// The fence and the segments are witnesses that reveal a rolled-back manifest. A witness counts
/// only for a manifest that is read after it, because the former writer may still be at work.
#[derive(Clone, Debug, PartialEq)]
pub struct Takeover {
    keys: Keys,
    /// The fencing token of the new writer.
    token: Generation,
    /// The random id of the new writer.
    writer: u64,
    give_up_at: Instant,
    refusals: u32,
    step: Step,
    fence: Option<Fence>,
    has_listed: bool,
    /// The greatest revision in the name of a listed segment, or 0.
    listed_revision: u64,
}

/// The open request.
#[derive(Clone, Debug, PartialEq)]
enum Step {
    ReadFence,
    ReadManifest,
    /// Follows a refused claim, after a pause.
    RereadManifest,
    ListSegments(Head),
    Claim {
        manifest: Manifest,
        condition: Condition,
    },
    AskToYield(Fence),
    Announce(Head),
    Ended,
}

impl Takeover {
    /// `writer` is a random number. A refused claim is repeated until `give_up_at`.
    #[must_use]
    pub const fn new(keys: Keys, token: Generation, writer: u64, give_up_at: Instant) -> Self {
        Self {
            keys,
            token,
            writer,
            give_up_at,
            refusals: 0,
            step: Step::ReadFence,
            fence: None,
            has_listed: false,
            listed_revision: 0,
        }
    }

    fn after_response(
        &mut self,
        now: Instant,
        step: Step,
        response: Response,
    ) -> Result<Step, Error> {
        if response == Response::Refused {
            self.refusals += 1;
        }

        match (step, response) {
            (Step::ReadFence, Response::Found { content, .. }) => {
                self.fence = Some(Fence::from_object(&self.keys.fence(), content)?);
                Ok(Step::ReadManifest)
            }
            (Step::ReadFence, Response::Absent) => Ok(Step::ReadManifest),

            (Step::ReadManifest | Step::RereadManifest, Response::Found { content, version }) => {
                let manifest = Manifest::from_object(&self.keys.manifest(), content)?;
                self.check_witnesses(&manifest)?;
                self.after_manifest(now, Head { manifest, version })
            }
            (Step::ReadManifest | Step::RereadManifest, Response::Absent)
                if self.fence.is_some() =>
            {
                Err(Error::Missing { object: self.keys.manifest() })
            }
            (Step::ReadManifest | Step::RereadManifest, Response::Absent) => {
                self.check_time(now)?;
                Ok(Step::Claim { manifest: self.first_manifest(), condition: Condition::IfAbsent })
            }

            (Step::ListSegments(head), Response::Listed(objects)) => {
                let log = head.manifest.log;
                let names = objects.iter().filter_map(|it| self.keys.parse_segment(log, &it.key));
                self.listed_revision = names.map(|name| name.revision).max().unwrap_or(0);
                self.has_listed = true;

                if self.listed_revision > head.manifest.revision {
                    // The former writer may have committed since the read.
                    return Ok(Step::ReadManifest);
                }
                self.after_manifest(now, head)
            }

            (Step::Claim { manifest, .. }, Response::Written(version)) => {
                Ok(Step::Announce(Head { manifest, version }))
            }
            (Step::Claim { manifest, condition: Condition::IfVersion(_) }, Response::Refused) => {
                Ok(Step::AskToYield(Fence { log: manifest.log, epoch: manifest.epoch }))
            }

            // The writer was asked to yield, or the creation of the log was refused.
            _ => Ok(Step::RereadManifest),
        }
    }

    fn after_manifest(&self, now: Instant, head: Head) -> Result<Step, Error> {
        // An earlier attempt of a refused claim has succeeded.
        if head.manifest.writer == self.writer {
            return Ok(Step::Announce(head));
        }
        // A former leader has resumed. It must not even ask its successor to yield.
        if head.manifest.token > self.token {
            return Err(Error::Fenced);
        }
        if !self.has_listed {
            return Ok(Step::ListSegments(head));
        }
        self.check_time(now)?;

        let Head { mut manifest, version } = head;
        manifest.token = self.token;
        manifest.epoch += 1;
        manifest.former_writer = manifest.writer;
        manifest.writer = self.writer;
        manifest.inherited_revision = manifest.revision;
        Ok(Step::Claim { manifest, condition: Condition::IfVersion(version) })
    }

    const fn first_manifest(&self) -> Manifest {
        Manifest {
            token: self.token,
            log: self.writer,
            epoch: 1,
            writer: self.writer,
            revision: 1,
            former_writer: 0,
            inherited_revision: 1,
            low_water_mark: 1,
            runs: Vec::new(),
            tail: Records::empty_at(1),
        }
    }

    fn check_witnesses(&self, manifest: &Manifest) -> Result<(), Error> {
        // A fence may be one epoch ahead, because a refused claim writes it too.
        let is_ahead = |fence: Fence| fence.log != manifest.log || fence.epoch > manifest.epoch + 1;
        // A segment may be one revision ahead, because it is stored before its commit.
        let lacks_segment = self.listed_revision > manifest.revision + 1;

        if self.fence.is_some_and(is_ahead) || lacks_segment {
            return Err(Error::RolledBack { object: self.keys.manifest() });
        }
        Ok(())
    }

    fn check_time(&self, now: Instant) -> Result<(), Error> {
        if now >= self.give_up_at && self.refusals >= REFUSALS_MIN {
            return Err(Error::unavailable("no claim of the log was accepted within `timeout`"));
        }
        Ok(())
    }

    fn put_fence(&self, fence: Fence) -> Request {
        let content = fence.to_object();
        Request::Put { key: self.keys.fence(), condition: Condition::Always, content }
    }
}

impl Rule for Takeover {
    type Delivery = Result<Head, Error>;

    fn handle_response(
        &mut self,
        link: &mut Link<Self::Delivery>,
        _: RequestId,
        result: Result<Response, Error>,
    ) {
        let step = std::mem::replace(&mut self.step, Step::Ended);
        if let Step::Announce(head) = step {
            link.deliver(result.map(|_| head));
            return;
        }

        match result.and_then(|response| self.after_response(link.now, step, response)) {
            Ok(step) => self.step = step,
            Err(error) => link.deliver(Err(error)),
        }
    }

    fn advance(&mut self, link: &mut Link<Self::Delivery>) {
        if !link.is_idle() {
            return;
        }

        match &self.step {
            Step::ReadFence => link.send(Request::get(self.keys.fence())),
            Step::ReadManifest => link.send(Request::get(self.keys.manifest())),
            Step::RereadManifest => {
                link.send_after(RETRY_PAUSE, Request::get(self.keys.manifest()))
            }
            Step::ListSegments(Head { manifest, .. }) => {
                link.send(self.keys.list_from(manifest.log, manifest.tail.first))
            }
            Step::Claim { manifest, condition } => link.send(Request::Put {
                key: self.keys.manifest(),
                condition: condition.clone(),
                content: manifest.to_object(),
            }),
            Step::AskToYield(fence) => link.send(self.put_fence(*fence)),
            Step::Announce(Head { manifest, .. }) => {
                link.send(self.put_fence(Fence { log: manifest.log, epoch: manifest.epoch }))
            }
            Step::Ended => return,
        };
    }
}

/// On a slow link, one download of the manifest may take the whole timeout.
const REFUSALS_MIN: u32 = 3;
