//! Hosts on a runtime of the user.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::Host;
use quorate_core::{Instant, Runtime, Timer};
use quorate_harness::Site;
use quorate_harness::wait_async::until;
use quorate_transport::Tokio;

use crate::server::notes::{add, open};
use crate::server::site::node_config;

/// Tokio, with a `connect` that can be made to panic.
#[derive(Clone, Default)]
struct Faulty {
    panics: Arc<AtomicBool>,
}

impl Timer for Faulty {
    fn now(&self) -> Instant {
        Tokio.now()
    }

    async fn sleep_until(&self, at: Instant) {
        Tokio.sleep_until(at).await;
    }
}

impl Runtime for Faulty {
    type Stream = <Tokio as Runtime>::Stream;
    type Listener = <Tokio as Runtime>::Listener;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        Tokio.spawn(task);
    }

    async fn connect(&self, address: &str) -> io::Result<Self::Stream> {
        assert!(!self.panics.load(Ordering::SeqCst), "on purpose");
        Tokio.connect(address).await
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        Tokio.listen(address)
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<(Self::Stream, SocketAddr)> {
        Tokio.accept(listener).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_fails_if_its_sockets_panic() {
    let site = Site::new();
    let runtime = Faulty::default();
    let builder = Host::builder(node_config(&site, 1, &[1, 2])).runtime(runtime.clone());
    let host = builder.start().await.unwrap();
    let peer = Host::start(node_config(&site, 2, &[1, 2])).await.unwrap();
    let notes = open(&host, "notes").await.unwrap();
    until(async || add(&notes, "served").await.is_ok()).await;

    // The part dials its lost peer again.
    runtime.panics.store(true, Ordering::SeqCst);
    drop(peer);
    until(async || host.status().await.to_string().contains("notes: it has failed")).await;
}
