//! Circuit Breaker and retry budget against a retry storm: a service is down for 30 seconds, and a
//! hundred clients repeat their calls. Two charts show the calls that arrive, with a breaker and a
//! budget in each client, and without them.
//!
//! ```text
//! cargo example resilience_storm
//! ```

use std::cell::RefCell;
use std::error::Error;
use std::time::Duration;

use futures::future::join_all;
use quorate_core::Timer as _;
use quorate_resilience::retry::{Allowance, Budget, Class, Policy, Retry, retry};
use quorate_resilience::{CircuitBreaker, Instant, breaker};
use quorate_sim::{VirtualTime, VirtualTimer};

const SECOND: Duration = Duration::from_secs(1);
const CLIENTS: u64 = 100;

struct Callee {
    timer: VirtualTimer,
    /// The number of calls that arrived in each second.
    arrived: RefCell<[u64; 60]>,
}

impl Callee {
    async fn answer(&self) -> Result<(), ()> {
        let second = self.timer.now().as_nanos() / 1_000_000_000;
        if let Some(arrived) = self.arrived.borrow_mut().get_mut(usize::try_from(second).unwrap()) {
            *arrived += 1;
        }
        if (15..45).contains(&second) { Err(()) } else { Ok(()) }
    }
}

/// Makes ten calls per second for a minute.
async fn client(callee: &Callee, seed: u64, is_guarded: bool) -> Result<(), Box<dyn Error>> {
    let timer = &callee.timer;
    let breaker = CircuitBreaker::new(breaker::Config { seed, ..Default::default() }, ())?;
    let budget = Budget::new(Allowance { minimum_per_second: 0, ..Default::default() })?;
    for call in 0..600 {
        timer.sleep_until(Instant::default() + SECOND / 10 * call).await;
        let tries = Retry::new(&Policy::default(), seed << 32 | u64::from(call), None);
        // The result does not matter, because only the calls that arrive are counted.
        let _ = if is_guarded {
            let call = async |_| breaker.call(timer, Result::is_err, callee.answer()).await;
            let classify = |error: &quorate_resilience::Error<()>| match error {
                quorate_resilience::Error::Rejected(rejected) => (*rejected).into(),
                _ => Class::Transient,
            };
            retry(timer, tries, Some(&budget), classify, call).await.is_ok()
        } else {
            let call = async |_| callee.answer().await;
            retry(timer, tries, None, |()| Class::Transient, call).await.is_ok()
        };
    }
    Ok(())
}

/// Simulates a minute, and prints a chart. Returns the calls in the worst ten seconds, in percent
/// of the normal rate.
fn minute(is_guarded: bool) -> Result<u64, Box<dyn Error>> {
    let time = VirtualTime::new();
    let callee = Callee { timer: time.timer(), arrived: RefCell::new([0; 60]) };
    let clients = (0..CLIENTS).map(|seed| client(&callee, seed, is_guarded));
    time.run(join_all(clients)).into_iter().collect::<Result<(), _>>()?;
    let arrived = callee.arrived.borrow();
    for (number, seconds) in arrived.chunks(3).enumerate() {
        let percent = seconds.iter().sum::<u64>() / (CLIENTS * 10 * 3 / 100);
        let bar = "#".repeat(usize::try_from(percent / 5)?);
        println!("{:3} s {percent:4} % {bar}", number * 3);
    }
    let worst = arrived.windows(10).map(|span| span.iter().sum::<u64>()).max().unwrap_or(0);
    Ok(worst * 100 / (CLIENTS * 10 * 10))
}

fn main() -> Result<(), Box<dyn Error>> {
    println!(
        "Calls that arrive, in percent of the normal rate. From 15 s to 45 s, all of them fail."
    );
    println!("without a breaker and a budget:");
    let bare = minute(false)?;
    println!("with a breaker and a budget in each client:");
    let guarded = minute(true)?;
    println!("worst ten seconds, relative to normal: {:.2} with both", guarded as f64 / 100.0);
    println!("                                       {:.2} without", bare as f64 / 100.0);
    assert!(guarded <= 120 && 200 < bare);
    println!("ok");
    Ok(())
}
