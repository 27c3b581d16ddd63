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
use quorate_postgres::workflow::{self, Workflows};
use quorate_postgres::{BoxError, Database, Error};
use serde::Deserialize;

use crate::checkout::Checkout;

#[derive(Clone)]
pub(crate) struct Shop {
    pub(crate) database: Database,
    pub(crate) sagas: Sagas,
    pub(crate) workflows: Workflows,
    pub(crate) payment_time: Duration,
}

#[derive(Deserialize)]
struct Order {
    item: String,
    count: std::num::NonZeroU16,
    #[serde(default)]
    by_card: bool,
}

/// An error after which the client repeats its request.
struct Unavailable(BoxError);

type Reply = Result<(StatusCode, String), Unavailable>;

pub(crate) fn all(shop: Shop) -> Router {
    let database = shop.database.clone();
    // book: idempotent-receiver
    // Each customer has keys of its own. A request without one gets 401.
    let keys =
        IdempotencyLayer::new(&database, |request| customer(&request.headers).map(Vec::from));
    let orders = Router::new().route("/orders", post(place)).route_layer(keys);
    // book: end
    orders
        .route("/orders/{id}", get(outcome))
        .route("/orders/{id}/payment", post(pay))
        .route("/orders/{id}/history", get(history))
        .route("/sagas", get(open_sagas))
        .route("/metrics", get(metrics))
        .with_state(shop)
}

/// The example trusts this header. A real service authenticates its customers.
fn customer(headers: &HeaderMap) -> Option<&str> {
    headers.get("customer")?.to_str().ok()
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
    if order.by_card {
        let input = Checkout { order: id, payment_time: shop.payment_time };
        shop.workflows.submit_in(&mut tx, "checkout", &id.to_string(), input).await?;
    } else {
        shop.sagas.submit_salted(&mut tx, SagaId(id.try_into()?), "order", "").await?;
    }
    shop.database.publish(&mut tx, "orders", id.to_string(), "placed").await?;
    // book: end
    Ok((StatusCode::ACCEPTED, format!("order {id}\n")))
}

/// The webhook of the payment provider, whose body is the reference of the payment. The provider
/// repeats it after a status from 500 on, and takes the money only after 200.
///
/// A real service checks the signature of the provider first.
async fn pay(shop: State<Shop>, Path(id): Path<i64>, payment: String) -> Reply {
    if !(1..=100).contains(&payment.len()) || payment.contains(char::is_control) {
        return Ok((StatusCode::BAD_REQUEST, "send a reference of 1 to 100 bytes\n".into()));
    }

    // The signal and the payment commit together.
    let mut tx = shop.database.pool().begin().await?;
    let saga = shop.workflows.saga("checkout", &id.to_string());
    match saga.signal_in(&mut tx, "paid", payment.clone()).await {
        Err(workflow::Error::UnknownSaga) => return Ok(no_order()),
        Err(workflow::Error::Ended) => return Ok((StatusCode::GONE, "too late\n".into())),
        Err(workflow::Error::Mismatch) => {
            return Ok((StatusCode::CONFLICT, "paid already\n".into()));
        }
        other => _ = other?,
    }

    let update = sqlx::query("update invoices set payment = $2 where id = $1");
    if update.bind(id).bind(payment).execute(&mut *tx).await?.rows_affected() == 0 {
        return Ok((StatusCode::SERVICE_UNAVAILABLE, "no invoice yet: retry the request\n".into()));
    }
    tx.commit().await?;
    Ok((StatusCode::OK, "accepted\n".into()))
}

/// Waits for the end of the saga, on whichever replica it runs.
async fn outcome(shop: State<Shop>, Path(id): Path<u128>) -> Reply {
    let of_either_kind = async {
        match shop.sagas.outcome(SagaId(id)).await {
            Err(Error::UnknownSaga) => outcome_of_checkout(&shop, id).await,
            outcome => Ok((StatusCode::OK, format!("{}\n", outcome?))),
        }
    };
    let reply = tokio::time::timeout(Duration::from_secs(10), of_either_kind).await;
    reply.unwrap_or_else(|_| Ok((StatusCode::ACCEPTED, "not finished: ask again\n".into())))
}

async fn outcome_of_checkout(shop: &Shop, id: u128) -> Reply {
    match shop.workflows.saga("checkout", &id.to_string()).result::<String>().await {
        Ok(payment) => Ok((StatusCode::OK, format!("shipped, paid by {payment}\n"))),
        Err(workflow::Error::UnknownSaga) => Ok(no_order()),
        Err(workflow::Error::Unavailable(error)) => Err(error.into()),
        Err(error) => Ok((StatusCode::OK, format!("{error}\n"))),
    }
}

async fn history(shop: State<Shop>, Path(id): Path<i64>) -> Reply {
    match shop.workflows.saga("checkout", &id.to_string()).history().await {
        Err(workflow::Error::UnknownSaga) => Ok(no_order()),
        history => {
            Ok((StatusCode::OK, history?.iter().map(|entry| format!("{entry}\n")).collect()))
        }
    }
}

fn no_order() -> (StatusCode, String) {
    (StatusCode::NOT_FOUND, "no such order\n".into())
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
        (StatusCode::SERVICE_UNAVAILABLE, "retry the request\n").into_response()
    }
}

const UNKNOWN: &str = "the item or the header Customer is unknown\n";

const INSERT: &str = "
    insert into orders (customer, item, count)
    select customer, item, $3 from accounts, stock where customer = $1 and item = $2
    returning id";
