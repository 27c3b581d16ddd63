//! Simulated customers. They send at a fixed rate, however slow the shop is, and check each answer.

mod samples;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Request, StatusCode};
use parking_lot::Mutex;
use quorate_replication::primary::Index;
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

pub(crate) use self::samples::Sample;
use self::samples::{Samples, Verdict};
use crate::app::{OrderPage, ProductPage, READ_AFTER};
use crate::database::STALE_AFTER;
use crate::http::{self, IDEMPOTENCY_KEY, Response};
use crate::ledger::{CUSTOMERS, PRODUCTS};
use crate::monitor::{Figure, Meter, Observed, Report, Status};

pub(crate) struct Clients {
    shop: SocketAddr,
    client: http::Client,
    rate: AtomicU32,
    samples: Mutex<Samples>,
    /// The last acknowledged change of each product.
    changes: Mutex<BTreeMap<u32, Change>>,
    /// The ledger's limit of orders bounds these.
    receipts: Mutex<Vec<Receipt>>,
    missed_writes: AtomicU64,
    old_prices: AtomicU64,
    meter: Meter,
}

/// An order that the shop has acknowledged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receipt {
    pub(crate) number: u64,
    pub(crate) key: u64,
    pub(crate) index: Index,
}

#[derive(Clone, Copy, Debug)]
struct Change {
    version: Index,
    acknowledged_at: Instant,
}

#[derive(Clone, Copy)]
enum Visit {
    Browse,
    Order,
    ChangePrice,
}

#[derive(Deserialize)]
struct Placed {
    number: u64,
}

impl Clients {
    /// The rate is 0 at first.
    pub(crate) fn new(shop: SocketAddr) -> Self {
        Self {
            shop,
            client: http::Client::new(),
            rate: AtomicU32::new(0),
            samples: Mutex::new(Samples::new(Instant::now())),
            changes: Mutex::default(),
            receipts: Mutex::default(),
            missed_writes: AtomicU64::new(0),
            old_prices: AtomicU64::new(0),
            meter: Meter::default(),
        }
    }

    /// Never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut visits = JoinSet::new();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut last_tick = Instant::now();
        // The requests that are due.
        let mut credit = 0.0;
        loop {
            ticks.tick().await;
            let now = Instant::now();
            // A console that was suspended does not send the requests of all that time at once.
            let elapsed = (now - last_tick).min(Duration::from_secs(1));
            last_tick = now;
            credit += elapsed.as_secs_f64() * f64::from(self.rate());
            while visits.try_join_next().is_some() {}
            while credit >= 1.0 {
                let visit = Visit::draw();
                credit -= f64::from(visit.requests());
                if visits.len() < VISITS_MAX {
                    visits.spawn(Arc::clone(&self).visit(visit));
                } else {
                    self.samples.lock().skip(now, visit.requests());
                }
            }
        }
    }

    pub(crate) fn set_rate(&self, rate: u32) {
        self.rate.store(rate, Ordering::Relaxed);
    }

    pub(crate) fn rate(&self) -> u32 {
        self.rate.load(Ordering::Relaxed)
    }

    /// Returns the seconds since the start.
    pub(crate) fn second(&self) -> u64 {
        self.samples.lock().second(Instant::now())
    }

    /// Returns the last finished seconds, oldest first.
    pub(crate) fn samples(&self) -> Vec<Sample> {
        self.samples.lock().finished(Instant::now())
    }

    pub(crate) fn receipts(&self) -> Vec<Receipt> {
        self.receipts.lock().clone()
    }

    /// Returns how often a client has not found its own write.
    pub(crate) fn missed_writes(&self) -> u64 {
        self.missed_writes.load(Ordering::Relaxed)
    }

    /// Returns how often a page had a price that was changed long before, and was not marked.
    pub(crate) fn old_prices(&self) -> u64 {
        self.old_prices.load(Ordering::Relaxed)
    }

    async fn visit(self: Arc<Self>, visit: Visit) {
        let customer = fastrand::u32(..CUSTOMERS);
        // Products with low numbers are popular.
        let product = fastrand::u32(..=fastrand::u32(..PRODUCTS));
        match visit {
            Visit::Browse => self.browse(customer, product, None).await,
            Visit::Order => self.order(customer, product).await,
            Visit::ChangePrice => self.change_price(customer, product).await,
        }
    }

    async fn browse(&self, customer: u32, product: u32, own_write: Option<Index>) {
        let change = self.changes.lock().get(&product).copied();
        let change = change.filter(|change| change.acknowledged_at.elapsed() > STALE_AFTER);
        let request = self.request(Method::GET, &format!("/products/{product}"), customer);
        let judge = |response: &Response| {
            let Some(page) = parse::<ProductPage>(response) else { return Verdict::Failed };
            if own_write.is_some_and(|own| page.version < own) {
                return violation(&self.missed_writes);
            }
            if !page.is_stale && change.is_some_and(|change| page.version < change.version) {
                return violation(&self.old_prices);
            }
            if page.is_degraded() { Verdict::Degraded } else { Verdict::Good }
        };
        self.send(reading(request, own_write), judge).await;
    }

    async fn change_price(&self, customer: u32, product: u32) {
        let mut request =
            self.request(Method::PUT, &format!("/products/{product}/price"), customer);
        *request.body_mut() = json!({ "price": fastrand::u32(5..35) * 100 }).to_string().into();
        let response = self.send(request, judge_write).await;
        let Some(version) = response.as_ref().and_then(position_of) else { return };
        self.changes.lock().insert(product, Change { version, acknowledged_at: Instant::now() });
        self.browse(customer, product, Some(version)).await;
    }

    async fn order(&self, customer: u32, product: u32) {
        let Some(receipt) = self.place(customer, product).await else { return };
        self.receipts.lock().push(receipt);
        let request = self.request(Method::GET, &format!("/orders/{}", receipt.number), customer);
        let judge = |response: &Response| match parse::<OrderPage>(response) {
            Some(order) if order.customer == customer && order.product == product => Verdict::Good,
            None if response.status() != StatusCode::NOT_FOUND => Verdict::Failed,
            _ => violation(&self.missed_writes),
        };
        self.send(reading(request, Some(receipt.index)), judge).await;
    }

    /// Repeats an order without an answer under its key, as a careful customer would.
    async fn place(&self, customer: u32, product: u32) -> Option<Receipt> {
        let key = fastrand::u64(..);
        // A large order may exceed the customer's money, and is then cancelled.
        let quantity = if fastrand::u32(..50) == 0 { 20 } else { fastrand::u32(1..=3) };
        let form = json!({ "customer": customer, "product": product, "quantity": quantity });
        for _ in 0..ORDER_ATTEMPTS {
            let mut request = self.request(Method::POST, "/orders", customer);
            request.headers_mut().insert(&IDEMPOTENCY_KEY, key.into());
            *request.body_mut() = form.to_string().into();
            if let Some(response) = self.send(request, judge_write).await
                && !response.status().is_server_error()
            {
                let Placed { number } = parse(&response)?;
                return Some(Receipt { number, key, index: position_of(&response)? });
            }
            sleep(ORDER_PAUSE).await;
        }
        None
    }

    fn request(&self, method: Method, path: &str, customer: u32) -> Request<Bytes> {
        let request = Request::builder().method(method).uri(format!("http://{}{path}", self.shop));
        request.header("x-client", customer).body(Bytes::new()).expect("the parts are valid")
    }

    async fn send(
        &self,
        request: Request<Bytes>,
        judge: impl FnOnce(&Response) -> Verdict,
    ) -> Option<Response> {
        let began = Instant::now();
        self.samples.lock().offer(began);
        let response = timeout(GIVE_UP_AFTER, self.client.send(request)).await;
        let response = response.ok().and_then(Result::ok);
        let latency = began.elapsed();
        let mut verdict = response.as_ref().map_or(Verdict::Failed, judge);
        if latency > GOOD_WITHIN {
            verdict = Verdict::Failed;
        }
        self.meter.record(verdict.into(), latency);
        self.samples.lock().record(Instant::now(), verdict, latency);
        response
    }
}

