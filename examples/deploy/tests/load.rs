//! Clients that vote without a break. Each write must succeed.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate::{Client, ClientConfig, StateMachine};
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// A client needs only the types of the command and of the answer.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Poll;

impl StateMachine for Poll {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, _: String) -> u64 {
        unreachable!("a client applies no command")
    }
}

pub(crate) struct Load {
    shared: Arc<Shared>,
    voters: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    acknowledged: AtomicU64,
    is_stopped: AtomicBool,
}

impl Load {
    pub(crate) fn start(settings: &Path) -> Self {
        let client = Client::<Poll>::new(ClientConfig::from_file(settings).unwrap()).unwrap();
        let shared = Arc::new(Shared::default());
        let voters = (0..8).map(|_| tokio::spawn(vote(client.clone(), Arc::clone(&shared))));
        Self { voters: voters.collect(), shared }
    }

    pub(crate) fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits for further writes.
    pub(crate) async fn progress(&self) {
        let goal = self.acknowledged() + 100;
        while self.acknowledged() < goal {
            assert!(self.voters.iter().all(|voter| !voter.is_finished()), "a write has failed");
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Returns the number of writes.
    pub(crate) async fn stop(mut self) -> u64 {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        for voter in std::mem::take(&mut self.voters) {
            voter.await.expect("no write fails");
        }
        self.acknowledged()
    }
}

async fn vote(client: Client<Poll>, shared: Arc<Shared>) {
    while !shared.is_stopped.load(Ordering::Relaxed) {
        client.write("tea".to_owned()).await.expect("no write fails");
        shared.acknowledged.fetch_add(1, Ordering::Relaxed);
        sleep(Duration::from_millis(10)).await;
    }
}
