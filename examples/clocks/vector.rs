//! Vector Clock: a log that is sorted by wall clocks shows an answer before its question, because
//! one clock is slow. Vector clocks tell which event may have caused which, and which events are
//! concurrent.
//!
//! ```text
//! cargo example clocks_vector
//! ```

use std::cmp::Ordering;
use std::error::Error;

use quorate_clocks::{NodeId, VectorClock};

struct Event {
    name: &'static str,
    /// The time on the wall clock of the node.
    wall_millis: u64,
    clock: VectorClock,
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut at_shop: VectorClock = VectorClock::default();
    let mut at_bank: VectorClock = VectorClock::default();

    // The shop asks the bank for a payment. The message carries the clock of the shop.
    at_shop.tick(SHOP)?;
    let question = Event { name: "question", wall_millis: 1000, clock: at_shop.clone() };

    // The bank answers 5 ms later, but its wall clock is 50 ms slow.
    at_bank.receive(BANK, &question.clock)?;
    let answer = Event { name: "answer", wall_millis: 955, clock: at_bank.clone() };

    // The customer cancels the order while the answer is on its way.
    at_shop.tick(SHOP)?;
    let cancel = Event { name: "cancellation", wall_millis: 1007, clock: at_shop.clone() };

    // The answer arrives, and the shop asks for a refund.
    at_shop.receive(SHOP, &answer.clock)?;
    let refund = Event { name: "refund", wall_millis: 1010, clock: at_shop };

    println!("sorted by wall clocks, the answer comes before its question:");
    let mut log = [&question, &answer, &cancel, &refund];
    log.sort_by_key(|event| event.wall_millis);
    for event in log {
        println!("  {:>4} ms  {:<14}{}", event.wall_millis, event.name, event.clock);
    }
    assert_eq!(log[0].name, "answer");

    println!("compared by vector clocks:");
    assert_eq!(compare(&question, &answer), "happened before");
    assert_eq!(compare(&cancel, &answer), "is concurrent with");
    assert_eq!(compare(&refund, &answer), "happened after");
    Ok(())
}

/// Prints and returns how two events are related.
fn compare(one: &Event, other: &Event) -> &'static str {
    let relation = match one.clock.partial_cmp(&other.clock) {
        Some(Ordering::Less) => "happened before",
        Some(Ordering::Greater) => "happened after",
        Some(Ordering::Equal) => "is",
        // Neither node knew of the other event.
        None => "is concurrent with",
    };
    println!("  the {} {relation} the {}", one.name, other.name);
    relation
}

const SHOP: NodeId = NodeId(1);
const BANK: NodeId = NodeId(2);
