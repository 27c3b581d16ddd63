//! Lease: a barrier and a semaphore, made of leased keys and a watch. Nine workers in three
//! processes meet at the barrier, and then share two permits. A file records what they do.
//!
//! ```text
//! cargo example coordination_recipes
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`, and also copy
//! `members.rs`.

mod members;

use std::fs::{self, File};
use std::io::Write as _;
use std::time::Duration;

use members::{Members, Result, this_member};
use quorate::coordination::{ConsistentCore, Keys, Lease};

#[tokio::main]
async fn main() -> Result {
    let Some((config, _)) = this_member()? else { return demonstrate() };
    let journal = File::options().append(true).open(config.data.with_file_name("journal"))?;
    let core = ConsistentCore::start(config).await?;
    register(&core).await?;
    futures::future::try_join_all((0..WORKERS / 3).map(|_| work(&core, &journal))).await?;
    println!("done");
    // The other members need this one for their majority.
    std::future::pending().await
}

/// Lists this process as a live worker, and removes it again.
async fn register(core: &ConsistentCore) -> Result {
    // book: lease
    // The process renews the lease in the background.
    let lease = core.with_ttl(Duration::from_secs(10)).lease().await?;
    let key = format!("workers/{}", lease.id());
    lease.put(&key, "ready").await?;
    assert!(core.get(&key).await?.is_some());

    // A crash has the same effect, after the ttl.
    lease.revoke().await?;
    assert!(core.get(&key).await?.is_none());
    // book: end
    Ok(())
}

async fn work(core: &ConsistentCore, mut journal: &File) -> Result {
    journal.write_all(b"arrive\n")?;
    // A barrier opens when all workers are in its queue.
    join(core, "barrier/", |_, length| length >= WORKERS).await?.revoke().await?;
    journal.write_all(b"pass\n")?;

    // A semaphore admits the first workers in its queue.
    let permit = join(core, "semaphore/", |place, _| place < PERMITS).await?;
    journal.write_all(b"enter\n")?;
    tokio::time::sleep(Duration::from_millis(200)).await;
    journal.write_all(b"leave\n")?;
    Ok(permit.revoke().await?)
}

/// Joins the queue of keys below `prefix`, and waits until `may_pass(place, length)` is true. The
/// key leaves the queue with the returned lease, and so also after a crash of this process.
async fn join(core: &ConsistentCore, prefix: &str, may_pass: Rule) -> Result<Lease> {
    // The watch begins before the key exists, so it shows each state of the queue with that key.
    let mut watch = core.watch(Keys::prefix(prefix));
    let mut changes = watch.next().await?.changes;
    let lease = core.lease().await?;
    let key = format!("{prefix}{}", lease.id());
    lease.put(&key, "").await?;
    let mut queue = Vec::new();
    loop {
        for change in changes {
            queue.retain(|it| *it != change.key);
            queue.extend(change.now.map(|entry| entry.key));
            let place = queue.iter().position(|it| *it == key);
            if place.is_some_and(|place| may_pass(place, queue.len())) {
                return Ok(lease);
            }
        }
        changes = tokio::select! {
            next = watch.next() => next?.changes,
            () = lease.lost() => return Err("the place in the queue is lost".into()),
        };
    }
}

/// Decides from the place of a worker and the length of the queue whether the worker may pass.
type Rule = fn(usize, usize) -> bool;

fn demonstrate() -> Result {
    let members = Members::new()?;
    let path = members.folder.path().join("journal");
    File::create(&path)?;
    let mut processes = members.start_all()?;
    for process in &mut processes {
        process.wait_for("done")?;
    }
    drop(processes);

    let journal = fs::read_to_string(path)?;
    let events: Vec<&str> = journal.lines().collect();
    let count = |event, end| events[..end].iter().filter(|it| **it == event).count();
    let early = count("pass", events.iter().rposition(|it| *it == "arrive").unwrap_or(0));
    let inside = (0..events.len()).map(|end| count("enter", end) - count("leave", end));
    let most = inside.max().unwrap_or(0);
    let [passed, entered] = ["pass", "enter"].map(|event| count(event, events.len()));
    println!("barrier: {passed} workers passed, {early} before the last arrived");
    println!("semaphore of {PERMITS}: {entered} entered, at most {most} at once");
    assert_eq!((passed, early, entered), (WORKERS, 0, WORKERS));
    assert!(most <= PERMITS);
    Ok(())
}

const WORKERS: usize = 9;

const PERMITS: usize = 2;
