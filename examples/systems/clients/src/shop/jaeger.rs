//! Jaeger collects the spans of all processes in Zipkin's format, and joins them to traces.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorate_harness::{free_port, wait};
use serde_json::{Value, json};

use super::Setup;
use super::console::{Console, PATIENCE_SECONDS, text};
use crate::process::{self, COMMAND_SECONDS, Process};
use crate::report::{Report, ensure, ensure_equal};
use crate::{files, http};

pub(super) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let bin = setup.context.installer.conda("jaeger-all-in-one", &["jaeger-all-in-one=1.31.0"])?;
    let zipkin_port = free_port();
    let jaeger = Jaeger::start(&bin, setup.directory, zipkin_port)?;
    let collector = format!("http://127.0.0.1:{zipkin_port}/api/v2/spans");
    let console = &Console::start(setup, &["--rate", "50", "--zipkin", &collector])?;

    let trace_id = ship_order(console, "traced")?;
    let trace = jaeger.wait_for_order(&trace_id)?;
    let processes = trace.processes();
    let name = format!(
        "an order is one tree of {} spans in {} processes, from the balancer through the queue",
        trace.spans.len(),
        processes.len()
    );
    report.case(&name, ensure(processes.len() >= 4, &format!("only {processes:?}")));
    let result = find_in_logs(console, &trace, &trace_id);
    report.case("the JSON logs on the way of the order have its trace id", result);
    report.case("a caller's `traceparent` is continued", continue_trace(console, &jaeger));

    drop(jaeger);
    report.case("orders are shipped while Jaeger is down", keep_shipping(console));

    let jaeger = Jaeger::start(&bin, setup.directory, zipkin_port)?;
    let result = ship_order(console, "traced-again").and_then(|id| jaeger.wait_for_order(&id));
    report.case("a restarted Jaeger gets whole traces again", result.map(drop));
    Ok(())
}

/// Keeps its spans in memory.
struct Jaeger {
    query_port: u16,
    _process: Process,
}

impl Jaeger {
    fn start(bin: &Path, directory: &Path, zipkin_port: u16) -> Result<Self, String> {
        let query_port = free_port();
        let mut command = process::isolated(bin.join("jaeger-all-in-one"), directory);
        command.arg(format!("--collector.zipkin.host-port=127.0.0.1:{zipkin_port}"));
        command.arg(format!("--query.http-server.host-port=127.0.0.1:{query_port}"));
        for flag in OTHER_PORTS {
            command.arg(format!("--{flag}=127.0.0.1:{}", free_port()));
        }
        // Otherwise Jaeger sends traces of its own queries to the default port of an agent.
        command.env("JAEGER_DISABLED", "true");
        let mut process = Process::start("jaeger", &mut command)?;
        wait::until(COMMAND_SECONDS, || {
            process.ensure_running()?;
            ensure_equal(http::status(zipkin_port, "POST /api/v2/spans", "[]")?, 202)?;
            ensure_equal(http::status(query_port, "GET /api/services", "")?, 200)
        })?;
        Ok(Self { query_port, _process: process })
    }

    /// Waits until the trace of a shipped order is complete. Each process sends its own batches.
    fn wait_for_order(&self, id: &str) -> Result<Trace, String> {
        wait::until(PATIENCE_SECONDS, || {
            let trace = self.trace(id)?;
            trace.ensure_tree()?;
            for step in SAGA_STEPS {
                let way = trace.way_to(step)?;
                let tiers: Vec<_> = way.iter().map(|process| tier(process)).collect();
                ensure_equal(&tiers[..], WAY)?;
                trace.ensure_queued(step)?;
                trace.ensure_stored(step)?;
            }
            Ok(trace)
        })
    }

    fn trace(&self, id: &str) -> Result<Trace, String> {
        let response = http::request(self.query_port, &format!("GET /api/traces/{id}"), "", 1)?;
        ensure(response.status == 200, &format!("trace {id}: {}", response.messages[0]))?;
        Trace::parse(&response.messages[0]["data"][0])
    }
}

struct Trace {
    /// By their ids.
    spans: BTreeMap<String, Span>,
}

#[derive(Debug)]
struct Span {
    operation: String,
    process: String,
    parent: Option<String>,
}

impl Trace {
    fn parse(trace: &Value) -> Result<Self, String> {
        let mut spans = BTreeMap::new();
        for span in http::elements(&trace["spans"]) {
            let process = &trace["processes"][text(&span["processID"])?];
            let parsed = Span {
                operation: text(&span["operationName"])?.to_owned(),
                process: text(&process["serviceName"])?.to_owned(),
                parent: span["references"][0]["spanID"].as_str().map(str::to_owned),
            };
            spans.insert(text(&span["spanID"])?.to_owned(), parsed);
        }
        Ok(Self { spans })
    }

    /// Fails unless every span descends from the same root.
    fn ensure_tree(&self) -> Result<(), String> {
        for span in self.spans.values() {
            self.ancestry(span)?;
        }
        let roots: Vec<_> = self.spans.values().filter(|span| span.parent.is_none()).collect();
        ensure(roots.len() == 1, &format!("the roots are {roots:?}"))
    }

    /// Returns the processes from the root to a span of `operation`.
    fn way_to(&self, operation: &str) -> Result<Vec<&str>, String> {
        let ancestry = self.ancestry(self.find(operation)?)?;
        let mut way: Vec<_> = ancestry.iter().map(|span| span.process.as_str()).collect();
        way.dedup();
        Ok(way)
    }

    /// Fails unless `operation` descends from the two ends of the queue, which has no span itself.
    fn ensure_queued(&self, operation: &str) -> Result<(), String> {
        let ancestry = self.ancestry(self.find(operation)?)?;
        let names: Vec<_> = ancestry.iter().map(|span| span.operation.as_str()).collect();
        let is_queued = names.windows(2).any(|pair| pair == ["send order", "process order"]);
        ensure(is_queued, &format!("the queue is not among {names:?}"))
    }

