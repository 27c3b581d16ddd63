//! The commands for hosts, with mTLS and parts of six kinds.

use std::fs;
#[cfg(unix)]
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::join_all;
use quorate::consensus::Register;
use quorate::crdt::{Replicated, Value};
use quorate::replication::{Index, Replica, Store};
use quorate::transactions::{Participant, Resource};
use quorate::{Host, Node, NodeId};
use quorate_crdt::OrSet;
use quorate_harness::wait_async::until;
use quorate_replication::Copies;
use serde::{Deserialize, Serialize};

use crate::site::{Site, Words};

struct Service {
    host: Host,
    words: Node<Words>,
    set: Value<OrSet<u64>>,
    bank: Participant<Balance>,
    register: Register<u64>,
    log: Replica,
    store: Store,
}

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Balance(pub(crate) i64);

impl Resource for Balance {
    type Work = i64;

    fn prepare(&self, _: &i64, _: &[i64]) -> bool {
        true
    }

    fn commit(&mut self, amount: i64) {
        self.0 += amount;
    }
}

impl Service {
    async fn start(site: &Site, id: usize) -> Self {
        let host = Host::start(site.config(id)).await.unwrap();
        Self {
            words: Node::on(&host, "words").await.unwrap(),
            set: Replicated::on(&host, "sets").await.unwrap().value("set"),
            bank: Participant::on(&host, "bank").await.unwrap(),
            register: Register::on(&host, "register").await.unwrap(),
            log: Replica::on(&host, "log").await.unwrap(),
            store: Store::on(&host, "store").await.unwrap(),
            host,
        }
    }

    async fn assert_has(&self, last: u64) {
        assert!(self.words.read(move |words| words.0.contains(&last.to_string())).await.unwrap());
        until(async || self.set.read(move |set| set.contains(&last)).await.unwrap()).await;
        assert!(self.register.read().await.unwrap().value >= Some(last));
        assert!(!self.log.read(Index(last)).await.unwrap().is_empty());
        assert_eq!(self.store.get(last.to_string(), Copies::All).await.unwrap().values, ["value"]);
    }
}

async fn prepare() -> Site {
    let site = Site::new();
    site.succeed("certs --domain shop.example --nodes 1,2,3,4 --out certs").await;
    let tls = |name: &str| {
        format!(
            "[tls]\ndomain = 'shop.example'\nauthorities = 'certs/ca.pem'\n\
             certificate = 'certs/{name}.pem'\nkey = 'certs/{name}.key'\n"
        )
    };

    for id in 1..=4 {
        let peers: String =
            (1..=id.max(3)).map(|it| format!("{it} = '{}'\n", site.peer(it))).collect();
        let settings = format!(
            "node = {id}\ndata = 'data{id}'\n[peers]\n{peers}{}\
             [parts.words]\nrequest_timeout = '1m'\n",
            tls(&format!("n{id}"))
        );
        fs::write(site.path(&format!("n{id}.toml")), settings).unwrap();
    }
    let addresses = [1, 2].map(|id| site.peer(id));
    fs::write(site.path("client.toml"), format!("addresses = {addresses:?}\n{}", tls("admin")))
        .unwrap();
    site
}

async fn start_all(site: &Site, is_first: bool) -> Vec<Service> {
    let services = join_all([1, 2, 3].map(|id| Service::start(site, id))).await;
    if is_first {
        site.succeed("init").await;
    }
    services
}

async fn wait_for_health(site: &Site) -> String {
    site.until("health", |ran| ran.code == Some(0)).await.text()
}

async fn write(services: &[Service], number: u64) {
    let service = &services[2];
    service.words.write(number.to_string()).await.unwrap();
    service.set.write(move |set| set.add(number)).await.unwrap();
    service.register.write(number).await.unwrap();
    service.store.put(number.to_string(), "value", Copies::All).await.unwrap();

    let append = async |it: &Service| it.log.append("entry".into(), Copies::All).await.is_ok();
    until(async || join_all(services.iter().map(append)).await.contains(&true)).await;
}

