//! Leader Election: one of three processes runs a job every second, and is killed with `kill -9`.
//! The next leader runs the jobs that were missed meanwhile, and then continues.
//!
//! ```text
//! cargo example coordination_scheduler
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`, and also copy
//! `members.rs`.

mod members;

use std::time::{Duration, UNIX_EPOCH};

use members::{Members, Result, this_member};
use quorate::coordination::{ConsistentCore, Keys, Revision, Txn};
use tokio::time::{Instant, sleep};

#[tokio::main]
async fn main() -> Result {
    let Some((config, _)) = this_member()? else { return demonstrate() };
    let id = config.node.0;
    let core = ConsistentCore::start(config).await?.with_ttl(Duration::from_secs(5));
    tokio::try_join!(schedule(&core, id), report(&core)).map(drop)
}

/// Campaigns again and again. The name of a job is its second of Unix time.
async fn schedule(core: &ConsistentCore, id: u64) -> Result {
    // book: choose-leader
    let lead_once = async || -> Result {
        let lead = core.campaign("scheduler", id.to_string()).await?;
        let mut job = match core.get("next job").await? {
            Some(next) => str::from_utf8(&next.value)?.parse()?,
            None => UNIX_EPOCH.elapsed()?.as_secs() + 1,
        };
        loop {
            sleep(Duration::from_secs(job).saturating_sub(UNIX_EPOCH.elapsed()?)).await;
            // The effect and the progress are one transaction, which only the leader can commit.
            let run = Txn::under(&lead)
                .put(format!("runs/{job}/{}", lead.token()), format!("{job} {id}"))
                .put("next job", (job + 1).to_string());
            core.txn(run).await?;
            job += 1;
        }
    };
    loop {
        // An outage or a lost lock ends the leadership, and must not end the scheduler.
        if let Err(error) = lead_once().await {
            eprintln!("n{id} campaigns again: {error}");
            sleep(Duration::from_secs(1)).await;
        }
    }
    // book: end
}

/// Prints each run of a job, and the leader after it.
async fn report(core: &ConsistentCore) -> Result {
    let mut runs = core.watch_from(Keys::prefix("runs/"), Revision(1));
    loop {
        for run in runs.next().await?.changes.into_iter().filter_map(|change| change.now) {
            println!("run {}", run.value.escape_ascii());
        }
        if let Ok(Some(leader)) = core.leader("scheduler").await {
            println!("leader {}", leader.value.escape_ascii());
        }
    }
}

fn demonstrate() -> Result {
    let members = Members::new()?;
    let mut processes = members.start_all()?;
    let leader: usize = processes[0].wait_for("leader ")?.parse()?;
    let start = Instant::now();
    let say = |text: String| println!("{:4.1} s  {text}", start.elapsed().as_secs_f64());
    // This process survives, and its output is still unread.
    let witness = if leader == 2 { 2 } else { 1 };
    // How often each job has run. The demonstration ends with the last one.
    let mut runs = [0; 13];
    let mut first_job = None;
    let mut runner = leader;
    while runs.last() == Some(&0) {
        let line = processes[witness].wait_for("run ")?;
        let (job, id) = line.split_once(' ').ok_or("a run has a job and a process")?;
        let job: usize = job.parse()?;
        let job = job - *first_job.get_or_insert(job);
        let id: usize = id.parse()?;
        if runner != id {
            runner = id;
            say(format!("n{runner} is the new leader"));
        }
        say(format!("n{runner} runs job {job}"));
        runs[job] += 1;
        if job == 2 {
            processes[leader - 1].kill()?;
            say(format!("n{leader} is killed"));
        }
    }
    let twice = runs.iter().filter(|count| **count > 1).count();
    let left_out = runs.iter().filter(|count| **count == 0).count();
    println!("jobs run twice {twice}, left out {left_out}");
    assert_eq!((twice, left_out), (0, 0));
    assert_ne!(runner, leader, "another process has taken over");
    Ok(())
}
