//! Workers of quixstreams count in windows, while workers and brokers are killed and paused.
//!
//! Every page gets one click in each tick. The committed counts of a page must therefore run from
//! 1 to `WINDOW_TICKS` in each window, so any lost or repeated click or count shows.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use quorate_harness::{Signal, wait};
use serde_json::{Value, json};

use crate::files;
use crate::kafka::client::Client;
use crate::kafka::cluster::Cluster;
use crate::kafka::messages;
use crate::process::{COMMAND_SECONDS, Process};
use crate::report::{Report, ensure, ensure_equal};
use crate::scripts::Scripts;

pub(in crate::kafka) fn check(
    cluster: &mut Cluster<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let mut run = Run::start(cluster)?;
    run.catch_up()?;
    run.cluster.alter(CHANGELOG, "segment.ms=1000 min.cleanable.dirty.ratio=0.01")?;

    // Each fault needs exact counts before it, so the first failure ends the group.
    for &(name, fault) in FAULTS {
        fault(&mut run).and_then(|()| run.catch_up()).map_err(|why| format!("{name}: {why}"))?;
        report.case(&format!("the counts are exact after {name}"), Ok(()));
    }

    run.wait_for_all_counts()?;
    let committed = messages::read_all(run.cluster, "counts")?.len();
    let all = messages::read_with(run.cluster, "counts", "-X isolation.level=read_uncommitted")?;
    let aborted = all.len().saturating_sub(committed);
    report.case(
        &format!(
            "{committed} counts are committed and {aborted} aborted; {} workers have failed",
            run.failures
        ),
        ensure(aborted > 0, "no fault has interrupted a transaction"),
    );
    Ok(())
}

fn kill_worker(run: &mut Run<'_, '_>) -> Result<(), String> {
    run.wait_until_busy(0)?;
    run.workers.remove(&0);
    Ok(())
}

fn pause_worker(run: &mut Run<'_, '_>) -> Result<(), String> {
    run.wait_until_busy(1)?;
    run.workers[&1].signal(Signal::Stop)?;
    // The others can catch up only after the session and the transaction have expired.
    run.catch_up()?;
    run.workers[&1].signal(Signal::Continue)?;
    run.load_for(Duration::from_secs(3))
}

fn kill_coordinator(run: &mut Run<'_, '_>) -> Result<(), String> {
    let broker = run.coordinator()?;
    run.wait_until_busy(1)?;
    run.cluster.processes.kill(&[broker])?;
    run.catch_up()?;
    run.cluster.start(&[broker])?;
    run.cluster.wait_in_sync(CHANGELOG).map(drop)
}

fn pause_coordinator(run: &mut Run<'_, '_>) -> Result<(), String> {
    let broker = run.coordinator()?;
    run.wait_until_busy(2)?;
    run.cluster.processes.signal(broker, Signal::Stop)?;
    run.load_for(BROKER_PAUSE)?;
    run.cluster.processes.signal(broker, Signal::Continue)
}

fn lose_state(run: &mut Run<'_, '_>) -> Result<(), String> {
    run.load_until("the changelog is not compacted", |run| {
        let options = "-p 0 -o beginning -c 1 -f %o -X isolation.level=read_uncommitted";
        let oldest = run.cluster.kcat(&format!("-C -t {CHANGELOG} {options}"))?;
        Ok(oldest.finish(COMMAND_SECONDS)?.success()? != "0")
    })?;

    run.wait_until_busy(0)?;
    run.workers.clear();
    files::remove_directory(&run.state_directory(0))?;
    files::remove_directory(&run.state_directory(1))
}

struct Run<'a, 'b> {
    cluster: &'a mut Cluster<'b>,
    scripts: Scripts,
    producer: Process,
    workers: BTreeMap<u64, Process>,
    /// The clicks of each page so far.
    ticks: u64,
    /// The workers that have ended by themselves, as they do after a failed transaction.
    failures: u64,
}

impl<'a, 'b> Run<'a, 'b> {
    fn start(cluster: &'a mut Cluster<'b>) -> Result<Self, String> {
        let scripts = super::install(cluster)?;
        // The counts are dated 1970, so any retention by time could remove them.
        cluster.create("clicks", WORKERS, "retention.ms=-1")?;
        cluster.create("counts", WORKERS, "retention.ms=-1")?;
        let producer = Client::Confluent.start(cluster, "produce clicks none -1")?;
        Ok(Self { cluster, scripts, producer, workers: BTreeMap::new(), ticks: 0, failures: 0 })
    }

    /// Continues the load until a click that is sent after this call is counted for every page.
    fn catch_up(&mut self) -> Result<(), String> {
        let before = self.ticks;
        self.load_until("the counts do not advance", |run| {
            run.load_for(CHECK_INTERVAL)?;
            Ok(run.counted_ticks()? > before)
        })
    }

