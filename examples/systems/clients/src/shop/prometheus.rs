//! Prometheus discovers and scrapes all processes, and `promtool` checks their metrics.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;

use quorate_harness::{free_port, wait};
use serde_json::{Value, json};

use super::Setup;
use super::console::{Canary, Console, PATIENCE_SECONDS, text};
use super::curl::Curl;
use crate::process::{self, COMMAND_SECONDS, Process};
use crate::report::{Report, ensure, ensure_contains, ensure_equal};
use crate::{files, http};

pub(super) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let bin = setup.context.installer.debian("prometheus", "bookworm", &["prometheus"])?;
    let console = &Console::start(setup, &["--rate", "100"])?;
    console.set_canary(Canary { percent: 20, ..Canary::default() })?;
    let prometheus = &Prometheus::start(&bin, setup.directory, console)?;

    report.case("every process is discovered, and up", wait_for_all(prometheus, console));
    for Expectation { tier, meaning, query, range } in EXPECTATIONS {
        let query = query.replace("TIER", &format!("tier='{tier}'"));
        report.case(&format!("{tier}: {meaning}"), prometheus.wait_for(&query, range));
    }
    let result = lint(&bin, setup.directory, console);
    report.case("promtool accepts the metrics of every process", result);
    report.case("a killed process is down until it is healed", kill(prometheus, console));
    Ok(())
}

struct Prometheus {
    query_url: String,
    curl: Curl,
    _process: Process,
}

impl Prometheus {
    fn start(bin: &Path, directory: &Path, console: &Console) -> Result<Self, String> {
        let discovery = format!("{}/api/targets", console.page);
        // JSON is valid YAML.
        let configuration = json!({
            "global": { "scrape_interval": "2s" },
            "scrape_configs": [{
                "job_name": "shop",
                "http_sd_configs": [{ "url": discovery, "refresh_interval": "1s" }],
            }],
        });
        files::write(&directory.join("prometheus.yml"), &configuration.to_string())?;
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = process::isolated(bin.join("prometheus"), directory);
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=series"]);
        let mut process = Process::start("prometheus", command.args([LISTEN_FLAG, &address]))?;
        wait::until(COMMAND_SECONDS, || {
            process.ensure_running()?;
            console.curl.send(&format!("http://{address}/-/ready"), &[])?.ensure_status(200)
        })?;
        let query_url = format!("http://{address}/api/v1/query");
        Ok(Self { query_url, curl: Curl::new(directory), _process: process })
    }

    /// Waits until `query` has one series, with a value in `range`.
    fn wait_for(&self, query: &str, range: &RangeInclusive<f64>) -> Result<(), String> {
        wait::until(PATIENCE_SECONDS, || {
            let series = self.query(query)?;
            ensure(series.len() == 1, &format!("{query} has the series {}", json!(series)))?;
            let value = text(&series[0]["value"][1])?;
            let is_inside = value.parse().is_ok_and(|value| range.contains(&value));
            ensure(is_inside, &format!("{query} is {value}, and not in {range:?}"))
        })
    }

    fn query(&self, query: &str) -> Result<Vec<Value>, String> {
        let options = ["--data-urlencode", &format!("query={query}")];
        let answer = self.curl.send(&self.query_url, &options)?.json(200)?;
        Ok(http::elements(&answer["data"]["result"]).to_vec())
    }
}

fn wait_for_all(prometheus: &Prometheus, console: &Console) -> Result<(), String> {
    let state = console.state()?;
    let mut expected = BTreeSet::from(["console"]);
    for process in http::elements(&state["processes"]) {
        expected.insert(text(&process["name"])?);
        let has_case = EXPECTATIONS.iter().any(|it| process["tier"] == it.tier);
        ensure(has_case, &format!("no case has a metric of the tier {}", process["tier"]))?;
    }
    wait::until(PATIENCE_SECONDS, || {
        let series = prometheus.query("up == 1")?;
        let names = series.iter().map(|it| text(&it["metric"]["process"]));
        ensure_equal(&names.collect::<Result<_, _>>()?, &expected)
    })
}

