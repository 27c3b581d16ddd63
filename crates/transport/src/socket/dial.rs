//! Opens a connection to the first address of a peer that answers.
//!
//! Only one handshake runs at a time. Otherwise, a peer with two addresses might keep one of two
//! connections, and this side the other one.

use std::collections::VecDeque;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use quorate_core::Runtime;

use super::connects::{Attempt, Connects};
use super::{End, Opened, Settings, open};

/// The attempts to open a connection to one peer. Drop it once a connection is accepted.
pub(crate) struct Dial<'a, R: Runtime> {
    runtime: &'a R,
    connects: Connects<'a, R>,
    /// The attempts that have ended during a handshake.
    ended: VecDeque<Attempt<'a, R::Stream>>,
}

impl<'a, R: Runtime> Dial<'a, R> {
    /// Prepares the attempts. `limit` is the time that each IP address gets to accept a connection.
    pub(crate) fn new(
        runtime: &'a R,
        addresses: impl IntoIterator<Item = &'a str>,
        limit: Duration,
    ) -> Self {
        Self { runtime, connects: Connects::new(runtime, addresses, limit), ended: VecDeque::new() }
    }

    /// Returns the next connection or failure, with its address. Each address has at least one.
    /// Returns `None` once all addresses were tried.
    pub(crate) async fn next(&mut self, settings: Settings) -> Option<(&'a str, Opened)> {
        let Attempt { address, stream, round_trip } = match self.ended.pop_front() {
            Some(attempt) => attempt,
            None => self.connects.next().await?,
        };
        let stream = match stream {
            Ok(stream) => stream,
            Err(end) => return Some((address, Err(end))),
        };
        // The system accepts connections even for a process that hangs.
        let opening = pin!(open(self.runtime, stream, Some(address), settings));
        let patience = PATIENCE.saturating_add(round_trip.saturating_mul(ROUND_TRIPS_MAX));
        match select(opening, pin!(self.find_another_stream(patience))).await {
            Either::Left((opened, _)) => Some((address, opened)),
            Either::Right(_) => Some((address, Err(End::NoHello))),
        }
    }

    /// Waits for `pause`, and then until another address has given a stream, which may be never.
    async fn find_another_stream(&mut self, pause: Duration) {
        self.runtime.sleep_until(self.runtime.now() + pause).await;
        while !self.ended.iter().any(|attempt| attempt.stream.is_ok()) {
            match self.connects.next().await {
                Some(attempt) => self.ended.push_back(attempt),
                None => pending().await,
            }
        }
    }
}

/// The time besides its round trips after which a handshake gives way to another address.
const PATIENCE: Duration = Duration::from_secs(2);

