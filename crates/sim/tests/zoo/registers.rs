//! The operations on a register, and the check of their history. Several systems share them.

use std::collections::BTreeSet;

use quorate_sim::check::models::{Register, RegisterOp, RegisterReturn};
use quorate_sim::check::{Linearizable, Verdict};
use quorate_sim::history::{Outcome, Span, Value};
use quorate_sim::{Draw, History};

type RegisterHistory = History<RegisterOp, RegisterReturn>;

/// Draws a read, or a write of a unique value: the number of the operation.
pub(crate) fn draw(draw: &mut Draw) -> RegisterOp {
    match draw.kind(2) {
        0 => RegisterOp::Write(value(draw.id().unique())),
        _ => RegisterOp::Read,
    }
}

/// Converts the result of a read.
pub(crate) fn found(number: Option<u64>) -> RegisterReturn {
    RegisterReturn::Found(number.map_or(Value::Null, value))
}

fn value(number: u64) -> Value {
    Value::from(number.cast_signed())
}

/// Checks that a history is linearizable.
///
/// # Errors
///
/// The operations that do not fit into any order.
pub(crate) fn linearizable(history: &RegisterHistory) -> Result<(), String> {
    match Linearizable::whole(Register).check(&without_unread(history)) {
        Verdict::Linearizable => Ok(()),
        Verdict::Violation(why) => Err(why.to_string()),
        Verdict::Unknown { spent } => Err(format!("undecided after {spent} steps")),
    }
}

/// Removes writes with unknown results whose values were never read. Each value is written only
/// once, so these writes explain no read. There are many of them if nodes crash.
fn without_unread(history: &RegisterHistory) -> RegisterHistory {
    let mut read = BTreeSet::new();
    for span in history.spans() {
        if let Some(RegisterReturn::Found(value)) = span.outcome.returned() {
            read.insert(value.clone());
        }
    }
    let is_needed = |span: &&Span<RegisterOp, RegisterReturn>| match &span.operation {
        RegisterOp::Write(value) => span.outcome.returned().is_some() || read.contains(value),
        _ => true,
    };
    let mut judged = History::new();
    for Span { called, operation, outcome, .. } in history.spans().iter().filter(is_needed) {
        // The times already order the operations, so each one can have its own process.
        let process = judged.start();
        let call = judged.invoke(process, *called, operation.clone());
        match outcome {
            Outcome::Ok { at, returned } => _ = judged.ok(call, *at, returned.clone()),
            Outcome::Fail { at } => _ = judged.fail(call, *at),
            Outcome::Info { at } => _ = at.map(|at| judged.info(call, at)),
        }
    }
    judged
}
