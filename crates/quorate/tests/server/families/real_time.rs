//! Threads, sockets and directories of the system.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::executor::block_on;
use futures::future::join_all;
use quorate::consensus::Register;
use quorate::host::{Config, MemberChange};
use quorate::internal::{AdminClient, Role, Security, Selection};
use quorate::{Bytes, Host, NodeId};
use quorate_harness::Site;
use quorate_transactions::saga::{SagaId, Sagas};

use super::{Service, assert_has, trips, write};
use crate::server::site::node_config;

#[test]
fn all_kinds_work_without_tokio() {
    let directory = tempfile::tempdir().unwrap();
    let hosts = block_on(Host::start_local(&directory)).unwrap();
    let services = hosts.map(|host| block_on(Service::on(host)));
    block_on(async {
        for service in &services {
            service.store.ready().await.unwrap();
            service.cluster.joined(Duration::from_secs(60)).await.unwrap();
        }
        write(&services, 1).await;
        services[0].assert_copies(1).await;
        join_all(services.iter().map(|service| service.host.stop())).await;
    });
}

#[tokio::test]
async fn steps_have_their_own_thread_and_the_runtime_of_the_caller() {
    let directory = tempfile::tempdir().unwrap();
    let hosts = Host::start_local(&directory).await.unwrap();
    let (sender, seen) = std::sync::mpsc::channel();
    let step = move |_| {
        let sender = sender.clone();
        async move {
            let of_task = tokio::spawn(async { std::thread::current() }).await.unwrap();
            sender.send([std::thread::current(), of_task]).unwrap();
            Ok(Bytes::new())
        }
    };
    let sagas = Sagas::on(&hosts[0], "sagas", trips(), step).await.unwrap();
    sagas.start(SagaId(1), "trip", "").await.unwrap();

    let [of_step, of_task] = seen.try_recv().unwrap();
    assert_eq!(of_step.name(), Some("quorate-user"));
    assert_eq!(of_task.id(), std::thread::current().id());
    join_all(hosts.iter().map(Host::stop)).await;
}

#[tokio::test]
async fn force_removes_a_host_whose_sagas_run_nowhere() {
    let site = Site::new();
    let start = async |id| Host::start(node_config(&site, id, &[1, 2])).await.unwrap();
    let (first, second) = tokio::join!(start(1), start(2));
    let step = |_| async { Ok(Bytes::new()) };
    let sagas = Sagas::on(&second, "sagas", trips(), step).await.unwrap();
    sagas.start(SagaId(1), "trip", "").await.unwrap();
    second.stop().await;

    let without_sagas = start(2).await;
    let (addresses, timeout) = ([site.address(1)], Duration::from_secs(60));
    let tool = AdminClient::connect(&addresses, &Security::default(), None, timeout).await.unwrap();
    let removal = MemberChange::Remove { node: NodeId(2), is_forced: true };
    let report = tool.change(removal, Role::Voter, Selection::default()).await.unwrap();
    assert_eq!(report, "given up: `sagas`: it cannot be checked, because n2 has not opened it\n");
    tokio::join!(first.stop(), without_sagas.stop());
}

#[tokio::test]
async fn a_register_from_start_checks_writes_and_keeps_its_voters() {
    let directory = tempfile::tempdir().unwrap();
    let site = Site::new();
    let peers = addresses(&site);
    let config = |id: u64, count| {
        let data = directory.path().join(id.to_string());
        let mut config = Config::new(NodeId(id), data, peers.clone().into_iter().take(count));
        config.program = Some(id);
        config
    };
    let _old = Register::<u8>::start(config(2, 2)).await.unwrap();
    let new = Register::<u16>::start(config(1, 2)).await.unwrap();
    assert_has(new.write(300).await.unwrap_err(), "n2 runs a version");
    new.write(3).await.unwrap();

    new.stop().await;
    let with_more_peers = Register::<u8>::start(config(1, 3)).await.unwrap();
    assert!(!with_more_peers.status().unreachable.contains_key(&NodeId(3)));
}

fn addresses(site: &Site) -> BTreeMap<NodeId, String> {
    NODES.map(|node| (node, site.address(node.0))).into()
}

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
