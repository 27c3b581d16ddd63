//! A second service in the mesh. It recommends the last viewed products of the same category.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use parking_lot::Mutex;
use quorate_systems::{Failure, bind};
use tokio::time::Instant;

use crate::http::{self, Problem, Response};
use crate::monitor::{Meter, Observed, Report, Status};
use crate::plan::Port;
use crate::process::Settings;
use crate::telemetry::{self, Kind};

struct Recommender {
    /// The products of each category, the last viewed one first.
    viewed: Mutex<BTreeMap<u32, VecDeque<u32>>>,
    meter: Meter,
}

pub(crate) async fn run(settings: &Settings, meter: Meter) -> Result<(), Failure> {
    let recommender = Arc::new(Recommender { viewed: Mutex::default(), meter });
    let listener = bind(settings.ports[&Port::Service])?;
    settings.monitor(Arc::clone(&recommender))?;
    http::serve(listener, move |request| std::future::ready(recommender.respond(&request))).await;
    Ok(())
}

impl Recommender {
    fn respond(&self, request: &Request<Incoming>) -> Response {
        let path = request.uri().path();
        if path == "/readyz" {
            return http::text(StatusCode::OK, "ok");
        }
        let began = Instant::now();
        let parent = telemetry::read_header(request.headers());
        let _span = telemetry::span(parent.as_ref(), "GET /recommendations/ID", Kind::Server);
        let response = match path.strip_prefix("/recommendations/").and_then(|id| id.parse().ok()) {
            Some(product) => http::json(StatusCode::OK, &self.recommend(product)),
            None => Problem::not_found("the path is /recommendations/ID").into(),
        };
        self.meter.record(response.status().into(), began.elapsed());
        response
    }

    fn recommend(&self, product: u32) -> Vec<u32> {
        let mut viewed = self.viewed.lock();
        let category = viewed.entry(product % CATEGORIES).or_default();
        category.retain(|other| *other != product);
        category.truncate(RECOMMENDATIONS_MAX);
        let others = category.iter().copied().collect();
        category.push_front(product);
        others
    }
}

impl Observed for Recommender {
    async fn report(&self) -> Report {
        let status = Status { is_ready: true, ..Status::default() };
        Report { status, figures: Vec::new(), meter: Some(self.meter.clone()) }
    }
}

const CATEGORIES: u32 = 20;
const RECOMMENDATIONS_MAX: usize = 3;
