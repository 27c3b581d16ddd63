//! The events and spans of the feature `tracing`.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::{NodeId, StateMachine};
use quorate_transport::TraceContext;
use serde::{Deserialize, Serialize};
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::fmt::format::FmtSpan;

use crate::site::{Site, Words, start, stop_all, sum, transfer, with_majority, write};

/// Everything that the tasks of this thread log. Each test has a runtime of one thread.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    pub(crate) fn begin() -> (Self, (DefaultGuard, tracing::Dispatch)) {
        // With a single subscriber, `tracing` lets other threads decide that an event is off.
        let second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
        let log = Self::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(tracing::Level::TRACE)
            .with_span_events(FmtSpan::CLOSE)
            .with_writer(move || writer.clone())
            .finish();
        (log, (tracing::subscriber::set_default(subscriber), second))
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock().expect("no holder panics")).into_owned()
    }

    /// Waits for a line that has all `parts`.
    pub(crate) async fn expect(&self, parts: &[&str]) {
        for _ in 0..1000 {
            if self.text().lines().any(|line| parts.iter().all(|part| line.contains(part))) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("no line has {parts:?}:\n{}", self.text());
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("no holder panics").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn changes_of_roles_members_and_problems_are_logged() {
    let (log, _guard) = Log::begin();
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    transfer(&nodes[0], 1).await;
    log.expect(&["node started", "node=1"]).await;
    log.expect(&["role changed", "node=1", "role=leader"]).await;
    log.expect(&["leader changed", "node=2", "leader=1"]).await;

    nodes[2].stop().await;
    log.expect(&["node stopped", "node=3"]).await;
    log.expect(&["WARN", "problem found", "node=1", "n3 "]).await;
    with_majority(|| nodes[0].remove(NodeId(3))).await;
    log.expect(&["members changed", "node=2", "voters=n1,n2 index"]).await;
    log.expect(&["problem ended", "node=1", "n3 "]).await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_start_without_data_is_logged_with_its_path_and_the_status_keeps_its_time() {
    let (log, _guard) = Log::begin();
    let site = Site::new();
    let mut times = Vec::new();
    for _ in 0..2 {
        let node = start::<Words>(site.config_among(1, &[1])).await;
        write(&node, "tea").await;
        times.push(node.status().await.expect("it runs").created_at.expect("it began empty"));
        node.stop().await;
    }

    assert_eq!(times[0], times[1]);
    log.expect(&["WARN", "started without data", &site.path(1).display().to_string()]).await;
    assert_eq!(log.text().matches("started without data").count(), 1);
}

#[tokio::test]
async fn a_call_continues_the_trace_of_its_client_and_no_line_has_a_command() {
    let (log, _guard) = Log::begin();
    let site = Site::new();
    let node = site.serve(site.config_among(1, &[1])).await;
    let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let trace = TraceContext::from_headers([("traceparent", parent)].into_iter());
    let client = site.client::<Words>(&[1]).in_trace(trace.expect("the header is valid"));
    client.write("secret".to_owned()).await.expect("there is a leader");
    write(&node, "secret").await;
    let ids = ["trace_id=4bf92f3577b34da6a3ce929d0e0e4736", "parent_span_id=00f067aa0ba902b7"];
    log.expect(&["call{", r#"operation="write""#, ids[0], ids[1]]).await;
    log.expect(&["request{", r#"kind="write""#]).await;

    sum!(Other, Vec<String>, |_| 0);
    let other = site.client::<Other>(&[1]);
    other.write(vec!["secret".to_owned()]).await.expect_err("the node has another command");
    log.expect(&["WARN", "call refused", "a command cannot be read", "peer=127.0.0.1"]).await;
    node.stop().await;
    assert!(!log.text().contains("secret"), "{}", log.text());
}

#[tokio::test]
async fn the_end_of_a_node_is_logged_without_the_message_of_its_panic() {
    sum!(Panics, String, |word| panic!("cannot apply {word}"));
    let (log, _guard) = Log::begin();
    let site = Site::new();
    let node = start::<Panics>(site.config_among(1, &[1])).await;
    node.write("secret".to_owned()).await.expect_err("`apply` panics");
    log.expect(&["ERROR", "node failed", "has panicked"]).await;
    assert!(!log.text().contains("secret"), "{}", log.text());
}
