//! The work queue in real time: workers that are no members, and the kit for queues.

use std::path::Path;

use quorate::coordination::{ConsistentCore, QueueError, WorkQueue};
use quorate::{ClientConfig, Config, NodeId, simulated};
use quorate_raft_store::RaftStore;
use quorate_sim::{Disk, kit};
use quorate_transport::{Network, TokioTimer};
use tokio::time::timeout;

use super::NOW;
use crate::coordination::cluster::SECOND;

fn config(directory: &Path) -> Config {
    let mut config = Config::new(NodeId(1), directory, [(NodeId(1), "127.0.0.1:0")]);
    config.client_address = Some("127.0.0.1:0".to_owned());
    config.program = Some(1);
    config
}

#[tokio::test]
async fn a_remote_worker_waits_and_reads_dead_letters_in_pages() {
    let test = async {
        let directory = tempfile::tempdir().unwrap();
        let member = WorkQueue::<String>::start(config(directory.path())).await.unwrap();
        let address = member.node().unwrap().status().await.unwrap().client_address;
        let worker = WorkQueue::<String>::remote(ClientConfig::new(address)).unwrap();
        assert_eq!(worker.receive_within(NOW).await, Ok(None));
        let waiting = worker.with_visibility_timeout(600 * SECOND);
        let rejects = tokio::spawn(async move {
            for _ in 0..6 {
                let receipt = waiting.receive().await.unwrap().receipt;
                waiting.reject(receipt, "too long").await.unwrap();
                assert!(matches!(waiting.ack(receipt).await, Err(QueueError::StaleReceipt { .. })));
            }
        });
        for _ in 0..6 {
            worker.with_delay(SECOND / 10).send("x".repeat(250_000)).await.unwrap();
        }
        rejects.await.unwrap();
        let mut after = None;
        for count in [4, 2, 0] {
            let page = worker.dead_letters(after).await.unwrap();
            assert_eq!(page.len(), count);
            after = page.last().map(|letter| letter.id);
        }
        assert_eq!(worker.names().await.unwrap(), ["default"]);

        // The last handle releases the directory.
        drop(member);
        let member = WorkQueue::<String>::start(config(directory.path())).await.unwrap();
        assert_eq!(member.stats().await.unwrap().dead, 6);
        member.stop().await;
    };
    timeout(120 * SECOND, test).await.unwrap();
}

#[tokio::test]
async fn the_address_or_directory_of_another_state_is_an_error_and_stays_intact() {
    let test = async {
        let directory = tempfile::tempdir().unwrap();
        let core = ConsistentCore::start(config(directory.path())).await.unwrap();
        core.put("key", "value").await.unwrap();
        let address = core.node().status().await.unwrap().client_address;
        let worker = WorkQueue::<u64>::remote(ClientConfig::new(address)).unwrap();
        assert!(worker.send(7).await.unwrap_err().is_permanent());
        assert!(worker.receive().await.unwrap_err().is_permanent());
        core.stop().await;

        let refusal = WorkQueue::<u64>::start(config(directory.path())).await.unwrap_err();
        assert!(refusal.to_string().contains("has the data of a `consistent-core`"), "{refusal}");
        let core = ConsistentCore::start(config(directory.path())).await.unwrap();
        assert!(core.get("key").await.unwrap().is_some());
        core.stop().await;
    };
    timeout(120 * SECOND, test).await.unwrap();
}

struct Client(WorkQueue<u64>);

impl kit::queue::Queue for Client {
    type Error = QueueError;

    async fn enqueue(&self, value: u64) -> Result<(), QueueError> {
        self.0.send(value).await.map(drop)
    }

    async fn dequeue(&self) -> Result<Option<u64>, QueueError> {
        let Some(received) = self.0.receive_within(NOW).await? else { return Ok(None) };
        self.0.ack(received.receipt).await?;
        Ok(Some(received.job))
    }
}

#[test]
#[ignore = "campaign"]
fn a_member_passes_the_kit_for_queues() {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_time().build().unwrap();
    let _entered = runtime.enter();
    let (storage, _) =
        RaftStore::inline_marked(Disk::new(), quorate_wal::Config::default()).unwrap();
    let network = Network::new();
    let config = simulated::NodeConfig::new(NodeId(1), "", [(NodeId(1), 1)]);
    let (node, running) =
        simulated::drive(config, 1, storage, network.join(NodeId(1)), TokioTimer::new()).unwrap();
    let (member, task) = WorkQueue::<u64>::of_node(node, TokioTimer::new());
    runtime.spawn(futures::future::join(running, task));
    runtime.block_on(member.send(0)).unwrap();
    let mut names = 0..;
    let report = kit::queue::check(|count| {
        let queue = member.named(&names.next().unwrap().to_string());
        (0..count).map(|_| Client(queue.with_visibility_timeout(3600 * SECOND))).collect()
    });
    report.expect_passed();
}
