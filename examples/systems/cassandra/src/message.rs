//! The service of the part `rows`, on the peer port. With TLS, it admits only nodes and
//! administrators.

use std::time::Duration;

use quorate_transport::rpc;
use serde::{Deserialize, Serialize};

use crate::admin::Request;
use crate::call::Envelope;

/// The body of a call, in its packed form.
#[derive(Deserialize, Serialize)]
pub(crate) enum Message {
    Peer(Envelope),
    /// A request of the tool, which under TLS does not use the port for clients.
    Tool(Box<Request>),
}

/// Sets the limits that the service and its clients share.
pub(crate) const fn tune_calls(config: &mut rpc::Config) {
    config.max_body_bytes = CALL_BYTES_MAX;
    config.max_requests = CALLS_MAX;
    config.max_backoff = REDIAL_PAUSE_MAX;
}

pub(crate) const REDIAL_PAUSE_MAX: Duration = Duration::from_millis(200);

/// Room for the largest write.
const CALL_BYTES_MAX: usize = 32 << 20;
const CALLS_MAX: usize = 8192;
