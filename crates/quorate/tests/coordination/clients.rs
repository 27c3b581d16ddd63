//! Processes that are no members, over real sockets.

use std::time::Duration;

use futures::FutureExt as _;
use quorate::coordination::{
    Changes, Client, Command, ConsistentCore, Failed, Keys, Refused, Revision, Store, Txn,
};
use quorate::{ClientConfig, ClientError, Config, Node, NodeId};
use quorate_harness::Ports;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

/// Directories and addresses for `count` members.
struct Site {
    count: usize,
    root: TempDir,
    ports: Ports,
}

impl Site {
    fn new(count: usize) -> Self {
        Self { count, root: tempfile::tempdir().unwrap(), ports: Ports::for_test(2 * count) }
    }

    fn config(&self, member: usize) -> Config {
        let (peers, clients) = self.ports.addresses().split_at(self.count);
        let node = NodeId(member as u64 + 1);
        let peers = (1..).map(NodeId).zip(peers);
        let mut config = Config::new(node, self.root.path().join(node.to_string()), peers);
        config.client_address = Some(clients[member].to_string());
        config.election_timeout = Duration::from_millis(400)..Duration::from_millis(800);
        config.heartbeat_interval = Duration::from_millis(50);
        config.request_timeout = PATIENCE;
        config
    }

    async fn start(&self, member: usize) -> ConsistentCore {
        ConsistentCore::start(self.config(member)).await.unwrap()
    }

    fn client(&self, timeout: Duration) -> Client {
        let mut config = ClientConfig::new(&self.ports.addresses()[self.count..]);
        config.timeout = timeout;
        Client::new(config).unwrap()
    }
}

async fn ends<T>(future: impl Future<Output = T>) -> T {
    timeout(PATIENCE, future).await.expect("the future ends")
}

async fn wait_for_queue(client: &Client, length: usize) {
    while client.list(Keys::prefix("job/")).await.unwrap().len() != length {
        sleep(Duration::from_millis(10)).await;
    }
}

