//! Runs the same cases on every runtime, with and without TLS. All sockets are on loopback.

mod cases;

mod peers;
mod runtimes;

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{NodeId, Runtime};
use quorate_sim::{Knobs, Network, VirtualRuntime, VirtualTime};
use quorate_transport::rpc::{Client, Config, Request, Response, Server};

/// A runtime, and the configuration from which clients and servers start.
#[derive(Clone)]
pub(crate) struct Place<R> {
    pub(crate) runtime: R,
    pub(crate) config: Config,
}

/// The time limit for each step. Only failing tests reach it.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

impl<R: Runtime> Place<R> {
    pub(crate) fn new(runtime: R) -> Self {
        Self { runtime, config: Config::default() }
    }

    pub(crate) fn with(&self, change: impl FnOnce(&mut Config)) -> Self {
        let mut place = self.clone();
        change(&mut place.config);
        place
    }

    pub(crate) fn server<F>(&self, service: impl Fn(Request) -> F + Send + Sync + 'static) -> Server
    where
        F: Future<Output: Into<Response>> + Send + 'static,
    {
        let any_port = ([127, 0, 0, 1], 0).into();
        Server::with_config(self.runtime.clone(), any_port, service, self.config.clone())
            .expect("there are free ports")
    }

    pub(crate) fn client(&self, address: SocketAddr) -> Client {
        Client::with_config(self.runtime.clone(), address, self.config.clone())
    }

    pub(crate) async fn sleep(&self, millis: u64) {
        self.runtime.sleep_until(self.runtime.now() + Duration::from_millis(millis)).await;
    }

    /// Waits until `is_true`.
    pub(crate) async fn eventually(&self, what: &str, mut is_true: impl FnMut() -> bool) {
        let until = self.runtime.now() + PATIENCE;
        while !is_true() {
            assert!(self.runtime.now() < until, "it never happens that {what}");
            self.sleep(1).await;
        }
    }
}

/// Returns the body of the request. For an empty one, never ends.
pub(crate) async fn echo(request: Request) -> Bytes {
    if request.body.is_empty() {
        std::future::pending::<()>().await;
    }
    request.body
}

/// Runs a case on node 1 of a simulated network without faults.
pub(crate) fn simulate<F: Future<Output = ()>>(case: impl FnOnce(Place<VirtualRuntime>) -> F) {
    let time = VirtualTime::new();
    let runtime = Network::new(&time, 1, 7, &Knobs::calm()).runtime(NodeId(1));
    time.run(case(Place::new(runtime.clone())));
    runtime.crash();
}

/// Returns the places of a runtime: a plain one, and one with TLS if the feature is on.
#[cfg(any(feature = "smol", feature = "tokio"))]
fn places<R: Runtime>(runtime: R) -> Vec<Place<R>> {
    let plain = Place::new(runtime);
    vec![
        #[cfg(feature = "tls")]
        plain.with(|it| it.tls = Some(crate::tls::Authority::new().issue("127.0.0.1"))),
        plain,
    ]
}

macro_rules! on_every_runtime {
    ($($module:ident::$case:ident)*) => {$(
        mod $case {
            use super::$module::$case as case;

            #[test]
            fn in_virtual_time() {
                super::simulate(case);
            }

            #[cfg(feature = "tokio")]
            #[test]
            fn on_tokio() {
                let runtime = tokio::runtime::Runtime::new().expect("threads can be started");
                let places = super::places(quorate_transport::Tokio);
                places.into_iter().for_each(|place| runtime.block_on(case(place)));
            }

            #[cfg(feature = "smol")]
            #[test]
            fn on_smol() {
                let places = super::places(quorate_transport::Smol);
                places.into_iter().for_each(|place| smol::block_on(smol::spawn(case(place))));
            }

            #[cfg(feature = "smol")]
            #[test]
            fn on_a_plain_thread() {
                let places = super::places(quorate_transport::Smol);
                places.into_iter().for_each(|place| futures::executor::block_on(case(place)));
            }
        }
    )*};
}

on_every_runtime! {
    cases::each_response_belongs_to_its_request
    cases::a_port_in_use_is_named
    cases::a_call_without_a_server_is_not_sent
    cases::a_dropped_server_leaves_running_requests_unknown
    cases::a_close_that_is_dropped_or_out_of_time_ends_all_requests
    cases::a_long_body_is_not_sent
    cases::a_failed_service_affects_no_other_request
    cases::calls_above_the_limits_wait_or_are_refused
    cases::a_dropped_or_late_call_frees_its_place
    cases::the_context_passes_through_a_service
    cases::no_call_fails_while_a_server_is_replaced
    cases::another_cluster_is_refused
    cases::the_last_clone_closes_the_connection
    peers::invalid_bytes_close_only_their_connection
    peers::silent_connections_are_limited_and_closed
    peers::a_call_to_a_silent_peer_is_not_sent
}
