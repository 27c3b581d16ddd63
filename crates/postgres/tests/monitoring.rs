//! Metrics, events and spans.

use std::sync::Arc;

use quorate_postgres::Call;
use quorate_postgres::saga::SagaId;
use tempfile::NamedTempFile;
use tracing_subscriber::fmt::format::FmtSpan;

use crate::lab::{Lab, done, guard, has_metric, refused, soon};
use crate::script::{relay, sagas};

#[tokio::test]
async fn metrics_and_events_show_the_work_but_no_payload() {
    let Some(lab) = Lab::new().await else { return };
    // A subscriber for one thread can miss events that other threads have reached first.
    let log = NamedTempFile::new().unwrap();
    tracing_subscriber::fmt()
        .with_ansi(false)
        .with_span_events(FmtSpan::NEW)
        .with_writer(Arc::new(log.reopen().unwrap()))
        .init();
    let database = &lab.database;
    let (sagas, mut steps) = sagas(database, |config| config.undo_attempts = 1).await;
    lab.submit(&sagas, [7]).await;
    steps.next().await.fail("down");
    steps.next().await.answer(done("secret"));
    steps.next().await.answer(refused("secret"));
    steps.next().await.answer(refused("secret"));
    _ = soon(sagas.outcome(SagaId(7))).await.unwrap();
    lab.publish(&["secret"; 3]).await;
    let (_relay, mut batches) = relay(database, |config| config.max_batch = 1).await;
    batches.next().await.fail("no broker");
    batches.accept("1=secret").await;
    let _sending = batches.next().await;
    for request in ["secret", "secret", "another"] {
        _ = guard(database, &Call::new("ada", "secret", request), done("secret")).await;
    }

    let metrics = database.metrics().await;
    for line in METRICS {
        assert!(has_metric(database, line).await, "{line} is not in {metrics}");
    }
    assert!(metrics.ends_with("# EOF\n") && !has_metric(database, "event_delay_seconds 0.0").await);
    for line in metrics.lines().filter_map(|line| line.strip_prefix("# TYPE quorate_postgres_")) {
        let (name, kind) = line.split_once(' ').unwrap();
        let suffix = if kind == "counter" { "_total" } else { "" };
        let manual = include_str!("../../../docs/monitoring.md");
        assert!(manual.contains(&format!("`{name}{suffix}`")), "{name}");
    }
    for rest in
        include_str!("../../../examples/orders/alerts.yml").split("quorate_postgres_").skip(1)
    {
        let name = rest.split([' ', ')', '{']).next().unwrap();
        assert!(metrics.contains(&format!("\nquorate_postgres_{name} ")), "{name}");
    }

    let log = std::fs::read_to_string(log.path()).unwrap();
    for line in EVENTS {
        assert!(log.contains(&format!("quorate_postgres: {line}\n")), "{line} is not in {log}");
    }
    let span = r#"attempt{saga=7 definition="trip" step="flight" is_undo=true attempt=1}"#;
    assert!(log.contains(span), "{log}");
    assert!(!(log + &metrics).contains("secret"));
}

const METRICS: &[&str] = &[
    "open_sagas 1",
    "parked_sagas 1",
    "retrying_sagas 0",
    "unsent_events 2",
    "sent_events_total 1",
    "send_failures_total 1",
    "attempts_total{outcome=\"ok\"} 1",
    "attempts_total{outcome=\"refused\"} 2",
    "attempts_total{outcome=\"unknown\"} 1",
    "attempt_duration_seconds_count 4",
    "calls_total{outcome=\"run\"} 1",
    "calls_total{outcome=\"replayed\"} 1",
    "calls_total{outcome=\"mismatched\"} 1",
    "is_reachable 1",
];

const EVENTS: &[&str] = &[
    "attempt failed saga=7 step=\"flight\" reason=\"down\"",
    "saga parked saga=7 step=\"flight\"",
    "problem found problem=\"relay broker: event 8000000000000001: no broker\"",
    "problem ended problem=\"relay broker: event 8000000000000001: no broker\"",
];
