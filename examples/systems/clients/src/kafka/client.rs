//! One interface for the five clients. `drivers/README.md` lists the operations.

use std::fmt;

use serde_json::Value;

use super::cluster::{Cluster, RECOVERY_SECONDS};
use crate::process::{COMMAND_SECONDS, Process};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Client {
    Kcat,
    Confluent,
    KafkaPython,
    Aiokafka,
    Kafkajs,
}

/// The settings of a producer. With acks -1, it is also idempotent.
#[derive(Clone, Copy)]
pub(super) struct Sending {
    pub(super) codec: &'static str,
    pub(super) acks: i16,
}

impl Client {
    /// Sends lines of the form `KEY:VALUE`, and waits for the acknowledgments.
    pub(super) fn produce(
        self,
        cluster: &Cluster<'_>,
        topic: &str,
        sending: Sending,
        lines: &[String],
    ) -> Result<(), String> {
        let Sending { codec, acks } = sending;
        let producer = match self.driver() {
            Some(driver) => cluster.script(driver, &format!("produce {topic} {codec} {acks}"))?,
            None => cluster.kcat(&format!(
                "-P -t {topic} -K: -z {codec} -X acks={acks} -X enable.idempotence={}",
                acks == -1
            ))?,
        };
        producer.send(&(lines.join("\n") + "\n"))?;
        let result = producer.finish(RECOVERY_SECONDS)?.success();
        result.map(drop).map_err(|why| format!("{self} cannot produce: {why}"))
    }

    /// Starts a member of the group that has the name of `topic`.
    pub(super) fn consume(self, cluster: &Cluster<'_>, topic: &str) -> Result<Process, String> {
        self.consume_in(cluster, topic, topic)
    }

    /// Starts a member of `group`.
    pub(super) fn consume_in(
        self,
        cluster: &Cluster<'_>,
        topic: &str,
        group: &str,
    ) -> Result<Process, String> {
        match self.driver() {
            Some(driver) => cluster.script(driver, &format!("consume {topic} {group}")),
            None => cluster.kcat(&format!(
                "-G {group} -u -E -X auto.offset.reset=earliest -X check.crcs=true \
                 -X session.timeout.ms=6000 -X heartbeat.interval.ms=500 {topic}"
            )),
        }
    }

    /// Returns the first offset of partition 0 at or after `time`, or -1.
    pub(super) fn offset_at(
        self,
        cluster: &Cluster<'_>,
        topic: &str,
        time: i64,
    ) -> Result<i64, String> {
        let query = match self.driver() {
            Some(driver) => cluster.script(driver, &format!("offset_at {topic} {time}"))?,
            None => cluster.kcat(&format!("-Q -t {topic}:0:{time}"))?,
        };
        let text = query.finish(COMMAND_SECONDS)?.success()?;
        let offset = text.split_whitespace().last().and_then(|word| word.parse().ok());
        offset.ok_or_else(|| format!("no offset in {text:?}"))
    }

    /// Returns the result of an administrative operation.
    pub(super) fn ask(self, cluster: &Cluster<'_>, line: &str) -> Result<Value, String> {
        let output = self.start(cluster, line)?.finish(COMMAND_SECONDS)?;
        let text = output.success().map_err(|why| format!("{self} {line}: {why}"))?;
        serde_json::from_str(&text).map_err(|error| format!("{self} {line}: {error}"))
    }

    /// Starts an operation of the driver. `confluent-kafka` stands in for `kcat`, which has none.
    pub(super) fn start(self, cluster: &Cluster<'_>, line: &str) -> Result<Process, String> {
        match self.driver() {
            Some(driver) => cluster.script(driver, line),
            None => Self::Confluent.start(cluster, line),
        }
    }

    fn driver(self) -> Option<&'static str> {
        match self {
            Self::Kcat => None,
            Self::Confluent => Some("with_confluent.py"),
            Self::KafkaPython => Some("with_kafka_python.py"),
            Self::Aiokafka => Some("with_aiokafka.py"),
            Self::Kafkajs => Some("with_kafkajs.js"),
        }
    }
}

impl fmt::Display for Client {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Kcat => "kcat",
            Self::Confluent => "confluent-kafka",
            Self::KafkaPython => "kafka-python",
            Self::Aiokafka => "aiokafka",
            Self::Kafkajs => "kafkajs",
        })
    }
}

pub(super) const LIBRARIES: [Client; 4] =
    [Client::Confluent, Client::KafkaPython, Client::Aiokafka, Client::Kafkajs];

pub(super) const IDEMPOTENT: Sending = Sending { codec: "none", acks: -1 };