    /// Continues the load until `worker` counts, so that it probably has an open transaction.
    fn wait_until_busy(&mut self, worker: u64) -> Result<(), String> {
        self.load_until(&format!("worker {worker} counts nothing"), |run| {
            let before = run.workers[&worker].stdout()?.len();
            run.tick()?;
            Ok(run.workers[&worker].stdout()?.len() > before)
        })
    }

    fn wait_for_all_counts(&mut self) -> Result<(), String> {
        wait::until(STALL_SECONDS, || {
            self.supervise()?;
            ensure_equal(self.counted_ticks()?, self.ticks)
        })
    }

    /// Continues the load until `is_done`. An error ends the wait at once.
    fn load_until(
        &mut self,
        otherwise: &str,
        is_done: impl Fn(&mut Self) -> Result<bool, String>,
    ) -> Result<(), String> {
        let outcome =
            wait::until(STALL_SECONDS, || match self.tick().and_then(|()| is_done(self)) {
                Ok(false) => Err(otherwise.to_owned()),
                outcome => Ok(outcome),
            })?;
        outcome.map(drop)
    }

    fn load_for(&mut self, duration: Duration) -> Result<(), String> {
        (0..duration.as_millis() / TICK.as_millis()).try_for_each(|_| self.tick())
    }

    fn tick(&mut self) -> Result<(), String> {
        self.supervise()?;
        let click = json!({ "time": event_time(self.ticks) });
        for page in 0..PAGES {
            self.producer.send(&format!("{page}:{click}\n"))?;
        }
        self.ticks += 1;
        wait::pause(TICK);
        Ok(())
    }

    /// Starts each worker that does not run.
    fn supervise(&mut self) -> Result<(), String> {
        self.cluster.processes.ensure_running()?;
        self.producer.ensure_running()?;
        for id in 0..WORKERS {
            if let Some(worker) = self.workers.get_mut(&id) {
                let Err(why) = worker.ensure_running() else { continue };
                self.failures += 1;
                ensure(self.failures <= FAILURES_MAX, &format!("workers keep failing: {why}"))?;
            }

            let mut command = self.scripts.command("windowed_count.py", self.cluster.directory);
            command.arg(self.cluster.bootstrap()).arg(self.state_directory(id));
            self.workers.insert(id, Process::start(&format!("worker{id}"), &mut command)?);
        }
        Ok(())
    }

    /// Returns the number of ticks that are counted for all pages. Fails if any count is wrong.
    fn counted_ticks(&self) -> Result<u64, String> {
        let mut counted: BTreeMap<_, u64> = (0..PAGES).map(|page| (page.to_string(), 0)).collect();
        for message in messages::read_with(self.cluster, "counts", "-E")? {
            let unexpected = || format!("unexpected: {message:?}");
            let (page, value) = message.text.split_once(':').ok_or_else(unexpected)?;
            let found: Value = serde_json::from_str(value).map_err(|_| unexpected())?;
            let tick =
                counted.get_mut(page).filter(|tick| **tick < self.ticks).ok_or_else(unexpected)?;

            let first = *tick - *tick % WINDOW_TICKS;
            let expected = json!({
                "start": event_time(first),
                "end": event_time(first + WINDOW_TICKS),
                "count": *tick - first + 1,
            });
            ensure(found == expected, &format!("expected {expected}\nfound    {message:?}"))?;
            *tick += 1;
        }
        Ok(counted.into_values().min().unwrap_or_default())
    }

    fn coordinator(&self) -> Result<u64, String> {
        let id = Client::Confluent.ask(self.cluster, "coordinator counter")?;
        id.as_u64().ok_or_else(|| format!("the coordinator is {id}"))
    }

    fn state_directory(&self, worker: u64) -> PathBuf {
        self.cluster.directory.join(format!("state{worker}"))
    }
}

/// Returns the milliseconds of a click. They begin after 0, which producers take as no time.
const fn event_time(tick: u64) -> u64 {
    WINDOW_MILLISECONDS + tick * WINDOW_MILLISECONDS / WINDOW_TICKS
}

type Fault = fn(&mut Run<'_, '_>) -> Result<(), String>;

const FAULTS: &[(&str, Fault)] = &[
    ("a worker is killed", kill_worker),
    ("a worker is paused past its session", pause_worker),
    ("the coordinator is killed", kill_coordinator),
    ("the coordinator is paused", pause_coordinator),
    ("all workers are killed, and two must recover from the compacted changelog", lose_state),
];

const CHANGELOG: &str = "changelog__counter--clicks--tumbling_window_10000";

/// Also the number of partitions.
const WORKERS: u64 = 3;
const PAGES: u64 = 9;

/// The window of `windowed_count.py`.
const WINDOW_MILLISECONDS: u64 = 10_000;
const WINDOW_TICKS: u64 = 100;

const TICK: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Longer than a failover, a transaction and a session.
const BROKER_PAUSE: Duration = Duration::from_secs(12);

/// The time limit of a failover, the restart of workers, and several rebalances.
const STALL_SECONDS: u64 = 120;

/// Each of the five faults may end each worker once.
const FAILURES_MAX: u64 = 5 * WORKERS;
