//! The admin service: the RPC server through which other hosts and operators talk to a host.
//!
//! An operator calls any one host, which forwards the request to the others as needed.
//! `admin/request.rs` lists the requests. Errors travel as text, because only people read them.

mod client;
mod error;
mod message;
mod request;
mod selection;
mod statuses;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_core::{Bytes, BytesMut, NodeId, Timer as _, Wire};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::rpc;

use super::dial::ChannelNetwork;
use super::preamble::Route;
use super::router::NO_ADDRESS;
use super::{Capture, Shared};
use crate::server::security::Right;

pub use self::client::AdminClient;
pub use self::error::AdminError;
pub(super) use self::message::List;
pub(super) use self::request::{Invitation, Request};
pub use self::selection::Selection;
pub(super) use self::statuses::Statuses;

/// Starts the admin server. It runs until the returned future is dropped.
pub(super) fn serve(shared: &Arc<Shared>) -> impl Future<Output = ()> + use<> {
    let context = &shared.context;
    let runtime = context.runtime.with_network(ChannelNetwork::of_host(context, Route::ADMIN));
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

    // The server and the host refer to each other, so the server must be dropped explicitly.
    let close = scopeguard::guard(Arc::clone(shared), |host| drop(host.admin.lock().take()));
    async move {
        let _close = close;
        pending::<()>().await;
    }
}

/// Returns a client for the admin service at `address`. It connects on the first call.
pub(super) fn connect(runtime: &AnyRuntime, address: &str, config: rpc::Config) -> rpc::Client {
    let runtime = runtime.with_network(ChannelNetwork::of_client(runtime, Route::ADMIN));
    rpc::Client::with_config(runtime, address, with_limits(config))
}

/// Sends `request` to a remote host, and decodes the answer.
pub(super) async fn call<T: Wire>(
    client: &rpc::Client,
    request: &Request,
    within: Duration,
) -> Result<T, String> {
    let response = client.call(encode(request), within).await.map_err(|error| match error {
        rpc::RequestError::NotSent(cause) => cause.to_string(),
        other => other.to_string(),
    })?;

    if response.status != ANSWERED {
        let reason = String::from_utf8_lossy(&response.body);
        return Err(reason.lines().map(message::printable).collect::<Vec<_>>().join("\n"));
    }
    decode(response.body)
}

fn decode<T: Wire>(mut answer: Bytes) -> Result<T, String> {
    T::decode(&mut answer).map_err(|error| format!("its answer is unreadable: {error}"))
}

impl Shared {
    /// Sends `request` to `node`, which is this host or a peer that has answered a survey.
    pub(super) async fn call<T: Wire>(
        self: &Arc<Self>,
        node: NodeId,
        request: &Request,
        within: Duration,
    ) -> Result<T, String> {
        if node != self.context.config.node {
            let client = self.client_of(node).ok_or("it has not answered")?;
            return call(&client, request, within).await;
        }

        let timeout = within.min(LOCAL_WITHIN);
        let answer = self.context.runtime.within(timeout, self.perform(request.clone())).await;
        decode(answer.ok_or("it has not answered in time")??)
    }

    async fn answer(self: &Arc<Self>, call: &rpc::Request) -> Result<Bytes, String> {
        let request =
            self.authorize(call).inspect_err(|why| self.context.refuse_call(call, why))?;
        self.perform(request).await
    }

    /// Executes an authorized request. The future is boxed because it is recursive: some requests
    /// make further calls to this host.
    fn perform(self: &Arc<Self>, request: Request) -> BoxFuture<'_, Result<Bytes, String>> {
        let runtime = &self.context.runtime;
        Box::pin(async move {
            Ok(match request {
                Request::Survey { has_news, invitation } => {
                    self.note_invitation(invitation);
                    if has_news {
                        self.surveyor.ask_soon();
                    }
                    encode(&self.own_survey())
                }
                Request::Exchange { from, invitation } => {
                    self.note_invitation(invitation);
                    self.handle_exchange(from).await;
                    encode(&self.own_survey())
                }
                Request::Introduce { node, address } => {
                    encode(&self.handle_introduction(node, &address).await?)
                }
                Request::Claim { part, witness, recalled } => {
                    encode(&self.renew_claim(&part, witness, recalled)?)
                }

                Request::Init { is_forced } => encode(&self.init(is_forced).await?),
                Request::Restore { is_staged: true } => encode(&self.restore_staged().await?),
                Request::Restore { is_staged: false } => encode(&self.restore_last().await?),
                Request::RestoreStep { step } => encode(&self.take_restore_step(step).await?),
                Request::Found => encode(&self.found().await?),

                Request::Status => encode(&self.status().await),
                Request::Statuses => encode(&self.statuses().await),

                Request::Change { change, role, selection } => {
                    encode(&self.change(change, role, &selection).await?)
                }
                Request::Retire { part } => encode(&self.retire(&part).await?),
                Request::Propose { record } => encode(&self.run_ballot(&record).await),
                Request::Inquire { inquiry } => encode(&List(self.answer_inquiry(&inquiry).await?)),

                Request::Backup { selection } => {
                    let capture = Capture { pieces: self.backup(selection), pause: None };
                    encode(&self.open_session(capture, pending()))
                }
                Request::Capture { part } => encode(&self.begin_capture(&part).await?),
                Request::Resume { session } => {
                    encode(&self.sessions.resume(session, runtime.now())?)
                }
                Request::Chunk { session, number } => {
                    encode(&self.sessions.chunk(session, number, runtime).await?)
                }
                Request::Close { session } => {
                    self.sessions.close(session);
                    Bytes::new()
                }
            })
        })
    }

    /// Decodes the request, and checks that the caller has the right to make it.
    fn authorize(&self, call: &rpc::Request) -> Result<Request, String> {
        let request = Request::decode(&mut call.body.clone())
            .map_err(|error| format!("the host cannot read the call, and may be older: {error}"))?;

        let access = self.context.security.access();
        let node_right = (request.is_step() && access.is_node(call)).then_some(Right::Admin);
        let needed = request.needed_right();
        // `None` compares below every right, so a caller without any right is refused.
        if access.right_of(call).max(node_right) < Some(needed) {
            let label = format!("{needed:?}").to_lowercase();
            return Err(format!("the certificate of the caller lacks the right `{label}`"));
        }
        Ok(request)
    }
}

fn with_limits(mut config: rpc::Config) -> rpc::Config {
    config.cluster = HELLO_NUMBER;
    config.max_body_bytes = BODY_BYTES_MAX;
    // Callers have their own backoff, so the client's must not grow on top of it.
    config.max_backoff = config.min_backoff;
    config
}

fn encode(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}

/// The status codes of a response. With `REFUSED`, the body is the error text.
const ANSWERED: u16 = 0;
const REFUSED: u16 = 1;

/// Identifies the admin service in the handshake. The final digit is the version of its messages.
const HELLO_NUMBER: u64 = u64::from_le_bytes(*b"quoradm2");

/// Large enough for a survey answer: the largest catalog, and the `PART` line of every part.
const BODY_BYTES_MAX: usize = 4 << 20;

/// Caps the timeout of a local call, because `Duration::MAX` would overflow the runtime's clock.
const LOCAL_WITHIN: Duration = Duration::from_secs(365 * 24 * 3600);
