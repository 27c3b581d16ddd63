//! Sends writes to the primary, and reads to the nearest replica that is new enough.

use std::num::NonZeroU16;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use quorate_replication::primary::Index;
use quorate_resilience::breaker::{self, ProbeRule, Window};
use quorate_resilience::{CircuitBreaker, ConfigError};
use quorate_transport::rpc::{self, Context};
use quorate_transport::{Timer as _, Tokio};
use thiserror::Error;
use tokio::time::{Instant, sleep};

use super::messages::{Query, Read, Reply, Request, Written, decode, encode};
use crate::clock::WallTime;
use crate::ledger::Command;
use crate::monitor::{Breaker, Upstream};
use crate::plan::{Name, Tier, Zone};
use crate::process::{Callee, Settings};
use crate::telemetry;

#[derive(Debug)]
pub(crate) struct Database {
    /// The replica in the caller's zone is first.
    replicas: Vec<Link>,
    /// The position in `replicas` of the last known primary.
    primary: AtomicUsize,
}

/// No replica has answered. A write may still take effect.
#[derive(Clone, Debug, Error)]
#[error("the database is unavailable: {0}")]
pub(crate) struct Unavailable(String);

#[derive(Debug)]
struct Link {
    name: Name,
    client: rpc::Client,
    /// Only guards reads: a healthy primary also delays writes, while it waits for a dead replica.
    breaker: CircuitBreaker,
    requests: AtomicU64,
}

impl Database {
    pub(crate) fn connect(settings: &Settings) -> Result<Self, ConfigError> {
        Self::new(settings.callees_in(Tier::Database), settings.name.zone)
    }

    pub(crate) fn new(
        replicas: impl Iterator<Item = Callee>,
        zone: Option<Zone>,
    ) -> Result<Self, ConfigError> {
        let mut replicas = replicas.map(Link::new).collect::<Result<Vec<_>, _>>()?;
        // Each zone falls back to another replica, so that the load of a failed one is shared.
        let own = replicas.iter().position(|link| link.name.zone == zone);
        replicas.rotate_left(own.unwrap_or(0));
        Ok(Self { replicas, primary: AtomicUsize::new(0) })
    }

    /// Repeats a command until the primary answers, which is safe because commands are idempotent.
    pub(crate) async fn write(
        &self,
        command: Command,
        within: Duration,
    ) -> Result<Written, Unavailable> {
        let deadline = Instant::now() + within;
        let request = Request::Write(command);
        let mut position = self.primary.load(Ordering::Relaxed);
        loop {
            let link = &self.replicas[position];
            let time = deadline.saturating_duration_since(Instant::now()).min(WRITE_ATTEMPT_MAX);
            let reply = link.call(&request, time).await;
            let named = match reply {
                Ok(Reply::Written(written)) => {
                    self.primary.store(position, Ordering::Relaxed);
                    return Ok(written);
                }
                Ok(Reply::NotPrimary(id)) => {
                    self.replicas.iter().position(|link| link.name.member_id() == id)
                }
                _ => None,
            };
            position = named.unwrap_or((position + 1) % self.replicas.len());
            // The next caller may have too little time to wait for a suspended replica as well.
            self.primary.store(position, Ordering::Relaxed);
            if Instant::now() + WRITE_PAUSE >= deadline {
                return Err(link.unavailable(reply));
            }
            if named.is_none() {
                sleep(WRITE_PAUSE).await;
            }
        }
    }

    /// Returns an answer that reflects the entry `after`. It is stale only if all answers are.
    pub(crate) async fn read(&self, after: Index, query: Query) -> Result<Read, Unavailable> {
        let request = Request::Read { after, query };
        let time = if query == Query::Audit { AUDIT_MAX } else { READ_ATTEMPT_MAX };
        let mut newest: Option<Read> = None;
        let mut failure = Unavailable("all circuit breakers are open".to_owned());
        for link in &self.replicas {
            let Ok(permit) = link.breaker.acquire(Tokio.now()) else { continue };
            let reply = link.call(&request, time).await;
            match reply {
                Ok(_) => permit.success(Tokio.now()),
                Err(_) => permit.failure(Tokio.now()),
            }
            match reply {
                Ok(Reply::Read(read)) if !read.as_of.is_stale(WallTime::now()) => return Ok(read),
                Ok(Reply::Read(read)) => {
                    newest = newest.into_iter().chain([read]).max_by_key(|it| it.as_of.index);
                }
                _ => failure = link.unavailable(reply),
            }
        }
        newest.ok_or(failure)
    }

    pub(crate) fn upstreams(&self) -> Vec<Upstream> {
        let describe = |link: &Link| Upstream {
            name: link.name.to_string(),
            is_checked: false,
            is_up: true,
            is_ejected: false,
            breaker: Breaker::from(link.breaker.state(Tokio.now())),
            requests: link.requests.load(Ordering::Relaxed),
        };
        self.replicas.iter().map(describe).collect()
    }
}

impl Link {
    fn new(callee: Callee) -> Result<Self, ConfigError> {
        let breaker = breaker::Config {
            window: Window::Consecutive(const { NonZeroU16::new(3).expect("3 is not 0") }),
            probes: ProbeRule::AnyFailure,
            half_open_calls: 1,
            open_for: Duration::from_secs(1),
            open_for_max: Duration::from_secs(2),
            seed: fastrand::u64(..),
            ..breaker::Config::default()
        };
        let mut config = rpc::Config::default();
        config.max_backoff = Duration::from_millis(500);
        Ok(Self {
            name: callee.name,
            client: rpc::Client::with_config(Tokio, callee.address, config),
            breaker: CircuitBreaker::new(breaker, ())?,
            requests: AtomicU64::new(0),
        })
    }

    async fn call(&self, request: &Request, within: Duration) -> Result<Reply, rpc::RequestError> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let mut context = Context::from(Some(Tokio.now() + within));
        context.trace = telemetry::current();
        let response = self.client.call_in(&context, encode(request)).await?;
        Ok(decode(&response.body).unwrap_or(Reply::Invalid))
    }

    fn unavailable(&self, reply: Result<Reply, rpc::RequestError>) -> Unavailable {
        let reason = match reply {
            Ok(Reply::Unavailable(reason)) => reason,
            Ok(Reply::NotPrimary(_)) => "the replica is not the primary".to_owned(),
            Ok(_) => "the reply does not fit the request".to_owned(),
            Err(error) => error.to_string(),
        };
        Unavailable(format!("{}: {reason}", self.name))
    }
}

/// Covers two round trips over a slow link: one to the primary, and one to its replicas.
const WRITE_ATTEMPT_MAX: Duration = Duration::from_millis(600);
const WRITE_PAUSE: Duration = Duration::from_millis(50);
/// Covers the wait of a replica, and a round trip over a slow link.
const READ_ATTEMPT_MAX: Duration = Duration::from_millis(350);
const AUDIT_MAX: Duration = Duration::from_secs(5);