fn keys_of(changes: &Changes) -> Vec<String> {
    changes.changes.iter().map(|change| change.key.escape_ascii().to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_members_share_the_queue_of_a_lock() {
    let site = Site::new(1);
    let member = site.start(0).await;
    let [first, third] = [(); 2].map(|()| site.client(PATIENCE));
    let held = first.campaign("job", "first").await.unwrap();
    let second = member.clone();
    let second = tokio::spawn(async move { second.lock("job").await.unwrap() });
    ends(wait_for_queue(&first, 2)).await;
    let last = third.clone();
    let last = tokio::spawn(async move { last.lock("job").await.unwrap() });
    ends(wait_for_queue(&first, 3)).await;
    assert_eq!(third.leader("job").await.unwrap().unwrap().value, "first");
    assert!(!second.is_finished() && !last.is_finished());

    let late_write = Txn::under(&held).put("state", "first");
    let first_token = held.token();
    held.unlock().await.unwrap();
    let second = ends(second).await.unwrap();
    let lost = Err(Refused::LockLost("job".into()).into());
    let fallback = Txn::new().put("state", "fallback");
    for txn in [
        late_write.clone(),
        late_write.clone().otherwise(fallback.clone()),
        fallback.clone().otherwise(late_write.clone()),
        Txn::new().put("other", "").nest(late_write),
    ] {
        assert_eq!(first.txn(txn).await, lost);
    }
    assert_eq!(first.get("state").await, Ok(None));
    assert!(!last.is_finished());
    let second_token = second.token();
    drop(second);
    let last = ends(last).await.unwrap();
    assert!(first_token.0 < second_token.0 && second_token.0 < last.token().0);

    // An operator takes the lock away.
    assert_eq!(first.delete(Keys::prefix("job/")).await, Ok(1));
    ends(last.lost()).await;
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_lasts_while_its_client_runs() {
    let site = Site::new(1);
    let member = site.start(0).await;
    let [running, dropped, stopped] = [(); 3].map(|()| site.client(PATIENCE));
    let mut leases = Vec::new();
    for (client, ttl, key) in
        [(&running, 5, "w/running"), (&dropped, 6, "w/dropped"), (&stopped, 600, "w/stopped")]
    {
        let lease = client.with_ttl(Duration::from_secs(ttl)).lease().await.unwrap();
        lease.put(key, "").await.unwrap();
        leases.push(lease);
    }
    let mut workers = running.watch(Keys::prefix("w/"));
    assert_eq!(workers.next().await.unwrap().changes.len(), 3);

    stopped.stop().await;
    assert_eq!(keys_of(&ends(workers.next()).await.unwrap()), ["w/stopped"]);
    assert!(stopped.lease().await.is_err());
    drop(dropped);
    assert_eq!(keys_of(&ends(workers.next()).await.unwrap()), ["w/dropped"]);
    assert!(leases[0].lost().now_or_never().is_none() && leases[1].lost().now_or_never().is_some());
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_and_watches_continue_while_each_member_restarts() {
    let site = Site::new(3);
    let mut members = [site.start(0).await, site.start(1).await, site.start(2).await];
    let client = site.client(PATIENCE).with_ttl(PATIENCE);
    let lock = client.lock("job").await.unwrap();
    let mut watch = client.watch(Keys::prefix("k/"));
    assert_eq!(watch.next().await.unwrap().changes, []);
    let reader = tokio::spawn(async move {
        let mut seen = Vec::new();
        while seen.len() < 6 {
            seen.extend(keys_of(&watch.next().await.unwrap()));
        }
        seen
    });
    for (index, member) in members.iter_mut().enumerate() {
        member.stop().await;
        client.put(format!("k/{index}a"), "").await.unwrap();
        *member = site.start(index).await;
        member.put(format!("k/{index}b"), "").await.unwrap();
    }
    assert_eq!(ends(reader).await.unwrap(), ["k/0a", "k/0b", "k/1a", "k/1b", "k/2a", "k/2b"]);
    assert!(client.txn(Txn::under(&lock).put("state", "done")).await.unwrap().succeeded);
    lock.unlock().await.unwrap();
    futures::future::join_all(members.iter().map(ConsistentCore::stop)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_ends_locks_and_only_those_watches_that_require_a_leader() {
    let site = Site::new(1);
    let member = site.start(0).await;
    member.put("color", "red").await.unwrap();
    let client = site.client(Duration::from_secs(2)).with_ttl(Duration::from_secs(2));
    let lock = client.lock("job").await.unwrap();
    let [mut patient, strict] = [(); 2].map(|()| client.watch("color"));
    let mut strict = strict.require_leader();
    patient.next().await.unwrap();
    strict.next().await.unwrap();
    let patient = tokio::spawn(async move { patient.next().await });

    member.stop().await;
    ends(lock.lost()).await;
    let is_outage = |result| matches!(result, Err(Failed::Client(_)));
    assert!(is_outage(ends(strict.next()).await));
    // A new watch cannot tell an outage from a wrong address.
    assert!(is_outage(ends(client.watch_from("color", Revision(2)).next()).await));

    let member = site.start(0).await;
    member.put("color", "blue").await.unwrap();
    let changes = ends(patient).await.unwrap().unwrap();
    assert!(changes.to_string().ends_with("put color=blue"), "{changes}");
    assert_eq!(ends(strict.next()).await.unwrap().changes, changes.changes);
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_and_revisions_above_the_size_of_a_reply_arrive_whole() {
    let site = Site::new(1);
    let member = site.start(0).await;
    let client = site.client(PATIENCE);
    let keys: Vec<String> = (10..40).map(|number| format!("large/{number}")).collect();
    for key in &keys {
        client.put(key, vec![7; 300_000]).await.unwrap();
    }
    let large = Keys::prefix("large/");
    assert_eq!(client.list(&large).await, member.list(&large).await);
    let mut present = client.watch(&large);
    assert_eq!(keys_of(&present.next().await.unwrap()), keys);

    // One revision has all deletions, each with its former value.
    assert_eq!(client.delete(&large).await, Ok(30));
    client.put("large/last", "").await.unwrap();
    let mut history = client.watch_from(&large, Revision(0));
    let mut changes = Vec::new();
    while changes.len() < 61 {
        let answer = ends(history.next()).await.unwrap();
        let deletions = answer.changes.iter().filter(|change| change.now.is_none()).count();
        assert!(deletions == 0 || deletions == 30, "{deletions} of 30 deletions");
        changes.extend(answer.changes);
    }
    let expected = member.node().read(move |store| store.changes(&large, Revision(1))).await;
    assert!(changes == expected.unwrap().unwrap(), "the changes differ");
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_watch_survives_the_compaction_of_other_keys_and_a_late_one_does_not() {
    let site = Site::new(1);
    let member = site.start(0).await;
    let client = site.client(Duration::from_secs(2));
    member.put("quiet", "1").await.unwrap();
    let mut watch = client.watch("quiet");
    let began = watch.next().await.unwrap().revision;
    let waiting = tokio::spawn(async move { watch.next().await });
    for _ in 0..40 {
        let revision = member.put("busy", "").await.unwrap();
        if revision.0 > began.0 + 23 {
            let compact = Command::Compact { first: Revision(revision.0 - 20) };
            member.node().write(compact).await.unwrap().unwrap();
        }
        sleep(Duration::from_millis(60)).await;
    }
    member.put("quiet", "2").await.unwrap();
    assert_eq!(keys_of(&ends(waiting).await.unwrap().unwrap()), ["quiet"]);

    let late = ends(client.watch_from("quiet", began).next()).await;
    assert!(matches!(late, Err(Failed::Refused(Refused::Compacted { .. }))), "{late:?}");
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_that_takes_longer_than_the_timeout_arrives_over_a_slow_link() {
    let site = Site::new(1);
    let member = site.start(0).await;
    member.put("large", vec![7; 300_000]).await.unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut config = ClientConfig::new([proxy.local_addr().unwrap()]);
    config.timeout = Duration::from_secs(2);
    let target = site.ports.addresses()[1];
    let proxy = tokio::spawn(async move {
        let (mut near, _) = proxy.accept().await.unwrap();
        let mut far = TcpStream::connect(target).await.unwrap();
        let ((mut requests, mut replies), (mut answers, mut calls)) = (near.split(), far.split());
        // At most 100 kB in a second.
        let throttle = async {
            let mut buffer = [0; 2000];
            while let Ok(count @ 1..) = answers.read(&mut buffer).await {
                replies.write_all(&buffer[..count]).await.unwrap();
                sleep(Duration::from_millis(20)).await;
            }
        };
        _ = tokio::join!(tokio::io::copy(&mut requests, &mut calls), throttle);
    });
    let client = Client::new(config).unwrap();
    assert_eq!(
        keys_of(&ends(client.watch_from("large", Revision(1)).next()).await.unwrap()),
        ["large"]
    );
    assert_eq!(ends(client.get("large")).await.unwrap().unwrap().value.len(), 300_000);
    proxy.abort();
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_of_a_caller_end_at_once() {
    let site = Site::new(1);
    let client = site.client(PATIENCE);
    // Without its member, a node serves no queries.
    let node = Node::<Store>::start(site.config(0)).await.unwrap();
    let refused = ends(client.lock("job")).await;
    assert!(
        matches!(refused, Err(Failed::Client(ClientError::UnknownQuery { .. }))),
        "{refused:?}"
    );
    node.stop().await;
    std::fs::remove_dir_all(site.config(0).data).unwrap();

    let client = site.client(PATIENCE);
    let member = site.start(0).await;
    let empty = Some(Failed::Refused(Refused::EmptyKey));
    assert_eq!(client.get("").await.err(), empty);
    assert_eq!(client.lock("").await.err(), empty);
    assert_eq!(client.leader("").await.err(), empty);
    assert_eq!(ends(client.watch_from("", Revision(u64::MAX)).next()).await.err(), empty);
    member.stop().await;
}

const PATIENCE: Duration = Duration::from_secs(40);