#[tokio::test]
async fn a_backup_under_load_restores_all_parts_with_constant_money() {
    let site = prepare().await;
    let services = start_all(&site, true).await;
    assert_eq!(wait_for_health(&site).await.matches("  ready").count(), 18);

    let acknowledged = AtomicU64::new(0);
    let writes = async {
        for number in 1..=u64::MAX {
            write(&services, number).await;
            acknowledged.store(number, Ordering::Relaxed);
        }
    };
    let transfers = services.iter().map(async |service| {
        while service.bank.read(|_| ()).await.is_ok() {
            _ = service.bank.transact([(NodeId(1), -3), (NodeId(2), 1), (NodeId(3), 2)]).await;
        }
    });
    let back_up = async {
        until(async || acknowledged.load(Ordering::Relaxed) >= 3).await;
        let last = acknowledged.load(Ordering::Relaxed);
        let balance = services[1].bank.read(|it| it.0).await.unwrap();
        site.succeed("backup all.bak").await;
        (last, balance)
    };
    let (last, balance) = tokio::select! {
        before = back_up => before,
        _ = futures::future::join(writes, join_all(transfers)) => panic!("the load has ended"),
    };

    services[2].host.stop().await;
    assert!(site.succeed("backup some.bak").await.contains("lacks `bank` at n3"));
    site.fail("backup some.bak --part bnak", "is not among [bank, log,").await;
    site.fail("restore all.bak --config n3.toml", "still answer: n1, n2").await;
    join_all(services.iter().map(|it| it.host.stop())).await;

    site.fail("restore all.bak --config n1.toml", "has data of `bank`").await;
    let file = fs::read(site.path("all.bak")).unwrap();
    for id in 1..=3 {
        fs::remove_dir_all(site.path(&format!("data{id}"))).unwrap();
        site.succeed(&format!("restore all.bak --config n{id}.toml")).await;
    }
    assert_eq!(site.pipe("restore - --config n1.toml", file).await.code, Some(0));

    let restored = start_all(&site, false).await;
    site.until("status", |ran| ran.code == Some(0)).await;
    join_all(restored.iter().map(|it| it.assert_has(last))).await;
    for service in &restored {
        until(async || service.bank.in_doubt().await.unwrap().is_empty()).await;
    }
    let balances = join_all(restored.iter().map(async |it| it.bank.read(|it| it.0).await.unwrap()));
    let balances = balances.await;
    assert!(balances[1] >= balance.max(1) && balances.iter().sum::<i64>() == 0, "{balances:?}");
    write(&restored, last + 100).await;
}

#[tokio::test]
async fn hosts_that_share_one_name_form_a_cluster_and_are_no_administrators() {
    let site = prepare().await;
    let identities =
        "[tls.identities]\n'n1.shop.example' = 'node'\n'admin.shop.example' = 'admin'\n";
    site.append("client.toml", identities);
    for id in 1..=3 {
        let path = site.path(&format!("n{id}.toml"));
        let text = fs::read_to_string(&path).unwrap().replace(&format!("/n{id}."), "/n1.");
        fs::write(path, text + identities).unwrap();
    }
    let services = start_all(&site, true).await;
    wait_for_health(&site).await;
    write(&services, 1).await;
    site.succeed("backup all.bak").await;

    let client = fs::read_to_string(site.path("client.toml")).unwrap();
    fs::write(site.path("pod.toml"), client.replace("/admin.", "/n1.")).unwrap();
    for command in ["backup pod.bak", "remove 3"] {
        site.fail(&format!("{command} --config pod.toml"), "lacks the right `admin`").await;
    }
    join_all(services.iter().map(|it| it.host.stop())).await;
}

#[cfg(unix)]
#[tokio::test]
async fn all_files_of_a_host_are_private_and_earlier_ones_become_so() {
    use std::os::unix::fs::PermissionsExt as _;

    let site = prepare().await;
    let mode = |path: &PathBuf| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    // The second run finds the modes that a umask of 022 gives.
    for (is_first, directory_mode) in [(true, 0o700), (false, 0o755)] {
        let services = start_all(&site, is_first).await;
        wait_for_health(&site).await;
        write(&services, 1).await;
        join_all(services.iter().map(|it| it.host.stop())).await;

        let paths = tree(site.path("data1"));
        assert!(paths.len() > 30, "{paths:?}");
        for path in paths {
            let (expected, open) =
                if path.is_dir() { (directory_mode, 0o755) } else { (0o600, 0o644) };
            assert_eq!(mode(&path), expected, "{path:?}");
            fs::set_permissions(path, fs::Permissions::from_mode(open)).unwrap();
        }
    }
}

/// Returns `root` and all that is below it.
#[cfg(unix)]
fn tree(root: PathBuf) -> Vec<PathBuf> {
    let entries = fs::read_dir(&root).into_iter().flatten();
    entries.flat_map(|entry| tree(entry.unwrap().path())).chain([root]).collect()
}

