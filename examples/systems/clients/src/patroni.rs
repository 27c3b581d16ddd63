//! Checks that Patroni keeps and replaces a PostgreSQL primary through a store.

mod database;

use std::collections::BTreeMap;
use std::iter;
use std::path::Path;
use std::thread;
use std::time::Duration;

use quorate_harness::{Signal, wait};
use serde_json::Value;

use self::database::{Database, Programs};
use crate::install::Installer;
use crate::report::{Report, ensure, ensure_equal};

/// The running cluster in which Patroni keeps its leader key.
pub(crate) trait Store: Send {
    /// The name of the store in Patroni's configuration, and among the extras of its package.
    const KIND: &'static str;

    /// Returns the section `KIND` of the configuration.
    fn configuration(&self) -> Value;

    /// Kills and restarts one member after the other.
    fn crash_each(&mut self) -> Result<(), String>;

    /// Kills all members at once, and restarts them.
    fn crash_all(&mut self) -> Result<(), String>;

    /// Kills the leader, which stays down.
    fn kill_leader(&mut self) -> Result<(), String>;
}

/// A store that can also lose its majority, its room and all its data.
pub(crate) trait FragileStore: Store {
    /// Kills two members, and restarts them after 3 s.
    fn lose_majority(&mut self) -> Result<(), String>;

    /// Keeps all disks full for `time`.
    fn fill_disks_for(&mut self, time: Duration) -> Result<(), String>;

    /// Kills all members, and starts them with empty directories. Another client takes a lease.
    fn rebuild(&mut self) -> Result<(), String>;
}

/// Runs three servers, so that two replicas compete in the failover.
pub(crate) fn check<S: Store>(
    installer: &Installer,
    directory: &Path,
    store: &mut S,
    report: &mut Report,
) -> Result<(), String> {
    observe(installer, directory, store, report, inject_faults)
}

pub(crate) fn check_outages<S: FragileStore>(
    installer: &Installer,
    directory: &Path,
    store: &mut S,
    report: &mut Report,
) -> Result<(), String> {
    observe(installer, directory, store, report, inject_outages)
}

