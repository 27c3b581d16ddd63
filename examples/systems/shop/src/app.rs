//! The application: the pages and the orders of the shop.
//!
//! It speaks plain HTTP to its sidecar, and has no code for TLS, balancing, retries, timeouts or
//! circuit breakers of these calls.

mod orders;
mod products;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::HeaderName;
use hyper::{HeaderMap, Method, Request, StatusCode};
use quorate::coordination::WorkQueue;
use quorate_replication::primary::Index;
use quorate_systems::{Failure, bind};
use tokio::time::Instant;
use tracing::Instrument as _;

pub(crate) use self::orders::OrderPage;
pub(crate) use self::products::ProductPage;
use crate::cache::Cache;
use crate::config;
use crate::database::{Database, Unavailable};
use crate::http::{self, Problem, Response};
use crate::ledger::{Command, Outcome, Refusal};
use crate::monitor::{Figure, Meter, Observed, Report, Status};
use crate::plan::{Name, Port, Tier};
use crate::process::Settings;
use crate::queue::{self, Job};
use crate::telemetry::{self, Kind};

struct App {
    name: Name,
    is_failing: bool,
    database: Database,
    cache: Cache,
    queue: WorkQueue<Job>,
    client: http::Client,
    sidecar: SocketAddr,
    shows_recommendations: AtomicBool,
    degraded_pages: AtomicU64,
    meter: Meter,
}

/// A write that the ledger has accepted.
struct Accepted {
    index: Index,
    outcome: Outcome,
}

#[derive(Clone, Copy)]
enum Resource {
    Product(u32),
    Price(u32),
    Orders,
    Order(u64),
}

pub(crate) async fn run(settings: &Settings, meter: Meter) -> Result<(), Failure> {
    let sidecar = settings.callees.iter().find(|callee| callee.name.tier.is_proxy());
    let app = Arc::new(App {
        name: settings.name,
        is_failing: settings.is_failing,
        database: Database::connect(settings)?,
        cache: Cache::connect(settings)?,
        queue: queue::connect(settings)?,
        client: http::Client::new(),
        sidecar: sidecar.ok_or("the settings have no sidecar")?.address,
        shows_recommendations: AtomicBool::new(true),
        degraded_pages: AtomicU64::new(0),
        meter,
    });
    let listener = bind(settings.ports[&Port::Service])?;
    settings.monitor(Arc::clone(&app))?;
    let flags = quorate::coordination::Client::new(settings.client_config(Tier::Config))?;
    let follow_flag = config::follow(flags, config::RECOMMENDATIONS_FLAG, |is_on| {
        app.shows_recommendations.store(is_on, Ordering::Relaxed);
        Ok(())
    });
    let served = Arc::clone(&app);
    let serve = http::serve(listener, move |request| Arc::clone(&served).respond(request));
    tokio::join!(follow_flag, serve);
    Ok(())
}

impl App {
    async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Response {
        // The probe leaves out the database. Its outage would take all applications out at once.
        if request.uri().path() == "/readyz" {
            return http::text(StatusCode::OK, "ok");
        }
        let began = Instant::now();
        let resource = Resource::at(request.uri().path());
        let parent = telemetry::read_header(request.headers());
        let name = resource.map_or("unknown path", Resource::operation);
        let span = telemetry::span(parent.as_ref(), name, Kind::Server);
        let result = self.dispatch(resource, request).instrument(span.clone()).await;
        if let Err(problem) = &result
            && problem.status.is_server_error()
            && !span.is_none()
        {
            span.in_scope(|| tracing::error!("{}", problem.text));
        }
        let response = result.unwrap_or_else(Response::from);
        self.meter.record(response.status().into(), began.elapsed());
        response
    }

    async fn dispatch(
        &self,
        resource: Option<Resource>,
        request: Request<Incoming>,
    ) -> Result<Response, Problem> {
        let request = http::buffer(request).await?;
        if self.is_failing {
            return Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "this release is broken"));
        }
        let resource = resource.ok_or_else(|| Problem::not_found(PATHS))?;
        match (request.method(), resource) {
            (&Method::GET | &Method::HEAD, Resource::Product(id)) => {
                self.show_product(id, read_after(request.headers())?).await
            }
            (&Method::GET | &Method::HEAD, Resource::Order(number)) => {
                self.show_order(number, read_after(request.headers())?).await
            }
            (&Method::PUT, Resource::Price(id)) => self.set_price(id, request.body()).await,
            (&Method::POST, Resource::Orders) => self.place_order(&request).await,
            _ => Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, PATHS)),
        }
    }

    async fn write(&self, command: Command) -> Result<Accepted, Problem> {
        command.check()?;
        let written = self.database.write(command, WRITE_WITHIN).await.map_err(|error| {
            Problem::unavailable(format_args!("{error}; the write may happen: repeat the request"))
        })?;
        Ok(Accepted { index: written.index, outcome: written.outcome? })
    }
}

impl Observed for App {
    async fn report(&self) -> Report {
        let cache = self.cache.stats();
        let degraded = self.degraded_pages.load(Ordering::Relaxed);
        let figures = vec![
            Figure::gauge("cache_shards", "Shards in the member list", cache.servers as u64),
            Figure::gauge("cache_breakers_open", "Shards left out", cache.open_breakers as u64),
            Figure::counter("degraded_pages", "Pages with a missing or stale part", degraded),
        ];
        let status =
            Status { is_ready: true, upstreams: self.database.upstreams(), ..Status::default() };
        Report { status, figures, meter: Some(self.meter.clone()) }
    }
}

impl Accepted {
    /// Tells the client how to read this write.
    fn respond(&self, mut response: Response) -> Response {
        response.headers_mut().insert(&READ_AFTER, self.index.0.into());
        response
    }
}

impl Resource {
    fn at(path: &str) -> Option<Self> {
        match path.split('/').collect::<Vec<_>>()[..] {
            ["", "products", id] => id.parse().ok().map(Self::Product),
            ["", "products", id, "price"] => id.parse().ok().map(Self::Price),
            ["", "orders"] => Some(Self::Orders),
            ["", "orders", number] => number.parse().ok().map(Self::Order),
            _ => None,
        }
    }

    const fn operation(self) -> &'static str {
        match self {
            Self::Product(_) => "show product",
            Self::Price(_) => "set price",
            Self::Orders => "place order",
            Self::Order(_) => "show order",
        }
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let status = match refusal {
            Refusal::NoProduct | Refusal::NoOrder => StatusCode::NOT_FOUND,
            // A status of 500 or more would count against a healthy application.
            Refusal::KeyReused | Refusal::Full => StatusCode::UNPROCESSABLE_ENTITY,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, refusal)
    }
}

impl From<Unavailable> for Problem {
    fn from(error: Unavailable) -> Self {
        Self::unavailable(error)
    }
}

fn read_after(headers: &HeaderMap) -> Result<Index, Problem> {
    let Some(value) = headers.get(&READ_AFTER) else { return Ok(Index(0)) };
    let index = value.to_str().ok().and_then(|text| text.parse().ok()).map(Index);
    index.ok_or_else(|| Problem::bad_request("`read-after` takes the number that a write returns"))
}

/// In a response, the log position of a write. In a request, the position that the answer reflects.
pub(crate) static READ_AFTER: HeaderName = HeaderName::from_static("read-after");
/// Shorter than the time that the balancer gives a first attempt.
const WRITE_WITHIN: Duration = Duration::from_millis(800);
const PATHS: &str =
    "the shop has GET /products/ID, PUT /products/ID/price, POST /orders and GET /orders/NUMBER";
