//! The routes in force, and the decision for one call.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::SplitMix64;

use super::turns::Turns;
use super::{Headers, Route, sticky};
use crate::sync::{AtomicU64, Mutex, Ordering};

/// Decides where each call goes, and which faults it suffers. The routes can be replaced while
/// calls run. Share one router among all threads.
///
/// The [module](super) has an example.
///
/// # Invariants
///
/// - A decision uses one list of routes from its beginning to its end.
/// - No code of the caller runs under the lock, not even `clone` or `drop` of a target.
#[derive(Debug)]
pub struct Router<T> {
    routes: Mutex<Arc<[Installed<T>]>>,
    /// The seed of the next list of routes. If all lists began at the same turn, frequent changes
    /// would favor the targets of the first turns.
    next_seed: AtomicU64,
}

/// The handling of one call: wait for `delay`, and then fail the call or send it to `target`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Decision<T> {
    /// Where the call goes.
    pub target: T,
    /// The injected delay. Zero for a call that is not delayed.
    #[cfg_attr(feature = "serde", serde(with = "quorate_core::settings::Readable"))]
    pub delay: Duration,
    /// Whether the call must fail without being made.
    pub is_aborted: bool,
}

impl<T: Clone> Router<T> {
    /// Makes a router. The first route that matches a call applies to it.
    ///
    /// The `seed` decides which calls suffer faults, and where the turns of a split begin. Give
    /// each process a different one. Sticky routes do not depend on it.
    #[must_use]
    pub fn new(routes: impl IntoIterator<Item = Route<T>>, seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let routes = Mutex::new(install(routes, random.next_u64()));
        Self { routes, next_seed: AtomicU64::new(random.next_u64()) }
    }

    /// Replaces all routes. A concurrent decision uses either the old or the new ones.
    pub fn set_routes(&self, routes: impl IntoIterator<Item = Route<T>>) {
        let new = install(routes, self.next_seed.fetch_add(1, Ordering::Relaxed));
        let old = std::mem::replace(&mut *self.routes.lock(), new);
        // Dropping a target may run any code, so drop after the lock is released.
        drop(old);
    }

    /// Returns the decision for a call, or `None` if no route matches its headers.
    ///
    /// A target that is not available gives its share to the other targets of its route, in
    /// proportion to their weights. If no target of the route is available, availability is
    /// ignored: a call never falls through to the next route.
    ///
    /// For a retry, decide again and report the failed target as not available. Such decisions do
    /// not change the shares of first attempts.
    ///
    /// Takes time in proportion to the conditions and the targets, and allocates nothing. A mutex
    /// is locked only to clone an `Arc`.
    pub fn decide(
        &self,
        headers: &(impl Headers + ?Sized),
        is_available: impl Fn(&T) -> bool,
    ) -> Option<Decision<T>> {
        let routes = Arc::clone(&self.routes.lock());
        let installed = routes.iter().find(|installed| installed.route.matches(headers))?;
        let route = &installed.route;
        let candidates = route.candidates(is_available);
        let position = match route.sticky_header.as_ref().and_then(|name| headers.header(name)) {
            Some(value) => sticky::choose(value, &candidates),
            None => installed.turns.choose(&candidates),
        };
        Some(installed.with_faults(route.targets[position].target.clone()))
    }
}

/// A route with the state of its decisions.
#[derive(Debug)]
struct Installed<T> {
    route: Route<T>,
    turns: Turns,
    /// The seed for the faults of the next call.
    fault_seed: AtomicU64,
}

fn install<T>(routes: impl IntoIterator<Item = Route<T>>, seed: u64) -> Arc<[Installed<T>]> {
    let mut random = SplitMix64::new(seed);
    let with_state = |route: Route<T>| Installed {
        turns: Turns::new(route.targets.len(), &mut random),
        fault_seed: AtomicU64::new(random.next_u64()),
        route,
    };
    routes.into_iter().map(with_state).collect()
}

impl<T> Installed<T> {
    /// Faults are random, and do not take turns: real faults also hit a call and its retry.
    fn with_faults(&self, target: T) -> Decision<T> {
        let route = &self.route;
        if route.delay_percent == 0 && route.abort_percent == 0 {
            return Decision { target, delay: Duration::ZERO, is_aborted: false };
        }
        let mut random = SplitMix64::new(self.fault_seed.fetch_add(1, Ordering::Relaxed));
        let is_delayed = random.below(100) < route.delay_percent.into();
        let is_aborted = random.below(100) < route.abort_percent.into();
        let delay = if is_delayed { route.delay } else { Duration::ZERO };
        Decision { target, delay, is_aborted }
    }
}
