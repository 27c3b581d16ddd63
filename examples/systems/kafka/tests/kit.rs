//! Clusters, and calls that outlast elections.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, FetchRequest, ListOffsetsRequest, ProduceRequest,
    ProduceResponse,
};
use kafka_protocol::protocol::{Request, StrBytes};
use mini_kafka::client::{self, Connection, requests};
use quorate_systems::Cluster;
use quorate_systems::administration::Administrator;
use tokio::time::{sleep, timeout};

/// A cluster. Methods without a topic use partition 0 of [`TOPIC`].
pub(crate) struct Kafka {
    pub(crate) cluster: Cluster,
    /// The brokers that calls try.
    pub(crate) brokers: Vec<u64>,
    arguments: &'static [&'static str],
}

impl Kafka {
    pub(crate) fn start(brokers: u64, arguments: &'static [&'static str]) -> Self {
        let cluster = Cluster::found(PROGRAM, brokers, arguments).unwrap();
        Self { cluster, brokers: (1..=brokers).collect(), arguments }
    }

    /// Starts one broker, and creates the topic.
    pub(crate) async fn alone(settings: &[(&str, &str)]) -> Self {
        let kafka = Self::start(1, PATIENT);
        kafka.create(&[1], settings).await;
        kafka
    }

    /// Starts three brokers with quick failovers, and creates the topic.
    pub(crate) async fn three(replicas: &[i32], settings: &[(&str, &str)]) -> Self {
        let kafka = Self::start(3, QUICK);
        kafka.create(replicas, settings).await;
        kafka
    }

    pub(crate) fn restart(&mut self, id: u64) {
        self.cluster.start(id, self.arguments).unwrap();
    }

    pub(crate) fn suspend(&mut self, id: u64) {
        self.cluster.suspend(id);
        self.brokers.retain(|other| *other != id);
    }

    pub(crate) fn wipe(&mut self, id: u64) {
        self.cluster.kill(id);
        std::fs::remove_dir_all(self.cluster.directory(id)).unwrap();
    }

    pub(crate) async fn create(&self, replicas: &[i32], settings: &[(&str, &str)]) {
        let brokers = replicas.iter().copied().map(BrokerId).collect();
        let assignment = CreatableReplicaAssignment::default().with_broker_ids(brokers);
        let topic = new_topic(TOPIC, settings).with_assignments(vec![assignment]);
        // An attempt that has timed out may have created it.
        assert!(matches!(self.try_create(topic).await, 0 | 36));
        self.wait_for_in_sync(replicas).await;
        self.wait_for_leader(replicas[0]).await;
        self.offset_at(LATEST).await;
    }

    pub(crate) async fn try_create(&self, topic: CreatableTopic) -> i16 {
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        self.until(&request, |it| it.topics[0].error_code != 7).await.topics[0].error_code
    }

    pub(crate) async fn connect(&self, id: u64) -> Connection {
        Connection::open(self.cluster.address(id)).await.unwrap()
    }

    pub(crate) async fn call<R: Request>(&self, id: u64, request: &R) -> R::Response {
        bounded(client::call(self.cluster.address(id), request)).await.unwrap()
    }

    /// Sends `request` to the running brokers in turn, until a response `is_final`.
    pub(crate) async fn until<R: Request>(
        &self,
        request: &R,
        is_final: impl Fn(&R::Response) -> bool,
    ) -> R::Response {
        eventually(async || {
            for &id in &self.brokers {
                match client::call(self.cluster.address(id), request).await {
                    Ok(response) if is_final(&response) => return Some(response),
                    _ => {}
                }
            }
            None
        })
        .await
    }

    /// Returns the offset or the error from the leader.
    pub(crate) async fn try_produce(&self, request: &ProduceRequest) -> Result<i64, i16> {
        outcome(&self.until(request, |it| !matches!(outcome(it), Err(5 | 6))).await)
    }

    /// Repeats a batch of the usual producer until it is acknowledged, and returns its offset.
    pub(crate) async fn produce(&self, sequence: i32, values: &[&str]) -> i64 {
        let is_final = |it: &_| !matches!(outcome(it), Err(5..=7 | 19 | 20 | 56));
        outcome(&self.until(&produce(sequence, values), is_final).await).unwrap()
    }

    /// Begins the partition with `count` messages of almost 1 MiB.
    pub(crate) async fn fill(&self, count: i32) {
        let value = "x".repeat(1_000_000);
        for sequence in 0..count {
            self.produce(sequence, &[&value]).await;
        }
    }

    pub(crate) async fn fetch(&self, request: &FetchRequest) -> PartitionData {
        let fetching =
            self.until(request, |it| !matches!(it.responses[0].partitions[0].error_code, 5 | 6));
        fetching.await.responses[0].partitions.remove(0)
    }

    /// Returns the values from `offset` up to the high-water mark.
    pub(crate) async fn read(&self, mut offset: i64) -> Vec<String> {
        let mut values = Vec::new();
        loop {
            let fetched = self.fetch(&requests::fetch(TOPIC, 0, offset)).await;
            assert_eq!(fetched.error_code, 0);
            let records = requests::decode(fetched.records).unwrap();
            if records.is_empty() {
                assert_eq!(offset, fetched.high_watermark);
                return values;
            }
            for (found, value) in records {
                assert_eq!(found, offset);
                values.push(value);
                offset += 1;
            }
        }
    }

    pub(crate) async fn offset_at(&self, time: i64) -> i64 {
        let request = list_offsets(time);
        let response = self.until(&request, |it| it.topics[0].partitions[0].error_code == 0).await;
        response.topics[0].partitions[0].offset
    }

    pub(crate) async fn wait_for_start(&self, offset: i64) {
        let is_reached = async || Some(self.offset_at(EARLIEST).await).filter(|it| *it >= offset);
        assert_eq!(eventually(is_reached).await, offset);
    }

    pub(crate) async fn wait_for_in_sync(&self, brokers: &[i32]) {
        self.wait_for(|partition| partition.isr_nodes == brokers).await;
    }

    pub(crate) async fn wait_for_leader(&self, broker: i32) {
        self.wait_for(|partition| partition.leader_id == broker).await;
    }

    pub(crate) async fn wait_for(&self, is_reached: impl Fn(&MetadataResponsePartition) -> bool) {
        let request = requests::metadata(TOPIC).with_allow_auto_topic_creation(false);
        self.until(&request, |it| it.topics[0].partitions.first().is_some_and(&is_reached)).await;
    }

    /// Waits until each running broker lists exactly these `brokers` as in sync.
    pub(crate) async fn wait_for_in_sync_everywhere(&self, brokers: &[i32]) {
        for &id in &self.brokers {
            let is_reached = async || {
                let response = self.call(id, &requests::metadata(TOPIC)).await;
                (response.topics[0].partitions.first()?.isr_nodes == brokers).then_some(())
            };
            eventually(is_reached).await;
        }
    }

    /// Waits until the partitions are unready at exactly these `brokers`, for a reason with
    /// `words`. `/readyz` and `quorate health` fail for each unready part.
    pub(crate) async fn wait_for_unready(&self, brokers: &[u64], words: &str) {
        let is_reached = async || {
            let administrator = Administrator::connect(&self.cluster, 1, None).await.ok()?;
            let mut unready = Vec::new();
            for (id, status) in administrator.statuses().await.ok()? {
                for part in status.ok()?.parts.into_iter().filter(|part| !part.is_ready) {
                    unready.push(part.reason?.contains(words).then_some(id.0)?);
                }
            }
            (unready == brokers).then_some(())
        };
        eventually(is_reached).await;
    }

    /// Waits until a broker has written `words` to its standard error.
    pub(crate) async fn wait_for_report(&self, id: u64, words: &str) {
        eventually(async || self.cluster.log(id).find(words)).await;
    }

    /// Returns the directories of the partitions at a broker.
    pub(crate) fn logs(&self, id: u64) -> Vec<PathBuf> {
        let mut roots = children(&self.cluster.directory(id));
        roots.retain(|path| path.file_name().unwrap().to_string_lossy().starts_with("logs-"));
        roots.iter().flat_map(|root| children(root)).collect()
    }
}

