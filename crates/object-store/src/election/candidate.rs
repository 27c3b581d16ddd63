//! The rule of an election on one compare-and-set value.

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Generation;
use quorate_core::{Instant, RequestId, Wall};

use super::lease::Lease;
use super::observation::Observation;
use crate::Error;
use crate::client::{Link, RETRY_PAUSE, Rule};
use crate::format::Format as _;
use crate::request::{Condition, Request, Response};

/// One campaign, from its first read to the release of its lease. It has one request at a time.
///
/// ```text
///           free or expired            confirmed in time          lost, or resigned
/// Watching ----------------> Claiming ------------------> Leading ----------------> Releasing
///     ^------------------------'  another candidate was faster                          |
///                                                                                     Ended
/// ```
///
/// # Invariants
///
/// - Each write replaces exactly the version that was last read or written. A refused write is
///   followed by a read, and a lease never returns to an earlier content.
/// - A leader stops trusting its lease before any other candidate may claim it: nine tenths of the
///   ttl after it sent its last confirmed write. After that, this campaign never leads again.
#[derive(Clone, Debug, PartialEq)]
pub struct Candidate {
    campaign: Campaign,
    state: State,
    observation: Observation,
    /// Holds while the store has the lease of `observation`.
    condition: Condition,
    /// The write whose outcome is not known yet.
    pending: Option<Write>,
    last_revision: u64,
}

/// The arguments of a campaign.
#[derive(Clone, Debug, PartialEq)]
pub struct Campaign {
    /// The key of the lease.
    pub key: String,
    /// A random number, by which the candidate recognizes its own writes.
    pub id: u64,
    /// See [`Lease::ttl`].
    pub ttl: Duration,
    /// See [`Lease::value`].
    pub value: Bytes,
    /// The monotonic time of the start.
    pub started_at: Instant,
    /// The wall time at `started_at`. It is only a floor for tokens, and ends no lease.
    pub wall: Wall,
}

/// The deliveries of a [`Candidate`].
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a driver must handle every kind")]
pub enum Progress {
    /// The lease has changed. A later campaign of this process may begin with this observation.
    Observed(Observation),
    /// The candidate has won, or has renewed its lease.
    Leads {
        /// The same in each delivery of a campaign.
        token: Generation,
        /// No other candidate leads before this time.
        until: Instant,
    },
    /// The leader must stop its work.
    Lost,
    /// The last delivery. After an error, the lease may stay in the store until it expires.
    Ended(Result<(), Error>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Watching { read_at: Instant },
    Claiming { give_up_at: Instant },
    Leading { token: Generation, until: Instant, renew_at: Instant },
    Releasing { give_up_at: Instant },
    Ended,
}

#[derive(Clone, Debug, PartialEq)]
struct Write {
    lease: Lease,
    sent_at: Instant,
}

impl Candidate {
    /// Begins a campaign. `observation` is the last one of this process, or the default.
    #[must_use]
    pub const fn new(campaign: Campaign, observation: Observation) -> Self {
        let state = State::Watching { read_at: campaign.started_at };
        let condition = Condition::IfAbsent;
        Self { campaign, state, observation, condition, pending: None, last_revision: 0 }
    }

    /// Ends the campaign, and releases the lease if this candidate has it.
    pub fn resign(&mut self, link: &mut Link<Progress>) {
        match self.state {
            State::Watching { .. } => self.end(link, Ok(())),
            // After one ttl, a release would speed up no successor.
            State::Claiming { .. } | State::Leading { .. } => {
                self.state = State::Releasing { give_up_at: link.now + self.campaign.ttl };
            }
            State::Releasing { .. } | State::Ended => {}
        }
    }

    /// Decides on the lease that a read has found, or that a write has stored.
    fn handle_lease(&mut self, link: &mut Link<Progress>, found: Option<Lease>) {
        let confirmed = self.pending.take().filter(|write| Some(&write.lease) == found.as_ref());
        if found != self.observation.lease {
            self.observation.update(link.now, found);
            link.deliver(Progress::Observed(self.observation.clone()));
        }

        let ttl = self.campaign.ttl;
        let may_claim = self.own_token().is_some() || self.observation.free_at <= link.now;
        match self.state {
            State::Watching { .. } | State::Claiming { .. } if !may_claim => {
                let read_at = self.observation.free_at.min(link.now + ttl / READS_PER_TTL);
                self.state = State::Watching { read_at };
            }
            State::Watching { .. } => {
                self.state = State::Claiming { give_up_at: link.now + ttl * CLAIM_TTLS_MAX };
            }

            // Lead only if an equally slow renewal would be in time. Otherwise, claim again.
            State::Claiming { .. } => {
                if let Some(claim) = confirmed
                    && link.now < claim.sent_at + trusted_part(ttl) / 2
                {
                    self.lead(link, &claim);
                }
            }

            State::Leading { token, .. } => match confirmed {
                Some(renewal) => self.lead(link, &renewal),
                // The lease is still ours, so `advance` repeats the refused renewal.
                None if self.own_token() == Some(token) => {}
                // Another candidate has taken over, or the store was rolled back to before the
                // claim.
                None => self.lose(link),
            },

            // `advance` releases the lease if it is still ours.
            State::Releasing { .. } | State::Ended => {}
        }
    }

