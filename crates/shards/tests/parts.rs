//! Each kind of handle with Raft, as a part of real hosts. Only this crate can name them all.

mod backups;
mod kinds;
mod recovery;
mod simulated;
pub(crate) mod world;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Barrier;
use std::time::Duration;

use futures::future::{join, join_all};
use quorate::{ClientConfig, Config, Host, Node, NodeId, StartError, StateMachine, verify_backup};
use quorate_harness::Ports;
use quorate_redb::Redb;
use quorate_shards::{Layout, Shards};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use self::kinds::{Handle, KINDS, Kind};
use crate::cluster::Text;

#[test]
#[ignore = "campaign"]
fn each_kind_serves_clients_and_survives_a_restart_under_smol() {
    let directory = TempDir::new().unwrap();
    let ports = Ports::for_test(3);
    for round in 0..2 {
        smol::block_on(async {
            let hosts = join_all([1, 2, 3].map(|id| start_host(id, &directory, &ports))).await;
            let check = async |kind: Kind| {
                let mut handles = join_all(hosts.iter().map(|host| kind.open(host))).await;
                // The host keeps a part running without its handle.
                let handle = handles.remove(0).unwrap();
                drop(handles);

                let mut client = ClientConfig::new(ports.addresses());
                client.part = Some(kind.name());
                handle.add(2 * round).await.unwrap();
                kind.add_remotely(client, 2 * round + 1).await.unwrap();
                assert_eq!(handle.count().await.unwrap(), 2 * round + 2, "{kind:?}");
            };
            join_all(KINDS.map(check)).await;
            join_all(hosts.iter().map(Host::stop)).await;
        });
    }
}

#[test]
fn each_kind_runs_without_a_host_under_smol() {
    let check = async |kind: Kind| {
        let directory = TempDir::new().unwrap();
        let ports = Ports::for_test(1);
        let mut config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "localhost:0")]);
        config.client_address = Some(ports.addresses()[0].to_string());
        config.request_timeout = PATIENCE;

        let handle = kind.start(config).await.unwrap();
        handle.add(0).await.unwrap();
        kind.add_remotely(ClientConfig::new(ports.addresses()), 1).await.unwrap();
        assert_eq!(handle.count().await.unwrap(), 2, "{kind:?}");

        if let Handle::Disk(node) = &handle {
            assert!(node.health().await.is_live);
            let path = directory.path().join("backup");
            let info = node.backup().await.unwrap().save(&path).await.unwrap();
            assert_eq!(verify_backup(fs::File::open(path).unwrap()).unwrap(), info);
        }
        handle.stop().await;
    };
    smol::block_on(join_all(KINDS.map(check)));
}

#[test]
fn the_directory_of_another_kind_is_refused_and_unchanged() {
    let directory = TempDir::new().unwrap();
    let ports = Ports::for_test(1);
    smol::block_on(async {
        let host = start_host(1, &directory, &ports).await;
        let kinds = &KINDS[..5];
        for kind in kinds {
            kind.open(&host).await.unwrap().stop().await;
            let path = directory.path().join("1").join(kind.name());
            let before = files(&path);

            for other in kinds.iter().filter(|other| *other != kind) {
                let error = other.open_as(&host, &kind.name()).await.unwrap_err();
                assert!(matches!(error, StartError::Host(_)), "{error}");
                assert!(error.to_string().contains("has the data of a"), "{error}");
            }
            assert!(files(&path) == before, "{kind:?}");
        }
        host.stop().await;
    });
}

/// A command is a pause in milliseconds. `None` meets the test twice, and hangs in between.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Sleeper;

static MEETING: Barrier = Barrier::new(3);

impl StateMachine for Sleeper {
    type Command = Option<u64>;
    type Answer = ();

    #[expect(clippy::disallowed_methods, reason = "this state is slow on purpose")]
    fn apply(&mut self, millis: Option<u64>) {
        if let Some(millis) = millis {
            std::thread::sleep(Duration::from_millis(millis));
        } else {
            MEETING.wait();
            MEETING.wait();
        }
    }
}

