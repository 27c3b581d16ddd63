//! The administration of topics.

use futures::future::join_all;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    DescribeConfigsRequest, MetadataRequest,
};
use mini_kafka::client::requests;

use crate::kit::{Kafka, PATIENT, TOPIC, batch, eventually, new_topic, outcome, text};

#[tokio::test]
async fn a_bad_topic_is_refused_and_not_created() {
    let kafka = Kafka::alone(&[]).await;
    for name in ["../x", "", &"x".repeat(300), "..", "a b"] {
        assert_eq!(kafka.try_create(new_topic(name, &[])).await, 17, "{name}");
        assert_eq!(kafka.call(1, &requests::metadata(name)).await.topics[0].error_code, 17);
        let request = requests::produce(name, 0, batch(-1, 0, &["a"]));
        assert_eq!(kafka.try_produce(&request).await, Err(17));
    }
    let usual = || new_topic("new", &[]);
    let assigned = |brokers: &[i32]| {
        let brokers = brokers.iter().copied().map(BrokerId).collect();
        usual()
            .with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(brokers)])
    };
    let cases = [
        (new_topic(TOPIC, &[]), 36),
        (usual().with_num_partitions(0), 37),
        (usual().with_num_partitions(500), 37),
        (usual().with_num_partitions(i32::MAX), 37),
        (usual().with_replication_factor(0), 38),
        (usual().with_replication_factor(2), 38),
        (assigned(&[]), 39),
        (assigned(&[1, 1]), 39),
        (assigned(&[9]), 39),
        (new_topic("new", &[("cleanup.policy", "archive")]), 40),
        (new_topic("new", &[("max.message.bytes", "4194304")]), 40),
        (new_topic("new", &[("retention.ms", "soon")]), 40),
        (new_topic("new", &[("segment.bytes", "0")]), 40),
    ];
    for (topic, code) in cases {
        assert_eq!(kafka.try_create(topic.clone()).await, code, "{topic:?}");
    }
    let largest = vec![usual().with_num_partitions(499)];
    let trial = CreateTopicsRequest::default().with_topics(largest).with_validate_only(true);
    assert_eq!(kafka.call(1, &trial).await.topics[0].error_code, 0);
    let asking = requests::metadata("new").with_allow_auto_topic_creation(false);
    assert_eq!(
        kafka.until(&asking, |it| it.topics[0].error_code != 5).await.topics[0].error_code,
        3
    );
    assert_eq!(kafka.call(1, &MetadataRequest::default().with_topics(None)).await.topics.len(), 1);
}

#[tokio::test]
async fn a_topic_that_is_created_again_is_empty_and_the_old_files_go() {
    let mut kafka = Kafka::three(&[1], &[]).await;
    kafka.produce(0, &["old"]).await;
    let deletion = DeleteTopicsRequest::default().with_topic_names(vec![text(TOPIC)]);
    let old = kafka.logs(1);

    // The broker with the files misses both changes.
    kafka.cluster.kill(1);
    kafka.until(&deletion, |it| it.responses[0].error_code == 3).await;
    let at_first = CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(1)]);
    let topics = vec![new_topic(TOPIC, &[]).with_assignments(vec![at_first])];
    let creation = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(0);
    kafka.until(&creation, |it| it.topics[0].error_code == 36).await;
    kafka.restart(1);
    tokio::select! {
        offset = kafka.produce(1, &["new"]) => assert_eq!(offset, 0),
        () = kafka.wait_for_report(1, "has another log") => panic!("the old log was opened"),
    }
    assert_eq!(kafka.read(0).await, ["new"]);
    assert_ne!(kafka.logs(1), old);

    kafka.until(&deletion, |it| it.responses[0].error_code == 3).await;
    eventually(async || kafka.logs(1).is_empty().then_some(())).await;
}

#[tokio::test]
async fn a_topic_grows_and_keeps_its_settings() {
    let kafka = Kafka::alone(&[("max.message.bytes", "100")]).await;
    for (name, count, code) in [(TOPIC, 3, 0), (TOPIC, 3, 37), (TOPIC, 501, 37), ("no", 5, 3)] {
        let topic = CreatePartitionsTopic::default().with_name(text(name)).with_count(count);
        let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
        assert_eq!(kafka.call(1, &request).await.results[0].error_code, code);
    }
    for (bytes, expected) in [(100, Err(10)), (1, Ok(0))] {
        let request = requests::produce(TOPIC, 2, batch(-1, 0, &[&"x".repeat(bytes)]));
        assert_eq!(kafka.try_produce(&request).await, expected);
    }
    let resource = DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(TOPIC))
        .with_configuration_keys(Some(vec![text("max.message.bytes")]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(kafka.call(1, &request).await.results[0].configs[0].value, Some(text("100")));
}

#[tokio::test]
async fn each_broker_serves_more_than_a_hundred_partitions_and_leads_a_third() {
    let kafka = Kafka::start(3, PATIENT);
    for (name, partitions) in [("a", 1), ("b", 1), (TOPIC, 100)] {
        let topic = new_topic(name, &[]).with_num_partitions(partitions);
        assert!(matches!(kafka.try_create(topic).await, 0 | 36));
    }
    let produce = async |partition| {
        let request = requests::produce(TOPIC, partition, batch(7, 0, &["a"]));
        assert_eq!(outcome(&kafka.until(&request, |it| outcome(it).is_ok()).await), Ok(0));
    };
    join_all((0..100).map(produce)).await;
    let all = MetadataRequest::default().with_topics(None);
    let metadata = kafka.until(&all, |it| it.topics.len() == 3).await;
    for broker in 1..=3 {
        let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        assert_eq!(partitions.filter(|it| it.replica_nodes[0] == broker).count(), 34);
    }
}
