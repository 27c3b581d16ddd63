//! The goodput of the whole shop before and after the zone of the primary is killed.

use std::fmt::Write as _;
use std::io;

use super::console::{Console, Sample};
use crate::report::{Results, Row, median};

/// Finds the highest load, and kills zones of a new shop at half of that load.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let size = if is_quick { QUICK } else { FULL };
    let program = super::program()?;
    let highest_rate = find_highest_rate(&Console::start(&program)?, &size)?;

    // The first shop has a backlog from its overload.
    let console = Console::start(&program)?;
    console.set_rate(highest_rate / 2)?;
    let mut outages = Vec::new();
    for _ in 0..size.rounds {
        console.heal()?;
        outages.push(Outage::measure(&console, &size)?);
    }
    let rows = vec![row(&outages, highest_rate)];
    Ok(Results { rows, text: table(&outages), failure: None })
}

/// Raises the rate in steps, and returns the last one that the shop sustains.
fn find_highest_rate(console: &Console, size: &Size) -> io::Result<u32> {
    let mut highest = None;
    let mut rate = FIRST_RATE;
    // A single stall must not end the search: a lower load would make the outage easier.
    while rate <= RATE_MAX && (sustains(console, rate, size)? || sustains(console, rate, size)?) {
        highest = Some(rate);
        rate += rate * size.step_percent / 100;
    }
    highest.ok_or_else(|| io::Error::other(format!("the shop fails at {rate} requests a second")))
}

fn sustains(console: &Console, rate: u32, size: &Size) -> io::Result<bool> {
    console.set_rate(rate)?;
    let first = console.next_second()? + 1;
    let samples = console.samples(first..=first + size.steady_seconds - 1)?;
    let offered = mean(&samples, |sample| sample.offered);
    let good = mean(&samples, |sample| sample.good);
    eprintln!("shop: at a rate of {rate}, {offered:.0} requests are offered and {good:.0} good");
    // The clients share the processors with the shop, and can fall behind the rate.
    Ok(good >= 0.99 * offered && offered >= 0.95 * f64::from(rate))
}

/// One round.
struct Outage {
    zone: String,
    goodput_before: f64,
    /// The sample with index `n` begins `n` seconds after the kill.
    after: Vec<Sample>,
}

impl Outage {
    fn measure(console: &Console, size: &Size) -> io::Result<Self> {
        let first = console.next_second()? + size.settle_seconds;
        let last = first + size.steady_seconds - 1;
        let before = console.samples(first..=last)?;
        // Second `last + 1` has just begun.
        let zone = console.primary_zone()?;
        console.kill_zone(&zone)?;
        let after = console.samples(last + 1..=last + 1 + JUDGED_SECOND as u64)?;

        let goodput_before = mean(&before, |sample| sample.good);
        // A poor baseline would raise the ratio.
        if goodput_before < 0.98 * mean(&before, |sample| sample.offered) {
            return Err(io::Error::other(format!("requests fail before the kill: {before:?}")));
        }
        Ok(Self { zone, goodput_before, after })
    }

    fn percent(&self, sample: &Sample) -> f64 {
        100.0 * f64::from(sample.good) / self.goodput_before
    }

    fn judged(&self) -> &Sample {
        &self.after[JUDGED_SECOND]
    }
}

/// Values are costs, so the row has the inverse of the goodput.
fn row(outages: &[Outage], highest_rate: u32) -> Row {
    let median_of = |figure: fn(&Outage) -> f64| median(outages.iter().map(figure).collect());
    let before = median_of(|outage| outage.goodput_before);
    let after = median_of(|outage| outage.judged().good.into());
    let degraded = median_of(|outage| outage.judged().degraded.into());
    let mut row = Row {
        family: "shop",
        row: format!("**good request, {JUDGED_SECOND} s after a zone is killed**"),
        peer: "before the kill",
        version: "",
        unit: "us",
        ours: 1e6 / after,
        peer_value: 1e6 / before,
        spread: None,
        target: Some(AIM),
        note: format!(
            "{after:.0} and {before:.0} good requests a second; {degraded:.0} of the former are \
             degraded; the highest load is {highest_rate} a second"
        ),
    };
    row.note_floor(FLOOR);
    row
}

/// Returns the course of each round, which the median hides.
fn table(outages: &[Outage]) -> String {
    let mut out = String::from("\n| killed zone | goodput before |");
    for second in 0..=JUDGED_SECOND {
        _ = write!(out, " after {second} s |");
    }
    _ = writeln!(out, "\n|---|---:|{}", "---:|".repeat(JUDGED_SECOND + 1));
    for outage in outages {
        _ = write!(out, "| {} | {:.0} |", outage.zone, outage.goodput_before);
        for sample in &outage.after {
            _ = write!(out, " {:.0} % |", outage.percent(sample));
        }
        out.push('\n');
    }
    out
}

fn mean(samples: &[Sample], count: fn(&Sample) -> u32) -> f64 {
    f64::from(samples.iter().map(count).sum::<u32>()) / samples.len() as f64
}

struct Size {
    /// The growth of the rate from one step to the next.
    step_percent: u32,
    /// The length of a step, and of the baseline before a kill.
    steady_seconds: u64,
    /// The time in which restarted processes catch up, and caches fill.
    settle_seconds: u64,
    rounds: usize,
}

const FULL: Size = Size { step_percent: 15, steady_seconds: 4, settle_seconds: 8, rounds: 5 };
const QUICK: Size = Size { step_percent: 100, steady_seconds: 2, settle_seconds: 2, rounds: 2 };

/// In requests a second. The shop accepts no rate above the maximum.
const FIRST_RATE: u32 = 100;
const RATE_MAX: u32 = 20_000;

const JUDGED_SECOND: usize = 5;

/// The smallest acceptable ratio, and the ratio in the column `target`.
const FLOOR: f64 = 0.8;
const AIM: f64 = 0.98;
