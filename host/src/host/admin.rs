//! The service of a host for its peers and its operators.

mod message;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::{Bytes, BytesMut, Wire};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::rpc;

use super::Shared;
use super::dial::ChannelNetwork;
use super::preamble::Preamble;
use super::router::NO_ADDRESS;
use crate::security::Right;

pub(super) use self::message::Request;

/// Starts the service. It ends when the future is dropped.
pub(super) fn serve(shared: &Arc<Shared>) -> impl Future<Output = ()> + use<> {
    let context = &shared.context;
    let runtime = context.runtime.with_network(ChannelNetwork::of_host(context, Preamble::ADMIN));
    let config = with_limits(context.security.rpc_config());

    let host = Arc::clone(shared);
    let service = move |request| {
        let host = Arc::clone(&host);
        async move {
            match host.answer(&request).await {
                Ok(body) => rpc::Response { status: ANSWERED, body },
                Err(reason) => rpc::Response { status: REFUSED, body: reason.into() },
            }
        }
    };
    let server = rpc::Server::with_config(runtime, NO_ADDRESS, service, config);
    *shared.admin.lock() = Some(server.expect("a route needs no port"));

    let close = scopeguard::guard(Arc::clone(shared), |host| drop(host.admin.lock().take()));
    async move {
        let _close = close;
        pending::<()>().await;
    }
}

pub(super) fn connect(runtime: &AnyRuntime, address: &str, config: rpc::Config) -> rpc::Client {
    let runtime = runtime.with_network(ChannelNetwork::of_client(runtime, Preamble::ADMIN));
    rpc::Client::with_config(runtime, address, with_limits(config))
}

pub(super) async fn call<T: Wire>(
    client: &rpc::Client,
    request: &Request,
    within: Duration,
) -> Result<T, String> {
    let mut response = client.call(encode(request), within).await.map_err(|it| it.to_string())?;
    if response.status != ANSWERED {
        return Err(message::printable(&String::from_utf8_lossy(&response.body)));
    }
    T::decode(&mut response.body).map_err(|error| format!("its answer is unreadable: {error}"))
}

impl Shared {
    async fn answer(&self, call: &rpc::Request) -> Result<Bytes, String> {
        let request = self.authorize(call).inspect_err(|_| self.context.router.count_refusal())?;
        match request {
            Request::Survey { has_news } => {
                if has_news {
                    self.surveys.ask_soon();
                }
                Ok(encode(&self.own_survey()))
            }
            Request::Status => Ok(encode(&self.status().await)),
        }
    }

    fn authorize(&self, call: &rpc::Request) -> Result<Request, String> {
        let request = Request::decode(&mut call.body.clone())
            .map_err(|error| format!("the host cannot read the call, and may be older: {error}"))?;

        let access = self.context.security.access();
        let of_node = access.is_node(call).then_some(Right::Reader);
        let needed = request.needed_right();
        // `None` is less than each right.
        if access.right_of(call).max(of_node) < Some(needed) {
            let label = format!("{needed:?}").to_lowercase();
            return Err(format!("the certificate of the caller lacks the right `{label}`"));
        }
        Ok(request)
    }
}

fn with_limits(mut config: rpc::Config) -> rpc::Config {
    config.cluster = HELLO_NUMBER;
    config.max_body_bytes = BODY_BYTES_MAX;
    // The callers pause between their calls themselves.
    config.max_backoff = config.min_backoff;
    config
}

fn encode(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}

/// The statuses of a response. The body of a refusal is its reason.
const ANSWERED: u16 = 0;
const REFUSED: u16 = 1;

/// Its digit is the version of the messages.
const HELLO_NUMBER: u64 = u64::from_le_bytes(*b"quoradm1");

/// Room for the largest catalog, and for the files of its parts.
const BODY_BYTES_MAX: usize = 4 << 20;
