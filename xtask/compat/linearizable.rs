//! Checks a history of `kv load`, which it reads from the standard input.

use std::error::Error;

use quorate_check::history::load;
use quorate_check::models::Kv;
use quorate_check::{Each, Linearizable, Verdict};

fn main() -> Result<(), Box<dyn Error>> {
    let history = load::read(&Each(Kv), std::io::stdin().lock())?;
    match Linearizable::by_key(Each(Kv)).check(&history) {
        Verdict::Linearizable => Ok(()),
        Verdict::Violation(violation) => {
            eprintln!("{violation}");
            Err("the history is not linearizable".into())
        }
        Verdict::Unknown { spent } => Err(format!("no verdict after {spent} steps").into()),
    }
}