/// `promtool` reads the text format, while Prometheus has asked for `OpenMetrics`.
fn lint(bin: &Path, directory: &Path, console: &Console) -> Result<(), String> {
    for target in console.targets()? {
        let metrics = console.curl.send(&target.metrics_url, &[])?.body;
        // `promtool` also accepts an empty input.
        ensure_contains(&metrics, "\nshop_is_ready ")?;
        let mut command = process::isolated(bin.join("promtool"), directory);
        let promtool = Process::start("promtool", command.args(["check", "metrics"]))?;
        promtool.send(&metrics)?;
        let output = promtool.finish(COMMAND_SECONDS)?;
        output.success().map_err(|why| format!("{}: {why}", target.process))?;
    }
    Ok(())
}

fn kill(prometheus: &Prometheus, console: &Console) -> Result<(), String> {
    for (action, is_up) in [("kill", 0.0), ("heal", 1.0)] {
        console.act(&json!({ "action": action, "target": "app-a" }))?;
        for query in [
            "up{process='app-a'}",
            "shop_upstream_is_up{process='app-sidecar-a', upstream='app-a'}",
        ] {
            prometheus.wait_for(query, &(is_up..=is_up))?;
        }
    }
    Ok(())
}

/// A figure of one tier at 100 requests a second, of which 5 are orders and 20 go to the canary.
struct Expectation {
    tier: &'static str,
    meaning: &'static str,
    /// `TIER` stands for the matcher of the tier.
    query: &'static str,
    range: RangeInclusive<f64>,
}

const REQUEST_RATE: &str = "sum(rate(shop_requests_total{TIER, outcome='ok'}[10s]))";

const EXPECTATIONS: &[Expectation] = &[
    Expectation {
        tier: "balancer",
        meaning: "serves the offered requests",
        query: REQUEST_RATE,
        range: 90.0..=110.0,
    },
    Expectation {
        tier: "balancer",
        meaning: "has a histogram of latencies",
        query: "histogram_quantile(0.5, rate(shop_request_duration_seconds_bucket{TIER}[10s]))",
        range: 0.000_1..=1.0,
    },
    Expectation {
        tier: "app-sidecar",
        meaning: "forwards the share of the applications",
        query: "sum(rate(shop_upstream_requests_total{TIER, upstream=~'app-.'}[10s]))",
        range: 70.0..=90.0,
    },
    Expectation {
        tier: "app",
        meaning: "serves its share",
        query: REQUEST_RATE,
        range: 70.0..=90.0,
    },
    Expectation {
        tier: "canary-sidecar",
        meaning: "forwards the share of the canary",
        query: "rate(shop_upstream_requests_total{TIER, upstream='canary'}[10s])",
        range: 15.0..=25.0,
    },
    Expectation {
        tier: "canary",
        meaning: "serves its share",
        query: REQUEST_RATE,
        range: 15.0..=25.0,
    },
    Expectation {
        tier: "recommender-sidecar",
        meaning: "forwards a call for each product page",
        query: REQUEST_RATE,
        range: 75.0..=100.0,
    },
    Expectation {
        tier: "recommender",
        meaning: "serves a call for each product page",
        query: REQUEST_RATE,
        range: 75.0..=100.0,
    },
    Expectation {
        tier: "cache",
        meaning: "has a hit or a miss for each product page",
        query: "sum(rate(shop_cache_hits_total{TIER}[10s]) + rate(shop_cache_misses_total[10s]))",
        range: 75.0..=105.0,
    },
    Expectation {
        tier: "database",
        meaning: "has one primary",
        query: "sum(shop_is_leader{TIER})",
        range: 1.0..=1.0,
    },
    Expectation {
        tier: "database",
        meaning: "applies the orders at every replica",
        query: "min(rate(shop_orders_total{TIER}[10s]))",
        range: 3.0..=7.0,
    },
    Expectation {
        tier: "queue",
        meaning: "has no backlog",
        query: "max(shop_jobs_ready{TIER} + shop_jobs_dead)",
        range: 0.0..=5.0,
    },
    Expectation {
        tier: "worker",
        meaning: "finishes the orders",
        query: "sum(rate(shop_shipped_total{TIER}[10s]) + rate(shop_cancelled_total[10s]))",
        range: 3.0..=7.0,
    },
    Expectation {
        tier: "config",
        meaning: "has one leader",
        query: "sum(shop_is_leader{TIER})",
        range: 1.0..=1.0,
    },
    Expectation {
        tier: "scheduler",
        meaning: "makes one round a second",
        query: "sum(rate(shop_rounds_total{TIER}[10s]))",
        range: 0.7..=1.3,
    },
];

/// By default, Prometheus listens on all interfaces.
const LISTEN_FLAG: &str = "--web.listen-address";
