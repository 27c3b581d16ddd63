//! Chooses a member for each call, and decides about failover and retries.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_core::Stream;
use parking_lot::Mutex;
use quorate_core::{Certainty as _, Instant, NodeId, Runtime, SplitMix64};
use quorate_membership::Change;
use quorate_resilience::balance::PowerOfTwo;
use quorate_resilience::retry::{self, Budget, Class, Next, Policy, Retry};
use quorate_resilience::{Balancer, CircuitBreaker, ConfigError, Outcome, Pick, breaker};
use quorate_transport::rpc::{Cause, RequestError, Response};

use crate::routes::{Discovery, Peer, Routes};
use crate::{Call, CallError, Config};

/// Calls the members of a cluster. Clones share connections, circuit breakers and the retry budget.
///
/// ```text
/// attempt --> choose a candidate --> its breaker --> its client --> response
///    ^               ^                    | open       | not sent    | rejected, or unknown
///    |               +----- at once ------+------------+             | and idempotent
///    +--------------------- after a backoff, within the budget ------+
/// ```
///
/// An attempt also ends when its candidates or its time are used up. Each attempt uses the present
/// members, and prefers those that the call has not tried. The [crate](crate) has an example.
///
/// # Failures
///
/// | outcome at one member | the pool | counts as a breaker failure |
/// |---|---|---|
/// | not sent | tries the next candidate at once | yes |
/// | rejected by an overloaded server | retries after a backoff, within the budget | yes |
/// | too many open calls in the client | retries after a backoff | no |
/// | unknown | retries only with [`Call::idempotent`] | yes |
/// | the body is too large | returns the error | no |
/// | a response with any status | returns the response | no |
///
/// Overload does not move a key: its calls stay with the owner until the owner's breaker opens.
///
/// # Mutual TLS
///
/// Turn on the feature `tls`, and give the servers and the pool the same settings. `Tls` comes from
/// [`quorate_transport`], and takes the contents of PEM files. With the domain below, certificates
/// name `node.cache.internal` instead of an IP address.
///
/// ```text
/// let mut config = quorate_pool::Config::default();
/// let tls = Tls::from_pem(&authority, &certificate, &key)?;
/// config.rpc.tls = Some(tls.in_domain("cache.internal")?);
/// let server = Server::with_config(Tokio, address, service, config.rpc.clone())?;
/// let pool = Pool::with_config(Tokio, cluster.changes(), config)?;
/// ```
///
/// # Invariants
///
/// - A request that may have run is sent again only if the call is idempotent.
/// - An error is definite only if no attempt can have run.
#[derive(Clone)]
#[doc(alias = "service discovery", alias = "failover")]
pub struct Pool<R> {
    runtime: R,
    shared: Arc<Shared>,
}

/// The state of a pool, and its counters since the start.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Stats {
    /// Members that have a server.
    pub servers: usize,
    /// Servers whose circuit breaker is open.
    pub open_breakers: usize,
    /// Members that are ignored, because the address of their server is not `host:port`.
    pub invalid_addresses: usize,
    /// Calls that have begun.
    pub calls: u64,
    /// Requests to single members that have failed, even if their calls have succeeded elsewhere.
    pub failed_requests: u64,
}

struct Shared {
    config: Config,
    discovery: Mutex<Discovery>,
    balancer: Arc<dyn Balancer>,
    policy: Policy,
    idempotent_policy: Policy,
    budget: Budget,
    calls: AtomicU64,
    failed_requests: AtomicU64,
}

/// The state of one call.
struct Progress {
    /// Its context has the deadline of the present attempt.
    call: Call,
    /// The members of all attempts.
    tried: BTreeSet<NodeId>,
    random: SplitMix64,
}

impl<R: Runtime> Pool<R> {
    /// Makes a pool that follows `changes`, usually those of
    /// [`Cluster::changes`](quorate_membership::Cluster::changes). The metadata of a member is the
    /// address of its server, or empty. The first call to a member connects to it.
    #[expect(clippy::missing_panics_doc, reason = "the default is valid")]
    pub fn new(runtime: R, changes: impl Stream<Item = Change> + Send + 'static) -> Self {
        Self::with_config(runtime, changes, Config::default()).expect("the default is valid")
    }

