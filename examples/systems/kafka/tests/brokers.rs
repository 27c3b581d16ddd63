//! Brokers that join and leave, racks, and the recovery from one survivor.

use std::cell::Cell;
use std::fs;
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    AddRaftVoterRequest, MetadataRequest, MetadataResponse, UnregisterBrokerRequest,
};
use mini_kafka::client::requests;
use quorate_systems::Ports;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::clients::{COMMITTED, Producer, consume, stable_offset};
use crate::kit::{
    Kafka, PROGRAM, QUICK, TOPIC, batch, bounded, children, eventually, new_topic, text,
};

#[tokio::test]
async fn a_join_and_a_leave_under_load_lose_and_repeat_nothing() {
    let mut kafka = Kafka::three(&[1, 2, 3], &[]).await;
    create_small_topics(&kafka, 7, 3).await;
    add(&mut kafka, 4);
    join(&mut kafka, 4, 2);

    let is_done = Cell::new(false);
    let producing = async {
        let mut values = Vec::new();
        for sequence in (0..i32::MAX).take_while(|_| !is_done.get()) {
            let value = sequence.to_string();
            assert_eq!(kafka.produce(sequence, &[&value]).await, i64::from(sequence));
            values.push(value);
            sleep(Duration::from_millis(10)).await;
        }
        values
    };
    let changing = async {
        for id in 1..=4 {
            wait_for_directories(&kafka, id, 6).await;
        }
        // Each remaining broker gets back the replicas that it has just deleted.
        let output = remove(&kafka, 1, 1).await.unwrap();
        assert!(output.starts_with("replicas left: "), "{output}");
        assert!(output.ends_with("broker 1 is removed\n"), "{output}");
        is_done.set(true);
    };
    let (values, ()) = tokio::join!(producing, changing);
    assert_eq!(exit_code(&mut kafka, 1).await, 0);
    kafka.wait_for_report(1, "was removed").await;

    // The first lists of peers still work, and two of the three new members are a majority.
    kafka.cluster.kill(3);
    kafka.cluster.start_with_peers(2, &[1, 2, 3], QUICK).unwrap();
    join(&mut kafka, 4, 1);
    assert_eq!(kafka.read(0).await, values);

    kafka.wipe(3);
    kafka.cluster.start_with_peers(3, &[1, 2, 3], QUICK).unwrap();
    wait_for_directories(&kafka, 3, 8).await;
    kafka.until(&all_topics(), |it| partitions(it).all(|it| it.isr_nodes.len() == 3)).await;
}

#[tokio::test]
async fn a_dead_broker_is_removed_once_another_can_take_its_replicas() {
    let mut kafka = Kafka::three(&[1, 2, 3], &[]).await;
    kafka.produce(0, &["a"]).await;
    kafka.cluster.kill(1);
    assert!(remove(&kafka, 1, 2).await.unwrap_err().contains("add a broker first"));
    assert!(remove(&kafka, 9, 2).await.unwrap_err().contains("no broker 9"));

    add(&mut kafka, 4);
    join(&mut kafka, 4, 2);
    kafka.until(&all_topics(), |it| it.brokers.iter().any(|it| it.node_id == 4)).await;
    remove(&kafka, 1, 2).await.unwrap();
    kafka.wait_for(|it| it.isr_nodes.len() == 3 && it.isr_nodes.contains(&4.into())).await;
    assert_eq!(kafka.read(0).await, ["a"]);

    // A supervisor that restarts the broker does not bring it back, but an empty directory does.
    join(&mut kafka, 1, 2);
    assert_eq!(exit_code(&mut kafka, 1).await, 0);
    kafka.wipe(1);
    join(&mut kafka, 1, 2);
    kafka.until(&all_topics(), |it| it.brokers.len() == 4).await;
}

#[tokio::test]
async fn the_only_copy_of_a_partition_moves_and_is_never_given_up() {
    let mut kafka = Kafka::three(&[1], &[]).await;
    kafka.produce(0, &["a"]).await;
    kafka.cluster.kill(1);
    kafka.wait_for_leader(-1).await;
    assert!(remove(&kafka, 1, 2).await.unwrap_err().contains("only in-sync copy of orders:0"));

    kafka.restart(1);
    kafka.wait_for_leader(1).await;
    remove(&kafka, 1, 2).await.unwrap();
    remove(&kafka, 2, 2).await.unwrap();
    assert!(remove(&kafka, 3, 3).await.unwrap_err().contains("add a broker first"));
    assert_eq!(kafka.read(0).await, ["a"]);
    assert_eq!(kafka.produce(0, &["a"]).await, 0);
}

