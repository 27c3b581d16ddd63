//! The page of a product, and the change of its price.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use hyper::{Request, StatusCode};
use quorate_replication::primary::Index;
use serde::{Deserialize, Serialize};
use tracing::Span;

use super::App;
use crate::cache::Found;
use crate::clock::WallTime;
use crate::database::{Answer, Query};
use crate::http::{self, Problem, Response};
use crate::ledger::{Command, PRODUCTS, Product, Refusal};
use crate::telemetry;

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct ProductPage {
    pub(crate) id: u32,
    pub(crate) name: String,
    pub(crate) price: u64,
    pub(crate) version: Index,
    /// No replica was up to date, so the price may have changed.
    pub(crate) is_stale: bool,
    pub(crate) source: Source,
    /// `None` if the flag is off, or if the recommender has not answered.
    pub(crate) recommendations: Option<Vec<u32>>,
    pub(crate) served_by: String,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Source {
    Cache,
    Database,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewPrice {
    price: u64,
}

impl ProductPage {
    pub(crate) const fn is_degraded(&self) -> bool {
        self.is_stale || self.recommendations.is_none()
    }
}

impl App {
    pub(super) async fn show_product(&self, id: u32, after: Index) -> Result<Response, Problem> {
        if id >= PRODUCTS {
            return Err(Refusal::NoProduct.into());
        }
        // The age counts from here, because the recommendations may take longer than the price.
        let now = WallTime::now();
        let (found, recommendations) = tokio::join!(self.find(id, after), self.recommend(id));
        let found = found?;
        let page = ProductPage {
            id,
            name: name_of(id),
            price: found.product.price,
            version: found.product.version,
            is_stale: found.as_of.is_stale(now),
            source: if found.is_hit { Source::Cache } else { Source::Database },
            recommendations,
            served_by: self.name.to_string(),
        };
        if page.is_degraded() {
            self.degraded_pages.fetch_add(1, Ordering::Relaxed);
        }
        Ok(http::json(StatusCode::OK, &page))
    }

    pub(super) async fn set_price(&self, id: u32, body: &[u8]) -> Result<Response, Problem> {
        let NewPrice { price } = http::parse_json(body)?;
        // The caches learn of the change from the log, even if this process dies now.
        let accepted = self.write(Command::SetPrice { product: id, price }).await?;
        tracing::info!(product = id, price, "the price is changed");
        let product = Product { id, price, version: accepted.index };
        Ok(accepted.respond(http::json(StatusCode::OK, &product)))
    }

    async fn find(&self, id: u32, after: Index) -> Result<Found, Problem> {
        let cached = self.cache.get(id, after).await;
        if let Some(found) = cached.filter(|found| !found.as_of.is_stale(WallTime::now())) {
            return Ok(found);
        }
        let read = match (self.database.read(after, Query::Product(id)).await, cached) {
            (Ok(read), Some(found)) if read.as_of.index < found.as_of.index => return Ok(found),
            (Ok(read), _) => read,
            // A page with a marked price is better than none.
            (Err(_), Some(found)) => return Ok(found),
            (Err(error), None) => return Err(error.into()),
        };
        let Answer::Product(Some(product)) = read.answer else {
            return Err(Refusal::NoProduct.into());
        };
        Ok(Found { product, as_of: read.as_of, is_hit: false })
    }

    /// The page loads without recommendations, so each failure is `None`.
    async fn recommend(&self, id: u32) -> Option<Vec<u32>> {
        if !self.shows_recommendations.load(Ordering::Relaxed) {
            return None;
        }
        let url = format!("http://{}/recommendations/{id}", self.sidecar);
        let mut request = Request::get(url).body(Bytes::new()).ok()?;
        telemetry::write_header(request.headers_mut(), &Span::current());
        let response = self.client.send(request).await.ok()?;
        serde_json::from_slice(response.body()).ok().filter(|_| response.status().is_success())
    }
}

fn name_of(id: u32) -> String {
    let color = ["black", "white", "green", "red", "blue"][id as usize % 5];
    let thing = ["teapot", "cup", "kettle", "tray"][id as usize / 5 % 4];
    format!("{color} {thing} {id}")
}