    /// Like [`new`](Self::new), with TLS, other limits, another placement or another balancer.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting of the retries, the budget or the breaker is out of range.
    pub fn with_config(
        runtime: R,
        changes: impl Stream<Item = Change> + Send + 'static,
        config: Config,
    ) -> Result<Self, ConfigError> {
        CircuitBreaker::new(config.breaker, ())?;
        let balancer = config.balancer.clone();
        let shared = Shared {
            discovery: Mutex::new(Discovery::new(changes)),
            balancer: balancer.unwrap_or_else(|| Arc::new(PowerOfTwo::new(config.seed))),
            policy: Policy::new(config.retry)?,
            idempotent_policy: Policy::new(retry::Config { is_idempotent: true, ..config.retry })?,
            budget: Budget::new(config.budget)?,
            calls: AtomicU64::new(0),
            failed_requests: AtomicU64::new(0),
            config,
        };
        Ok(Self { runtime, shared: Arc::new(shared) })
    }

    /// Returns the first response of a member, whatever its status.
    ///
    /// Dropping the future cancels the request. It may have run by then.
    ///
    /// # Errors
    ///
    /// [`CallError`], which says whether the request may have run.
    pub async fn call(&self, call: Call) -> Result<Response, CallError> {
        let Shared { config, budget, policy, idempotent_policy, calls, .. } = &*self.shared;
        let now = self.runtime.now();
        let mut random = SplitMix64::new(config.seed ^ calls.fetch_add(1, Ordering::Relaxed));
        let policy = if call.is_idempotent { idempotent_policy } else { policy };
        let deadline = call.context.until.or_else(|| now.checked_add(config.timeout));
        let mut tries = Retry::new(policy, random.next_u64(), deadline);
        let mut progress = Progress { call, tried: BTreeSet::new(), random };
        let mut reported = CallError::Deadline;
        budget.deposit(now);
        while let Ok(attempt) = tries.begin(self.runtime.now()) {
            progress.call.context.until = attempt.until;
            let error = match self.attempt(&mut progress).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let budget = may_have_arrived(&error).then_some(budget);
            let next = tries.after(self.runtime.now(), Class::of(&error), budget);
            let hides_a_run = error.is_definite() && !reported.is_definite();
            if !hides_a_run && !matches!(error, CallError::Deadline) {
                reported = error;
            }
            match next {
                Next::At(at) => self.runtime.sleep_until(at).await,
                Next::GiveUp(_) => break,
            }
        }
        Err(reported)
    }

