//! An order that is paid by card, as a function that waits for the webhook of the payment provider.

use std::time::Duration;

use quorate_postgres::workflow::{Failed, Saga, Step, StepError};
use quorate_postgres::{Answer, Call, Database};
use serde::{Deserialize, Serialize};

use crate::steps::{self, Change};

#[derive(Deserialize, Serialize)]
pub(crate) struct Checkout {
    pub(crate) order: i64,
    /// Settings may change while a saga waits, so the input has a copy.
    pub(crate) payment_time: Duration,
}

// book: durable-workflow
pub(crate) async fn version_1(saga: Saga<Database>, input: Checkout) -> Result<String, Failed> {
    let Checkout { order, payment_time } = input;
    saga.step("reserve", reserve, &order).undo(release).await?;
    saga.step("invoice", invoice, &order).undo(void_and_refund).await?;

    let payment: String = saga.signal("paid").within(payment_time).await?;
    saga.step("ship", ship, &order).pivot().await?;
    Ok(payment)
}
// book: end

/// Also packs the order before it waits. A real program would have only its newest version.
pub(crate) async fn version_2(saga: Saga<Database>, input: Checkout) -> Result<String, Failed> {
    let Checkout { order, payment_time } = input;
    saga.step("reserve", reserve, &order).undo(release).await?;
    saga.step("invoice", invoice, &order).undo(void_and_refund).await?;
    // book: patch
    // The orders that are waiting already have passed this point, and skip the step.
    if saga.is_patched("pack early") {
        saga.step("pack", pack, &order).undo(unpack).await?;
    }
    // book: end

    let payment: String = saga.signal("paid").within(payment_time).await?;
    saga.step("ship", ship, &order).pivot().await?;
    Ok(payment)
}

async fn reserve(step: Step<Database>, order: i64) -> Result<(), StepError> {
    run(&step, order, steps::RESERVE).await
}

async fn release(step: Step<Database>, order: i64, _: Option<()>) -> Result<(), StepError> {
    run(&step, order, steps::RELEASE).await
}

async fn invoice(step: Step<Database>, order: i64) -> Result<(), StepError> {
    let statement = "insert into invoices (id) values ($1)";
    run(&step, order, Change { statement, state: "invoiced", refusal: GONE }).await
}

/// A payment may be accepted a moment after the timeout, so this also refunds.
async fn void_and_refund(step: Step<Database>, order: i64, _: Option<()>) -> Result<(), StepError> {
    let statement = "update invoices set is_void = true, refund = payment where id = $1";
    run(&step, order, Change { statement, state: "voided", refusal: GONE }).await
}

async fn pack(step: Step<Database>, order: i64) -> Result<(), StepError> {
    let statement = "insert into parcels values ($1)";
    run(&step, order, Change { statement, state: "packed", refusal: GONE }).await
}

async fn unpack(step: Step<Database>, order: i64, _: Option<()>) -> Result<(), StepError> {
    let statement = "delete from parcels where id = $1";
    run(&step, order, Change { statement, state: "unpacked", refusal: GONE }).await
}

async fn ship(step: Step<Database>, order: i64) -> Result<(), StepError> {
    let statement = "insert into shipments values ($1)";
    run(&step, order, Change { statement, state: "shipped", refusal: GONE }).await
}

async fn run(step: &Step<Database>, order: i64, change: Change) -> Result<(), StepError> {
    match steps::apply(step.state(), &Call::of_step(step), order, change).await? {
        Answer::Done(_) => Ok(()),
        Answer::Refused(reason) => Err(StepError::refused(String::from_utf8_lossy(&reason))),
    }
}

const GONE: &str = "the row of the order is gone";
