//! Tests the simulator with a small protocol: a correct version passes with every seed, and each
//! mistake is detected.

use quorate_sim::{Caught, Mistake, Records};

pub(crate) mod copies;
mod laws;
mod on_disk;
mod stories;

use copies::{Bug, Copies, suite};

type Memory = Records<Copies>;

/// The number of seeds in a normal test run. `cargo xtask sim` runs more.
const SEEDS: u64 = 5;

#[test]
fn a_correct_protocol_keeps_its_laws() {
    suite::<Memory>("a_correct_protocol_keeps_its_laws", Bug::None)
        .seeds(0..5 * SEEDS)
        .must_see(["loss", "repeat", "crash", "power cut", "pause", "partition"])
        .run();
}

#[test]
fn a_correct_protocol_keeps_its_laws_on_a_disk() {
    suite::<on_disk::Journal>("a_correct_protocol_keeps_its_laws_on_a_disk", Bug::None)
        .seeds(0..3 * SEEDS)
        .run();
}

#[test]
fn every_mistake_of_a_driver_is_detected() {
    for mistake in [
        Mistake::Hasty,
        Mistake::ForgetsDeadlines,
        Mistake::ReordersDeliveries,
        Mistake::DropsFetches,
    ] {
        let caught = suite::<Memory>("mistake", Bug::None).mistake(mistake).count_caught(0..SEEDS);
        expect(&format!("{mistake:?}"), &caught);
    }
}

#[test]
fn every_mistake_of_a_core_is_detected() {
    for bug in [Bug::AcksBeforeDurable, Bug::AcksBeforePersist, Bug::Idles] {
        let caught = suite::<Memory>("bug", bug).count_caught(0..SEEDS);
        expect(&format!("{bug:?}"), &caught);
    }
}

#[test]
fn the_simulator_keeps_its_promises() {
    crate::kept::expect(laws::LAWS);
}

#[expect(clippy::print_stdout, reason = "the number of seeds is the result")]
fn expect(name: &str, caught: &Caught) {
    println!("{name}: {caught}");
    assert!(caught.runs <= caught.count * 100, "{name} is hardly ever caught: {caught}");
}
