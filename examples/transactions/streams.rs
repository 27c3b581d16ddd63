//! Exactly-Once Processing: a worker crashes before its commit and a successor repeats its work,
//! but readers see the output once.
//!
//! ```text
//! cargo example transactions_streams
//! ```

use std::time::Duration;

use quorate_transactions::Decision;
use quorate_transactions::streams::{Call, CallError, Coordinator};

fn main() -> Result<(), CallError> {
    // A service keeps the coordinator and the offset in one replicated state machine.
    let mut coordinator = Coordinator::default();
    let mut offset = 0;
    let mut log = Vec::new();

    for (unused_id, crashes) in [(1, true), (2, false)] {
        // book: exactly-once-processing
        // A new epoch fences the predecessor, and aborts its transaction.
        let producer = coordinator.init("billing", None, TIMEOUT, unused_id)?;
        let call = |number| Call { name: "billing".into(), producer, number };
        coordinator.enlist(NOW_MS, &call(0), &[INVOICES])?;

        // The log stores each write with the number of its transaction.
        let ticket = coordinator.admit("billing", producer, INVOICES)?;
        log.push((ticket.serial, format!("invoice for {}", ORDERS[offset])));
        if crashes {
            continue;
        }

        // One step of the state machine commits the output, and moves the input offset.
        if coordinator.end(&call(1), Decision::Commit)?.is_some() {
            offset += 1;
        }
        // book: end
    }

    let mut readable = Vec::new();
    for (serial, invoice) in log {
        match coordinator.decision(INVOICES, serial) {
            Some(Decision::Commit) => readable.push(invoice),
            Some(Decision::Abort) => println!("readers skip the write of transaction {serial}"),
            // Readers wait at the first undecided write.
            None => break,
        }
    }
    assert_eq!(readable, ["invoice for order 17"]);
    println!("readers see {readable:?}, and the next offset is {offset}");
    Ok(())
}

const ORDERS: [&str; 1] = ["order 17"];
const INVOICES: u64 = 1;

const NOW_MS: u64 = 1_800_000_000_000;
const TIMEOUT: Duration = Duration::from_secs(60);
