//! The cases that need real threads or sockets: code that blocks, and remote clients.

use std::io;
use std::path::Path;

use futures::future::join_all;
use parking_lot::{Condvar, Mutex};
use quorate::store::{Change, Store, View};
use quorate::{ClientError, NodeId, StateMachine};
use quorate_harness::copy_directory;
use quorate_redb::Redb;
use quorate_shards::{Client, Layout, Shards};
use serde::{Deserialize, Serialize};

use super::programs::{Command, New, Old, add};
use crate::cluster::{Cluster, Length, Text, pause, run};

#[test]
fn a_node_whose_store_hangs_gives_up_its_ranges_and_says_why() {
    run(async {
        let mut cluster = Cluster::new(3, Layout::hashed(12)).await;
        cluster.stop(1).await;
        let hung = Shards::<Text>::start(cluster.config(1), cluster.layout, Gated(Redb::new()))
            .await
            .unwrap();
        hung.serve::<Length>();
        let leaders = async || hung.status().await.unwrap().shards.unwrap().leaders;
        while leaders().await == 0 {
            pause().await;
        }

        STORE.set(true);
        let other = &cluster.nodes[&2];
        other
            .write_many(Vec::from_iter((0..120_u8).map(|key| ([key], "x".to_owned()))))
            .await
            .unwrap();
        while hung.health().await.reason.is_none_or(|it| it != "a commit of the store hangs")
            || leaders().await > 0
        {
            pause().await;
        }
        assert!(!hung.health().await.is_ready);
        while other.status().await.unwrap().shards.unwrap().degraded < 12 {
            pause().await;
        }
        assert_eq!(
            join_all((0..120_u8).map(|key| other.read([key], Length))).await,
            vec![Ok(1); 120]
        );

        STORE.set(false);
        while !hung.health().await.is_ready {
            pause().await;
        }
    });
}

#[test]
fn a_command_that_never_returns_is_skipped_at_the_next_start() {
    run(async {
        let mut cluster = Cluster::<Stuck>::of(1, Layout::hashed(1), |_| {}).await;
        APPLY.set(true);
        let node = cluster.nodes[&1].clone();
        let writer = tokio::spawn(async move { node.write("key", 100).await });
        let range = loop {
            let range = cluster.nodes[&1].range_statuses().await.unwrap().remove(0);
            if !range.halted.is_empty() {
                break range;
            }
            pause().await;
        };
        assert_eq!(range.halted[0].key.as_deref(), Some(&b"key"[..]));
        let restarts = loop {
            match cluster.nodes[&1].skip(range.range.id, range.halted[0].index).await {
                Err(ClientError::Unknown) => pause().await,
                result => break result,
            }
        };
        assert_eq!(restarts, Ok(vec![NodeId(1)]));

        // The files of the hung node are those that a kill would leave.
        let mut config = cluster.config(1);
        let killed = config.data.with_extension("killed");
        // The copy fails if a temporary file is gone by now.
        while copy_directory(&config.data, &killed).is_err() {
            std::fs::remove_dir_all(&killed).unwrap();
        }
        writer.abort();
        APPLY.set(false);
        cluster.stop(1).await;

        config.data = killed;
        cluster.start_with(config).await.unwrap();
        assert_eq!(cluster.nodes[&1].write("key", 1).await, Ok(1));
    });
}

#[test]
fn only_the_new_command_of_a_remote_batch_is_refused() {
    run(async {
        let mut cluster = Cluster::<Old<0>>::of(3, Layout::hashed(2), |_| {}).await;
        let mut client = cluster.client_config();
        client.addresses.truncate(1);
        cluster.stop(1).await;
        let upgraded =
            Shards::<New>::start(cluster.config(1), cluster.layout, Redb::new()).await.unwrap();
        upgraded.settle().await.unwrap();

        let client = Client::<New>::new(client).unwrap();
        let answers = join_all([add(1), Command::Double].map(|it| client.write("k", it))).await;
        assert!(
            matches!(answers[..], [Ok(1), Err(ClientError::NotUpgraded { .. })]),
            "{answers:?}"
        );
    });
}

/// Blocks its callers while it is closed.
struct Gate {
    is_closed: Mutex<bool>,
    opened: Condvar,
}

struct Gated(Redb);

#[derive(Clone, Default, Deserialize, Serialize)]
struct Stuck(u64);

impl Gate {
    const fn new() -> Self {
        Self { is_closed: Mutex::new(false), opened: Condvar::new() }
    }

    fn set(&self, is_closed: bool) {
        *self.is_closed.lock() = is_closed;
        self.opened.notify_all();
    }

    /// The limit lets a failed test end.
    fn pass(&self) {
        let limit = std::time::Duration::from_secs(150);
        self.opened.wait_while_for(&mut self.is_closed.lock(), |is_closed| *is_closed, limit);
    }
}

impl Store for Gated {
    fn open(&mut self, directory: &Path) -> io::Result<()> {
        self.0.open(directory)
    }

    fn view(&self) -> io::Result<Box<dyn View>> {
        self.0.view()
    }

    fn commit(&mut self, changes: &[Change]) -> io::Result<()> {
        STORE.pass();
        self.0.commit(changes)
    }
}

impl StateMachine for Stuck {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, more: u64) -> u64 {
        APPLY.pass();
        self.0 += more;
        self.0
    }
}

static STORE: Gate = Gate::new();
static APPLY: Gate = Gate::new();