impl Observed for Clients {
    async fn report(&self) -> Report {
        let figures = vec![
            Figure::gauge("rate", "Requests that the clients send in a second", self.rate().into()),
            Figure::counter("missed_writes", "Reads without the own write", self.missed_writes()),
            Figure::counter("old_prices", "Pages with a long changed price", self.old_prices()),
        ];
        let status = Status { is_ready: true, ..Status::default() };
        Report { status, figures, meter: Some(self.meter.clone()) }
    }
}

impl Visit {
    fn draw() -> Self {
        match fastrand::u32(..200) {
            0 => Self::ChangePrice,
            1..=10 => Self::Order,
            _ => Self::Browse,
        }
    }

    /// A client reads each of its writes.
    const fn requests(self) -> u32 {
        match self {
            Self::Browse => 1,
            Self::Order | Self::ChangePrice => 2,
        }
    }
}

fn reading(mut request: Request<Bytes>, after: Option<Index>) -> Request<Bytes> {
    if let Some(Index(index)) = after {
        request.headers_mut().insert(&READ_AFTER, index.into());
    }
    request
}

fn position_of(response: &Response) -> Option<Index> {
    response.headers().get(&READ_AFTER)?.to_str().ok()?.parse().ok().map(Index)
}

fn parse<T: serde::de::DeserializeOwned>(response: &Response) -> Option<T> {
    serde_json::from_slice(response.body()).ok().filter(|_| response.status().is_success())
}

fn judge_write(response: &Response) -> Verdict {
    if response.status().is_success() { Verdict::Good } else { Verdict::Failed }
}

fn violation(counter: &AtomicU64) -> Verdict {
    counter.fetch_add(1, Ordering::Relaxed);
    Verdict::Failed
}

pub(crate) const RATE_MAX: u32 = 20_000;
/// A later answer counts as failed.
const GOOD_WITHIN: Duration = Duration::from_secs(1);
const GIVE_UP_AFTER: Duration = Duration::from_secs(3);
/// Each open visit has a connection. Further visits count as failed, and are not sent.
const VISITS_MAX: usize = 1024;
const ORDER_ATTEMPTS: u32 = 3;
const ORDER_PAUSE: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(5);
