//! One client commits and aborts transactions, and reads them at both isolation levels.
//!
//! Each transaction sends the next numbered messages, so a range of numbers identifies it.

use std::ops::Range;

use quorate_harness::wait;
use serde_json::json;

use super::client::Client;
use super::cluster::Cluster;
use super::messages::{self, Consumed};
use super::transactional_producer::TransactionalProducer;
use crate::process::COMMAND_SECONDS;
use crate::report::{Report, ensure, ensure_equal};

pub(super) fn check(
    cluster: &mut Cluster<'_>,
    client: Client,
    report: &mut Report,
) -> Result<(), String> {
    cluster.create("orders", 1, "")?;
    cluster.create("audit", 1, "")?;
    let producer = TransactionalProducer::start(cluster, client)?;
    let mut run = Run { cluster, client, producer, committed: Vec::new() };

    report.case("a commit publishes two topics and an offset", run.commit());
    report.case("an open transaction and its abort publish nothing", run.abort());
    report.case("a successor fences the commit of its predecessor", run.fence_commit());
    report.case("a late write is refused, and blocks no reader", run.fence_write());
    report.case("the producer continues after all brokers were killed", run.reconnect());
    let all = run.ensure_read("read_uncommitted", &messages::numbered(0..25_050));
    report.case("read_uncommitted also gets the aborted messages", all);
    Ok(())
}

struct Run<'a, 'b> {
    cluster: &'a mut Cluster<'b>,
    client: Client,
    producer: TransactionalProducer,
    /// The committed messages of `orders`.
    committed: Vec<String>,
}

impl Run<'_, '_> {
    fn commit(&mut self) -> Result<(), String> {
        self.producer.run("begin; send audit 0 10; offset billing orders 3")?;
        self.send_and_commit(0..10)?;
        self.ensure_only_first_is_published()
    }

    fn abort(&mut self) -> Result<(), String> {
        // These 5 MB are more than one fetch covers, so a reader must advance without a message.
        self.producer.run("begin; send orders 10 25000; send audit 10 20")?;
        self.producer.run("offset billing orders 7")?;
        self.ensure_only_first_is_published()?;

        self.producer.run("abort")?;
        self.ensure_only_first_is_published()?;
        self.ensure_read("read_committed", &self.committed)
    }

    fn fence_commit(&mut self) -> Result<(), String> {
        self.producer.run("begin; send orders 25000 25010; offset billing orders 9")?;
        self.start_successor()?.ensure_fenced_at("commit")?;
        self.send_and_commit(25_010..25_020)?;
        self.ensure_only_first_is_published()
    }

    fn fence_write(&mut self) -> Result<(), String> {
        self.producer.run("begin; send orders 25020 25030")?;
        self.start_successor()?.ensure_fenced_at("send orders 99000 99001")?;
        self.send_and_commit(25_030..25_040)
    }

    fn reconnect(&mut self) -> Result<(), String> {
        self.cluster.restart_all("orders")?;
        self.producer.run("begin")?;
        self.send_and_commit(25_040..25_050)?;
        self.ensure_only_first_is_published()
    }

    /// Begins a transaction with a new producer, and returns the previous producer.
    fn start_successor(&mut self) -> Result<TransactionalProducer, String> {
        let mut successor = TransactionalProducer::start(self.cluster, self.client)?;
        successor.run("begin")?;
        Ok(std::mem::replace(&mut self.producer, successor))
    }

    fn send_and_commit(&mut self, numbers: Range<u64>) -> Result<(), String> {
        self.producer.run(&format!("send orders {} {}; commit", numbers.start, numbers.end))?;
        self.committed.extend(messages::numbered(numbers));
        self.ensure_read("read_committed", &self.committed)
    }

    /// Fails unless `audit` and the group's offset show the first transaction, and no later one.
    fn ensure_only_first_is_published(&self) -> Result<(), String> {
        ensure_messages(&messages::numbered(0..10), || messages::read_all(self.cluster, "audit"))?;
        ensure_equal(self.client.ask(self.cluster, "committed billing")?, json!(3))
    }

    /// Fails unless the client reaches the end of `orders` with exactly the `expected` messages.
    fn ensure_read(&self, isolation: &str, expected: &[String]) -> Result<(), String> {
        ensure_messages(expected, || {
            let reader = self.client.start(self.cluster, &format!("read orders {isolation}"))?;
            messages::parse(&reader.finish(COMMAND_SECONDS)?.success()?)
        })
    }
}

/// Repeats `read` while it returns too few messages, because a commit may precede its markers.
fn ensure_messages(
    expected: &[String],
    read: impl Fn() -> Result<Vec<Consumed>, String>,
) -> Result<(), String> {
    let found = wait::until(COMMAND_SECONDS, || {
        let found = read()?;
        let progress = format!("{} of {} messages are read", found.len(), expected.len());
        ensure(found.len() >= expected.len(), &progress)?;
        Ok(found)
    })?;
    for (index, message) in found.iter().enumerate() {
        ensure_equal(Some(&message.text), expected.get(index))?;
    }
    Ok(())
}
