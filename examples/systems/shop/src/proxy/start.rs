//! The three uses of the proxy: as the balancer, as a sidecar, and alone.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use quorate::coordination::Client;
use quorate_systems::{Failure, accept, bind, say};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::endpoint::Target;
use super::tls::{Acceptor, Identity};
use super::{Balancing, CANARY, Config, Proxy, Rule, STABLE};
use crate::arguments::ProxyArguments;
use crate::http::{Problem, Response};
use crate::monitor::{self, Figure, Meter, Observed, Report};
use crate::plan::{Port, Tier};
use crate::process::{Callee, Settings};
use crate::{config, http, telemetry};

/// Two proxies beside one application.
struct Sidecar {
    /// Ends TLS, and calls the application.
    inbound: Arc<Proxy>,
    /// Takes the application's calls to the recommender. The recommender itself calls no service.
    outbound: Option<Arc<Proxy>>,
    acceptor: Acceptor,
    failed_handshakes: AtomicU64,
}

pub(crate) async fn run(settings: &Settings, meter: Meter) -> Result<(), Failure> {
    let identity = settings.identity.as_ref().ok_or("the settings have no certificate")?;
    let listener = bind(settings.ports[&Port::Service])?;
    if let Some(application) = settings.name.tier.application() {
        let sidecar = Arc::new(Sidecar::start(settings, identity, application, meter)?);
        settings.monitor(Arc::clone(&sidecar))?;
        accept(listener, |stream| Arc::clone(&sidecar).serve(stream)).await;
        return Ok(());
    }
    let mut targets = secure_targets(settings, identity, Tier::AppSidecar)?;
    targets.extend(secure_targets(settings, identity, Tier::CanarySidecar)?);
    let balancer = Proxy::start(edge_config(Balancing::PeakEwma), targets, meter)?;
    settings.monitor(Arc::clone(&balancer))?;
    follow_rules(settings, config::SHOP_ROUTES, Arc::clone(&balancer))?;
    serve(listener, balancer).await;
    Ok(())
}

pub(crate) async fn run_alone(arguments: &ProxyArguments) -> Result<(), Failure> {
    let listener = bind(arguments.listen)?;
    let address = listener.local_addr()?;
    if arguments.to.contains(&address) {
        return Err("--to names the proxy itself: pass the addresses of your servers".into());
    }
    let target = |address: &SocketAddr| {
        let name = address.to_string();
        Target { name, group: STABLE, zone: None, address: *address, tls: None }
    };
    let targets = arguments.to.iter().map(target).collect();
    let config = Config {
        timeout: Duration::from_millis(arguments.timeout_ms.into()),
        // Without a collector, spans of this proxy would be gaps in the traces of its servers.
        is_edge: false,
        ..edge_config(arguments.balancer)
    };
    telemetry::start_logs()?;
    let proxy = Proxy::start(config, targets, Meter::default())?;
    let admin = arguments.http.map(bind).transpose()?;
    say(format_args!("proxy http://{address}"));
    if let Some(admin) = admin {
        say(format_args!("status http://{}/status", admin.local_addr()?));
        tokio::spawn(monitor::serve(admin, Arc::clone(&proxy)));
    }
    serve(listener, proxy).await;
    Ok(())
}

impl Sidecar {
    fn start(
        settings: &Settings,
        identity: &Identity,
        application: Tier,
        meter: Meter,
    ) -> Result<Self, Failure> {
        let config = Config {
            operation: "inbound",
            // The proxy of the caller retries. Retries at both would multiply.
            attempts: NonZeroU32::MIN,
            is_edge: false,
            ..edge_config(Balancing::RoundRobin)
        };
        let targets = settings.callees_in(application).map(plain_target).collect();
        let is_last = application == Tier::Recommender;
        Ok(Self {
            inbound: Proxy::start(config, targets, meter)?,
            outbound: if is_last { None } else { Some(start_outbound(settings, identity)?) },
            acceptor: identity.acceptor(if is_last { Tier::AppSidecar } else { Tier::Balancer })?,
            failed_handshakes: AtomicU64::new(0),
        })
    }

