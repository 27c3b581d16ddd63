//! Keeps the addresses of seeds current. Each lookup has a thread, so one that hangs delays neither
//! the probes nor the other names.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use quorate_core::{SplitMix64, exponential_backoff};

use super::route::Route;
use super::{JoinError, NotJoined};
use crate::config::{check_address, check_number, split_list};
use crate::swim::is_same;
use crate::{Config, Event, Instant, random};

pub(super) type Resolve = Arc<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

/// The seeds of a member.
pub(super) struct Lookups {
    seeds: Vec<Seed>,
    pub(super) resolve: Resolve,
    /// Threads whose results are no longer wanted. A lookup cannot be canceled.
    abandoned: Vec<JoinHandle<Found>>,
    own_address: SocketAddr,
    first_pause: Duration,
    random: SplitMix64,
}

/// One entry of the list that the user has given.
#[derive(Default)]
pub(super) struct Seed {
    /// `None` for an IP address.
    name: Option<String>,
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    /// The reason why the last lookup has failed.
    failure: Option<String>,
    running: Option<Lookup>,
    /// When to start the next lookup, or to look for the result of the running one.
    due_at: Instant,
    attempts: u32,
}

struct Lookup {
    thread: JoinHandle<Found>,
    began_at: Instant,
}

type Found = io::Result<Vec<SocketAddr>>;

impl Seed {
    pub(super) fn at(address: SocketAddr) -> Self {
        Self { addresses: vec![address], ..Self::default() }
    }

    pub(super) fn parse_list(text: &str) -> Result<Vec<Self>, JoinError> {
        check_count(split_list(text).count())?;
        let mut seeds = Vec::new();
        for (position, word) in (1..).zip(split_list(text)) {
            seeds.push(match word.parse() {
                Ok(address) => Self::at(address),
                Err(_) if is_name(word) => Self { name: Some(word.to_owned()), ..Self::default() },
                Err(_) => return Err(JoinError::MalformedSeed { position }),
            });
        }
        Ok(seeds)
    }
}

impl Lookups {
    pub(super) fn new(config: &Config, seed: u64) -> Self {
        Self {
            seeds: Vec::new(),
            resolve: Arc::new(|name| Ok(name.to_socket_addrs()?.collect())),
            abandoned: Vec::new(),
            own_address: config.address,
            first_pause: config.probe_interval.clamp(PAUSE_MIN, Duration::from_secs(1)),
            random: SplitMix64::new(seed),
        }
    }

    /// Replaces the seeds, and returns the route to them. An error changes nothing.
    pub(super) fn replace(&mut self, seeds: Vec<Seed>, route: Route) -> Result<Route, JoinError> {
        check_count(seeds.len())?;
        let fixed: Vec<SocketAddr> = seeds.iter().flat_map(|it| &it.addresses).copied().collect();
        for address in &fixed {
            check_address(*address)?;
        }
        let route = route.with_scope_of(fixed.iter().copied());
        // A name often has addresses of both versions, so one usable seed is enough.
        if let Some(&seed) = fixed.first()
            && fixed.len() == seeds.len()
            && fixed.iter().all(|seed| route.to(*seed).is_none())
        {
            return Err(JoinError::Unreachable { local: route.local, seed });
        }
        for old in std::mem::replace(&mut self.seeds, seeds) {
            // A name that stays keeps its addresses and its running lookup.
            let is_kept = |new: &Seed| new.name.is_some() && new.name == old.name;
            match self.seeds.iter_mut().find(|new| is_kept(new) && new.running.is_none()) {
                Some(new) => *new = Seed { due_at: Instant::default(), attempts: 0, ..old },
                None => self.abandoned.extend(old.running.map(|lookup| lookup.thread)),
            }
        }
        Ok(route)
    }

    /// Starts the lookups that are due, and takes results. Returns an event for each failure.
    pub(super) fn run(&mut self, now: Instant, route: Route) -> Vec<Event> {
        self.abandoned.retain(|thread| !thread.is_finished());
        let mut seeds = std::mem::take(&mut self.seeds);
        let share = (SEEDS_MAX / seeds.len().max(1)).min(ADDRESSES_MAX);
        let mut events = Vec::new();
        for (position, seed) in (1..).zip(&mut seeds) {
            let Some(found) = self.advance(now, seed) else { continue };
            match found.and_then(|found| self.choose(found, route, share)) {
                Ok(addresses) => {
                    seed.addresses = addresses;
                    seed.failure = None;
                }
                // The last addresses stay in use while the name server is down.
                Err(error) => {
                    seed.failure = Some(error.to_string());
                    events.push(Event::Unresolved { position });
                }
            }
            let longest = self.first_pause * LONGEST_PAUSE_MULT;
            seed.due_at = now + exponential_backoff(self.first_pause, longest, seed.attempts);
            seed.attempts = seed.attempts.saturating_add(1);
        }
        self.seeds = seeds;
        events
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.seeds.iter().filter(|seed| seed.name.is_some()).map(|seed| seed.due_at).min()
    }