    fn lead(&mut self, link: &mut Link<Progress>, confirmed: &Write) {
        let Lease { token, ttl, .. } = confirmed.lease;
        let until = confirmed.sent_at + trusted_part(ttl);
        let renew_at = confirmed.sent_at + ttl / RENEWALS_PER_TTL;
        self.state = State::Leading { token, until, renew_at };
        link.deliver(Progress::Leads { token, until });
    }

    fn lose(&mut self, link: &mut Link<Progress>) {
        link.deliver(Progress::Lost);
        self.resign(link);
    }

    fn lose_if_expired(&mut self, link: &mut Link<Progress>) {
        if matches!(self.state, State::Leading { until, .. } if until <= link.now) {
            self.lose(link);
        }
    }

    fn end(&mut self, link: &mut Link<Progress>, result: Result<(), Error>) {
        self.state = State::Ended;
        link.cancel_all();
        link.deliver(Progress::Ended(result));
    }

    /// Sends a claim, a renewal or a release, as the state requires.
    fn write(&mut self, link: &mut Link<Progress>, token: Generation) {
        self.last_revision += 1;
        let lease = Lease {
            token,
            writer: self.campaign.id,
            revision: self.last_revision,
            is_held: !matches!(self.state, State::Releasing { .. }),
            ttl: self.campaign.ttl,
            value: self.campaign.value.clone(),
        };

        let key = self.campaign.key.clone();
        let put =
            Request::Put { key, condition: self.condition.clone(), content: lease.to_object() };
        self.send(link, Duration::ZERO, put);
        self.pending = Some(Write { lease, sent_at: link.now });
    }

    fn send(&self, link: &mut Link<Progress>, pause: Duration, request: Request) {
        // No error ends a leadership early: the lease is valid until its time is over.
        if matches!(self.state, State::Leading { .. }) {
            link.send_until_answered(pause, request);
        } else {
            link.send_after(pause, request);
        }
    }

    /// Returns the token of the stored lease, if this candidate holds it.
    fn own_token(&self) -> Option<Generation> {
        let lease = self.observation.lease.as_ref()?;
        (lease.is_held && lease.writer == self.campaign.id).then_some(lease.token)
    }

    /// The floor from the wall clock keeps tokens rising after the store has lost its last ones.
    fn next_token(&self, now: Instant) -> Generation {
        let elapsed = now.as_nanos().saturating_sub(self.campaign.started_at.as_nanos());
        let wall_micros = self.campaign.wall.0.saturating_add(elapsed) / 1_000;
        Generation(wall_micros.max(self.observation.max_token.0 + 1))
    }
}

impl Rule for Candidate {
    type Delivery = Progress;

    fn handle_response(
        &mut self,
        link: &mut Link<Progress>,
        _: RequestId,
        result: Result<Response, Error>,
    ) {
        // A suspended process may get a response before its overdue timeout.
        self.lose_if_expired(link);

        match result {
            Ok(Response::Written(version)) => {
                self.condition = Condition::IfVersion(version);
                let written = self.pending.as_ref().map(|write| write.lease.clone());
                self.handle_lease(link, written);
            }
            Ok(Response::Found { content, version }) => {
                self.condition = Condition::IfVersion(version);
                match Lease::from_object(&self.campaign.key, content) {
                    Ok(lease) => self.handle_lease(link, Some(lease)),
                    Err(error) => self.end(link, Err(error)),
                }
            }
            Ok(Response::Absent) => {
                self.condition = Condition::IfAbsent;
                self.handle_lease(link, None);
            }
            // A refusal. An earlier attempt may have succeeded, which only a read can show.
            Ok(_) => self.send(link, RETRY_PAUSE, Request::get(&self.campaign.key)),
            Err(error) => self.end(link, Err(error)),
        }
    }

    fn advance(&mut self, link: &mut Link<Progress>) {
        self.lose_if_expired(link);

        match self.state {
            State::Claiming { give_up_at } if give_up_at <= link.now => {
                let reason = "no claim was confirmed in time; a slow link needs a longer ttl";
                self.end(link, Err(Error::unavailable(reason)));
            }
            State::Releasing { give_up_at } if give_up_at <= link.now => {
                self.end(link, Err(link.cause_of_delay()));
            }

            // The next request depends on the response to the open one.
            _ if !link.is_idle() => {}

            State::Watching { read_at } => {
                let pause = read_at.saturating_duration_since(link.now);
                self.send(link, pause, Request::get(&self.campaign.key));
            }
            State::Claiming { .. } => self.write(link, self.next_token(link.now)),
            State::Leading { token, renew_at, .. } if renew_at <= link.now => {
                self.write(link, token);
            }
            State::Releasing { .. } => match self.own_token() {
                Some(token) => self.write(link, token),
                None => self.end(link, Ok(())),
            },
            State::Leading { .. } | State::Ended => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self.state {
            State::Leading { until, .. } if self.pending.is_some() => Some(until),
            State::Leading { renew_at, .. } => Some(renew_at),
            State::Claiming { give_up_at } | State::Releasing { give_up_at } => Some(give_up_at),
            State::Watching { .. } | State::Ended => None,
        }
    }
}

/// The last tenth covers clocks of different speeds.
fn trusted_part(ttl: Duration) -> Duration {
    ttl * 9 / 10
}

/// A lease survives two attempts of a renewal that get no answer.
const RENEWALS_PER_TTL: u32 = 4;

/// A standby notices a release within a tenth of the ttl.
const READS_PER_TTL: u32 = 10;

/// A candidate whose claims are always confirmed too late must not keep the others out.
const CLAIM_TTLS_MAX: u32 = 3;