    /// Returns the state and the counters. Takes O(members) time.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let routes = self.routes().unwrap_or_else(|_| Arc::new(Routes::empty()));
        let now = self.runtime.now();
        let states = routes.peers.values().map(|peer| peer.breaker.state(now));
        Stats {
            servers: routes.peers.len(),
            open_breakers: states.filter(|it| matches!(it, breaker::State::Open { .. })).count(),
            invalid_addresses: routes.invalid_addresses,
            calls: self.shared.calls.load(Ordering::Relaxed),
            failed_requests: self.shared.failed_requests.load(Ordering::Relaxed),
        }
    }

    fn routes(&self) -> Result<Arc<Routes>, CallError> {
        self.shared.discovery.lock().refresh(&self.runtime, &self.shared.config)
    }

    /// Tries the candidates, each at most once, until the request may have reached one.
    async fn attempt(&self, progress: &mut Progress) -> Result<Response, CallError> {
        let Progress { call, tried, random } = progress;
        let routes = self.routes()?;
        let mut last_error = CallError::NoServer { members: routes.members };
        if routes.peers.is_empty() {
            return Err(last_error);
        }
        if !self.has_time(call.context.until) {
            return Err(CallError::Deadline);
        }
        let preferred = match (&call.key, &routes.placement) {
            (None, _) => None,
            (Some(key), Ok(placement)) => {
                Some(placement.preference_list(key, self.shared.config.max_candidates.get()))
            }
            (Some(_), Err(error)) => return Err(CallError::Placement(*error)),
        };
        let mut choose = |except: &BTreeSet<NodeId>| match &preferred {
            Some(nodes) => self.first_of(&routes, nodes.iter().copied(), except),
            None => self.balance(&routes, except, random),
        };
        let mut tried_now = BTreeSet::new();
        while let Some(pick) = choose(tried).or_else(|| choose(&tried_now)) {
            let node = pick.node();
            last_error = match self.send(&routes.peers[&node], pick, call).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            // The owner of the key runs, and its next call would miss a write to another member.
            if call.key.is_some() && is_overload(&last_error) {
                break;
            }
            tried.insert(node);
            tried_now.insert(node);
            let is_final = may_have_arrived(&last_error) || last_error.is_permanent();
            // A call without time would fail, and count against a healthy member.
            if is_final || !self.has_time(call.context.until) {
                break;
            }
        }
        Err(last_error)
    }

    /// Asks the balancer. If it insists on excepted members, takes the next other one from a random
    /// place, so that no single member inherits the load of a failed one.
    fn balance(
        &self,
        routes: &Routes,
        except: &BTreeSet<NodeId>,
        random: &mut SplitMix64,
    ) -> Option<Pick> {
        for _ in 0..PICKS_MAX {
            let key = Some(random.next_u64());
            let pick = self.shared.balancer.pick(&routes.endpoints, self.runtime.now(), key)?;
            if !except.contains(&pick.node()) && routes.peers.contains_key(&pick.node()) {
                return Some(pick);
            }
        }
        let count = routes.peers.len();
        let start = usize::try_from(random.below(count as u64)).ok()?;
        self.first_of(routes, routes.peers.keys().copied().cycle().skip(start).take(count), except)
    }

    fn first_of(
        &self,
        routes: &Routes,
        nodes: impl Iterator<Item = NodeId>,
        except: &BTreeSet<NodeId>,
    ) -> Option<Pick> {
        let mut allowed = nodes.filter(|node| !except.contains(node));
        allowed.find_map(|node| routes.endpoints.take(node, self.runtime.now()))
    }

    /// Calls one member, and reports the result to its breaker and to the balancer.
    async fn send(&self, peer: &Peer, pick: Pick, call: &Call) -> Result<Response, CallError> {
        let node = peer.node;
        let Ok(permit) = peer.breaker.acquire(self.runtime.now()) else {
            return Err(CallError::Open { node, cause: peer.last_failure.lock().clone() });
        };
        // The client keeps the deadline, because only it knows whether the request was sent.
        let result = peer.client.call_in(&call.context, call.body.clone()).await;
        let now = self.runtime.now();
        let outcome = match &result {
            Ok(_) => {
                permit.success(now);
                Some(Outcome::Success)
            }
            // A mistake or a limit of the caller says nothing about the member.
            Err(error) if error.is_permanent() => None,
            Err(RequestError::NotSent(Cause::Full)) => None,
            Err(error) => {
                *peer.last_failure.lock() = error.clone();
                self.shared.failed_requests.fetch_add(1, Ordering::Relaxed);
                permit.failure(now);
                Some(Outcome::Failure)
            }
        };
        if let Some(outcome) = outcome
            && call.key.is_none()
        {
            self.shared.balancer.complete(pick, now, outcome);
        }
        result.map_err(|error| CallError::Request { node, error })
    }

    fn has_time(&self, until: Option<Instant>) -> bool {
        until.is_none_or(|until| until.saturating_duration_since(self.runtime.now()) >= TIME_MIN)
    }
}

impl<R> fmt::Debug for Pool<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").field("config", &self.shared.config).finish_non_exhaustive()
    }
}

/// Returns whether a server may have received the request.
const fn may_have_arrived(error: &CallError) -> bool {
    match error {
        CallError::Request { error, .. } => !matches!(error, RequestError::NotSent(_)),
        _ => false,
    }
}

/// Returns whether the server or the own client has too many requests.
const fn is_overload(error: &CallError) -> bool {
    let CallError::Request { error, .. } = error else { return false };
    matches!(error, RequestError::Rejected { .. } | RequestError::NotSent(Cause::Full))
}

/// How often the balancer is asked for a member that the call has not tried.
const PICKS_MAX: usize = 3;

/// A client sends no request that has less time.
const TIME_MIN: Duration = Duration::from_millis(1);
