//! The configuration of clients and servers, and the limits that their hellos announce.

use std::time::Duration;

use quorate_core::NodeId;

use crate::frame::{Greeting, Hello};
use crate::socket::Settings;

/// The configuration of a [`Client`](super::Client) or a [`Server`](super::Server). Start with the
/// default, and change single fields.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The number of the cluster. Clients and servers of different clusters refuse each other.
    /// Default: 0.
    pub cluster: u64,
    /// The size of the longest request or response. The lower limit of the two sides counts. A long
    /// body delays the other calls of its connection. Default: 8 MiB; at most 2 GiB.
    pub max_body_bytes: usize,
    /// Server: the number of requests that run at one time. A client keeps further calls waiting.
    /// If several clients together exceed the limit, the server rejects requests. 0 counts as 1.
    /// Default: 1,024.
    pub max_requests: usize,
    /// Server: the size of the bodies of running requests, with the same effects. Default: 64 MiB.
    pub max_request_bytes: usize,
    /// Client: the number of calls without an outcome. Further calls are not sent. Default: 65,536.
    pub max_calls: usize,
    /// Client: the size of the bodies of calls without an outcome. Default: 64 MiB.
    pub max_call_bytes: usize,
    /// Server: the number of connections. Further ones are closed. Each one can hold an incomplete
    /// request of `max_body_bytes`, and responses that its client has not read: 8 MiB, and two
    /// more of `max_body_bytes`. If its socket takes nothing for `ping_interval`, it can also hold
    /// waiting requests, up to `max_requests` and `max_request_bytes`. Default: 1,024.
    pub max_connections: usize,
    /// The time limit for each round trip while a connection is made: one to connect, one for the
    /// hellos, and two for TLS. The lookup of a name may take 30 s besides. On a slow link, a round
    /// trip includes the wait behind the bytes of other connections. Default: 10 s.
    pub handshake_timeout: Duration,
    /// The time without a sent frame after which a side sends a ping. If nothing arrives for three
    /// times as long, the connection is closed. Both sides need about the same value. Default: 5 s.
    pub ping_interval: Duration,
    /// Client: the shortest time between attempts to connect. Server: the pause after a failed
    /// accept. Default: 50 ms.
    pub min_backoff: Duration,
    /// Client: the longest time between attempts to connect. Default: 2 s.
    pub max_backoff: Duration,
    /// The certificates for mutual TLS. Both sides need it, or neither, unless the stage of the
    /// server accepts both kinds. Default: none.
    #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
    pub tls: Option<crate::Tls>,
}

impl Config {
    /// Returns the configuration with all limits in the range that a hello can announce.
    pub(super) fn clamped(mut self) -> Self {
        self.max_body_bytes = self.max_body_bytes.min(2 << 30);
        self.max_requests = self.max_requests.clamp(1, u32::MAX as usize);
        self.max_request_bytes = self.max_request_bytes.clamp(1, u32::MAX as usize);
        self
    }

    /// Returns the settings of a side that announces these limits. Those of a client are 0.
    pub(super) fn settings(&self, max_requests: usize, window_bytes: usize) -> Settings {
        let announced = |limit| u32::try_from(limit).unwrap_or(u32::MAX);
        let max_frame_bytes = announced(self.max_body_bytes + FRAME_RESERVE_BYTES);
        let hello = Hello { node: NO_NODE, cluster: self.cluster, epoch: 0, max_frame_bytes };
        Settings {
            greeting: hello.with_limits(announced(max_requests), announced(window_bytes)),
            peer: Some(NO_NODE),
            handshake_timeout: self.handshake_timeout,
            ping_interval: self.ping_interval,
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            tls: self.tls.clone(),
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            is_node: false,
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            cluster: 0,
            max_body_bytes: 8 << 20,
            max_requests: 1024,
            max_request_bytes: 64 << 20,
            max_calls: 65_536,
            max_call_bytes: 64 << 20,
            max_connections: 1024,
            handshake_timeout: Duration::from_secs(10),
            ping_interval: Duration::from_secs(5),
            min_backoff: Duration::from_millis(50),
            max_backoff: Duration::from_secs(2),
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            tls: None,
        }
    }
}

/// Implements serde. The argument is the field `tls`, in builds that have it.
#[cfg(feature = "serde")]
macro_rules! serde_config {
    ($($tls:ident)?) => {
        quorate_core::serde_settings! {
            Config,
            defaults: Self::default(),
            check: quorate_core::settings::always_valid,
            $(writable: |config: &Self| crate::tls::check_absent(config.$tls.as_ref()),)?
            readable {
                handshake_timeout: Duration,
                ping_interval: Duration,
                min_backoff: Duration,
                max_backoff: Duration,
            }
            plain {
                cluster: u64,
                max_body_bytes: usize,
                max_requests: usize,
                max_request_bytes: usize,
                max_calls: usize,
                max_call_bytes: usize,
                max_connections: usize,
            }
            $(skipped { $tls })?
        }
    };
}

#[cfg(all(feature = "serde", any(feature = "tls", feature = "rustls-0_23-no-provider")))]
serde_config!(tls);
#[cfg(all(feature = "serde", not(any(feature = "tls", feature = "rustls-0_23-no-provider"))))]
serde_config!();

/// Returns the size of the longest body that the sender of `greeting` accepts.
pub(super) const fn max_body_bytes(greeting: &Greeting) -> usize {
    (greeting.hello.max_frame_bytes as usize).saturating_sub(FRAME_RESERVE_BYTES)
}

/// The node in the hellos of clients and servers.
const NO_NODE: NodeId = NodeId(u64::MAX);

/// The room in a frame for its header and the longest trace. This is a part of the format.
const FRAME_RESERVE_BYTES: usize = 17 << 10;