#[tokio::test]
async fn a_host_is_added_to_all_parts_that_can_grow_and_removed_again() {
    let site = prepare().await;
    let services = start_all(&site, true).await;
    wait_for_health(&site).await;
    write(&services, 1).await;

    site.until("can-stop 2", |ran| ran.code == Some(0)).await;
    site.fail("ranges", "no part is sharded").await;

    let add = format!("add 4 {}", site.peer(4));
    site.fail(&add, "start n4 at").await;
    let fourth = Service::start(&site, 4).await;
    for _ in 0..2 {
        let report = site.succeed(&add).await;
        assert_eq!(report.matches("n4 is a member").count(), 5, "{report}");
        assert_eq!(report.matches("members are fixed as n1, n2, n3").count(), 1, "{report}");
    }
    wait_for_health(&site).await;
    assert_eq!(fourth.words.read(|words| words.0.clone()).await.unwrap(), ["1"]);
    assert_eq!(fourth.set.read(OrSet::len).await, Ok(1));
    until(async || services[2].bank.transact([(NodeId(4), 7)]).await.is_ok()).await;
    site.succeed("transfer 2 --part words").await;
    site.succeed("transfer 1").await;

    site.fail("remove 4", "`bank`: it has the only copy of its resource").await;
    for _ in 0..2 {
        assert_eq!(site.succeed("remove 4 --force").await.matches("n4 is not a member").count(), 5);
    }
    fourth.host.stop().await;
    let status = site.until("status --json", |ran| ran.code == Some(0)).await.json();
    assert_eq!(status["hosts"].as_array().unwrap().len(), 3);
    assert_released_names(&status);
}

/// Scripts rely on the names in the status of hosts, so names may only be added.
fn assert_released_names(status: &serde_json::Value) {
    let names = |object| crate::conformance::names(object).join(" ");
    assert_eq!(names(status), "cluster hosts parts problems");
    assert_eq!(names(&status["hosts"][0]), "node status");

    let host = &status["hosts"][0]["status"];
    let of_host = "address changes hosts identity is_removed losses node parts reason refused \
                   unopened unreachable warnings";
    let of_part = "awaits_upgrade desired_members is_live is_ready kind members name reason \
                   summary unreachable warnings";
    assert_eq!(names(host), of_host);
    assert_eq!(names(&host["parts"][0]), of_part);
}

#[tokio::test]
#[ignore = "campaign"]
async fn all_parts_are_recovered_from_one_survivor() {
    let site = prepare().await;
    let services = start_all(&site, true).await;
    wait_for_health(&site).await;
    write(&services, 1).await;
    services[1].assert_has(1).await;

    site.fail("recover --from 2 --config n2.toml", "still answer: n1, n3").await;
    join_all(services.iter().map(|it| it.host.stop())).await;
    for id in [1, 3] {
        fs::remove_dir_all(site.path(&format!("data{id}"))).unwrap();
    }
    site.fail("recover --from 1 --config n1.toml", "the survivor has no data").await;
    for id in 1..=3 {
        site.succeed(&format!("recover --from 2 --config n{id}.toml")).await;
    }

    let recovered = start_all(&site, false).await;
    for id in [1, 3] {
        site.succeed(&format!("add {id} {}", site.peer(id))).await;
    }
    wait_for_health(&site).await;
    join_all(recovered.iter().map(|it| it.assert_has(1))).await;
    write(&recovered, 2).await;
}

#[tokio::test]
async fn hosts_are_restored_from_the_last_backup_of_all_parts_in_a_bucket() {
    let Some(server) = quorate_harness::s3::Server::start() else { return };
    let url = server.url("hosts");
    let site = prepare().await;
    let services = start_all(&site, true).await;
    wait_for_health(&site).await;

    write(&services, 1).await;
    site.succeed(&format!("backup {url}")).await;
    assert!(site.succeed(&format!("backup {url} --part words")).await.contains(".subset"));
    join_all(services.iter().map(|it| it.host.stop())).await;

    for id in 1..=3 {
        fs::remove_dir_all(site.path(&format!("data{id}"))).unwrap();
        site.succeed(&format!("restore {url} --config n{id}.toml")).await;
    }
    let restored = start_all(&site, false).await;
    site.until("status", |ran| ran.code == Some(0)).await;
    join_all(restored.iter().map(|it| it.assert_has(1))).await;
}
