//! Each library creates, grows, changes and deletes a topic.

use quorate_harness::wait;
use serde_json::json;

use super::client::{Client, IDEMPOTENT, LIBRARIES};
use super::cluster::{Cluster, EARLIEST, RECOVERY_SECONDS};
use super::messages;
use crate::http::elements;
use crate::process::COMMAND_SECONDS;
use crate::report::{Report, ensure, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    for client in LIBRARIES {
        let topic = Topic { cluster, client, name: client.to_string() };
        report.case(&format!("{client} creates a topic, and reads its settings"), topic.create());
        report.case(&format!("{client} adds partitions"), topic.grow());
        report.case(&format!("{client} deletes records"), topic.delete_records());
        report.case(&format!("{client} shortens the retention"), topic.shorten_retention());
        report.case(&format!("{client} gets the errors 3, 17, 36, 37 and 38"), topic.mistakes());
        report.case(&format!("{client} deletes the topic; a new one is empty"), topic.recreate());
    }
    Ok(())
}

struct Topic<'a> {
    cluster: &'a Cluster<'a>,
    client: Client,
    name: String,
}

impl Topic<'_> {
    fn create(&self) -> Result<(), String> {
        self.expect_code(&format!("create {} 2 3 retention.ms=3600000 {TUNING}", self.name), 0)?;
        self.wait_for_partitions(2)?;
        ensure(self.is_listed()?, "the topic is not listed")?;
        let settings = self.client.ask(self.cluster, &format!("settings {}", self.name))?;
        ensure_equal(&settings["retention.ms"], &json!("3600000"))
    }

    fn grow(&self) -> Result<(), String> {
        self.expect_code(&format!("grow {} 4", self.name), 0)?;
        self.wait_for_partitions(4)?;
        let consumed = self.round_trip(&messages::numbered(0..100))?;
        ensure(consumed.iter().any(|it| it.partition == 3), "the last partition stays empty")
    }

    fn delete_records(&self) -> Result<(), String> {
        let mut expected = messages::read_with(self.cluster, &self.name, "-p 0")?;
        expected.retain(|message| message.offset >= 5);
        ensure(!expected.is_empty(), "partition 0 has too few messages")?;

        self.expect_code(&format!("delete_records {} 5", self.name), 0)?;
        ensure_equal(Client::Kcat.offset_at(self.cluster, &self.name, EARLIEST)?, 5)?;
        ensure_equal(messages::read_with(self.cluster, &self.name, "-p 0")?, expected)
    }

    fn shorten_retention(&self) -> Result<(), String> {
        self.expect_code(&format!("alter {} retention.ms=100", self.name), 0)?;
        wait::until(RECOVERY_SECONDS, || {
            ensure_equal(messages::read_all(self.cluster, &self.name)?.len(), 0)
        })?;
        let settings = self.client.ask(self.cluster, &format!("settings {}", self.name))?;
        ensure_equal(&settings["retention.ms"], &json!("100"))
    }

    fn mistakes(&self) -> Result<(), String> {
        self.expect_code("grow missing 4", 3)?;
        self.expect_code("create ../x 1 1", 17)?;
        self.expect_code(&format!("create {} 1 1", "x".repeat(300)), 17)?;
        self.expect_code(&format!("create {} 1 1", self.name), 36)?;
        self.expect_code(&format!("grow {} 1", self.name), 37)?;
        self.expect_code("create wide 1 4", 38)
    }

    fn recreate(&self) -> Result<(), String> {
        self.expect_code(&format!("delete {}", self.name), 0)?;
        wait::until(COMMAND_SECONDS, || ensure(!self.is_listed()?, "the topic is still listed"))?;
        self.expect_code(&format!("create {} 2 3", self.name), 0)?;
        self.wait_for_partitions(2)?;
        self.round_trip(&messages::numbered(100..200)).map(drop)
    }

    /// Produces `sent`, and fails if the topic then has anything else.
    fn round_trip(&self, sent: &[String]) -> Result<Vec<messages::Consumed>, String> {
        self.client.produce(self.cluster, &self.name, IDEMPOTENT, sent)?;
        let consumed = messages::read_all(self.cluster, &self.name)?;
        messages::ensure_exactly_once(&consumed, sent)?;
        Ok(consumed)
    }

    fn wait_for_partitions(&self, count: usize) -> Result<(), String> {
        wait::until(COMMAND_SECONDS, || {
            ensure_equal(self.cluster.wait_in_sync(&self.name)?.len(), count)
        })
    }

    fn is_listed(&self) -> Result<bool, String> {
        Ok(elements(&self.client.ask(self.cluster, "topics")?).contains(&json!(self.name)))
    }

    fn expect_code(&self, line: &str, code: i16) -> Result<(), String> {
        let found = self.client.ask(self.cluster, line)?;
        ensure_equal(found, json!(code)).map_err(|why| format!("{line}\n{why}"))
    }
}

/// Settings that programs often pass. The last one has Kafka's default.
const TUNING: &str = "segment.ms=600000 flush.messages=1 max.message.bytes=1048588";