#[tokio::test]
async fn a_move_outlasts_a_dead_target_a_lost_log_and_a_restart_of_all() {
    let mut kafka = Kafka::three(&[2, 1], &[]).await;
    kafka.produce(0, &["a"]).await;
    kafka.cluster.kill(3);
    let request = UnregisterBrokerRequest::default().with_broker_id(1.into());
    let remedy = "broker 3 is down: start or remove it";
    kafka.until(&request, |it| it.error_message.as_ref().unwrap().contains(remedy)).await;

    // The leaving broker has the last copy, although the roles list the other one as the leader.
    kafka.cluster.kill(1);
    kafka.cluster.kill(2);
    fs::remove_dir_all(&kafka.logs(2)[0]).unwrap();
    kafka.cluster.restart_all(QUICK).unwrap();
    assert_eq!(exit_code(&mut kafka, 1).await, 0);
    assert_eq!(kafka.read(0).await, ["a"]);
}

#[tokio::test]
async fn a_wrong_join_is_refused() {
    let kafka = Kafka::alone(&[]).await;
    let ports = Ports::reserve(1).unwrap();
    let port = ports.addresses()[0].port();
    let listener = Listener::default().with_host(text("127.0.0.1")).with_port(port);
    let valid = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(2)
        .with_listeners(vec![listener]);
    let cases = [
        (valid.clone().with_voter_id(1), 126),
        (valid.clone().with_voter_id(-1), 42),
        (valid.clone().with_listeners(vec![Listener::default()]), 42),
        (valid.with_cluster_id(Some(text("other"))), 104),
    ];
    for (request, code) in cases {
        assert_eq!(kafka.call(1, &request).await.error_code, code);
    }
}

#[tokio::test]
async fn a_join_with_a_silent_address_stalls_nothing_and_can_be_undone() {
    let mut kafka = Kafka::start(1, QUICK);
    let ports = Ports::reserve(1).unwrap();
    let port = ports.addresses()[0].port();
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(2)
        .with_listeners(vec![Listener::default().with_host(text("127.0.0.1")).with_port(port)]);
    assert_eq!(kafka.call(1, &request).await.error_code, 7);
    create_small_topics(&kafka, 2, -1).await;
    let metadata = kafka.call(1, &all_topics()).await;
    assert!(partitions(&metadata).all(|it| it.replica_nodes == [1]));

    remove(&kafka, 2, 1).await.unwrap();
    add(&mut kafka, 2);
    join(&mut kafka, 2, 1);
    wait_for_directories(&kafka, 2, 1).await;
}

#[tokio::test]
async fn replicas_are_spread_over_racks() {
    let mut kafka = Kafka::start(4, QUICK);
    let racks = ["east", "east", "west", "west"];
    for (id, rack) in (1..).zip(racks) {
        kafka.cluster.start(id, &["--rack", rack]).unwrap();
    }
    let shows_racks =
        |it: &MetadataResponse| it.brokers.iter().map(|it| it.rack.as_deref()).eq(racks.map(Some));
    kafka.until(&all_topics(), shows_racks).await;

    create_small_topics(&kafka, 8, 2).await;
    let metadata = kafka.until(&all_topics(), |it| it.topics.len() == 8).await;
    for partition in partitions(&metadata) {
        assert_eq!(partition.replica_nodes.iter().filter(|id| id.0 <= 2).count(), 1);
    }
    for id in 1..=4 {
        assert!(partitions(&metadata).any(|it| it.replica_nodes[0] == id), "{id} leads nothing");
        assert_eq!(
            partitions(&metadata).filter(|it| it.replica_nodes.contains(&id.into())).count(),
            4
        );
    }
}

#[tokio::test]
async fn one_survivor_recovers_all_messages_and_refills_the_others() {
    let mut kafka = Kafka::three(&[1, 2, 3], &[]).await;
    kafka.produce(0, &["a"; 100]).await;
    kafka.cluster.kill(3);
    kafka.wipe(1);
    kafka.wipe(2);
    kafka.restart(1);
    kafka.restart(2);
    kafka.cluster.start(3, &["--take-over", TOPIC]).unwrap();
    kafka.wait_for_report(3, "once with --recover").await;

    kafka.cluster.kill(1);
    kafka.cluster.kill(2);
    assert_eq!(recover(&mut kafka, 3).await, 0);
    kafka.restart(3);
    assert_eq!(kafka.read(0).await, ["a"; 100]);

    join(&mut kafka, 1, 3);
    join(&mut kafka, 2, 3);
    kafka.wait_for_in_sync(&[1, 2, 3]).await;
    assert_eq!(kafka.produce(100, &["a"]).await, 100);

    // The flag was left in a service file.
    assert_eq!(recover(&mut kafka, 3).await, 1);
    kafka.wait_for_report(3, "has a majority").await;
    assert_eq!(kafka.read(0).await, ["a"; 101]);
}