    async fn serve(self: Arc<Self>, stream: TcpStream) {
        let Ok(Ok(stream)) = timeout(HANDSHAKE_WITHIN, self.acceptor.accept(stream)).await else {
            self.failed_handshakes.fetch_add(1, Ordering::Relaxed);
            return;
        };
        http::serve_connection(stream, |request| self.respond(request)).await;
    }

    async fn respond(&self, request: Request<Incoming>) -> Response {
        if request.uri() != "/readyz" {
            return Arc::clone(&self.inbound).respond(request).await;
        }
        // A probe passes no guard, and counts in no metric.
        if timeout(self.inbound.config.timeout, self.inbound.endpoints[0].probe()).await == Ok(true)
        {
            return http::text(StatusCode::OK, "ok");
        }
        Problem::unavailable("the application is not ready").into()
    }
}

impl Observed for Sidecar {
    /// The meter counts the inbound requests, and the other figures are those of outbound ones.
    async fn report(&self) -> Report {
        let mut report = self.inbound.report().await;
        report.figures.clear();
        if let Some(outbound) = &self.outbound {
            let outbound = outbound.report().await;
            report.status.upstreams.extend(outbound.status.upstreams);
            report.figures = outbound.figures;
        }
        let failed = self.failed_handshakes.load(Ordering::Relaxed);
        report.figures.push(Figure::counter("failed_handshakes", "Refused connections", failed));
        report
    }
}

fn start_outbound(settings: &Settings, identity: &Identity) -> Result<Arc<Proxy>, Failure> {
    let config = Config {
        operation: "outbound",
        // A page waits no longer for its recommendations.
        timeout: Duration::from_millis(250),
        attempts: const { NonZeroU32::new(2).expect("2 is not 0") },
        balancing: Balancing::PowerOfTwo,
        local_zone: settings.name.zone,
        is_edge: false,
    };
    let targets = secure_targets(settings, identity, Tier::RecommenderSidecar)?;
    let proxy = Proxy::start(config, targets, Meter::default())?;
    follow_rules(settings, config::RECOMMENDER_ROUTES, Arc::clone(&proxy))?;
    tokio::spawn(serve(bind(settings.ports[&Port::Egress])?, Arc::clone(&proxy)));
    Ok(proxy)
}

const fn edge_config(balancing: Balancing) -> Config {
    Config {
        operation: "balance",
        timeout: Duration::from_secs(2),
        attempts: const { NonZeroU32::new(3).expect("3 is not 0") },
        balancing,
        local_zone: None,
        is_edge: true,
    }
}

fn plain_target(callee: Callee) -> Target {
    let Callee { name, address } = callee;
    let group = if name.tier == Tier::CanarySidecar { CANARY } else { STABLE };
    Target { name: name.to_string(), group, zone: name.zone, address, tls: None }
}

fn secure_targets(
    settings: &Settings,
    identity: &Identity,
    tier: Tier,
) -> Result<Vec<Target>, Failure> {
    let tls = identity.connector(tier)?;
    let secure = |callee| Target { tls: Some(tls.clone()), ..plain_target(callee) };
    Ok(settings.callees_in(tier).map(secure).collect())
}

fn follow_rules(settings: &Settings, key: &'static str, proxy: Arc<Proxy>) -> Result<(), Failure> {
    let client = Client::new(settings.client_config(Tier::Config))?;
    tokio::spawn(config::follow(client, key, move |rules: Vec<Rule>| proxy.set_rules(&rules)));
    Ok(())
}

async fn serve(listener: TcpListener, proxy: Arc<Proxy>) {
    http::serve(listener, move |request| Arc::clone(&proxy).respond(request)).await;
}

const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);
