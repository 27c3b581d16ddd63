//! One run: warm-up, rounds of faults while resources are measured, crashes of all nodes, report.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate::NodeId;
use quorate_core::SplitMix64;
use quorate_shards::RangeId;

use crate::cluster::{Cluster, SURVIVOR, VETERAN};
use crate::faults::{Fault, Injector};
use crate::flatness::{Series, Trend};
use crate::load::{Load, Plan};
use crate::register::{KEYS, Key};
use crate::site::Site;
use crate::usage::{Meter, Truncations};
use crate::{Outcome, Target, checkpoint, random};

struct Run {
    cluster: Cluster,
    load: Arc<Load>,
    random: SplitMix64,
    began: Instant,
    faults: BTreeMap<Fault, u64>,
    truncations: Truncations,
    /// The nodes of each range, at the last checkpoint.
    ranges: BTreeMap<RangeId, BTreeSet<NodeId>>,
    upkeep: Upkeep,
}

/// The work of the nodes since the warm-up. Changes between two checkpoints may count as one.
#[derive(Default)]
struct Upkeep {
    truncations: u64,
    splits: u64,
    moves: u64,
}

/// Soaks `target` for at least `length`. After a failure, `directory` keeps all data and logs.
pub(crate) async fn soak(
    target: Target,
    length: Duration,
    seed: u64,
    directory: PathBuf,
) -> Outcome<()> {
    let site = Site::create(target, directory)?;
    let mut run = Run::start(site.clone(), seed).await?;
    run.say(format_args!("seed {seed}, files in {}", site.root.display()));
    let mut workers = run.load.start(&mut run.random);
    let series = tokio::select! {
        series = run.all_phases(length) => series?,
        Some(ended) = workers.join_next() => return ended?,
    };
    run.report(&series)?;
    drop((workers, run));
    Ok(fs::remove_dir_all(site.root.join("data"))?)
}

impl Run {
    async fn start(site: Site, seed: u64) -> Outcome<Self> {
        let mut cluster = Cluster::found(site.clone()).await?;
        cluster.await_health().await?;
        let addresses = cluster.client_addresses(&cluster.members());
        let plan = Plan { addresses, tallies: cluster.tally_addresses(), first_long_key: 0 };
        let lasting = cluster.client_addresses(&[SURVIVOR, VETERAN]);
        Ok(Self {
            cluster,
            truncations: Truncations::new(site.raft_directories(SURVIVOR).remove(0)),
            load: Arc::new(Load::new(site, &lasting, plan)?),
            random: SplitMix64::new(seed),
            began: Instant::now(),
            faults: BTreeMap::new(),
            ranges: BTreeMap::new(),
            upkeep: Upkeep::default(),
        })
    }

    async fn all_phases(&mut self, length: Duration) -> Outcome<Vec<Series>> {
        self.warm_up().await?;
        if self.load.resident.shards().is_some() {
            self.fill_request_tables(CLIENT_MEMORY.min(length / 4)).await?;
        }
        self.upkeep = Upkeep::default();
        self.faults.clear();
        self.say("the logs are full, and the measurement begins");

        let mut meter = Meter::new(&self.cluster)?;
        tokio::select! {
            // The end of a node also fails the meter, but the rounds can tell its cause.
            measured = meter.run() => self.cluster.check_processes().and(measured)?,
            injected = self.rounds(length) => injected?,
        }
        // One for each five minutes.
        for _ in 0..length.as_secs().div_ceil(300) {
            self.inject(Fault::KillAll).await?;
        }
        self.cluster.check_processes()?;
        Ok(meter.into_series())
    }

    /// Writes at full speed until the logs have their lasting size.
    async fn warm_up(&mut self) -> Outcome<()> {
        let began = Instant::now();
        let mut others = Truncations::new(self.cluster.site.raft_directories(VETERAN).remove(0));
        while self.truncations.update()?.min(others.update()?) < WARM_UP_TRUNCATIONS {
            if began.elapsed() > WARM_UP_MAX {
                return Err(format!("the logs were not truncated within {WARM_UP_MAX:?}").into());
            }
            let write = async |_: &Cluster| Ok(self.load.write_ballast().await?);
            self.cluster.retry("the writes of the warm-up", write).await?;
        }
        self.checkpoint().await
    }

    /// Lets clients come and go at their later rate, until the ranges begin to forget them.
    async fn fill_request_tables(&mut self, length: Duration) -> Outcome<()> {
        let began = Instant::now();
        let faults = Fault::round(self.cluster.site.target).into_iter().cycle();
        for fault in faults.take_while(|_| began.elapsed() < length) {
            self.inject(fault).await?;
        }
        Ok(())
    }

