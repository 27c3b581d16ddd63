//! A part whose protocol and files the application runs itself.

use std::io;
use std::sync::Arc;

use futures::channel::oneshot;
use futures::future::{self, BoxFuture, FutureExt as _, ready};
use parking_lot::Mutex;
use quorate_core::NodeId;
use quorate_transport::directory::StartError;
use quorate_transport::rpc;
use quorate_transport::tcp::{self, Tcp};

use super::dial::ChannelNetwork;
use super::preamble::{Channel, Route};
use super::router::NO_ADDRESS;
use super::{Host, Kind, MemberChange, Members, Operations, Part, PartStatus, Risk};
use crate::server::security::Right;

/// A part for code that drives its own cores, such as thousands of logs on one `Multiplexer`. Cheap
/// to clone.
///
/// The host supplies the port and TLS, and includes the part in its status, probes and metrics. It
/// neither checks nor backs up the files of the part, so prefer [`Running`](crate::Running) for a
/// single core.
///
/// # Examples
///
/// ```
/// use futures::future::{BoxFuture, FutureExt as _, ready};
/// use quorate::host::{Operable, PartStatus};
/// use quorate::{CustomPart, Host, NodeId};
/// use quorate_transport::tcp::Tcp;
///
/// struct Logs;
///
/// impl Operable for Logs {
///     fn status(&self, mut status: PartStatus) -> BoxFuture<'_, PartStatus> {
///         status.summary = "leads 12 logs".to_owned();
///         ready(status).boxed()
///     }
/// }
///
/// async fn connect(host: &Host) -> Result<Tcp, Box<dyn std::error::Error>> {
///     let part = CustomPart::on(host, "logs", Logs).await?;
///     let tcp = part.start_tcp(|_| {})?;
///     part.set_peer(&tcp, NodeId(2), "shop-2:7100");
///     Ok(tcp)
/// }
/// ```
#[derive(Clone, Debug)]
pub struct CustomPart {
    part: Part,
}

/// The answers of a [`CustomPart`] to operators. The futures run on the runtime of the host, and
/// must not block it.
pub trait Operable: Send + Sync + 'static {
    /// Completes `status`, which is preset to ready, with all hosts as members. The part counts as
    /// not ready if this takes more than 4 s.
    fn status(&self, status: PartStatus) -> BoxFuture<'_, PartStatus>;

    /// Returns metrics in the text format 0.0.4 of Prometheus, with names that no other part
    /// uses. Default: none.
    fn metrics(&self) -> BoxFuture<'_, String> {
        ready(String::new()).boxed()
    }

    /// Returns whether the part stores data. Backups cannot include that data, so they fail unless
    /// they are forced or limited to other parts. Without [`change`](Self::change), the removal of
    /// a host needs force too. Default: `true`.
    fn has_data(&self) -> bool {
        true
    }

    /// Returns whether this part can serve without the others. If so, `/readyz` reports only this
    /// part. Default: `false`.
    fn decides_readiness(&self) -> bool {
        false
    }

    /// Returns a future that replaces [`Host::add`] or [`Host::remove`], for example to move data
    /// off a host first. Default: `None`, which leaves the change to the host.
    ///
    /// The future runs at one host. It must check that the change is safe, and change the members
    /// of all other parts too. It may be dropped and repeated. Its error is for the operator.
    fn change(&self, _: &MemberChange) -> Option<BoxFuture<'_, Result<(), String>>> {
        None
    }
}

struct CustomOperations<O> {
    part: Part,
    operable: O,
    /// Dropped when the host stops the part.
    until_stop: Mutex<Option<oneshot::Sender<()>>>,
    stopped: future::Shared<oneshot::Receiver<()>>,
}

impl CustomPart {
    /// The status of the response to a caller without the certificate of a node or administrator.
    pub const FORBIDDEN: u16 = u16::MAX;

    /// Opens the part `name`. It lasts until the host stops, and does not keep the host running.
    ///
    /// The host owns `operable`. If that has the handle of another part, which keeps the host
    /// running, only [`Host::stop`] ends the host.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on(host: &Host, name: &str, operable: impl Operable) -> Result<Self, StartError> {
        let opening = host.open_part(name, KIND).await?;
        let part = opening.part().clone();
        part.settings().check_rest()?;

