//! Delivery Guarantees: a producer repeats a message and a consumer restarts, but each message has
//! its effect once.
//!
//! ```text
//! cargo example transactions_delivery
//! ```

use std::error::Error;
use std::path::Path;

use quorate_transactions::{Offer, Sessions};
use quorate_wal::{Batch, Config, Wal};

fn main() -> Result<(), Box<dyn Error>> {
    let mut partition = Vec::new();
    let mut producers = Sessions::default();
    // book: delivery-guarantees
    // The broker recognizes a retry by its sequence number.
    for (sequence, message) in [(0, "deposit 30"), (0, "deposit 30"), (1, "deposit 5")] {
        match producers.offer(PRODUCER, EPOCH, sequence, 1) {
            Offer::Execute => partition.push(message),
            Offer::Duplicate(_) => println!("message {sequence} is stored already"),
            refusal => return Err(format!("message {sequence}: {refusal:?}").into()),
        }
    }
    // book: end

    // The first run of the consumer ends after one message.
    let directory = tempfile::tempdir()?;
    consume(directory.path(), &partition[..1])?;
    consume(directory.path(), &partition)?;

    let (ledger, _) = Wal::open(directory.path(), Config::default())?;
    let effects = ledger.records(..).map(|record| record.map(|(_, effect)| effect));
    assert_eq!(effects.collect::<Result<Vec<_>, _>>()?, ["deposit 30", "deposit 5"]);
    println!("each deposit is in the ledger once");
    Ok(())
}

fn consume(directory: &Path, partition: &[&'static str]) -> Result<(), Box<dyn Error>> {
    let (ledger, _) = Wal::open(directory, Config::default())?;
    let state = ledger.state();
    let stored_offset = if state.is_empty() { 0 } else { str::from_utf8(&state)?.parse()? };
    println!("the consumer starts at offset {stored_offset}");
    // book: delivery-guarantees
    // The consumer stores the effect and the next offset in one atomic batch.
    for (offset, message) in partition.iter().enumerate().skip(stored_offset) {
        let batch = Batch::new().append(*message).set_state((offset + 1).to_string());
        ledger.write(batch)?.wait()?;
    }
    // book: end
    Ok(())
}

const PRODUCER: u64 = 7;
const EPOCH: u16 = 0;
