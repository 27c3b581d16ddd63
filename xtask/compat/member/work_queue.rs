//! `WorkQueue`. Each key is a queue, and its value is the newest job.

use std::time::Duration;

use quorate::coordination::{QueueLimits, Received, WorkQueue};
use tokio::task::JoinSet;

use crate::adapter::{Adapter, Contents, Result, write_filler};
use crate::arguments::Arguments;
use crate::raft;

pub(crate) struct Queues(pub(crate) WorkQueue<String>);

impl Adapter for Queues {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let queue = match arguments.part() {
            Some((host, name)) => WorkQueue::on(host, name).await?,
            None => WorkQueue::start(arguments.config()).await?,
        };
        Ok(Self(queue.with_visibility_timeout(VISIBILITY_TIMEOUT)))
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        let queue = self.0.named::<String>(key);
        let Some(value) = value else {
            for received in receive_all(&queue).await? {
                queue.ack(received.receipt).await?;
            }
            return Ok(());
        };

        // Each call of `contents` uses up an attempt.
        let mut limits = QueueLimits::default();
        limits.max_attempts = 1_000_000;
        queue.set_limits(limits).await?;
        queue.send(value.to_owned()).await?;
        Ok(())
    }

    async fn contents(&self) -> Result<Contents> {
        // Each job takes two commands. Concurrent ones share their syncs.
        let mut queues = JoinSet::new();
        for name in self.0.names().await? {
            let queue = self.0.named::<String>(&name);
            queues.spawn_local(async move { (name, describe_jobs(&queue).await) });
        }

        let mut contents = Contents::new();
        for (name, jobs) in queues.join_all().await {
            let jobs = jobs?;
            if !jobs.is_empty() {
                contents.insert(name, jobs.join(" after "));
            }
        }
        Ok(contents)
    }

    /// A job has at most 256 KiB.
    async fn fill(&self) -> Result {
        write_filler(self, 250 << 10).await
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        let node = self.0.node().ok_or("this process is no member")?;
        raft::answer!(node, words)
    }
}

/// A queue shows its jobs only to workers, so this receives them and gives them back.
async fn describe_jobs(queue: &WorkQueue<String>) -> Result<Vec<String>> {
    let mut jobs = Vec::new();
    for received in receive_all(queue).await? {
        queue.nack(received.receipt, Duration::ZERO).await?;
        jobs.push(format!("{} as job {}", received.job, received.id.0));
    }
    Ok(jobs)
}

/// Returns all jobs of `queue`, the newest first.
async fn receive_all(queue: &WorkQueue<String>) -> Result<Vec<Received<String>>> {
    let stats = queue.stats().await?;
    let mut jobs = Vec::new();
    for _ in 0..stats.ready + stats.delayed + stats.in_flight {
        jobs.push(queue.receive_within(VISIBILITY_TIMEOUT).await?.ok_or("a job is missing")?);
    }

    jobs.sort_by_key(|received| std::cmp::Reverse(received.id));
    Ok(jobs)
}

/// The jobs of a request that has failed return after this time.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(10);
