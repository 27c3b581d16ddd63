//! The connections of a client, and its attempts at one node after the other.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use futures::future::join_all;
use quorate_core::{Instant, Runtime as _, Timer as _, Wire as _};
use quorate_transport::TraceContext;
use quorate_transport::any_runtime::{AnyRuntime, ambient_runtime};
use quorate_transport::rpc::{self, Cause, RequestError};

use super::targets::Targets;
use super::{ClientConfig, ClientError};
use crate::ClusterId;
use crate::engine::protocol::calls::{
    Answer, BODY_BYTES_MAX, Call, Operation, REPLY_STATUS, Reply,
};
use crate::server::Security;

/// One connection for each address.
#[derive(Debug)]
pub(super) struct Links {
    links: Vec<Link>,
    pub(super) timeout: Duration,
    /// The configured identity, that of the first cluster that has answered, or 0.
    cluster: AtomicU64,
    /// Whether the addresses are known not to span two clusters, or the configuration names one.
    is_surveyed: AtomicBool,
    targets: Mutex<Targets>,
    security: Security,
}

#[derive(Debug)]
struct Link {
    address: String,
    rpc: rpc::Client,
}

/// The limits of one attempt.
#[derive(Clone, Debug)]
pub(super) struct Limits {
    /// How long the node may wait for a leader.
    pub(super) patience: Duration,
    /// How long the client waits for the reply. `None` for as long as the connection lasts.
    pub(super) within: Option<Duration>,
    /// Up to this time, the client waits again for `within` as long as data arrive.
    pub(super) extended_until: Option<Instant>,
    pub(super) trace: Option<TraceContext>,
}

/// How a request that is no write is tried.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    /// A read for which the leader is the best node.
    Read,
    /// A read that any node answers alone.
    Local,
    /// Like `Local`, but an answer that is arriving has no time limit.
    Wait,
    /// Like `Local`, but each node is tried only once.
    Probe,
    /// A read without a time limit, once a node has it.
    LongRead,
    /// A change without a time limit. It is not repeated if it may have run.
    Change,
}

/// An answer, and the address that has sent it.
#[derive(Debug)]
pub(super) struct Answered {
    pub(super) target: usize,
    pub(super) answer: Answer,
}

impl Links {
    pub(super) fn new(config: &ClientConfig, security: Security, dialer: &AnyRuntime) -> Self {
        let mut rpc = security.rpc_config();
        rpc.max_body_bytes = BODY_BYTES_MAX;
        rpc.min_backoff = Duration::from_millis(10);
        rpc.max_backoff = Duration::from_millis(200);
        let link = |address: &String| Link {
            address: address.trim().to_owned(),
            rpc: rpc::Client::with_config(dialer.clone(), address, rpc.clone()),
        };
        Self {
            links: config.addresses.iter().map(link).collect(),
            timeout: config.timeout.min(TIMEOUT_MAX),
            cluster: AtomicU64::new(config.identity.map_or(0, |identity| identity.0)),
            is_surveyed: AtomicBool::new(config.identity.is_some() || config.addresses.len() == 1),
            targets: Mutex::new(Targets::new(config.addresses.len(), dialer.random())),
            security,
        }
    }

    /// Tries `operation` at one node after the other, until it succeeds or the timeout has passed.
    pub(super) async fn request(
        self: &Arc<Self>,
        operation: &Operation,
        kind: Kind,
        trace: Option<&TraceContext>,
    ) -> Result<Answered, ClientError> {
        let last_chance = self.last_chance(now());
        let mut within = self.first_limit();
        let mut tried = vec![false; self.links.len()];
        let mut may_succeed_soon = false;
        let mut served_by: Option<Instant> = None;
        let mut known: Option<ClientError> = None;
        loop {
            let target = match kind {
                Kind::Local | Kind::Wait | Kind::Probe => self.targets().current(),
                Kind::Read | Kind::LongRead | Kind::Change => self.targets().leader_or_current(),
            };
            // Each node gets its turn, also if other calls find the preferred one healthy.
            let untried = tried.iter().position(|is_tried| !is_tried);
            let target = if tried[target] { untried.unwrap_or(target) } else { target };
            let mut limits = self.limits(within, last_chance, trace.cloned());
            let left = last_chance.saturating_duration_since(now()) + self.reserve();
            let mut reached = Ok(());
            match kind {
                Kind::LongRead | Kind::Change => {
                    // Without a time limit, a silent machine would use up the whole timeout.
                    reached = self.reach(target, within.min(left)).await;
                    limits.within = None;
                }
                Kind::Read | Kind::Local | Kind::Wait | Kind::Probe => {
                    limits.within = Some(within.min(left));
                    let longest = if kind == Kind::Wait { TIMEOUT_MAX } else { left };
                    limits.extended_until = Some(now() + longest);
                }
            }
            let is_sent = reached.is_ok();
            let result = match reached {
                Ok(()) => self.attempt(target, operation.clone(), limits).await,
                Err(error) => Err(error),
            };
            let error = match result {
                Ok(answer) => return Ok(Answered { target, answer }),
                Err(ClientError::Unknown) if kind == Kind::Change && is_sent => {
                    return Err(ClientError::Unknown);
                }
                Err(ClientError::Unknown) => {
                    within = within.saturating_mul(2);
                    self.unreachable(target, TOO_SLOW)
                }
                Err(error) if error.is_transient() || error.is_of_one_node() => error,
                Err(error) => return Err(error),
            };
            tried[target] = true;
            // This node may serve the request after an election, whatever the other ones say.
            may_succeed_soon |= matches!(error, ClientError::NoLeader | ClientError::Full);
            if matches!(error, ClientError::UnknownQuery { .. }) {
                // A node opens its port a moment before its program calls `serve`.
                let served_by = *served_by.get_or_insert_with(|| now() + self.reserve());
                may_succeed_soon |= now() < served_by;
            }
            let error = match known.take() {
                Some(earlier) => earlier.or_later(error),
                None => error,
            };
            let has_asked_all = tried.iter().all(|is_tried| *is_tried);
            let is_refused = error.is_of_one_node() && !may_succeed_soon;
            let is_final = has_asked_all && (kind == Kind::Probe || is_refused);
            if is_final || now() >= last_chance {
                return Err(error);
            }
            known = Some(error);
            if has_asked_all {
                tried.fill(false);
                may_succeed_soon = false;
                self.pause().await;
            }
        }
    }

