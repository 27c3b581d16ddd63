//! Five processes compete for an election and its log, under kills, SIGSTOP and the relay.
//!
//! The test follows the log, and tells the processes how far they may collect it.
#![expect(clippy::print_stdout, reason = "the processes report to the test")]

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use quorate_core::SplitMix64;
use quorate_harness::s3::{Fault, Relay, Server};
use quorate_harness::{Process, Signal, follow_parent};
use quorate_object_store::{Bucket, Certainty as _, Config, Error, Reader};
use tokio::time::{sleep, timeout};

use crate::lab::{MINUTE, TOKEN};
use crate::server::server;

#[tokio::test]
async fn tokens_rise_and_no_append_is_lost_or_doubled() {
    compete(3).await;
}

#[tokio::test]
#[ignore = "campaign"]
async fn tokens_rise_and_no_append_is_lost_or_doubled_in_60_rounds() {
    compete(if Server::is_seaweedfs() { 6 } else { 60 }).await;
}

struct Contest {
    url: String,
    processes: Vec<Process>,
    /// The output of the killed processes.
    lines: Vec<String>,
    reader: Reader,
    records: Vec<Record>,
}

#[derive(Debug)]
struct Record {
    token: u64,
    process: u32,
    text: String,
}

async fn compete(rounds: u32) {
    let Some(server) = server() else { return };
    let prefix = format!("contest-{rounds}");
    let bucket = Bucket::from_url(&server.url(&prefix)).await.unwrap();
    bucket.log("orders", TOKEN).await.unwrap();

    let relay = Relay::start(&server);
    let mut random = SplitMix64::new(rounds.into());
    relay.plan(move |head| draw_fault(&mut random, head));
    let url = relay.url(&prefix);
    let processes = Vec::from_iter((0..5).map(|_| spawn(&url)));
    let reader = bucket.reader("orders").starting_at(1);
    let mut contest = Contest { url, processes, lines: Vec::new(), reader, records: Vec::new() };

    let mut leader = contest.await_new_leader().await;
    for round in 0..rounds {
        let former = leader;
        if round % 2 == 0 {
            contest.processes[former].signal(Signal::Stop).unwrap();
        } else {
            contest.kill(former);
            contest.processes[former] = spawn(&contest.url);
        }
        leader = contest.await_new_leader().await;
        contest.processes[former].signal(Signal::Continue).unwrap();
    }

    for position in 0..5 {
        contest.kill(position);
    }
    while let Some(entry) = contest.reader.next().await.unwrap() {
        contest.records.push(parse(&entry.data));
    }
    contest.judge();
    let first = bucket.reader("orders").starting_at(1).next().await;
    assert!(matches!(first, Err(Error::Truncated { .. })), "{first:?}");
}

impl Contest {
    /// Returns a running process with a new token, after enough appends for a collection.
    async fn await_new_leader(&mut self) -> usize {
        let former_token = self.records.last().map_or(0, |it| it.token);
        let mut count = 0;
        loop {
            let entry = timeout(3 * MINUTE, self.reader.follow()).await.unwrap().unwrap();
            let record = parse(&entry.data);
            let writer = self.processes.iter().position(|it| it.id() == record.process);
            count += u32::from(record.token > former_token);
            self.records.push(record);

            for process in &mut self.processes {
                process.send(&entry.index.to_string()).unwrap();
            }
            if let Some(writer) = writer.filter(|_| count >= 60) {
                return writer;
            }
        }
    }

    fn kill(&mut self, position: usize) {
        let process = &mut self.processes[position];
        process.kill().unwrap();
        self.lines.extend(std::iter::from_fn(|| process.read_line().ok()));
    }

    fn judge(&self) {
        for pair in self.records.windows(2) {
            let is_same_leader =
                pair[0].token == pair[1].token && pair[0].process == pair[1].process;
            assert!(is_same_leader || pair[0].token < pair[1].token, "{pair:?}");
        }
        let indexes =
            BTreeMap::from_iter(self.records.iter().map(|it| it.text.as_str()).zip(1_u64..));
        assert_eq!(indexes.len(), self.records.len(), "a record is doubled");

        let mut acknowledged = 0;
        let mut refused = 0;
        for line in &self.lines {
            match Vec::from_iter(line.split(' '))[..] {
                ["acknowledged", text, index] => {
                    assert_eq!(indexes.get(text), Some(&index.parse().unwrap()), "{line}");
                    acknowledged += 1;
                }
                ["refused", text] => {
                    assert_eq!(indexes.get(text), None, "{line}");
                    refused += 1;
                }
                _ => {}
            }
        }

        let leaders = BTreeSet::from_iter(self.records.iter().map(|it| it.token)).len();
        println!("{leaders} leaders, {acknowledged} appends acknowledged, {refused} refused");
        assert!(acknowledged > self.records.len() / 2);
    }
}

fn draw_fault(random: &mut SplitMix64, head: &str) -> Fault {
    let delay = Duration::from_millis(random.below(1500));
    match random.below(60) {
        0 => Fault::LoseAnswer,
        1 => Fault::ReplaceAnswer(500),
        2 => Fault::Refuse(503),
        3 if head.starts_with("PUT") => Fault::Refuse(409),
        4 => Fault::DelayRequest(delay),
        5 => Fault::DelayAnswer(delay),
        _ => Fault::None,
    }
}

fn parse(data: &[u8]) -> Record {
    let text = String::from_utf8(data.to_vec()).unwrap();
    let fields = Vec::from_iter(text.split('/'));
    Record { token: fields[0].parse().unwrap(), process: fields[1].parse().unwrap(), text }
}

fn spawn(url: &str) -> Process {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--ignored", "--exact", "--nocapture", "processes::replica"]);
    Process::spawn(command.env("REPLICA_URL", url).stdin(Stdio::piped()).stdout(Stdio::piped()))
        .unwrap()
}

#[tokio::test]
#[ignore = "the other tests start it as a process"]
async fn replica() {
    let Ok(url) = env::var("REPLICA_URL") else { return };
    follow_parent(|line| READ_INDEX.store(line.parse().unwrap(), Ordering::Relaxed));

    loop {
        match lead(&url).await {
            Ok(()) | Err(Error::Fenced | Error::Unknown { .. } | Error::Unavailable { .. }) => {}
            Err(error) => panic!("{error}"),
        }
    }
}

/// Appends until an error. It ignores the loss of its lock, so that only the log stops it.
async fn lead(url: &str) -> Result<(), Error> {
    // A race takes SeaweedFS several seconds.
    let ttl = Duration::from_secs(if Server::is_seaweedfs() { 20 } else { 1 });
    let mut config = Config::default();
    config.segment_bytes = 200;
    config.timeout = 3 * ttl;

    let bucket = Bucket::from_url_with(url, config).await?;
    let lock = bucket.election("billing").with_ttl(ttl).campaign().await?;
    let log = bucket.log("orders", lock.token()).await?;

    let append = async |text: String| {
        let outcome = log.append(&text).await;
        match &outcome {
            Ok(index) => println!("acknowledged {text} {index}"),
            Err(error) if error.is_definite() => println!("refused {text}"),
            Err(_) => {}
        }
        outcome
    };
    for round in 0.. {
        let text = |writer| format!("{}/{}/{round}/{writer}", lock.token().0, std::process::id());
        let last = try_join_all((0..4).map(|writer| append(text(writer)))).await?[0];
        if round % 4 == 0 {
            log.truncate_prefix(READ_INDEX.load(Ordering::Relaxed).min(last)).await?;
        }
        sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

/// The last record that the test has read.
static READ_INDEX: AtomicU64 = AtomicU64::new(0);
