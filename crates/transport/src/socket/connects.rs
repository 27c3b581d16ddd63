//! Connects to the addresses of one peer. A silent address does not delay the others.
//!
//! The documentation of `rpc::Client` has the diagram and the source.
//!
//! The time limit applies to each IP address, and starts after the lookup. The first attempts are
//! for slow links. The repeated ones find a name that has moved, and a host that has returned: the
//! system repeats the packets of one attempt at growing intervals.

use std::any::{Any, TypeId};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use quorate_core::{Instant, Runtime};

use super::End;
use crate::address::{Address, AddressError};
use crate::alarm::within;
use crate::any_runtime::AnyRuntime;

/// The attempts to connect to a list of addresses. Dropping it ends them.
pub(crate) struct Connects<'a, R: Runtime> {
    runtime: &'a R,
    /// `None` for a runtime of another crate, whose `connect` includes the lookup.
    pub(super) lookup: Option<Lookup>,
    /// Whether the runtime takes further forms of addresses, and explains their mistakes itself.
    has_own_addresses: bool,
    limit: Duration,
    entries: Vec<Entry<'a>>,
    waiting: VecDeque<Step>,
    running: FuturesUnordered<BoxFuture<'a, Finished<R::Stream>>>,
    /// When the next step starts, unless a running one fails before.
    start_at: Instant,
    repeat_at: Instant,
}

/// Finds the IP addresses of a name.
pub(crate) type Lookup =
    Box<dyn Fn(Address) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync>;

/// A stream to `address`, or the reason why there is none.
pub(crate) struct Attempt<'a, S> {
    pub(crate) address: &'a str,
    pub(crate) stream: Result<S, End>,
    /// The time that connecting has taken.
    pub(crate) round_trip: Duration,
}

/// One address of the list.
struct Entry<'a> {
    text: &'a str,
    parsed: Result<Address, AddressError>,
    /// The number of steps that wait or run, without the repeated ones.
    open_steps: usize,
    is_resolved: bool,
    /// The targets that have given a stream. Each gives only one.
    connected: Vec<String>,
}

struct Step {
    /// The position in `entries`.
    entry: usize,
    /// The argument for `Runtime::connect`, or `None` for the lookup that finds such targets.
    target: Option<String>,
    is_repeat: bool,
}

struct Finished<S> {
    step: Step,
    result: io::Result<Found<S>>,
    took: Duration,
}

enum Found<S> {
    Targets(Vec<String>),
    Stream(S),
}

impl<'a, R: Runtime> Connects<'a, R> {
    /// Prepares the attempts. `limit` is the time that each IP address gets.
    pub(crate) fn new(
        runtime: &'a R,
        addresses: impl IntoIterator<Item = &'a str>,
        limit: Duration,
    ) -> Self {
        let any_runtime: &dyn Any = runtime;
        let lookup = match any_runtime.downcast_ref::<AnyRuntime>() {
            Some(runtime) => runtime.lookup,
            None => Some(lookup_of::<R> as fn() -> _),
        };
        let mut connects = Self {
            runtime,
            lookup: lookup.and_then(|make| make()),
            has_own_addresses: lookup.is_none(),
            limit,
            entries: Vec::new(),
            waiting: VecDeque::new(),
            running: FuturesUnordered::new(),
            start_at: runtime.now(),
            repeat_at: runtime.now() + REPEAT_INTERVAL,
        };
        for (entry, text) in addresses.into_iter().enumerate() {
            connects.waiting.push_back(Step { entry, target: None, is_repeat: false });
            connects.entries.push(Entry {
                text,
                parsed: Address::parse(text),
                open_steps: 1,
                is_resolved: false,
                connected: Vec::new(),
            });
        }
        connects
    }

