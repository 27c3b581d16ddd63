//! The ranges that a client knows, and their update by the refusals of servers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Instant, NodeId, SplitMix64};

use crate::RangeId;
use crate::range_map::Descriptor;

/// A cache of ranges, so that clients can send most requests directly to the right node.
///
/// ```text
/// locate --> Hit: send the request to the leader --> refused: report --> Retry, RetryAt or Refetch
///        --> Miss: fetch the range --> fetched: insert
///                                  --> failed: fetch_failed, which returns when to try again
/// ```
///
/// A description that is older than the known one changes nothing. With `n` ranges, a method takes
/// O(log n) time, and O(k log n) if `k` ranges are replaced or have expired.
///
/// Source: the region cache of `TiKV`'s client.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::quorate_core::Instant;
/// use quorate_partitioning::{
///     Advice, Lookup, NodeId, RangeId, RangeMap, RouteCache, RouteConfig, RouteRefusal,
/// };
///
/// let mut ranges = RangeMap::new(RangeId(1), [NodeId(1)].into_iter().collect());
/// let mut routes = RouteCache::new(RouteConfig::default(), 7);
/// let now = Instant::default();
/// assert!(matches!(routes.locate(now, b"moon"), Lookup::Miss));
/// routes.insert(now, ranges.locate(b"moon").clone());
///
/// // The range is split. A server refuses, and describes the new ranges in its refusal.
/// ranges.split(RangeId(1), b"m", RangeId(2))?;
/// let current = ranges.iter().cloned().collect();
/// let advice = routes.report(now, RangeId(1), RouteRefusal::Stale { current });
/// assert_eq!(advice, Advice::Retry);
/// let Lookup::Hit(route) = routes.locate(now, b"moon") else { panic!("it is known") };
/// assert_eq!(route.descriptor.id, RangeId(2));
/// # Ok::<(), quorate_partitioning::SplitError>(())
/// ```
#[derive(Clone, Debug)]
pub struct RouteCache {
    config: RouteConfig,
    random: SplitMix64,
    /// The known ranges by their first keys. They do not overlap.
    routes: BTreeMap<Bytes, CachedRoute>,
    starts: BTreeMap<RangeId, Bytes>,
    /// The time at which each range expires, and its first key.
    expirations: BTreeSet<(Instant, Bytes)>,
    /// The keys whose ranges could not be fetched.
    pauses: BTreeMap<Bytes, Pause>,
}

/// Settings of a [`RouteCache`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct RouteConfig {
    /// The maximum number of ranges in the cache. If it is reached, the range that expires next is
    /// removed. Default: 65,536.
    pub max_routes: usize,
    /// The time after which a range expires. Each range gets a random time within 10 % of it, so
    /// that not all must be fetched again at once. Default: 10 minutes.
    pub life: Duration,
    /// The time to wait after the first failure. It doubles with each further failure. Default:
    /// 100 ms.
    pub first_pause: Duration,
    /// The maximum time to wait after a failure. Default: 5 s.
    pub max_pause: Duration,
}

/// A range and its presumed leader.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Route {
    /// The range.
    pub descriptor: Descriptor,
    /// The node to send requests to. `None` if the description has no nodes.
    pub leader: Option<NodeId>,
}

/// The result of looking up a key in the cache.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Lookup<'a> {
    /// The range is known: send the request to its leader.
    Hit(&'a Route),
    /// The range is unknown: fetch it, and [`insert`](RouteCache::insert) it.
    Miss,
    /// The range is unknown, and fetching it has failed recently. Fetch it at this time.
    Wait(Instant),
}

/// Whether a range was inserted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Inserted {
    /// The range was inserted. It replaced all ranges that it overlaps.
    New,
    /// The range was not inserted, because the cache has a description that is as new or newer.
    Stale,
}

/// Why a server refused a request.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[non_exhaustive]
pub enum RouteRefusal {
    /// The server has another description of the range.
    Stale {
        /// The present ranges of the same keys, as far as the server knows them.
        current: Vec<Descriptor>,
    },
    /// Another node leads the range.
    NotLeader {
        /// The leader, if the server knows it.
        leader: Option<NodeId>,
    },
    /// The key is not in the range.
    NotInRange,
    /// The node does not answer, or is overloaded.
    Unavailable,
}

/// The next step after a refused request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Advice {
    /// Look up the key again, and repeat the request at once.
    Retry,
    /// Look up the key again at this time, and repeat the request.
    RetryAt(Instant),
    /// The range was removed from the cache: fetch it.
    Refetch,
}