    /// Makes one call. The error is [`ClientError::Unknown`] if the call may have run.
    pub(super) async fn attempt(
        self: &Arc<Self>,
        target: usize,
        operation: Operation,
        limits: Limits,
    ) -> Result<Answer, ClientError> {
        let result = match self.call(target, operation, limits).await {
            Ok(reply) => self.accept(target, reply),
            Err(error) => Err(error),
        };
        if result.as_ref().is_err_and(|error| error.is_transient() || error.is_of_one_node()) {
            self.targets().note_failure(target);
        }
        result
    }

    /// Asks all addresses for their cluster, unless they have agreed. Fails if they name two.
    pub(super) async fn survey(&self) -> Result<(), ClientError> {
        if self.is_surveyed() {
            return Ok(());
        }

        let limits = Limits::of_ping(self.first_limit().min(SURVEY_WITHIN));
        let ask = |target| self.call(target, Operation::Ping, limits.clone());
        let replies = join_all((0..self.links.len()).map(ask)).await;
        // A refusal names its cluster too. An empty node names 0.
        for reply in replies.into_iter().flatten().filter(|reply| reply.cluster != 0) {
            self.check_cluster(reply.cluster)?;
        }
        self.is_surveyed.store(self.cluster.load(Ordering::Relaxed) != 0, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn is_surveyed(&self) -> bool {
        self.is_surveyed.load(Ordering::Relaxed)
    }

    /// Waits before the next attempt, if all nodes have failed.
    pub(super) async fn pause(&self) {
        let pause = self.targets().pause();
        if !pause.is_zero() {
            ambient_runtime().sleep(pause).await;
        }
    }

    /// Returns the time after which a request that began `at` gets no further attempt.
    pub(super) fn last_chance(&self, at: Instant) -> Instant {
        at + (self.timeout - self.reserve())
    }

    /// Returns the time limit of a first attempt.
    pub(super) fn first_limit(&self) -> Duration {
        self.timeout / 4
    }

    /// Returns limits with which a node without a leader refuses before the attempt times out.
    pub(super) fn limits(
        &self,
        within: Duration,
        last_chance: Instant,
        trace: Option<TraceContext>,
    ) -> Limits {
        let left = last_chance.saturating_duration_since(now()) + self.reserve() / 2;
        Limits { patience: left.min(within / 2), within: Some(within), extended_until: None, trace }
    }

    pub(super) fn unreachable(&self, target: usize, cause: impl ToString) -> ClientError {
        let address = self.links[target].address.clone();
        let cause = cause.to_string();
        let cause = match self.security.warning() {
            Some(warning) => format!("{cause}; {warning}"),
            None => cause,
        };
        ClientError::Unreachable { address, cause }
    }

    pub(super) fn targets(&self) -> MutexGuard<'_, Targets> {
        self.targets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the end of the timeout that is left for the refusal of the last attempt.
    fn reserve(&self) -> Duration {
        self.timeout / 10
    }

    async fn call(
        &self,
        target: usize,
        operation: Operation,
        limits: Limits,
    ) -> Result<Reply, ClientError> {
        self.security.reload_if_due(ambient_runtime());
        let cluster = self.cluster.load(Ordering::Relaxed);
        let mut body = BytesMut::new();
        Call { cluster, patience: limits.patience, operation }.encode(&mut body);
        let until = limits.within.map(|within| now() + within);
        let mut context = rpc::Context::from(limits.extended_until.or(until));
        context.trace = limits.trace;
        let link = &self.links[target];
        let call = link.rpc.call_in(&context, body.freeze());
        let result = match limits.within.filter(|_| limits.extended_until.is_some()) {
            Some(within) => link.while_data_arrive(call, within).await?,
            None => call.await,
        };
        let mut response = match result {
            Ok(response) => response,
            Err(RequestError::NotSent(Cause::TooLarge { bytes, max })) => {
                return Err(ClientError::TooLarge { bytes, max });
            }
            Err(RequestError::NotSent(Cause::Full) | RequestError::Rejected { .. }) => {
                return Err(ClientError::Full);
            }
            Err(RequestError::NotSent(cause)) => return Err(self.unreachable(target, cause)),
            Err(_) => return Err(ClientError::Unknown),
        };
        if response.status != REPLY_STATUS {
            return Err(self.unreachable(target, "the server is no node, or an old one"));
        }
        Reply::decode(&mut response.body).map_err(|_| ClientError::Unknown)
    }

    /// Learns the cluster that a reply names, unless this client knows another one.
    fn check_cluster(&self, found: u64) -> Result<(), ClientError> {
        // Two first calls may reach two clusters. Neither is a write, which needs a stamp.
        match self.cluster.compare_exchange(0, found, Ordering::Relaxed, Ordering::Relaxed) {
            Err(expected) if found != expected && found != 0 => Err(ClientError::OtherCluster {
                expected: ClusterId(expected),
                found: ClusterId(found),
            }),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Learns the cluster and its leader from a reply.
    fn accept(self: &Arc<Self>, target: usize, reply: Reply) -> Result<Answer, ClientError> {
        let answer = reply.result?;
        self.check_cluster(reply.cluster)?;
        let mut targets = self.targets();
        targets.note_node(target, reply.node);
        targets.note_success(reply.leader);
        for other in targets.search_leader(now()) {
            let links = Arc::clone(self);
            ambient_runtime()
                .spawn(async move { _ = links.ping(other, links.first_limit()).await });
        }
        Ok(answer)
    }

    /// Checks that a node answers at `target`. Otherwise, later calls prefer the next address.
    async fn reach(&self, target: usize, within: Duration) -> Result<(), ClientError> {
        self.ping(target, within).await.inspect_err(|_| self.targets().note_failure(target))
    }

    /// Learns which node has the address `target`.
    async fn ping(&self, target: usize, within: Duration) -> Result<(), ClientError> {
        let limits = Limits::of_ping(within);
        let Reply { node, result, .. } = self.call(target, Operation::Ping, limits).await?;
        result?;
        self.targets().note_node(target, node);
        Ok(())
    }
}

impl Limits {
    const fn of_ping(within: Duration) -> Self {
        Self { patience: Duration::ZERO, within: Some(within), extended_until: None, trace: None }
    }
}

impl Link {
    /// Awaits `call`, until this link has received next to nothing `within` one period. On a slow
    /// link, another attempt would only queue a second long answer after the first one.
    async fn while_data_arrive(
        &self,
        call: impl Future<Output = Result<rpc::Response, RequestError>>,
        within: Duration,
    ) -> Result<Result<rpc::Response, RequestError>, ClientError> {
        let mut call = pin!(call);
        let mut received = self.rpc.stats().received_bytes;
        let mut is_arriving = false;
        loop {
            match ambient_runtime().within(within, &mut call).await {
                Some(Err(_)) if is_arriving => {
                    let cause = "its answers arrive too slowly: raise `timeout`, or read less";
                    let address = self.address.clone();
                    return Err(ClientError::Unreachable { address, cause: cause.to_owned() });
                }
                Some(result) => return Ok(result),
                None => {}
            }
            let before = std::mem::replace(&mut received, self.rpc.stats().received_bytes);
            is_arriving = received - before >= PROGRESS_BYTES;
            if !is_arriving {
                return Err(ClientError::Unknown);
            }
        }
    }
}

/// Returns the time on the clock of the deadlines in `rpc`.
pub(super) fn now() -> Instant {
    ambient_runtime().now()
}

const TOO_SLOW: &str = "it has not answered in time; if the request is slow, raise `timeout`";

/// The time for which an address that hangs delays the first write. It covers a TLS handshake with
/// another continent.
const SURVEY_WITHIN: Duration = Duration::from_secs(1);

/// A longer timeout stands for none, and would overflow the clock.
const TIMEOUT_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Pings and short replies stay below this size, so they keep no attempt at a hanging node open.
const PROGRESS_BYTES: u64 = 8 << 10;
