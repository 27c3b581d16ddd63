//! Places orders, and shows them.

use bytes::Bytes;
use hyper::{Request, StatusCode};
use quorate_replication::primary::Index;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::App;
use crate::clock::WallTime;
use crate::database::{Answer, Query};
use crate::http::{self, IDEMPOTENCY_KEY, Problem, Response};
use crate::ledger::{Command, NewOrder, Order, OrderState, Outcome, Refusal};
use crate::{queue, telemetry};

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct OrderPage {
    pub(crate) number: u64,
    pub(crate) state: OrderState,
    /// Why the order is cancelled, or is being cancelled.
    pub(crate) reason: Option<String>,
    pub(crate) customer: u32,
    pub(crate) product: u32,
    pub(crate) quantity: u32,
    pub(crate) total: u64,
    pub(crate) note: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Form {
    customer: u32,
    product: u32,
    quantity: u32,
    #[serde(default)]
    note: String,
}

impl App {
    pub(super) async fn place_order(&self, request: &Request<Bytes>) -> Result<Response, Problem> {
        let key = request.headers().get(&IDEMPOTENCY_KEY).and_then(|key| key.to_str().ok());
        let key = key.map(str::to_owned).ok_or_else(|| {
            Problem::bad_request("an order needs the header `idempotency-key`, in ASCII")
        })?;
        let Form { customer, product, quantity, note } = http::parse_json(request.body())?;
        let trace = telemetry::current();
        let traceparent = trace.as_ref().map(telemetry::traceparent);
        let order = NewOrder { key, customer, product, quantity, note, traceparent };
        let accepted = self.write(Command::Place(order)).await?;
        let Outcome::Placed { number } = accepted.outcome else {
            return Err(Problem::unavailable("the database has not numbered the order"));
        };
        tracing::info!(order = number, "the order is placed");

        // The order is durable. If this fails, or the process dies, the scheduler sends it.
        let jobs = self.queue.clone();
        tokio::spawn(async move { queue::send(&jobs, number, trace).await });
        Ok(accepted.respond(http::json(StatusCode::ACCEPTED, &json!({ "number": number }))))
    }

    pub(super) async fn show_order(&self, number: u64, after: Index) -> Result<Response, Problem> {
        let read = self.database.read(after, Query::Order(number)).await?;
        match read.answer {
            Answer::Order(Some(order)) => Ok(http::json(StatusCode::OK, &OrderPage::from(order))),
            _ if read.as_of.is_stale(WallTime::now()) => {
                Err(Problem::unavailable("no replica is up to date, so the order may exist"))
            }
            _ => Err(Refusal::NoOrder.into()),
        }
    }
}

impl From<Order> for OrderPage {
    fn from(order: Order) -> Self {
        Self {
            number: order.number,
            state: order.state(),
            reason: order.refusal.map(|refusal| refusal.to_string()),
            customer: order.request.customer,
            product: order.request.product,
            quantity: order.request.quantity,
            total: order.total,
            note: order.request.note,
        }
    }
}