    /// Injects faults for `length`, and until each kind has happened.
    async fn rounds(&mut self, length: Duration) -> Outcome<()> {
        let began = Instant::now();
        let round = Fault::round(self.cluster.site.target);
        loop {
            let mut order = round.clone();
            random::shuffle(&mut self.random, &mut order);
            for fault in order {
                // The long values pass each key once in a run, so that ranges split until its end.
                let passed = began.elapsed().as_millis() * u128::from(KEYS) / length.as_millis();
                self.load.plan.lock().first_long_key = Key::try_from(passed % u128::from(KEYS))?;
                self.inject(fault).await?;
                if began.elapsed() >= length && round.iter().all(|it| self.faults.contains_key(it))
                {
                    return Ok(());
                }
            }
        }
    }

    async fn inject(&mut self, fault: Fault) -> Outcome<()> {
        let random = SplitMix64::new(self.random.next_u64());
        let mut injector = Injector { cluster: &mut self.cluster, load: &self.load, random };
        let victims = injector.inject(fault).await.map_err(|error| format!("{fault}: {error}"))?;
        let names = Vec::from_iter(victims.iter().map(NodeId::to_string));
        self.say(format_args!("{fault}: {}", names.join(" ")));
        self.checkpoint().await.map_err(|error| format!("after `{fault}`: {error}"))?;
        *self.faults.entry(fault).or_default() += 1;
        Ok(())
    }

    async fn checkpoint(&mut self) -> Outcome<()> {
        checkpoint::run(&mut self.cluster, &self.load).await?;
        let before = self.truncations.count();
        self.upkeep.truncations += self.truncations.update()? - before;
        let Some(client) = self.load.resident.shards() else { return Ok(()) };
        let list = async |_: &Cluster| Ok(client.ranges().await?);
        for range in self.cluster.retry("the list of ranges", list).await? {
            let nodes = BTreeSet::from_iter(range.nodes);
            match self.ranges.insert(range.id, nodes.clone()) {
                Some(former) => self.upkeep.moves += nodes.difference(&former).count() as u64,
                None => self.upkeep.splits += 1,
            }
        }
        Ok(())
    }

    /// Prints the results. Fails if a resource grows, or if the run has not tested everything.
    fn report(&self, series: &[Series]) -> Outcome<()> {
        let target = self.cluster.site.target;
        let counts = *self.load.counts.lock();
        let mut events = vec![
            ("linearizable windows".to_owned(), self.load.window.lock().number),
            ("answered reads".to_owned(), counts.reads),
            ("answered writes".to_owned(), counts.writes),
            ("writes with a definite error".to_owned(), counts.failed_writes),
            ("writes with an unknown outcome".to_owned(), counts.unknown_writes),
            ("short-lived clients".to_owned(), counts.visitors),
        ];
        for fault in Fault::round(target).into_iter().chain([Fault::KillAll]) {
            events.push((fault.to_string(), self.faults.get(&fault).copied().unwrap_or(0)));
        }
        if target == Target::Host {
            events.push(("increments of the tally".to_owned(), counts.increments));
        }
        if self.load.resident.shards().is_some() {
            events.push(("splits".to_owned(), self.upkeep.splits));
            events.push(("moved replicas".to_owned(), self.upkeep.moves));
        }
        let mut lines = Vec::new();
        let mut failures = Vec::new();
        for (name, count) in events {
            lines.push(format!("{name:<34}{count:>12}"));
            if count == 0 {
                failures.push(format!("`{name}` has never happened"));
            }
        }
        // A short run may end before the log is full again. The warm-up has required truncations.
        lines
            .push(format!("{:<34}{:>12}", "truncations of the log of n1", self.upkeep.truncations));
        lines.push(Trend::heading());
        for series in series {
            let trend = series.trend()?;
            lines.push(trend.to_string());
            if !trend.is_flat() {
                failures.push(format!("{} grows", trend.name));
            }
        }
        self.say(format_args!("results\n  {}", lines.join("\n  ")));
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ").into()) }
    }

    fn say(&self, text: impl Display) {
        let seconds = self.began.elapsed().as_secs();
        println!("{} {:02}:{:02} {text}", self.cluster.site.target, seconds / 60, seconds % 60);
    }
}

/// A range remembers each client for this time, or up to twice as long. No setting shortens it.
const CLIENT_MEMORY: Duration = Duration::from_secs(300);

const WARM_UP_TRUNCATIONS: u64 = 2;

/// The warm-up writes about 500 MB. This is long enough for a slow disk.
const WARM_UP_MAX: Duration = Duration::from_secs(600);