#[tokio::test]
async fn a_recovery_keeps_logs_that_are_newer_than_the_catalog() {
    let mut kafka = Kafka::three(&[1, 2, 3], &[]).await;
    kafka.produce(0, &["a"]).await;
    kafka.cluster.kill(1);
    let data = kafka.cluster.directory(1);
    fs::create_dir(data.join("copy")).unwrap();
    for file in children(&data.join("catalog")) {
        fs::copy(&file, data.join("copy").join(file.file_name().unwrap())).unwrap();
    }

    kafka.restart(1);
    kafka.produce(1, &["b"]).await;
    create_small_topics(&kafka, 1, 3).await;
    let request = requests::produce("small-0", 0, batch(8, 0, &["c"]));
    kafka.until(&request, |it| it.responses[0].partition_responses[0].error_code == 0).await;
    kafka.until(&all_topics(), |it| partitions(it).all(|it| it.isr_nodes.len() == 3)).await;
    for id in 1..=3 {
        kafka.cluster.kill(id);
    }
    fs::remove_dir_all(data.join("catalog")).unwrap();
    fs::rename(data.join("copy"), data.join("catalog")).unwrap();

    // A first recovery has crashed after its first step.
    fs::rename(kafka.logs(1)[0].parent().unwrap(), data.join("logs-recovering")).unwrap();
    assert!(kafka.cluster.start(1, QUICK).unwrap_err().to_string().contains("--recover again"));
    assert_eq!(recover(&mut kafka, 1).await, 0);
    kafka.restart(1);
    assert_eq!(kafka.read(0).await, ["a", "b"]);
    let unnamed = kafka.fetch(&requests::fetch("recovered-2", 0, 0)).await;
    assert_eq!(requests::decode(unnamed.records).unwrap(), [(0, "c".to_owned())]);

    kafka.restart(2);
    assert_eq!(exit_code(&mut kafka, 2).await, 1);
    kafka.wait_for_report(2, "recovered without this broker").await;
    assert_eq!(kafka.logs(2).len(), 2);
}

#[tokio::test]
async fn a_survivor_ends_open_transactions_alone_even_in_a_copied_partition() {
    let mut kafka = Kafka::three(&[1, 2], &[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    producer.send(&kafka, &["open"]).await;
    kafka.produce(0, &["plain"]).await;
    kafka.call(3, &all_topics()).await;
    for id in 1..=3 {
        kafka.cluster.kill(id);
    }

    let logs = kafka.logs(1)[0].parent().unwrap().to_owned();
    fs::rename(&logs, kafka.cluster.directory(3).join(logs.file_name().unwrap())).unwrap();
    assert_eq!(recover(&mut kafka, 3).await, 0);
    kafka.restart(3);
    assert_eq!(stable_offset(&kafka).await, 3);
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["1:plain", "2:abort"]);
}

async fn create_small_topics(kafka: &Kafka, count: u32, replicas: i16) {
    for number in 0..count {
        let topic = new_topic(&format!("small-{number}"), &[]).with_num_partitions(1);
        assert!(matches!(kafka.try_create(topic.with_replication_factor(replicas)).await, 0 | 36));
    }
}

fn add(kafka: &mut Kafka, id: u64) {
    kafka.cluster.add(id, Ports::reserve(2).unwrap());
    kafka.brokers.push(id);
}

fn join(kafka: &mut Kafka, id: u64, bootstrap: u64) {
    let address = kafka.cluster.address(bootstrap).to_string();
    kafka.cluster.start(id, &[QUICK, &["--join", "--bootstrap", &address]].concat()).unwrap();
}

/// Returns the progress, or the refusal. The command ends by itself once the cluster is gone.
async fn remove(kafka: &Kafka, id: u64, bootstrap: u64) -> Result<String, String> {
    let mut command = Command::new(PROGRAM);
    let address = kafka.cluster.address(bootstrap).to_string();
    command.args(["--remove-broker", &id.to_string(), "--bootstrap", &address]);
    let output = bounded(spawn_blocking(move || command.output())).await.unwrap().unwrap();
    let read = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(read(output.stdout)) } else { Err(read(output.stderr)) }
}

pub(crate) async fn recover(kafka: &mut Kafka, id: u64) -> i32 {
    kafka.cluster.start(id, &["--recover"]).unwrap();
    exit_code(kafka, id).await
}

async fn exit_code(kafka: &mut Kafka, id: u64) -> i32 {
    eventually(async || kafka.cluster.exit_code(id)).await
}

async fn wait_for_directories(kafka: &Kafka, id: u64, count: usize) {
    eventually(async || (kafka.logs(id).len() == count).then_some(())).await;
}

fn all_topics() -> MetadataRequest {
    MetadataRequest::default().with_topics(None)
}

fn partitions(metadata: &MetadataResponse) -> impl Iterator<Item = &MetadataResponsePartition> {
    metadata.topics.iter().flat_map(|topic| &topic.partitions)
}
