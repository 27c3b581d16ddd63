//! The HTTP interface.

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use quorate_postgres::http::{IdempotencyLayer, RequestTransaction};
use quorate_postgres::saga::{SagaId, Sagas};
use quorate_postgres::{BoxError, Database, Error};
use serde::Deserialize;

#[derive(Clone)]
struct Shop {
    database: Database,
    sagas: Sagas,
}

#[derive(Deserialize)]
struct Order {
    item: String,
    count: std::num::NonZeroU16,
}

/// An error after which the client repeats its request.
struct Unavailable(BoxError);

type Reply = Result<(StatusCode, String), Unavailable>;

pub(crate) fn all(database: Database, sagas: Sagas) -> Router {
    // book: idempotent-receiver
    // Each customer has keys of its own.
    let keys = IdempotencyLayer::new(&database, |request| customer(&request.headers).into());
    let orders = Router::new().route("/orders", post(place)).route_layer(keys);
    // book: end
    orders
        .route("/orders/{id}", get(outcome))
        .route("/sagas", get(open_sagas))
        .route("/metrics", get(metrics))
        .with_state(Shop { database, sagas })
}

/// The example trusts this header. A real service authenticates its customers.
fn customer(headers: &HeaderMap) -> &str {
    headers.get("customer").and_then(|name| name.to_str().ok()).unwrap_or_default()
}

/// The order, its saga, its event and this response commit together.
async fn place(
    shop: State<Shop>,
    tx: Extension<RequestTransaction>,
    headers: HeaderMap,
    body: Bytes,
) -> Reply {
    let order = match serde_json::from_slice::<Order>(&body) {
        // A column of type `text` cannot hold a NUL.
        Ok(order) if order.item.contains('\0') => {
            return Ok((StatusCode::NOT_FOUND, UNKNOWN.into()));
        }
        Ok(order) => order,
        Err(error) => return Ok((StatusCode::BAD_REQUEST, format!("{error}\n"))),
    };
    let mut tx = tx.lock()?;
    let insert = sqlx::query_scalar::<_, i64>(INSERT)
        .bind(customer(&headers))
        .bind(order.item)
        .bind(i64::from(order.count.get()));
    let Some(id) = insert.fetch_optional(&mut **tx).await? else {
        return Ok((StatusCode::NOT_FOUND, UNKNOWN.into()));
    };
    // book: saga
    shop.sagas.submit_salted(&mut tx, SagaId(id.try_into()?), "order", "").await?;
    shop.database.publish(&mut tx, "orders", id.to_string(), "placed").await?;
    // book: end
    Ok((StatusCode::ACCEPTED, format!("order {id}\n")))
}

/// Waits for the end of the saga, on whichever replica it runs.
async fn outcome(shop: State<Shop>, Path(id): Path<u128>) -> Reply {
    match tokio::time::timeout(Duration::from_secs(10), shop.sagas.outcome(SagaId(id))).await {
        Ok(Err(Error::UnknownSaga)) => Ok((StatusCode::NOT_FOUND, "no such order\n".into())),
        Ok(outcome) => Ok((StatusCode::OK, format!("{}\n", outcome?))),
        Err(_) => Ok((StatusCode::ACCEPTED, "not finished: ask again\n".into())),
    }
}

async fn open_sagas(shop: State<Shop>) -> Reply {
    let open = shop.sagas.open(None, None, 100).await?;
    Ok((StatusCode::OK, open.iter().map(|status| format!("{status}\n")).collect()))
}

async fn metrics(shop: State<Shop>) -> impl IntoResponse {
    let format = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(CONTENT_TYPE, format)], shop.database.metrics().await)
}

impl<E: Into<BoxError>> From<E> for Unavailable {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Unavailable {
    fn into_response(self) -> Response {
        eprintln!("a request has failed: {}", self.0);
        (StatusCode::SERVICE_UNAVAILABLE, "repeat the request\n").into_response()
    }
}

const UNKNOWN: &str = "the item or the header Customer is unknown\n";

const INSERT: &str = "
    insert into orders (customer, item, count)
    select customer, item, $3 from accounts, stock where customer = $1 and item = $2
    returning id";