    /// Returns the next stream, or the error of an address that has given none. Returns `None` once
    /// all addresses were tried. Dropping the future loses nothing.
    pub(crate) async fn next(&mut self) -> Option<Attempt<'a, R::Stream>> {
        while self.entries.iter().any(|entry| entry.open_steps > 0) {
            let now = self.runtime.now();
            self.start_due_steps(now);
            let wake_at = if self.waiting.is_empty() { self.repeat_at } else { self.start_at };
            let pause = wake_at.saturating_duration_since(now);
            if let Some(Some(finished)) = within(self.runtime, pause, self.running.next()).await
                && let Some(attempt) = self.finish(finished)
            {
                return Some(attempt);
            }
        }
        None
    }

    fn start_due_steps(&mut self, now: Instant) {
        if self.waiting.is_empty() && now >= self.repeat_at {
            self.repeat_at = now + REPEAT_INTERVAL;
            for (index, entry) in self.entries.iter().enumerate() {
                if entry.is_resolved && entry.open_steps > 0 {
                    self.waiting.push_back(Step { entry: index, target: None, is_repeat: true });
                }
            }
        }
        if (now >= self.start_at || self.running.is_empty())
            && let Some(step) = self.waiting.pop_front()
        {
            self.start_at = now + STAGGER;
            self.start(step, now);
        }
    }

    fn start(&self, step: Step, now: Instant) {
        let runtime = self.runtime;
        let (work, limit) = match step.target.clone() {
            None => (self.resolve(&self.entries[step.entry]), LOOKUP_TIMEOUT),
            Some(target) => {
                let has_lookup = target.parse::<SocketAddr>().is_err();
                let lookup = if has_lookup { LOOKUP_TIMEOUT } else { Duration::ZERO };
                let connect = async move { runtime.connect(&target).await.map(Found::Stream) };
                (connect.boxed(), self.limit.saturating_add(lookup))
            }
        };
        let limit = if step.is_repeat { limit.min(REPEAT_INTERVAL) } else { limit };
        let finished = async move {
            let result = within(runtime, limit, work).await.unwrap_or_else(|| {
                let reason = match &step.target {
                    Some(_) => format!("the host has not answered within {limit:?}"),
                    None => format!("the lookup of the name has taken more than {limit:?}"),
                };
                Err(io::Error::new(io::ErrorKind::TimedOut, reason))
            });
            Finished { step, result, took: runtime.now().saturating_duration_since(now) }
        };
        self.running.push(finished.boxed());
    }

    /// Returns a future with at least one target for `entry`.
    fn resolve(&self, entry: &Entry<'_>) -> BoxFuture<'a, io::Result<Found<R::Stream>>> {
        let target = match (&entry.parsed, &self.lookup) {
            (Ok(address), Some(lookup)) if address.to_socket().is_none() => {
                let found = lookup(address.clone());
                let targets = async move {
                    let targets: Vec<_> = found.await?.iter().map(SocketAddr::to_string).collect();
                    if targets.is_empty() {
                        let reason = "the name has no IP address";
                        return Err(io::Error::new(io::ErrorKind::NotFound, reason));
                    }
                    Ok(Found::Targets(targets))
                };
                return targets.boxed();
            }
            (Ok(address), _) if !self.has_own_addresses => address.to_string(),
            // The runtime decides, because it may know other forms, such as the path of a socket.
            _ => entry.text.to_owned(),
        };
        async move { Ok(Found::Targets(vec![target])) }.boxed()
    }

    /// Handles the end of a step. Returns what the caller has to learn of it.
    fn finish(&mut self, finished: Finished<R::Stream>) -> Option<Attempt<'a, R::Stream>> {
        let Finished { step, result, took } = finished;
        let entry = &mut self.entries[step.entry];
        if !step.is_repeat {
            entry.open_steps -= 1;
        }
        let stream = match result {
            // The targets are tried in the order of the resolver, and before later addresses.
            Ok(Found::Targets(targets)) => {
                entry.is_resolved = true;
                if !step.is_repeat {
                    entry.open_steps += targets.len();
                }
                for target in targets.into_iter().rev() {
                    if !step.is_repeat || !entry.connected.contains(&target) {
                        self.waiting.push_front(Step { target: Some(target), ..step });
                    }
                }
                self.start_at = self.runtime.now();
                return None;
            }
            Ok(Found::Stream(stream)) => {
                let target = step.target?;
                if entry.connected.contains(&target) {
                    return None;
                }
                entry.connected.push(target);
                Ok(stream)
            }
            // An address has failed only when the last of its targets has.
            Err(error) => {
                self.start_at = self.runtime.now();
                if step.is_repeat || entry.open_steps > 0 || !entry.connected.is_empty() {
                    return None;
                }
                match &entry.parsed {
                    Err(mistake) if !self.has_own_addresses => Err(End::Address(mistake.clone())),
                    _ => Err(End::Io(error)),
                }
            }
        };
        Some(Attempt { address: entry.text, stream, round_trip: took })
    }
}

/// Returns the resolver of `R`, if it is a runtime of this crate. A dial then limits the time of
/// the lookup and that of each address separately.
pub(crate) fn lookup_of<R: Runtime>() -> Option<Lookup> {
    let known: Vec<(TypeId, Lookup)> = vec![
        #[cfg(feature = "tokio")]
        (TypeId::of::<crate::Tokio>(), Box::new(crate::runtime::tokio::lookup)),
        #[cfg(feature = "smol")]
        (TypeId::of::<crate::Smol>(), Box::new(crate::runtime::smol::lookup)),
    ];
    known.into_iter().find(|(runtime, _)| *runtime == TypeId::of::<R>()).map(|(_, lookup)| lookup)
}

/// The time after which the next address is tried, as RFC 8305 recommends.
const STAGGER: Duration = Duration::from_millis(250);

/// The time between repeated attempts, and the time limit of each.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3);

/// By default, the resolver of glibc asks up to three name servers twice, and waits 5 s for each.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