/// Counts the primaries while `inject` runs.
fn observe<S: Store>(
    installer: &Installer,
    directory: &Path,
    store: &mut S,
    report: &mut Report,
    inject: fn(&[Database<'_>], &mut S, &mut Report) -> Result<(), String>,
) -> Result<(), String> {
    let programs = Programs::install(installer, directory, S::KIND)?;
    let mut databases = Vec::new();
    for name in ["pg0", "pg1", "pg2"] {
        databases.push(Database::new(&programs, directory, name, store)?);
    }
    let mut samples = Vec::new();
    let result = thread::scope(|scope| {
        let faults = scope.spawn(|| inject(&databases, store, report));
        while !faults.is_finished() {
            samples.push(primaries(&databases).len());
            wait::pause(SAMPLE_PAUSE);
        }
        faults.join().map_err(|_| "the cases have panicked")?
    });
    let name = format!("none of {} samples has two primaries", samples.len());
    report.case(&name, ensure_equal(samples.into_iter().max(), Some(1)));
    result
}

fn inject_faults(
    databases: &[Database<'_>],
    store: &mut impl Store,
    report: &mut Report,
) -> Result<(), String> {
    let mut running = BTreeMap::new();
    for (index, database) in databases.iter().enumerate() {
        running.insert(index, database.start()?);
    }
    let first = wait_for_primary(databases)?;
    let primary = &databases[first];
    primary.query("create table numbers (number int)")?;
    report
        .case("one primary is elected, and two replicas follow", replicate(primary, databases, 1));

    let is_kept = check_of_demotion(primary)?;
    store.crash_each()?;
    let result = wait::throughout(5, &is_kept).and_then(|()| replicate(primary, databases, 2));
    report.case("primary and data remain while each member of the store is killed", result);

    store.crash_all()?;
    // The leader key outlives its ttl only if renewals work again.
    let result = wait::throughout(TTL_SECONDS + 5, &is_kept);
    let result = result.and_then(|()| replicate(primary, databases, 3));
    report.case("primary and data remain while all members of the store are killed", result);

    running.remove(&first);
    let second = wait_for_successor(databases, first)?;
    let result = replicate(&databases[second], without(databases, first), 4);
    report.case("a replica takes over with all data after the primary is killed", result);

    running.insert(first, primary.start()?);
    report
        .case("the old primary returns as a replica", replicate(&databases[second], databases, 5));

    // The next leader of the store has to end a lease that it has never seen renewed.
    running.remove(&second);
    store.kill_leader()?;
    let third = wait_for_successor(databases, second)?;
    let result = replicate(&databases[third], without(databases, second), 6);
    report.case("a replica takes over after the primary and the store's leader are killed", result);
    Ok(())
}

fn inject_outages(
    databases: &[Database<'_>],
    store: &mut impl FragileStore,
    report: &mut Report,
) -> Result<(), String> {
    // The primary takes the first lease of the store.
    let primary = &databases[0];
    let running = primary.start()?;
    wait_for_primary(databases)?;
    let replicas = [databases[1].start()?, databases[2].start()?];
    primary.query("create table numbers (number int)")?;
    replicate(primary, databases, 1)?;

    let is_kept = check_of_demotion(primary)?;
    store.lose_majority()?;
    let result = wait::throughout(10, &is_kept).and_then(|()| replicate(primary, databases, 2));
    report.case("primary and data remain through a short loss of the majority", result);

    // Patroni demotes a primary that cannot renew. Its key must outlast this, or a replica leads.
    store.fill_disks_for(Duration::from_secs(TTL_SECONDS + 10))?;
    ensure_equal(wait_for_primary(databases)?, 0)?;
    // The wait also lets Patroni end the promotion, during which it gives up a missing key.
    let result = wait::throughout(5, &check_of_demotion(primary)?);
    let result = result.and_then(|()| replicate(primary, databases, 3));
    report.case("the same primary returns after full disks", result);

    // If the primary took the first lease of the new store for its own, its key would outlive it.
    let signal_all =
        |signal| iter::once(&running).chain(&replicas).try_for_each(|it| it.signal(signal));
    signal_all(Signal::Stop)?;
    store.rebuild()?;
    signal_all(Signal::Continue)?;
    wait::pause(Duration::from_secs(TTL_SECONDS / 2));
    ensure_equal(wait_for_primary(databases)?, 0)?;
    report.case("the primary remains in a rebuilt store", replicate(primary, databases, 4));

    drop(running);
    let successor = &databases[wait_for_successor(databases, 0)?];
    let result = replicate(successor, without(databases, 0), 5);
    report.case("a replica takes over in the rebuilt store", result);
    Ok(())
}

/// Returns a check that fails once `primary` has been demoted.
fn check_of_demotion(primary: &Database<'_>) -> Result<impl Fn() -> Result<(), String>, String> {
    // A demotion restarts the server, which ends the background processes.
    let identity =
        || primary.query("select pid from pg_stat_activity where backend_type = 'checkpointer'");
    let before = identity()?;
    Ok(move || {
        ensure(primary.is_primary() && identity()? == before, "the primary has been demoted")
    })
}

fn wait_for_successor(databases: &[Database<'_>], killed: usize) -> Result<usize, String> {
    let successor = wait_for_primary(databases)?;
    ensure(successor != killed, "the killed primary still runs")?;
    Ok(successor)
}

fn without<'a>(
    databases: &'a [Database<'a>],
    killed: usize,
) -> impl Iterator<Item = &'a Database<'a>> {
    (0..databases.len()).filter(move |&index| index != killed).map(|index| &databases[index])
}

fn wait_for_primary(databases: &[Database<'_>]) -> Result<usize, String> {
    wait::until(SETTLE_SECONDS, || match primaries(databases)[..] {
        [primary] => Ok(primary),
        ref all => Err(format!("{} servers are primaries", all.len())),
    })
}

fn primaries(databases: &[Database<'_>]) -> Vec<usize> {
    (0..databases.len()).filter(|&index| databases[index].is_primary()).collect()
}

/// Inserts `number`, and waits until all `readers` have the numbers from 1 to it.
fn replicate<'a>(
    primary: &Database<'_>,
    readers: impl IntoIterator<Item = &'a Database<'a>>,
    number: u64,
) -> Result<(), String> {
    primary.query(&format!("insert into numbers values ({number})"))?;
    let expected: Vec<_> = (1..=number).map(|number| number.to_string()).collect();
    for reader in readers {
        wait::until(SETTLE_SECONDS, || {
            ensure_equal(reader.query("select * from numbers order by 1")?, expected.join("\n"))
        })?;
    }
    Ok(())
}

/// The ttl of the leader key, which is Patroni's default.
const TTL_SECONDS: u64 = 30;

/// The time limit for a failover, or for cloning a replica.
const SETTLE_SECONDS: u64 = 90;

/// Much shorter than a cycle of Patroni, which is the least life of a second primary.
const SAMPLE_PAUSE: Duration = Duration::from_millis(200);