#[test]
fn only_parts_that_hang_or_have_panicked_are_not_live() {
    let directory = TempDir::new().unwrap();
    let ports = Ports::for_test(1);
    smol::block_on(async {
        let host = start_host(1, &directory, &ports).await;
        let layout = Layout::hashed(1);
        let healthy = Kind::Node.open(&host).await.unwrap();
        let busy = Node::<Sleeper>::on(&host, "busy").await.unwrap();
        let hung = Node::<Sleeper>::on(&host, "hung").await.unwrap();
        let hung_shards =
            Shards::<Sleeper>::on(&host, "hung-s", layout, Redb::new()).await.unwrap();
        let dead = Node::<Text>::on(&host, "dead").await.unwrap();
        let halted = Shards::<Text>::on(&host, "halted", layout, Redb::new()).await.unwrap();

        dead.write("poison".into()).await.unwrap_err();
        assert!(dead.stopped().await.is_err());
        // A panic in a sharded part stops only a range, so that part stays live.
        let writing = async { panic!("{:?}", halted.write("key", "poison".into()).await) };
        let halting = async {
            while halted.status().await.unwrap().shards.unwrap().halted == 0 {
                smol::Timer::after(Duration::from_millis(10)).await;
            }
        };
        smol::future::or(halting, writing).await;

        let hanging = join(hung.write(None), hung_shards.write("key", None));
        let observing = async {
            smol::unblock(|| MEETING.wait()).await;
            healthy.add(0).await.unwrap();

            // This backlog lasts longer than the 5 s that the host allows.
            busy.write(Some(0)).await.unwrap();
            let before = busy.status().await.unwrap().applied;
            let backlog = join_all((0..30).map(|_| busy.write(Some(200))));
            let checking = async {
                while busy.status().await.unwrap().applied.0 < before.0 + 2 {
                    busy.runtime().sleep(Duration::from_millis(10)).await;
                }
                host.status().await
            };
            let (_, status) = join(backlog, checking).await;
            MEETING.wait();
            status
        };
        let (_, status) = join(hanging, observing).await;

        let failed = status.parts.iter().filter(|part| !part.is_live).map(|part| &part.name);
        assert!(failed.eq(["dead", "hung", "hung-s"]), "{status}");
        assert!(!status.to_string().contains("poison"), "{status}");
        Node::<Text>::on(&host, "dead").await.unwrap();
        assert!(status.to_string().contains("range 2 has halted on n1"), "{status}");
        host.stop().await;
    });
}

#[test]
fn a_slow_command_causes_no_election_on_a_runtime_with_one_thread() {
    let directory = TempDir::new().unwrap();
    let ports = Ports::for_test(3);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let start = async |id| {
            let builder = Host::builder(host_config(id, &directory, &ports));
            let host = builder.runtime(quorate_transport::Tokio).start().await.unwrap();
            Node::<Sleeper>::on(&host, "slow").await.unwrap()
        };
        let nodes = join_all([1, 2, 3].map(start)).await;
        nodes[0].write(Some(0)).await.unwrap();
        let term = nodes[0].summary().term;

        nodes[0].write(Some(2500)).await.unwrap();
        for node in &nodes {
            node.write(Some(0)).await.unwrap();
            assert_eq!(node.status().await.unwrap().raft.term, term);
        }
    });
}

async fn start_host(id: u64, directory: &TempDir, ports: &Ports) -> Host {
    Host::start(host_config(id, directory, ports)).await.unwrap()
}

fn host_config(id: u64, directory: &TempDir, ports: &Ports) -> Config {
    let peers = (1..).map(NodeId).zip(ports.addresses());
    Config::new(NodeId(id), directory.path().join(id.to_string()), peers)
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

const PATIENCE: Duration = Duration::from_secs(30);
