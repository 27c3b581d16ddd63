//! Spans pass through Jaeger's collector and ingester, which use the Go client sarama.
//!
//! ```text
//! Zipkin JSON --> collector --> topic `spans` --> ingester --> topic `stored` --> kcat
//!                               (Protobuf)                     (JSON)
//! ```
//!
//! The storage of the ingester is a second topic, so that each span can be compared.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpStream};
use std::ops::Range;
use std::path::Path;
use std::process::Command;

use quorate_harness::{free_port, wait};
use serde_json::{Value, json};

use super::client::Client;
use super::cluster::{Cluster, RECOVERY_SECONDS};
use super::messages;
use crate::http;
use crate::process::{self, COMMAND_SECONDS, Process};
use crate::report::{Report, ensure, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    let packages = ["jaeger-collector=1.31.0", "jaeger-ingester=1.31.0"];
    let bin = cluster.programs.context.installer.conda("jaeger", &packages)?;
    cluster.create("spans", PARTITIONS, "")?;
    cluster.create("stored", 1, "")?;
    // Without committed offsets, the ingester would skip the spans that arrive before it joins.
    let rewound = Client::Confluent.ask(cluster, &format!("rewind ingester spans {PARTITIONS}"))?;
    ensure_equal(rewound, json!(0))?;
    let port = free_port();
    let _collector = start_collector(cluster, &bin, port)?;

    let mut ingester = start_ingester(cluster, &bin)?;
    send_spans(port, 0..SPANS)?;
    let result = wait_for_spans(cluster, &mut ingester, SPANS);
    report.case(&format!("{SPANS} spans pass from the collector to the ingester"), result);
    report.case("the ingester commits its offsets", wait_for_commits(cluster));

    drop(ingester);
    send_spans(port, SPANS..2 * SPANS)?;
    let result = wait_for_spans(cluster, &mut start_ingester(cluster, &bin)?, 2 * SPANS);
    report.case("after kill -9, a new ingester continues at these offsets", result);
    Ok(())
}

fn start_collector(cluster: &Cluster<'_>, bin: &Path, port: u16) -> Result<Process, String> {
    let mut command = command(cluster, &bin.join("jaeger-collector"), "spans")?;
    command.arg(on_loopback("collector.grpc-server", free_port()));
    command.arg(on_loopback("collector.http-server", free_port()));
    command.arg(on_loopback("collector.zipkin", port));
    let mut collector = Process::start("collector", &mut command)?;
    wait::until(COMMAND_SECONDS, || {
        collector.ensure_running()?;
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).map_err(|error| error.to_string())
    })?;
    Ok(collector)
}

fn start_ingester(cluster: &Cluster<'_>, bin: &Path) -> Result<Process, String> {
    let mut command = command(cluster, &bin.join("jaeger-ingester"), "stored")?;
    command.args(["--kafka.consumer.brokers", &cluster.bootstrap()]);
    command.args(["--kafka.consumer.topic=spans", "--kafka.consumer.group-id=ingester"]);
    command.args(["--kafka.consumer.protocol-version", PROTOCOL_VERSION]);
    Process::start("ingester", command.arg("--kafka.producer.encoding=json"))
}

/// Returns the command for a program that writes spans to `topic`.
fn command(cluster: &Cluster<'_>, program: &Path, topic: &str) -> Result<Command, String> {
    let mut command = process::isolated(program, cluster.directory);
    command.env("SPAN_STORAGE_TYPE", "kafka");
    command.args(["--kafka.producer.brokers", &cluster.bootstrap()]);
    command.args(["--kafka.producer.topic", topic]);
    command.args(["--kafka.producer.protocol-version", PROTOCOL_VERSION]);
    command.arg(on_loopback("admin.http", free_port()));
    Ok(command)
}

/// Returns the flag for a port. By default, Jaeger listens on all interfaces.
fn on_loopback(server: &str, port: u16) -> String {
    format!("--{server}.host-port=127.0.0.1:{port}")
}

fn send_spans(port: u16, numbers: Range<u64>) -> Result<(), String> {
    let span = |number: u64| {
        let id = format!("{:016x}", number + 1);
        json!({
            "traceId": id,
            "id": id,
            "name": operation(number),
            "timestamp": 1_700_000_000_000_000_u64,
            "duration": 1000,
            "localEndpoint": { "serviceName": "shop" },
        })
    };
    let spans: Value = numbers.map(span).collect();
    ensure_equal(http::status(port, "POST /api/v2/spans", &spans.to_string())?, 202)
}

/// Waits until each of the first `count` spans is stored once.
fn wait_for_spans(cluster: &Cluster<'_>, ingester: &mut Process, count: u64) -> Result<(), String> {
    let expected: BTreeSet<_> = (0..count).map(operation).collect();
    wait::until(RECOVERY_SECONDS, || {
        ingester.ensure_running()?;
        let stored = messages::read_all(cluster, "stored")?;
        ensure_equal(stored.len(), expected.len())?;
        let found: BTreeSet<_> = stored.iter().filter_map(|it| operation_in(&it.text)).collect();
        ensure(found == expected, "the stored spans have other operations")
    })
}

fn wait_for_commits(cluster: &Cluster<'_>) -> Result<(), String> {
    wait::until(COMMAND_SECONDS, || {
        ensure_equal(Client::Confluent.ask(cluster, "committed ingester")?, json!(SPANS))
    })
}

fn operation(number: u64) -> String {
    format!("checkout-{number}")
}

fn operation_in(message: &str) -> Option<String> {
    let (_trace_id, span) = message.split_once(':')?;
    Some(serde_json::from_str::<Value>(span).ok()?["operationName"].as_str()?.to_owned())
}

/// sarama does not ask the broker for its versions.
const PROTOCOL_VERSION: &str = "2.0.0";

const PARTITIONS: u64 = 3;

/// Fits the queue of the collector, which drops further spans.
const SPANS: u64 = 1000;
