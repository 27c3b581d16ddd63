//! The settings of a pool.

use std::fmt;
use std::num::{NonZeroU16, NonZeroU32, NonZeroUsize};
use std::sync::Arc;
use std::time::Duration;

use quorate_membership::Member;
use quorate_partitioning::{BuildError, Node, Placement, Rendezvous, Xxh3};
use quorate_resilience::{Balancer, breaker, retry};
use quorate_transport::rpc;

/// The settings of a [`Pool`](crate::Pool). Start with the default, and change single fields.
///
/// # Examples
///
/// ```
/// use quorate_pool::Config;
/// use quorate_pool::quorate_partitioning::{Node, Ring};
/// use quorate_pool::quorate_resilience::balance::RoundRobin;
///
/// let config = Config::default()
///     .with_address(|member| (member.metadata == "cache").then(|| "0.0.0.0:7100".into()))
///     .with_placement(|all| {
///         Ring::hashed(160).nodes(all.iter().map(|it| Node::new(it.node))).build()
///     })
///     .with_balancer(RoundRobin::default());
/// ```
#[derive(Clone)]
pub struct Config {
    /// The time for all attempts of a call without a deadline. Default: 10 s.
    pub timeout: Duration,
    /// The number of members that may get the calls for a key: its owner, and the next ones in its
    /// preference list. With 1, calls fail until a dead owner has left the list. Default: 3.
    pub max_candidates: NonZeroUsize,
    /// The settings of each connection, including TLS.
    pub rpc: rpc::Config,
    /// The retries. `is_idempotent` declares all calls idempotent. Default: 6 attempts.
    pub retry: retry::Config,
    /// The share of calls that are retried after a server has received them. Requests that were
    /// not sent cause no load, and are free. Default: a fifth, and 100 in a second besides.
    pub budget: retry::Allowance,
    /// The circuit breaker of each member. Default: opens after 5 failures in a row, for 1 to 10 s.
    pub breaker: breaker::Config,
    /// The seed of all jitter, and of the default balancer. Set it in simulations. Default: random.
    pub seed: u64,
    pub(crate) address: Arc<AddressOf>,
    pub(crate) placement: Arc<Place>,
    pub(crate) balancer: Option<Arc<dyn Balancer>>,
}

type AddressOf = dyn Fn(&Member) -> Option<String> + Send + Sync;
type Place = dyn Fn(&[Member]) -> Placed + Send + Sync;
pub(crate) type Placed = Result<Box<dyn Placement + Send + Sync>, BuildError>;

impl Config {
    /// Sets the function that returns `host:port` of the server of a member, or `None` if it has
    /// none. The hosts `0.0.0.0` and `[::]` stand for the IP address of the member. Default: its
    /// metadata, unless that is empty. If members run several services, use one pool for each.
    ///
    /// Calls wait while the function runs, so it must not use the pool.
    #[must_use]
    pub fn with_address(
        self,
        address: impl Fn(&Member) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self { address: Arc::new(address), ..self }
    }

    /// Sets the function that builds the placement for calls with a key. It gets the members with
    /// servers, ordered by id, and at least one. Nodes of the placement that are not among them are
    /// skipped. Default: [`Rendezvous`] with equal weights.
    ///
    /// Calls wait while the function runs, so it must not use the pool.
    #[must_use]
    pub fn with_placement<P: Placement + Send + Sync + 'static>(
        self,
        place: impl Fn(&[Member]) -> Result<P, BuildError> + Send + Sync + 'static,
    ) -> Self {
        Self { placement: Arc::new(move |members| Ok(Box::new(place(members)?))), ..self }
    }

    /// Sets the balancer for calls without a key. All members have the same weight. Default:
    /// [`PowerOfTwo`](quorate_resilience::balance::PowerOfTwo).
    #[must_use]
    pub fn with_balancer(self, balancer: impl Balancer + 'static) -> Self {
        Self { balancer: Some(Arc::new(balancer)), ..self }
    }
}

impl Default for Config {
    fn default() -> Self {
        let attempts = const { NonZeroU32::new(6).expect("the number is not 0") };
        let failures = const { NonZeroU16::new(5).expect("the number is not 0") };
        Self {
            timeout: Duration::from_secs(10),
            max_candidates: const { NonZeroUsize::new(3).expect("the number is not 0") },
            rpc: rpc::Config::default(),
            retry: retry::Config { attempts, ..retry::Config::default() },
            // The reserve covers the requests that one server runs when it crashes.
            budget: retry::Allowance { minimum_per_second: 100, ..retry::Allowance::default() },
            breaker: breaker::Config {
                window: breaker::Window::Consecutive(failures),
                probes: breaker::ProbeRule::AnyFailure,
                open_for: Duration::from_secs(1),
                open_for_max: Duration::from_secs(10),
                ..breaker::Config::default()
            },
            #[expect(clippy::disallowed_methods, reason = "each pool must draw its own pauses")]
            seed: quorate_core::system::random(),
            address: Arc::new(address_in_metadata),
            placement: Arc::new(rendezvous),
            balancer: None,
        }
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("timeout", &self.timeout)
            .field("max_candidates", &self.max_candidates)
            .field("rpc", &self.rpc)
            .field("retry", &self.retry)
            .field("budget", &self.budget)
            .field("breaker", &self.breaker)
            .finish_non_exhaustive()
    }
}

fn address_in_metadata(member: &Member) -> Option<String> {
    if member.metadata.is_empty() {
        return None;
    }
    Some(String::from_utf8_lossy(&member.metadata).into_owned())
}

fn rendezvous(members: &[Member]) -> Placed {
    Ok(Box::new(Rendezvous::new(Xxh3, members.iter().map(|member| Node::new(member.node)))?))
}