    /// Fails unless a span of a database descends from `operation`.
    fn ensure_stored(&self, operation: &str) -> Result<(), String> {
        for span in self.spans.values().filter(|span| tier(&span.process) == "database") {
            if self.ancestry(span)?.iter().any(|ancestor| ancestor.operation == operation) {
                return Ok(());
            }
        }
        Err(format!("`{operation}` has not reached a database"))
    }

    fn find(&self, operation: &str) -> Result<&Span, String> {
        let span = self.spans.values().find(|span| span.operation == operation);
        span.ok_or_else(|| format!("no span is `{operation}`: {:?}", self.spans))
    }

    /// Returns the spans from a root to `span`.
    fn ancestry<'a>(&'a self, span: &'a Span) -> Result<Vec<&'a Span>, String> {
        let mut ancestry = vec![span];
        while let Some(id) = &ancestry[0].parent {
            ensure(ancestry.len() < self.spans.len(), &format!("{span:?} has no root"))?;
            let parent = self.spans.get(id);
            ancestry.insert(0, parent.ok_or_else(|| format!("{:?} is an orphan", ancestry[0]))?);
        }
        Ok(ancestry)
    }

    fn processes(&self) -> BTreeSet<&str> {
        self.spans.values().map(|span| span.process.as_str()).collect()
    }
}

/// Places an order, waits until it is shipped, and returns its trace id.
fn ship_order(console: &Console, key: &str) -> Result<String, String> {
    let order = json!({ "customer": 1, "product": 7, "quantity": 1 });
    let placed = console.curl.order(&console.shop, key, &order)?;
    let url = format!("{}/orders/{}", console.shop, placed.json(202)?["number"]);
    wait::until(PATIENCE_SECONDS, || {
        ensure_equal(&console.curl.send(&url, &[])?.json(200)?["state"], &json!("shipped"))
    })?;
    Ok(placed.header("trace-id")?.to_owned())
}

fn find_in_logs(console: &Console, trace: &Trace, id: &str) -> Result<(), String> {
    for process in trace.way_to(SAGA_STEPS[0])? {
        let log = files::read(&console.logs.join(format!("{process}.log")))?;
        // The process may be writing the last line.
        let complete = log.rsplit_once('\n').map_or("", |(complete, _)| complete);
        let mut has_id = false;
        for line in complete.lines() {
            let entry: Value = serde_json::from_str(line).map_err(|it| format!("{line}: {it}"))?;
            has_id |= entry["span"]["trace_id"] == id;
        }
        ensure(has_id, &format!("the log of {process} lacks the trace id {id}"))?;
    }
    Ok(())
}

fn continue_trace(console: &Console, jaeger: &Jaeger) -> Result<(), String> {
    let id = "5ca1ab1e5ca1ab1e5ca1ab1e5ca1ab1e";
    let caller = "ca11ab1eca11ab1e";
    let header = format!("traceparent: 00-{id}-{caller}-01");
    let page = console.curl.send(&format!("{}/products/7", console.shop), &["-H", &header])?;
    ensure_equal(page.header("trace-id")?, id)?;
    wait::until(PATIENCE_SECONDS, || {
        let mut trace = jaeger.trace(id)?;
        let root = Span { operation: String::new(), process: "curl".to_owned(), parent: None };
        trace.spans.insert(caller.to_owned(), root);
        trace.ensure_tree()?;
        let tiers: BTreeSet<_> = trace.processes().into_iter().map(tier).collect();
        let is_whole = tiers.contains("cache") && tiers.contains("recommender");
        ensure(is_whole, &format!("the trace has only {tiers:?}"))
    })
}

/// Lasts for several batches of spans.
fn keep_shipping(console: &Console) -> Result<(), String> {
    let mut orders = 0;
    wait::throughout(5, || {
        orders += 1;
        ship_order(console, &format!("untraced-{orders}")).map(drop)
    })?;
    let state = console.state()?;
    let ended = http::elements(&state["processes"]).iter().find(|it| it["condition"] == "failed");
    ensure_equal(ended, None)
}

/// Returns `app` for `app-a`.
fn tier(process: &str) -> &str {
    process.rsplit_once('-').map_or(process, |(tier, _zone)| tier)
}

/// The tiers through which an order reaches the steps of its saga.
const WAY: &[&str] = &["balancer", "app-sidecar", "app", "worker"];
const SAGA_STEPS: [&str; 4] = ["reserve", "charge", "ship", "settle"];

/// Jaeger always opens these ports, by default on all interfaces.
const OTHER_PORTS: [&str; 8] = [
    "admin.http.host-port",
    "collector.grpc-server.host-port",
    "collector.http-server.host-port",
    "http-server.host-port",
    "processor.jaeger-binary.server-host-port",
    "processor.jaeger-compact.server-host-port",
    "processor.zipkin-compact.server-host-port",
    "query.grpc-server.host-port",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_has_one_root_no_orphan_and_no_cycle() {
        // Each character is the parent of the span whose id is its position.
        for (parents, is_tree) in
            [("-001", true), ("--", false), ("-9", false), ("-21", false), ("", false)]
        {
            let mut spans = BTreeMap::new();
            for (id, parent) in parents.chars().enumerate() {
                let parent = (parent != '-').then(|| parent.to_string());
                let span = Span { operation: String::new(), process: String::new(), parent };
                spans.insert(id.to_string(), span);
            }
            assert_eq!(Trace { spans }.ensure_tree().is_ok(), is_tree, "{parents}");
        }
    }
}
