//! Finds a planted bug in a state: snapshots lose the number of the last ticket, so a node that has
//! restarted issues a ticket twice. The run is shrunk and drawn.
//!
//! ```text
//! cargo example node_faults
//! ```

use quorate::StateMachine;
use quorate_testing::Simulation;
use serde::{Deserialize, Serialize};

// book: deterministic-simulation
#[derive(Clone, Default, Deserialize, Serialize)]
struct Tickets {
    revenue: u64,
    // The bug. Without this attribute, all runs pass.
    #[serde(skip)]
    last_ticket: u64,
}
// book: end

#[derive(Deserialize, Serialize)]
struct Buy {
    price: u64,
}

impl StateMachine for Tickets {
    type Command = Buy;
    type Answer = u64;

    fn apply(&mut self, Buy { price }: Buy) -> u64 {
        self.revenue += price;
        self.last_ticket += 1;
        self.last_ticket
    }
}

fn main() {
    // book: deterministic-simulation
    let simulation = Simulation::<Tickets>::new("tickets", |draw, _| Buy { price: draw.below(50) });
    // A test calls `run` instead, which panics with this report.
    match simulation.first_failure() {
        Some(failure) => println!("{failure}"),
        None => println!("all runs pass"),
    }
    // book: end
}
