//! The settings of topics, and their changes.

use std::collections::BTreeMap;

use futures::future::join_all;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    alter_configs_request,
};
use mini_kafka::client::requests;

use crate::kit::{Kafka, PATIENT, TOPIC, batch, eventually, text};

#[tokio::test]
async fn settings_are_described_as_they_were_set_also_after_a_restart() {
    let mut kafka = Kafka::alone(CHANGED).await;
    kafka.restart(1);
    assert_changed(&kafka, CHANGED).await;
}

#[tokio::test]
async fn concurrent_edits_of_different_settings_all_take_effect() {
    let kafka = Kafka::alone(&[]).await;
    let edits = CHANGED.iter().map(|&(name, value)| alter(&kafka, editing(&[(SET, name, value)])));
    assert_eq!(join_all(edits).await, vec![0_i16; CHANGED.len()]);
    assert_changed(&kafka, CHANGED).await;
}

#[tokio::test]
async fn an_edit_keeps_other_settings_and_a_replacement_resets_them() {
    let kafka = Kafka::alone(&[("flush.ms", "5"), (MAX_LAG, "10")]).await;
    let edits = [(SET, MIN_LAG, "20"), (DELETE, MAX_LAG, ""), (APPEND, POLICY, "compact")];
    assert_eq!(alter(&kafka, editing(&edits)).await, 0);
    let expected = [("flush.ms", "5"), (MIN_LAG, "20"), (POLICY, "compact,delete")];
    assert_changed(&kafka, &expected).await;

    assert_eq!(alter(&kafka, editing(&[(SUBTRACT, POLICY, "delete")])).await, 0);
    assert_changed(&kafka, &[("flush.ms", "5"), (MIN_LAG, "20"), (POLICY, "compact")]).await;

    assert_eq!(kafka.call(1, &replacing("retention.ms", "-1")).await.responses[0].error_code, 0);
    assert_changed(&kafka, &[("retention.ms", "-1")]).await;
}

#[tokio::test]
async fn a_refusal_or_a_validation_changes_nothing() {
    let kafka = Kafka::alone(&[]).await;
    let sound = (SET, MAX_LAG, "10");
    let cases = [
        ((SET, MIN_LAG, "11"), 40),
        ((SET, "min.cleanable.dirty.ratio", "NaN"), 40),
        ((SET, "preallocate", "yes"), 40),
        ((SET, "message.timestamp.type", "LogAppendTime"), 40),
        ((DELETE, "retention.millis", ""), 40),
        ((SUBTRACT, "retention.ms", "1"), 40),
        ((SUBTRACT, POLICY, "delete"), 40),
        ((9, POLICY, "compact"), 42),
        (sound, 42),
    ];
    for (edit, code) in cases {
        assert_eq!(alter(&kafka, editing(&[sound, edit])).await, code, "{edit:?}");
    }

    let topic = || editing(&[sound]).resources.remove(0);
    let cases = [
        (vec![topic().with_resource_name(text("unknown"))], 3),
        (vec![topic().with_resource_type(4)], 42),
        (vec![topic(), topic()], 42),
    ];
    for (resources, code) in cases {
        assert_eq!(alter(&kafka, editing(&[]).with_resources(resources)).await, code);
    }

    assert_eq!(alter(&kafka, editing(&[sound]).with_validate_only(true)).await, 0);
    let validation = replacing(MAX_LAG, "10").with_validate_only(true);
    assert_eq!(kafka.call(1, &validation).await.responses[0].error_code, 0);
    assert_changed(&kafka, &[]).await;
}

#[tokio::test]
async fn a_raised_limit_lets_the_largest_batch_reach_all_replicas() {
    let kafka = Kafka::start(3, PATIENT);
    kafka.create(&[1, 2], &[]).await;
    let sized = |bytes: usize| {
        let overhead = batch(-1, 0, &[&"x".repeat(bytes - 70)]).len() - (bytes - 70);
        let batch = batch(-1, 0, &[&"x".repeat(bytes - overhead)]);
        assert_eq!(batch.len(), bytes);
        requests::produce(TOPIC, 0, batch)
    };
    assert_eq!(kafka.try_produce(&sized(1_048_589)).await, Err(10));
    assert_eq!(kafka.try_produce(&sized(1_048_588)).await, Ok(0));

    assert_eq!(alter(&kafka, editing(&[(SET, "max.message.bytes", "4193280")])).await, 0);
    let largest = sized(4_193_280);
    assert_eq!(eventually(async || kafka.try_produce(&largest).await.ok()).await, 1);
    assert_eq!(kafka.read(0).await.len(), 2);
}

#[tokio::test]
async fn a_shorter_retention_deletes_existing_messages() {
    let kafka = Kafka::alone(&[]).await;
    kafka.produce(0, &["a", "b"]).await;
    assert_eq!(alter(&kafka, editing(&[(SET, "retention.ms", "1")])).await, 0);
    kafka.wait_for_start(2).await;
}

/// Each edit has an operation, a name and a value.
pub(crate) fn editing(edits: &[(i8, &str, &str)]) -> IncrementalAlterConfigsRequest {
    let mut topic =
        AlterConfigsResource::default().with_resource_type(2).with_resource_name(text(TOPIC));
    for &(operation, name, value) in edits {
        let edit = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
        topic.configs.push(edit.with_config_operation(operation));
    }
    IncrementalAlterConfigsRequest::default().with_resources(vec![topic])
}

pub(crate) fn replacing(name: &str, value: &str) -> AlterConfigsRequest {
    let setting = alter_configs_request::AlterableConfig::default()
        .with_name(text(name))
        .with_value(Some(text(value)));
    let topic = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(TOPIC))
        .with_configs(vec![setting]);
    AlterConfigsRequest::default().with_resources(vec![topic])
}

async fn alter(kafka: &Kafka, request: IncrementalAlterConfigsRequest) -> i16 {
    kafka.call(1, &request).await.responses[0].error_code
}

/// Checks that exactly the `expected` settings differ from their defaults.
async fn assert_changed(kafka: &Kafka, expected: &[(&str, &str)]) {
    let topic =
        DescribeConfigsResource::default().with_resource_type(2).with_resource_name(text(TOPIC));
    let request = DescribeConfigsRequest::default().with_resources(vec![topic]);
    let response = kafka.until(&request, |it| it.results[0].error_code == 0).await;

    let mut changed = BTreeMap::new();
    for setting in response.results[0].configs.iter().filter(|it| it.config_source == 1) {
        assert!(!setting.read_only);
        changed.insert(setting.name.as_str(), setting.value.as_deref().unwrap());
    }
    assert_eq!(changed, expected.iter().copied().collect::<BTreeMap<_, _>>());
}

pub(crate) const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

const POLICY: &str = "cleanup.policy";
const MIN_LAG: &str = "min.compaction.lag.ms";
const MAX_LAG: &str = "max.compaction.lag.ms";

const CHANGED: &[(&str, &str)] = &[
    (POLICY, "compact"),
    (MIN_LAG, "1001"),
    (MAX_LAG, "1002"),
    ("min.cleanable.dirty.ratio", "0.001"),
    ("preallocate", "true"),
    ("delete.retention.ms", "1003"),
    ("segment.ms", "1004"),
    ("flush.messages", "1005"),
    ("flush.ms", "1006"),
    ("segment.index.bytes", "1007"),
    ("index.interval.bytes", "1008"),
    ("segment.jitter.ms", "1009"),
    ("file.delete.delay.ms", "1010"),
];
