//! Transfers between two servers, while the coordinator process and each server are killed.
//!
//! The transfer `n` adds the row `-n` in the east, and the row `n` in the west.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_core::SplitMix64;
use quorate_harness::{Process, end_with_parent};
use quorate_postgres::Certainty as _;
use quorate_postgres::xa::{Branch, Coordinator, Postgres};
use tempfile::{TempDir, tempdir};

use super::{Hooked, PREPARED, SETTINGS, start, until_idle};
use crate::lab::{Lab, pause, pool};

struct Servers {
    labs: [Lab; 2],
    data: TempDir,
}

impl Servers {
    async fn new() -> Option<Self> {
        let labs = [Lab::alone(SETTINGS).await?, Lab::alone(SETTINGS).await?];
        Some(Self { labs, data: tempdir().unwrap() })
    }

    /// Starts this test program again, with the test `coordinator`.
    fn spawn(&self, number: i32, points: [&str; 2]) -> Process {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--ignored", "--exact", "--nocapture", "xa::kills::coordinator"]);
        command.env("XA_DATA", self.data.path()).env("XA_NUMBER", number.to_string());
        for ((name, lab), point) in NAMES.iter().zip(&self.labs).zip(points) {
            command.env(format!("XA_URL_{name}"), lab.url()).env(format!("XA_STOP_{name}"), point);
        }
        Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped())).unwrap()
    }

    /// Restarts the servers among `victims`, and kills the coordinator if it is one.
    fn kill(&self, process: &mut Process, victims: u64) {
        if victims & COORDINATOR != 0 {
            process.kill().unwrap();
        }
        for (lab, bit) in self.labs.iter().zip([EAST, WEST]) {
            if victims & bit != 0 {
                lab.server.crash();
                lab.server.resume();
            }
        }
    }

    /// Recovers, checks that each transfer has both rows or none, and returns the committed ones.
    async fn audit(&self) -> Vec<i32> {
        let databases = [0, 1].map(|it| Postgres::new(NAMES[it], pool(&self.labs[it].url(), 1)));
        let coordinator = start(&self.data.path().join("log"), databases.each_ref()).await;
        until_idle(&coordinator).await;

        let [east, west] = &self.labs;
        assert_eq!([east.show(PREPARED).await, west.show(PREPARED).await], ["0", "0"]);
        let credits = west.show("select change from effects order by 1").await;
        assert_eq!(east.show("select -change from effects order by 1").await, credits);
        credits.split_whitespace().map(|number| number.parse().unwrap()).collect()
    }
}

#[tokio::test]
#[ignore = "the other tests start it as a process"]
async fn coordinator() {
    let Ok(data) = env::var("XA_DATA") else { return };
    end_with_parent();
    let first: i32 = env::var("XA_NUMBER").unwrap().parse().unwrap();
    let databases = NAMES.map(|name| {
        let database = Postgres::new(name, pool(&env::var(format!("XA_URL_{name}")).unwrap(), 4));
        let stop = env::var(format!("XA_STOP_{name}")).unwrap();
        let release = Path::new(&data).join(format!("release-{first}"));
        Hooked::new(&database, move |point| {
            if point == stop {
                println!("\nreached {point}");
                while !release.exists() {
                    std::thread::park_timeout(Duration::from_millis(5));
                }
            }
            // An abort needs a cause.
            !(stop.ends_with("abort") && point == "after prepare")
        })
    });
    let coordinator = start(&Path::new(&data).join("log"), databases.each_ref()).await;

    if env::var("XA_STOP_east").unwrap() == "never" {
        let client = async |offset| {
            for number in (first + offset..).step_by(4) {
                let answer = transfer(&coordinator, &databases, number).await;
                println!("\nanswer {number} {}", answer.unwrap_or(false));
            }
        };
        futures::future::join_all((0..4).map(client)).await;
    }
    let answer = transfer(&coordinator, &databases, first).await.unwrap();
    until_idle(&coordinator).await;
    println!("\nanswer {answer}");
}

/// Returns whether the transfer is committed.
async fn transfer(
    coordinator: &Coordinator,
    both: &[Hooked; 2],
    number: i32,
) -> sqlx::Result<bool> {
    let mut branches = Vec::new();
    for (hooked, change) in both.iter().zip([-number, number]) {
        let mut tx = hooked.database.pool().begin().await?;
        sqlx::query("insert into effects values ($1)").bind(change).execute(&mut *tx).await?;
        branches.push(Branch::new(hooked, tx));
    }
    let result = coordinator.commit(branches).await;
    assert!(result.as_ref().err().is_none_or(|error| error.is_definite()), "{result:?}");
    Ok(result.is_ok())
}

#[tokio::test]
async fn money_is_constant_if_any_process_is_killed_in_any_phase() {
    kill_in_each_phase(&[["after", "before"]], &[COORDINATOR, EAST, WEST]).await;
}

#[tokio::test]
#[ignore = "campaign"]
async fn money_is_constant_if_any_processes_are_killed_at_any_point() {
    let sides = [["before"; 2], ["before", "after"], ["after", "before"], ["after"; 2]];
    kill_in_each_phase(&sides, &[1, 2, 3, 4, 5, 6, 7]).await;
}

async fn kill_in_each_phase(sides: &[[&str; 2]], victims: &[u64]) {
    let Some(servers) = Servers::new().await else { return };
    let mut number = 0;
    for phase in ["receipt", "prepare", "commit", "abort"] {
        for points in sides.iter().map(|sides| sides.map(|side| format!("{side} {phase}"))) {
            for victims in victims {
                number += 1;
                let mut process = servers.spawn(number, [&points[0], &points[1]]);
                process.wait_for("reached").unwrap();
                process.wait_for("reached").unwrap();
                servers.kill(&mut process, *victims);

                let mut is_committed = phase == "commit";
                if victims & COORDINATOR == 0 {
                    std::fs::write(servers.data.path().join(format!("release-{number}")), "")
                        .unwrap();
                    is_committed = process.wait_for("answer").unwrap().ends_with("true");
                    assert!(process.wait().unwrap().success());
                }
                let has_rows = servers.audit().await.contains(&number);
                assert_eq!(has_rows, is_committed, "{points:?}, victims {victims:03b}");
            }
        }
    }
}

#[tokio::test]
#[ignore = "campaign"]
async fn money_is_constant_under_load_and_random_kills() {
    let Some(servers) = Servers::new().await else { return };
    let mut random = SplitMix64::new(1);
    let mut lines = Vec::new();
    for round in 1..=60 {
        let mut process = servers.spawn(round * 1_000_000, ["never"; 2]);
        for victims in [random.below(8) & !COORDINATOR, random.below(8) | COORDINATOR] {
            pause(random.below(400)).await;
            servers.kill(&mut process, victims);
        }
        lines.extend(std::iter::from_fn(|| process.read_line().ok()));
    }

    let committed = servers.audit().await;
    for line in lines {
        if let ["answer", number, answer] = line.split(' ').collect::<Vec<_>>()[..] {
            let has_rows = committed.binary_search(&number.parse().unwrap()).is_ok();
            assert_eq!(has_rows.to_string(), answer, "transfer {number}");
        }
    }
    println!("{} transfers are committed", committed.len());
    assert!(!committed.is_empty());
}

const NAMES: [&str; 2] = ["east", "west"];

/// The bits of a set of victims.
const COORDINATOR: u64 = 1;
const EAST: u64 = 2;
const WEST: u64 = 4;
