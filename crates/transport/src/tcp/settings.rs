//! The serde form of [`Config`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::NodeId;

use super::Config;

/// Implements serde. The argument is the field `tls`, in builds that have it.
macro_rules! serde_config {
    ($($tls:ident)?) => {
        quorate_core::serde_settings! {
            Config,
            defaults: Self::new(node, listen, peers, epoch_of_this_start()),
            check: quorate_core::settings::always_valid,
            $(writable: |config: &Self| crate::tls::check_absent(config.$tls.as_ref()),)?
            required {
                node: NodeId,
                listen: SocketAddr,
                peers: BTreeMap<NodeId, SocketAddr>,
            }
            readable {
                handshake_timeout: Duration,
                min_backoff: Duration,
                max_backoff: Duration,
                ping_interval: Duration,
            }
            plain {
                cluster: u64,
                epoch: u64,
                max_frame_bytes: u32,
                max_queued_frames: usize,
                max_queued_bytes: usize,
                max_received_frames: usize,
                max_received_bytes: usize,
                max_connections: usize,
                seed: u64,
            }
            $(skipped { $tls })?
        }
    };
}

#[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
serde_config!(tls);
#[cfg(not(any(feature = "tls", feature = "rustls-0_23-no-provider")))]
serde_config!();

/// An epoch must grow with each start, so a file of settings should not have to name one.
#[expect(clippy::disallowed_methods, reason = "real sockets run in real time")]
fn epoch_of_this_start() -> u64 {
    let millis = quorate_core::system::wall().0 / 1_000_000;
    millis << 16
}
