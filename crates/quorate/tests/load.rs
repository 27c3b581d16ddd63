//! Remote clients that write without a break.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use quorate::Client;

use crate::site::{Count, Words, ends};

/// Eight writers. Each write must succeed.
pub(crate) struct Load {
    client: Client<Words>,
    stop: tokio::sync::watch::Sender<bool>,
    writers: Vec<tokio::task::JoinHandle<Vec<String>>>,
}

impl Load {
    pub(crate) fn start(client: &Client<Words>) -> Self {
        static LOADS: AtomicU64 = AtomicU64::new(0);
        let (stop, is_stopped) = tokio::sync::watch::channel(false);
        let name = LOADS.fetch_add(1, Ordering::Relaxed);
        let spawn = |writer| {
            let client = client.clone();
            let is_stopped = is_stopped.clone();
            tokio::spawn(async move {
                let mut written = Vec::new();
                while !*is_stopped.borrow() {
                    let word = format!("{name}.{writer}.{}", written.len());
                    client.write(word.clone()).await.expect("no write fails");
                    written.push(word);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                written
            })
        };
        Self { client: client.clone(), stop, writers: (0..8).map(spawn).collect() }
    }

    /// Waits for further writes.
    pub(crate) async fn progress(&self) {
        let client = &self.client;
        let before = client.read(Count(0)).await.expect("there is a leader");
        ends(client.wait_for(Count(before + 20))).await.expect("there is a leader");
    }

    /// Returns the written words, sorted.
    pub(crate) async fn stop(self) -> Vec<String> {
        self.stop.send_replace(true);
        let results = join_all(self.writers).await.into_iter();
        let mut written: Vec<String> = results.flat_map(|it| it.expect("no write fails")).collect();
        written.sort();
        written
    }
}