#[derive(Clone, Debug)]
struct CachedRoute {
    route: Route,
    expires_at: Instant,
    /// The last pause after a refusal of its nodes.
    pause: Option<Pause>,
}

/// A time to wait before the next attempt.
#[derive(Clone, Copy, Debug)]
struct Pause {
    until: Instant,
    length: Duration,
}

impl Default for RouteConfig {
    fn default() -> Self {
        Self {
            max_routes: 1 << 16,
            life: Duration::from_secs(600),
            first_pause: Duration::from_millis(100),
            max_pause: Duration::from_secs(5),
        }
    }
}

impl RouteCache {
    /// Makes an empty cache. `seed` determines the random part of expiration times.
    #[must_use]
    pub const fn new(config: RouteConfig, seed: u64) -> Self {
        Self {
            config,
            random: SplitMix64::new(seed),
            routes: BTreeMap::new(),
            starts: BTreeMap::new(),
            expirations: BTreeSet::new(),
            pauses: BTreeMap::new(),
        }
    }

    /// Returns the range of `key`, if the cache has it.
    pub fn locate(&mut self, now: Instant, key: &[u8]) -> Lookup<'_> {
        self.remove_expired(now);
        if let Some(start) = self.start_of(key) {
            return Lookup::Hit(&self.routes[&start].route);
        }
        let pause = self.pauses.get(key).filter(|pause| now < pause.until);
        pause.map_or(Lookup::Miss, |pause| Lookup::Wait(pause.until))
    }

    /// Inserts a range, unless the cache has a newer description of the range or of some of its
    /// keys.
    pub fn insert(&mut self, now: Instant, descriptor: Descriptor) -> Inserted {
        self.remove_expired(now);
        let known = self.starts.get(&descriptor.id).map(|start| &self.routes[start].route);
        if known.is_some_and(|it| !descriptor.epoch.is_newer(it.descriptor.epoch)) {
            return Inserted::Stale;
        }
        let version = |start: &Bytes| self.routes[start].route.descriptor.epoch.version;
        let replaced = self.overlapping(&descriptor);
        if replaced.iter().any(|it| descriptor.epoch.version < version(it)) {
            return Inserted::Stale;
        }
        let own = self.starts.get(&descriptor.id).cloned();
        replaced.iter().chain(&own).for_each(|start| self.remove(start));
        if self.config.max_routes <= self.routes.len()
            && let Some((_, next)) = self.expirations.first().cloned()
        {
            self.remove(&next);
        }
        self.keep(now, descriptor);
        Inserted::New
    }

    /// Handles the refusal of a request that was sent to a node of the range `id`. Returns the next
    /// step.
    pub fn report(&mut self, now: Instant, id: RangeId, refusal: RouteRefusal) -> Advice {
        self.remove_expired(now);
        let Some(start) = self.starts.get(&id).cloned() else { return Advice::Refetch };
        match refusal {
            RouteRefusal::Stale { current } if !current.is_empty() => {
                let insert = |it| self.insert(now, it) == Inserted::New;
                // `fold` and not `any`, so that all ranges are inserted.
                if current.into_iter().map(insert).fold(false, |any, it| any | it) {
                    return Advice::Retry;
                }
                // The server has an older description than the cache, and will learn the newer one.
                Advice::RetryAt(self.pause_route(now, &start))
            }
            RouteRefusal::NotLeader { leader: Some(leader) } => {
                let cached = self.routes.get_mut(&start);
                let has_leader =
                    |it: &&mut CachedRoute| it.route.descriptor.nodes.contains(&leader);
                let Some(cached) = cached.filter(has_leader) else {
                    self.remove(&start);
                    return Advice::Refetch;
                };
                cached.route.leader = Some(leader);
                Advice::Retry
            }
            RouteRefusal::NotLeader { leader: None } => {
                Advice::RetryAt(self.pause_route(now, &start))
            }
            RouteRefusal::Unavailable => {
                // Try the next node: it may lead the range, or know the leader.
                if let Some(CachedRoute { route, .. }) = self.routes.get_mut(&start) {
                    let nodes = &route.descriptor.nodes;
                    let place = nodes.iter().position(|node| Some(*node) == route.leader);
                    let next = place.and_then(|place| nodes.get(place + 1));
                    route.leader = next.or_else(|| nodes.first()).copied();
                }
                Advice::RetryAt(self.pause_route(now, &start))
            }
            RouteRefusal::Stale { .. } | RouteRefusal::NotInRange => {
                self.remove(&start);
                Advice::Refetch
            }
        }
    }

    /// Handles the failure to fetch the range of `key`. Returns the time of the next attempt.
    ///
    /// At most [`max_routes`](RouteConfig::max_routes) keys are remembered.
    pub fn fetch_failed(&mut self, now: Instant, key: &[u8]) -> Instant {
        let max_routes = self.config.max_routes;
        if max_routes <= self.pauses.len() {
            self.pauses.retain(|_, pause| now < pause.until);
            if max_routes <= self.pauses.len() {
                self.pauses.pop_first();
            }
        }
        let pause = self.config.pause(now, self.pauses.get(key).copied());
        self.pauses.insert(Bytes::copy_from_slice(key), pause);
        pause.until
    }

    /// Returns the range `id`, or `None` if the cache does not have it. It may have expired.
    #[must_use]
    pub fn get(&self, id: RangeId) -> Option<&Route> {
        Some(&self.routes.get(self.starts.get(&id)?)?.route)
    }

    /// Returns the number of ranges in the cache, including those that have expired since the last
    /// change.
    #[must_use]
    pub fn len(&self) -> usize {
        self.routes.len()
    }

    /// Returns whether the cache has no range.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    fn keep(&mut self, now: Instant, descriptor: Descriptor) {
        // From 90 % to 110 % of `life`.
        let thousandths = u32::try_from(self.random.below(201)).expect("the number is small") + 900;
        let expires_at = now + self.config.life / 1_000 * thousandths;
        let start = descriptor.range.start.clone();
        // The range was fetched: earlier failures for its keys no longer count.
        let from = self.pauses.range(start.clone()..).map(|(key, _)| key);
        let fetched: Vec<_> =
            from.take_while(|key| descriptor.range.contains(key)).cloned().collect();
        fetched.iter().for_each(|key| _ = self.pauses.remove(key));
        self.starts.insert(descriptor.id, start.clone());
        self.expirations.insert((expires_at, start.clone()));
        let leader = descriptor.nodes.first().copied();
        let route = Route { descriptor, leader };
        self.routes.insert(start, CachedRoute { route, expires_at, pause: None });
    }

    /// Returns the first key of the range that contains `key`.
    fn start_of(&self, key: &[u8]) -> Option<Bytes> {
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let (start, cached) = self.routes.range::<[u8], _>(up_to).next_back()?;
        cached.route.descriptor.range.contains(key).then(|| start.clone())
    }

    /// Returns the first keys of all known ranges that overlap `descriptor`.
    fn overlapping(&self, descriptor: &Descriptor) -> Vec<Bytes> {
        let range = &descriptor.range;
        let first = self.start_of(&range.start).unwrap_or_else(|| range.start.clone());
        let from = self.routes.range(first..);
        let overlaps = |cached: &CachedRoute| cached.route.descriptor.range.overlaps(range);
        from.take_while(|(_, cached)| overlaps(cached)).map(|(start, _)| start.clone()).collect()
    }

    fn remove(&mut self, start: &Bytes) {
        if let Some(cached) = self.routes.remove(start) {
            self.expirations.remove(&(cached.expires_at, start.clone()));
            self.starts.remove(&cached.route.descriptor.id);
        }
    }

    fn remove_expired(&mut self, now: Instant) {
        while let Some((_, start)) = self.expirations.first().filter(|it| it.0 <= now).cloned() {
            self.remove(&start);
        }
    }

    /// Begins a pause for a range. Returns its end.
    fn pause_route(&mut self, now: Instant, start: &Bytes) -> Instant {
        let last = self.routes.get(start).and_then(|cached| cached.pause);
        let pause = self.config.pause(now, last);
        if let Some(cached) = self.routes.get_mut(start) {
            cached.pause = Some(pause);
        }
        pause.until
    }
}

impl RouteConfig {
    /// Returns the next pause. It is twice as long as `last`, unless that one ended more than
    /// `max_pause` ago.
    fn pause(&self, now: Instant, last: Option<Pause>) -> Pause {
        let last = last.filter(|last| now <= last.until + self.max_pause);
        let length = last.map_or(self.first_pause, |last| (last.length * 2).min(self.max_pause));
        Pause { until: now + length, length }
    }
}