        let (until_stop, stopped) = oneshot::channel();
        let operations = CustomOperations {
            part: part.clone(),
            operable,
            until_stop: Mutex::new(Some(until_stop)),
            stopped: stopped.shared(),
        };
        opening.attach(operations).await?;
        Ok(Self { part })
    }

    /// Starts the transport of the part, on the port of the host. `tune` changes its limits and its
    /// `cluster`. Call this once, and then [`set_peer`](Self::set_peer) for each peer.
    ///
    /// # Errors
    ///
    /// If `tune` makes the settings invalid.
    pub fn start_tcp(&self, tune: impl FnOnce(&mut tcp::Config)) -> io::Result<Tcp> {
        // The epoch must grow with each start, so that peers prefer the newer connection. The low
        // bits leave room for the connections of this run.
        let epoch = self.part.runtime().wall_millis() << 16;
        let mut config = tcp::Config::new(self.part.node(), NO_ADDRESS, [].into(), epoch);
        tune(&mut config);

        let config = self.part.security().secure(config);
        Tcp::start(self.part.peer_runtime(), config).map_err(|error| error.source)
    }

    /// Lets `tcp` dial the part at the host `node`. `address` is used while this host knows no
    /// address of that host.
    pub fn set_peer(&self, tcp: &Tcp, node: NodeId, address: &str) {
        self.part.set_peer(tcp, node, address);
    }

    /// Stops dialing `node`, and closes its connection.
    pub fn remove_peer(&self, tcp: &Tcp, node: NodeId) {
        // An empty address ends the updates from the host.
        self.part.set_peer(tcp, node, "");
        tcp.remove_peer(node);
    }

    /// Answers the calls of [`client`](Self::client) until the server is dropped. With TLS, callers
    /// other than nodes and administrators get [`FORBIDDEN`](Self::FORBIDDEN).
    #[expect(clippy::missing_panics_doc, reason = "a route needs no port")]
    pub fn serve<F: Future<Output: Into<rpc::Response>> + Send + 'static>(
        &self,
        service: impl Fn(rpc::Request) -> F + Send + Sync + 'static,
        tune: impl FnOnce(&mut rpc::Config),
    ) -> rpc::Server {
        let mut config = self.part.security().rpc_config();
        tune(&mut config);

        let host = Arc::clone(&self.part.0.host);
        let access = self.part.security().access();
        let guarded = move |request: rpc::Request| {
            if access.is_node(&request) || access.right_of(&request) == Some(Right::Admin) {
                return service(request).map(Into::into).left_future();
            }
            host.refuse_call(&request, NOT_NODE_OR_ADMIN);
            ready(rpc::Response { status: Self::FORBIDDEN, body: NOT_NODE_OR_ADMIN.into() })
                .right_future()
        };
        rpc::Server::with_config(self.part.client_runtime(), NO_ADDRESS, guarded, config)
            .expect("a route needs no port")
    }

    /// Returns a client for the service of this part at the host with `address`. It connects on the
    /// first call.
    pub fn client(&self, address: &str, tune: impl FnOnce(&mut rpc::Config)) -> rpc::Client {
        let mut config = self.part.security().peer_rpc_config();
        tune(&mut config);

        let route = Route { channel: Channel::Clients, part: self.part.name().to_owned() };
        let network = ChannelNetwork::of_host(&self.part.0.host, route);
        rpc::Client::with_config(self.part.runtime().with_network(network), address, config)
    }

    /// Like [`client`](Self::client), for the part `name`, in a process without a host.
    ///
    /// # Errors
    ///
    /// [`StartError`] if the name is invalid, or the certificates are unusable.
    #[cfg(feature = "tls")]
    #[expect(clippy::missing_panics_doc, reason = "the name is checked first")]
    pub fn remote(
        name: &str,
        address: &str,
        tls: Option<&crate::TlsConfig>,
        tune: impl FnOnce(&mut rpc::Config),
    ) -> Result<rpc::Client, StartError> {
        super::preamble::check_part_name(name)?;
        let security =
            tls.map(|tls| crate::server::security::Security::load(tls, &[])).transpose()?;
        let mut config = security.unwrap_or_default().rpc_config();
        tune(&mut config);

        let runtime =
            quorate_transport::any_runtime::background_runtime().map_err(StartError::Thread)?;
        let runtime = super::client_runtime(&runtime, name).expect("the name was checked");
        Ok(rpc::Client::with_config(runtime, address, config))
    }
}

impl<O: Operable> Operations for CustomOperations<O> {
    fn ping(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn status(&self, mut status: PartStatus) -> BoxFuture<'_, PartStatus> {
        status.members = self.part.hosts().into_keys().collect();
        self.operable.status(status)
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        self.operable.metrics()
    }

    fn drain(&self) -> BoxFuture<'_, Risk> {
        self.loss_without(self.part.node(), false)
    }

    fn loss_without(&self, _: NodeId, _: bool) -> BoxFuture<'_, Risk> {
        let loss = "it has data, and no `Operable::change` that moves it to other hosts";
        ready(if self.operable.has_data() { Risk::Final(loss.to_owned()) } else { Risk::Safe })
            .boxed()
    }

    fn custom(&self) -> Option<&dyn Operable> {
        Some(&self.operable)
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        // A waker may run any code, so wake after the lock is released.
        let until_stop = self.until_stop.lock().take();
        drop(until_stop);
        ready(()).boxed()
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), String>> {
        self.stopped.clone().map(|_| Ok(())).boxed()
    }
}

/// Stateless, because the host knows none of the files.
const KIND: Kind = Kind::new("custom", Members::Stateless);

const NOT_NODE_OR_ADMIN: &str =
    "the certificate of the caller is not that of a node or an administrator";