pub(crate) fn children(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = directory.read_dir().unwrap().map(|it| it.unwrap().path()).collect();
    paths.sort();
    paths
}

pub(crate) fn new_topic(name: &str, settings: &[(&str, &str)]) -> CreatableTopic {
    let setting = |(name, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    CreatableTopic::default()
        .with_name(text(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(settings.iter().map(setting).collect())
}

pub(crate) fn batch(producer: i64, sequence: i32, values: &[&str]) -> Bytes {
    requests::encode(&requests::records(producer, sequence, values)).unwrap()
}

/// Returns a request of the usual producer, which is idempotent.
pub(crate) fn produce(sequence: i32, values: &[&str]) -> ProduceRequest {
    requests::produce(TOPIC, 0, batch(7, sequence, values))
}

pub(crate) fn list_offsets(time: i64) -> ListOffsetsRequest {
    let wanted = ListOffsetsPartition::default().with_timestamp(time);
    let topic = ListOffsetsTopic::default().with_name(text(TOPIC)).with_partitions(vec![wanted]);
    ListOffsetsRequest::default().with_topics(vec![topic])
}

pub(crate) fn outcome(response: &ProduceResponse) -> Result<i64, i16> {
    let partition = &response.responses[0].partition_responses[0];
    if partition.error_code == 0 { Ok(partition.base_offset) } else { Err(partition.error_code) }
}

pub(crate) fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

pub(crate) async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    bounded(async {
        loop {
            if let Some(value) = attempt().await {
                return value;
            }
            sleep(Duration::from_millis(50)).await;
        }
    })
    .await
}

pub(crate) async fn bounded<T>(future: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(120), future).await.expect("the test has stalled")
}

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_mini-kafka");
pub(crate) const TOPIC: &str = "orders";
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const LATEST: i64 = -1;

pub(crate) const QUICK: &[&str] = &["--failure-timeout-ms", "600", "--disk-faults"];

/// A dead replica stays in sync for two minutes.
pub(crate) const PATIENT: &[&str] = &["--failure-timeout-ms", "60000", "--disk-faults"];