/// The round trips of TLS and of the hellos, with one in reserve.
const ROUND_TRIPS_MAX: u32 = 3;

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::SocketAddr;
    use std::sync::Arc;

    use futures::FutureExt as _;
    use parking_lot::Mutex;
    use quorate_core::{NodeId, Timer as _};
    use quorate_sim::{Knobs, Network, VirtualRuntime, VirtualTime};

    use super::*;
    use crate::frame::Hello;

    /// The behaviors of the hosts of a name. Node 1 dials.
    const HEALTHY: u8 = 2;
    const SILENT: u8 = 3;
    const HANGING: u8 = 4;
    const REFUSING: u8 = 5;

    #[test]
    fn a_name_is_reached_despite_a_slow_lookup_and_hosts_that_fail() {
        let cases: [(u64, &[u8], u64); 6] = [
            (5000, &[HEALTHY], 5000),
            (25_000, &[SILENT, HEALTHY], 25_250),
            (0, &[SILENT, SILENT, SILENT, HEALTHY], 750),
            (0, &[REFUSING, HEALTHY], 0),
            (0, &[HANGING, HEALTHY], 2000),
            (0, &[HANGING, REFUSING, SILENT, HEALTHY], 2250),
        ];
        for (lookup_ms, hosts, expected_ms) in cases {
            let (result, took_ms) = dial(lookup_ms, vec![hosts.to_vec()]);
            assert_eq!(result, Ok(()), "{hosts:?}");
            assert!((expected_ms..expected_ms + 50).contains(&took_ms), "{hosts:?}: {took_ms} ms");
        }
    }

    #[test]
    fn a_name_that_moves_away_from_a_silent_host_is_found_within_one_dial() {
        let (result, took_ms) = dial(0, vec![vec![SILENT], vec![HEALTHY]]);
        assert_eq!((result, took_ms / 100), (Ok(()), 30));
    }

    #[test]
    fn a_name_fails_once_with_its_reason_and_in_bounded_time() {
        let cases: [(u64, &[u8], &str, u64); 4] = [
            (1000, &[SILENT, SILENT], "the host has not answered within 10s", 11_250),
            (60_000, &[HEALTHY], "the lookup of the name has taken more than 30s", 30_000),
            (0, &[], "the name has no IP address", 0),
            (0, &[REFUSING, HANGING], "the peer has sent no hello in time", 10_000),
        ];
        for (lookup_ms, hosts, reason, expected_ms) in cases {
            let (result, took_ms) = dial(lookup_ms, vec![hosts.to_vec()]);
            assert_eq!(result, Err(vec![reason.to_owned()]));
            assert!((expected_ms..expected_ms + 50).contains(&took_ms), "{hosts:?}: {took_ms} ms");
        }
    }

    /// Dials a name whose lookups give `answers` in turn, and then the last one again. Returns the
    /// failures if there is no connection, and the virtual time.
    fn dial(lookup_ms: u64, answers: Vec<Vec<u8>>) -> (Result<(), Vec<String>>, u64) {
        let time = VirtualTime::new();
        let network = Network::new(&time, 5, 7, &Knobs::calm());
        let runtime_of = |host: u8| network.runtime(NodeId(host.into()));
        network.clog(NodeId(1), NodeId(SILENT.into()), Duration::from_secs(3600));
        let _hanging = runtime_of(HANGING).listen(socket(HANGING)).expect("the port is free");
        runtime_of(HEALTHY).spawn(greet(runtime_of(HEALTHY)));

        let runtime = runtime_of(1);
        let clock = runtime.clone();
        let answers = Arc::new(Mutex::new(VecDeque::from(answers)));
        let mut dial = Dial::new(&runtime, ["db.internal:7100"], LIMIT);
        dial.connects.lookup = Some(Box::new(move |_| {
            let mut answers = answers.lock();
            let found: io::Result<_> = Ok(answers[0].iter().copied().map(socket).collect());
            if answers.len() > 1 {
                answers.pop_front();
            }
            let clock = clock.clone();
            let found_at = clock.now() + Duration::from_millis(lookup_ms);
            async move { clock.sleep_until(found_at).map(|()| found).await }.boxed()
        }));
        let result = time.run(async {
            let mut failures = Vec::new();
            while let Some((_, opened)) = dial.next(settings()).await {
                match opened {
                    Ok(_) => return Ok(()),
                    Err(end) => failures.push(end.to_string()),
                }
            }
            Err(failures)
        });
        runtime_of(HEALTHY).crash();
        (result, time.now().as_nanos() / 1_000_000)
    }

    async fn greet(runtime: VirtualRuntime) {
        let (listener, _) = runtime.listen(socket(HEALTHY)).expect("the port is free");
        let (stream, _) = runtime.accept(&listener).await.expect("the node runs");
        let _opened = open(&runtime, stream, None, settings()).await;
        pending::<()>().await;
    }

    fn socket(host: u8) -> SocketAddr {
        ([10, 0, 0, host], 7100).into()
    }

    fn settings() -> Settings {
        let hello = Hello { node: NodeId(0), cluster: 0, epoch: 0, max_frame_bytes: 1000 };
        Settings {
            greeting: hello.with_limits(0, 0),
            peer: None,
            handshake_timeout: LIMIT,
            ping_interval: LIMIT,
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            tls: None,
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            is_node: true,
        }
    }

    const LIMIT: Duration = Duration::from_secs(10);
}
