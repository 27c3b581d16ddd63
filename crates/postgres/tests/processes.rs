//! Replicas as processes, under `kill -9`, SIGSTOP and restarts of the database.
//!
//! The variable `SAGAS` sets the size of the two campaigns. `cargo xtask ci --all` takes 10,000.

mod bank;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs, process};

use quorate_core::SplitMix64;
use quorate_harness::postgres::Pooler;
use quorate_harness::{Process, Signal, end_with_parent};
use quorate_postgres::saga::{Sagas, Task};
use tempfile::NamedTempFile;

use crate::lab::{Lab, done, holds_soon, open, pause};
use crate::script::{sagas, trip};

/// Starts this test program again, with the test `replica`.
fn start_replica(url: &str, role: &str, events: &Path) -> Process {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--ignored", "--exact", "--nocapture", "processes::replica"]);
    command.env("REPLICA_URL", url).env("REPLICA_ROLE", role).env("REPLICA_EVENTS", events);
    Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::null())).unwrap()
}

fn has_exited(replica: &mut Process) -> bool {
    replica.try_wait().unwrap().is_some()
}

#[tokio::test]
#[ignore = "the other tests start it as a process"]
async fn replica() {
    let Ok(url) = env::var("REPLICA_URL") else { return };
    end_with_parent();
    let role = env::var("REPLICA_ROLE").unwrap();
    // A start fails while the database is down.
    loop {
        if let Ok(database) = open(&url, |config| config.lease = LEASE).await {
            if let Ok(number) = role.parse() {
                _ = bank::serve(database, number, env::var("REPLICA_EVENTS").unwrap().into()).await;
            } else if let Ok(_sagas) = Sagas::start(&database, trip(), crash_in_saga_1).await {
                return std::future::pending().await;
            }
        }
        pause(50).await;
    }
}

/// The steps of the other sagas take longer, so each crash interrupts them.
async fn crash_in_saga_1(
    task: Task,
) -> Result<quorate_postgres::Answer, quorate_postgres::BoxError> {
    if task.saga().0 == 1 {
        process::exit(1);
    }
    pause(200).await;
    Ok(done(""))
}

#[tokio::test]
async fn a_step_that_kills_its_process_parks_only_its_own_saga() {
    let Some(lab) = Lab::new().await else { return };
    let (submitter, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    lab.submit(&submitter, 0..3).await;
    let active = "select count(*) from quorate.open_sagas where state <> 'parked'";
    for crashes in 0.. {
        assert!(crashes <= 5, "the step runs after its fifth crash");
        let mut replica = start_replica(&lab.url(), "crash", Path::new(""));
        assert!(
            holds_soon(async || has_exited(&mut replica) || lab.show(active).await == "0").await
        );
        if !has_exited(&mut replica) {
            break;
        }
    }
    let parked = lab.show("select id, attempts, last_error from quorate.open_sagas").await;
    let reason = "an attempt has no result: its process has died or lost the lease (5 in a row)";
    assert_eq!(parked, format!("1|5|{reason}"));
}

#[tokio::test]
#[ignore = "campaign"]
async fn money_and_events_survive_all_faults() {
    let Some(lab) = Lab::alone(&[]).await else { return };
    campaign(&lab, &lab.url()).await;
}

#[tokio::test]
#[ignore = "campaign"]
async fn money_and_events_survive_all_faults_through_a_pooler() {
    let Some(lab) = Lab::alone(&[]).await else { return };
    let Some(pooler) = Pooler::start(&lab.server, "shop") else { return };
    campaign(&lab, &lab.url_through(pooler.port())).await;
}

async fn campaign(lab: &Lab, url: &str) {
    let count: u64 = env::var("SAGAS").map_or(400, |count| count.parse().unwrap());
    let rounds = (count / 200).max(5);
    lab.run(bank::TABLES).await;
    let events = NamedTempFile::new().unwrap();
    let start = |number: usize| start_replica(url, &number.to_string(), events.path());
    let mut replicas = [0, 1, 2].map(start);
    let mut random = SplitMix64::new(count);
    for round in 0..rounds {
        // Each fault comes while the sagas of its round are running.
        lab.run(&format!("update demand set sagas = {}", count * (round + 1) / rounds)).await;
        let finished = count * round / rounds + random.below(count / rounds / 4 + 1);
        lab.until(&format!("select count(outcome) > {finished} from quorate.sagas"), "t").await;
        let victim = usize::try_from(random.below(3)).unwrap();
        match round % 5 {
            0 => replicas[victim] = start(victim),
            1 => {
                replicas[victim].signal(Signal::Stop).unwrap();
                tokio::time::sleep(2 * LEASE).await;
                replicas[victim].signal(Signal::Continue).unwrap();
            }
            2 => lab.server.crash(),
            3 => lab.server.shut_down(),
            _ => replicas = [0, 1, 2].map(start),
        }
        if matches!(round % 5, 2 | 3) {
            lab.server.resume();
        }
        assert!(!replicas.iter_mut().any(has_exited));
    }
    lab.until("select count(outcome) from quorate.sagas", &count.to_string()).await;
    lab.until("select unsent from quorate.relay_status", "0").await;
    drop(replicas);

    assert_eq!(lab.show("select sum(balance) from accounts").await, "20000");
    assert_eq!(lab.show(bank::WRONG_SAGAS).await, "");
    assert_eq!(lab.show("select count(*) from transfers").await, count.to_string());
    let outcomes =
        lab.show("select outcome, count(*) from quorate.sagas group by 1 order by 1").await;
    assert!(outcomes.starts_with("done|") && outcomes.contains(" undone|"), "{outcomes}");
    let events = fs::read_to_string(events.path()).unwrap();
    let versions = lab.show("select id, version from accounts where version > 0 order by id").await;
    assert_eq!(consume(&events), versions);
    let published = lab.show("select sum(version) from accounts").await;
    let retried = lab.show("select count(*) from ledger where attempt > 1").await;
    println!("{rounds} faults; sagas {outcomes}; {retried} effects of a later attempt");
    println!("{published} events in {} deliveries", events.lines().count());
}

/// Reads the events as a consumer that keeps one number. Returns the last version of each account.
fn consume(events: &str) -> String {
    let mut seen = Vec::new();
    let mut versions = BTreeMap::<usize, usize>::new();
    for line in events.lines() {
        let numbers = Vec::from_iter(line.split_whitespace().map(|it| it.parse().unwrap()));
        let [position, account, version]: [usize; 3] = numbers.try_into().unwrap();
        let position = position - usize::try_from(crate::lab::POSITION_ZERO).unwrap();
        if let Some(first) = seen.get(position - 1) {
            assert_eq!(line, *first, "a position is used twice");
            continue;
        }
        seen.push(line);
        assert_eq!(position, seen.len(), "an event is skipped");
        let last = versions.insert(account, version).unwrap_or_default();
        assert_eq!(version, last + 1, "the events of account {account} are out of order");
    }
    Vec::from_iter(versions.iter().map(|(account, version)| format!("{account}|{version}")))
        .join(" ")
}

const LEASE: Duration = Duration::from_secs(1);
