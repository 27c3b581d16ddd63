//! Traffic Splitting: a canary gets the testers and a growing share of the customers. Faults are
//! injected into the calls of the testers, and then the canary is rolled back.
//!
//! ```text
//! cargo example resilience_traffic
//! ```

use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use quorate_resilience::traffic::{Route, Router};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Version {
    Stable,
    Canary,
}

fn main() -> Result<(), Box<dyn Error>> {
    // book: traffic-splitting
    let testers = Route::to(Version::Canary).when_header("x-canary", "always");
    let customers = |percent| {
        let split = Route::split([(Version::Stable, 100 - percent), (Version::Canary, percent)]);
        split.map(|route| route.sticky_by("x-client"))
    };
    // The first route that matches a call applies to it.
    let router = Router::new([testers.clone(), customers(10)?], SEED);
    let decision = router.decide(&[("x-canary", "always")], |_| true).ok_or("no route")?;
    assert_eq!(decision.target, Version::Canary);

    // The canary grows while calls run. No customer returns to the stable version.
    let first = customers_of_the_canary(&router);
    router.set_routes([testers.clone(), customers(50)?]);
    let later = customers_of_the_canary(&router);
    assert!(first.is_subset(&later));
    // book: end
    println!("the canary has {} and then {} of {CUSTOMERS} customers", first.len(), later.len());

    // The router only decides. The caller waits for the delay, and fails an aborted call.
    let faulty = testers.with_delay(Duration::from_millis(300), 50)?.with_abort(10)?;
    router.set_routes([faulty, customers(50)?]);
    let test_call = |_| router.decide(&[("x-canary", "always")], |_| true);
    let decisions: Vec<_> = (0..1000).filter_map(test_call).collect();
    let delayed = decisions.iter().filter(|decision| !decision.delay.is_zero()).count();
    let aborted = decisions.iter().filter(|decision| decision.is_aborted).count();
    println!(
        "of {} calls of testers, {delayed} are delayed and {aborted} aborted",
        decisions.len()
    );

    router.set_routes([Route::to(Version::Stable)]);
    assert!(customers_of_the_canary(&router).is_empty());
    println!("after the rollback, the canary has no customers");
    Ok(())
}

fn customers_of_the_canary(router: &Router<Version>) -> BTreeSet<u32> {
    let has_canary = |customer: &u32| {
        let decision = router.decide(&[("x-client", customer.to_string())], |_| true);
        decision.is_some_and(|decision| decision.target == Version::Canary)
    };
    (0..CUSTOMERS).filter(has_canary).collect()
}

const CUSTOMERS: u32 = 1000;
/// Each process of a real service takes a different seed.
const SEED: u64 = 7;