    /// Returns the known addresses of all seeds, without the own one.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        let mut all: Vec<_> = self.seeds.iter().flat_map(|it| &it.addresses).copied().collect();
        all.retain(|address| !is_same(*address, self.own_address));
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Returns the error for the first name that has no address yet.
    pub(super) fn unresolved(&self) -> Option<NotJoined> {
        let seed = self.seeds.iter().find(|seed| seed.addresses.is_empty())?;
        let reason = seed.failure.as_deref().unwrap_or(UNFINISHED).to_owned();
        Some(NotJoined::Unresolved { seed: seed.name.clone()?, reason })
    }

    /// Returns the result of a lookup of `seed`, if one has just ended.
    fn advance(&mut self, now: Instant, seed: &mut Seed) -> Option<Found> {
        let name = seed.name.as_ref().filter(|_| seed.due_at <= now)?;
        let lookup = match seed.running.take().map_or_else(|| self.start(now, name), Ok) {
            Ok(lookup) => lookup,
            Err(error) => return Some(Err(error)),
        };
        if lookup.thread.is_finished() {
            let panicked = |_| Err(io::Error::other("the resolver has panicked"));
            return Some(lookup.thread.join().unwrap_or_else(panicked));
        }
        let age = now.saturating_duration_since(lookup.began_at);
        if age >= LOOKUP_WITHIN {
            self.abandoned.push(lookup.thread);
            return Some(Err(io::Error::other(UNFINISHED)));
        }
        // Results are polled, so a hanging thread holds nothing of the member, such as its socket.
        seed.due_at = now + age.clamp(Duration::from_millis(1), PAUSE_MIN);
        seed.running = Some(lookup);
        None
    }

    fn start(&self, now: Instant, name: &str) -> io::Result<Lookup> {
        if self.abandoned.len() >= SEEDS_MAX {
            return Err(io::Error::other("too many earlier lookups have not ended"));
        }
        let resolve = Arc::clone(&self.resolve);
        let name = name.to_owned();
        let builder = thread::Builder::new().name("quorate-lookup".to_owned());
        Ok(Lookup { thread: builder.spawn(move || resolve(&name))?, began_at: now })
    }

    /// Returns up to `count` random usable addresses. A headless service names all members.
    fn choose(&mut self, mut found: Vec<SocketAddr>, route: Route, count: usize) -> Found {
        found.retain(|address| check_address(*address).is_ok() && route.to(*address).is_some());
        if found.is_empty() {
            let reason = format!("it has no address that a socket at {} reaches", route.local);
            return Err(io::Error::other(reason));
        }
        found.retain(|address| !is_same(*address, self.own_address));
        if found.is_empty() {
            return Ok(vec![self.own_address]);
        }
        while found.len() > count {
            found.swap_remove(random::index(found.len(), &mut self.random));
        }
        Ok(found)
    }
}

fn check_count(count: usize) -> Result<(), JoinError> {
    Ok(check_number("the number of seeds", count as u64, 0..=SEEDS_MAX as u64)?)
}

/// Returns whether `word` is `host:port`. A host of digits and dots is a mistyped IP address.
fn is_name(word: &str) -> bool {
    let Some((host, port)) = word.split_once(':') else { return false };
    host.len() <= 254
        && host.bytes().all(|it| it.is_ascii_alphanumeric() || b".-_".contains(&it))
        && !host.bytes().all(|it| it.is_ascii_digit() || it == b'.')
        && port.parse::<u16>().is_ok_and(|port| port > 0)
}

/// The number of ids that are reserved for seeds.
pub(super) const SEEDS_MAX: usize = 256;

/// The number of addresses that are taken from one lookup.
const ADDRESSES_MAX: usize = 16;

/// The least pause between two lookups of a name, which protects the name server.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// The pauses grow as those between attempts to join: from 1 s to 30 s by default.
const LONGEST_PAUSE_MULT: u32 = 30;

/// The time after which a lookup counts as failed, and another one may start.
const LOOKUP_WITHIN: Duration = Duration::from_secs(60);

const UNFINISHED: &str = "the lookup has not ended";
