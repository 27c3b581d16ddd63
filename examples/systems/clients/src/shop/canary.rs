//! The balancer splits requests between the applications and a canary.
//!
//! The shop's own clients are off, so each count in the metrics belongs to a request of `curl`.

use std::collections::BTreeSet;

use quorate_harness::wait;
use serde_json::json;

use super::Setup;
use super::console::{Canary, Console, PATIENCE_SECONDS};
use crate::http;
use crate::report::{Report, ensure, ensure_equal};

pub(super) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let console = &Console::start(setup, &["--rate", "0"])?;
    start(console, Canary { percent: 10, ..Canary::default() })?;
    report.case("a healthy canary of 10 % serves about 10 % of the requests", split(console));
    report.case("`x-canary: always` leads to the canary", route_by_header(console));

    start(console, Canary { percent: 50, is_sticky: true, ..Canary::default() })?;
    report.case("a sticky route keeps each client on its side", stick(console));

    start(console, Canary { percent: 10, is_failing: true, ..Canary::default() })?;
    let Ejection { reached, sent } = send_until_ejection(console)?;
    let name = format!("a failing canary of 10 % gets {reached} of {sent} requests until ejection");
    report.case(&name, ensure_tenth(reached, sent));
    report.case("the ejected canary gets no request", stay_ejected(console));
    report.case("clients have seen no error", ensure_equal(count(console, "balancer", FAILED)?, 0));
    Ok(())
}

/// Replaces any earlier canary, and waits until the balancer sends requests to the new one.
fn start(console: &Console, canary: Canary) -> Result<(), String> {
    console.set_canary(Canary::default())?;
    wait::until(PATIENCE_SECONDS, || {
        ensure_equal(&console.process("canary")?["condition"], &json!("absent"))?;
        ensure(!is_canary_up(console)?, "the balancer still has the canary")
    })?;
    console.set_canary(canary)?;
    wait::until(PATIENCE_SECONDS, || {
        ensure_equal(&console.process("canary")?["condition"], &json!("up"))?;
        ensure(is_canary_up(console)?, "the balancer does not use the canary")
    })
}

fn is_canary_up(console: &Console) -> Result<bool, String> {
    let balancer = console.process("balancer")?;
    let mut upstreams = http::elements(&balancer["status"]["upstreams"]).iter();
    Ok(upstreams.any(|upstream| upstream["name"] == "canary-sidecar" && upstream["is_up"] == true))
}

fn split(console: &Console) -> Result<(), String> {
    let before = count(console, "canary", REQUESTS)?;
    let served = served_by_canary(console, 500, &[])?;
    ensure_equal(count(console, "canary", REQUESTS)? - before, served)?;
    ensure_tenth(served, 500)
}

fn route_by_header(console: &Console) -> Result<(), String> {
    ensure_equal(served_by_canary(console, 50, &["--header", "x-canary: always"])?, 50)
}

fn stick(console: &Console) -> Result<(), String> {
    let mut counts = BTreeSet::new();
    // All of these clients are on one side in one of 500 million runs.
    for client in 0..30 {
        counts.insert(served_by_canary(
            console,
            10,
            &["--header", &format!("x-client: {client}")],
        )?);
    }
    ensure_equal(counts, BTreeSet::from([0, 10]))
}

/// The requests up to the end of the batch that has caused the ejection.
struct Ejection {
    reached: u64,
    sent: u64,
}

fn send_until_ejection(console: &Console) -> Result<Ejection, String> {
    let step = usize::try_from(BATCH).expect("a batch is small");
    for sent in (BATCH..=UNTIL_EJECTION_MAX).step_by(step) {
        ensure_equal(served_by_canary(console, BATCH, &[])?, 0)?;
        if count(console, "balancer", EJECTED)? > 0 {
            let reached = count(console, "canary", REQUESTS)?;
            ensure_equal(count(console, "canary", FAILED)?, reached)?;
            return Ok(Ejection { reached, sent });
        }
    }
    Err(format!("the canary is not ejected after {UNTIL_EJECTION_MAX} requests"))
}

fn stay_ejected(console: &Console) -> Result<(), String> {
    let before = count(console, "canary", REQUESTS)?;
    ensure_equal(served_by_canary(console, 200, &[])?, 0)?;
    ensure_equal(count(console, "canary", REQUESTS)?, before)
}

/// Targets take turns, so a share is exact except for a few requests.
fn ensure_tenth(part: u64, whole: u64) -> Result<(), String> {
    let is_close = part > 0 && (10 * part).abs_diff(whole) <= 20 + whole / 20;
    ensure(is_close, &format!("{part} of {whole} requests are not about 10 %"))
}

/// Loads product pages, all of which must succeed, and counts those that the canary has made.
fn served_by_canary(console: &Console, pages: u64, options: &[&str]) -> Result<u64, String> {
    let urls = format!("{}/products/[1-{pages}]", console.shop);
    let responses = console.curl.send_all(&urls, options)?;
    ensure_equal(responses.len() as u64, pages)?;
    let mut served = 0;
    for response in responses {
        if response.json(200)?["served_by"] == "canary" {
            served += 1;
        }
    }
    Ok(served)
}

/// Returns the sum of the series of `process` that begin with `prefix`. One must exist.
fn count(console: &Console, process: &str, prefix: &str) -> Result<u64, String> {
    let target = console.targets()?.into_iter().find(|target| target.process == process);
    let target = target.ok_or_else(|| format!("{process} is no target"))?;
    let metrics = console.curl.send(&target.metrics_url, &[])?.body;
    let mut sum = None;
    for line in metrics.lines().filter(|line| line.starts_with(prefix)) {
        let value = line.rsplit_once(' ').and_then(|(_, value)| value.parse::<u64>().ok());
        *sum.get_or_insert(0) += value.ok_or_else(|| format!("{line} has no whole number"))?;
    }
    sum.ok_or_else(|| format!("{process} has no series {prefix}"))
}

const REQUESTS: &str = "shop_requests_total{";
const FAILED: &str = "shop_requests_total{outcome=\"failed\"}";
const EJECTED: &str = "shop_upstream_is_ejected{upstream=\"canary-sidecar\"}";

/// The number of requests between two looks at the metrics.
const BATCH: u64 = 10;
const UNTIL_EJECTION_MAX: u64 = 2_000;
