//! Links that are slow and lose nothing. Each run is compared with the same run on fast links.

use std::collections::BTreeMap;
use std::error::Error;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Protocol, SplitMix64};
use quorate_sim::{Bandwidth, Delay, Faults, Knobs, Law, Node, NodeId, Suite, System, World};
use quorate_transactions::saga::{Config, SagaId};
use quorate_transactions::{ThreePhaseCommit, TwoPhaseCommit};

use super::commit::{Commits, Part, Simulated, Transfer};
use super::sagas::{self, AllOrNothing, Trips};
use super::verdicts::{self, Verdicts};

type Outcome<T> = Result<T, Box<dyn Error>>;

#[test]
fn two_phase_commit_sends_as_much_on_slow_links_as_on_fast_ones() {
    // The queues must be empty before the end of the time for votes.
    let name = "two_phase_commit_sends_as_much_on_slow_links_as_on_fast_ones";
    compare(name, 0..24, Duration::from_secs(3), commits::<TwoPhaseCommit>);
}

#[test]
fn three_phase_commit_sends_as_much_on_slow_links_as_on_fast_ones() {
    let name = "three_phase_commit_sends_as_much_on_slow_links_as_on_fast_ones";
    compare(name, 0..8, Duration::from_millis(150), commits::<ThreePhaseCommit>);
}

#[test]
fn sagas_send_as_much_on_slow_links_as_on_fast_ones() {
    compare(
        "sagas_send_as_much_on_slow_links_as_on_fast_ones",
        0..8,
        Duration::from_secs(3),
        trips,
    );
}

#[test]
fn two_phase_commit_goes_on_committing_if_the_work_exceeds_the_link() {
    // Requests come every 320 ms or every 100 ms, and the link carries one in 400 ms. The work
    // that is sent before a timeout shows the jam is mostly wasted, so more load commits less.
    for (millis, least) in [(320, 150), (100, 40)] {
        let load = Load {
            seed: 0,
            bytes_per_second: 125_000,
            is_one_node_slow: true,
            senders: 1,
            count: 96_000 / millis,
            payload_bytes: 50_000,
            interval: Duration::from_millis(millis),
        };
        let (committed, _) = count_commits::<TwoPhaseCommit>(&load, true).unwrap();
        println!(
            "{committed} of {} transactions commit, and the link has room for 240",
            load.count
        );
        assert!(committed >= least, "{committed} commits with a request every {millis} ms");
    }
}

/// The requests of a run.
#[derive(Clone, Copy, Debug)]
struct Load {
    seed: u64,
    bytes_per_second: u64,
    /// Whether only the links of n3 are slow, so that n1 and n2 wait for it.
    is_one_node_slow: bool,
    /// The number of nodes that begin requests.
    senders: u64,
    count: u64,
    payload_bytes: usize,
    /// The time between two requests of a node.
    interval: Duration,
}

impl Load {
    /// Draws requests that keep a link busy for up to `busy`.
    fn draw(seed: u64, busy: Duration) -> Self {
        let mut random = SplitMix64::new(seed);
        let mut choose =
            |options: &[u64]| options[usize::try_from(random.below(options.len() as u64)).unwrap()];
        // 128 kbit/s to 10 Mbit/s.
        let bytes_per_second = choose(&[16_000, 16_000, 32_000, 125_000, 500_000, 1_250_000]);
        let busy = busy / u32::try_from(choose(&[1, 1, 4, 16])).unwrap();
        let budget = bytes_per_second * u64::try_from(busy.as_millis()).unwrap() / 1000;
        let payload_bytes = (budget / choose(&[1, 2, 10, 100, 1000])).min(1_000_000);
        let payload_bytes = payload_bytes.saturating_sub(OVERHEAD_BYTES);
        let count = (budget / (payload_bytes + OVERHEAD_BYTES)).clamp(1, 250);
        let spread = u32::try_from(choose(&[0, 0, 1, 2])).unwrap();
        Self {
            seed,
            bytes_per_second,
            is_one_node_slow: choose(&[0, 1]) == 1,
            senders: choose(&[1, 3, 3]),
            count,
            payload_bytes: usize::try_from(payload_bytes).unwrap(),
            interval: busy * spread / u32::try_from(count).unwrap(),
        }
    }

    fn is_slow(&self, link: [NodeId; 2]) -> bool {
        !self.is_one_node_slow || link.contains(&NodeId(3))
    }

    fn world<S: Measured + Send>(&self, system: S, is_slow: bool) -> World<S> {
        let suite = Suite::new("slow links", system).nodes(3..=3).faults(Faults::none());
        let mut plan = suite.plan(self.seed);
        plan.knobs = Knobs::calm();
        // As on a TCP connection, no message overtakes another.
        plan.knobs.delay = Delay::constant(Duration::from_millis(1 + self.seed % 3 * 10));
        let mut world = suite.world(plan).with_law(Traffic::default());
        for from in (1..=3).map(NodeId) {
            for to in (1..=3).map(NodeId) {
                if is_slow && from != to && self.is_slow([from, to]) {
                    world.throttle(from, to, Bandwidth::new(self.bytes_per_second));
                }
            }
        }
        world
    }
}

/// The bytes between each two nodes, in both directions.
#[derive(Clone, Debug, Default)]
struct Traffic(BTreeMap<[NodeId; 2], u64>);

/// A system whose laws can measure a message.
trait Measured: System {
    fn measure(message: &<Self::Core as Protocol>::Message) -> u64;
}

impl<S: Measured> Law<S> for Traffic {
    fn name(&self) -> &'static str {
        "traffic"
    }

    fn sent(
        &mut self,
        node: &Node<S>,
        to: NodeId,
        message: &<S::Core as Protocol>::Message,
    ) -> Result<(), String> {
        *self.0.entry([node.id.min(to), node.id.max(to)]).or_default() += S::measure(message);
        Ok(())
    }
}

impl<P: Simulated> Measured for Commits<P> {
    fn measure(message: &P::Message) -> u64 {
        Self(PhantomData).bytes(message)
    }
}

impl Measured for Trips {
    fn measure(message: &sagas::Call) -> u64 {
        Self { is_function: false, attempt_timeout: Duration::ZERO }.bytes(message)
    }
}

/// Checks that each slow link, and all links together, carry at most 1.2 times as much as fast
/// ones.
fn compare(
    name: &str,
    seeds: std::ops::Range<u64>,
    busy: Duration,
    run: fn(&Load, bool) -> Outcome<Traffic>,
) {
    quorate_sim::check_seeds(env!("CARGO_PKG_NAME"), name, seeds, |seed| {
        let load = Load::draw(seed, busy);
        let [fast, slow] = [run(&load, false)?.0, run(&load, true)?.0];
        let links = fast.iter().filter(|(link, _)| load.is_slow(**link));
        let mut pairs = Vec::from_iter(links.map(|(link, bytes)| (*bytes, slow[link])));
        pairs.push((fast.values().sum(), slow.values().sum()));
        if pairs.iter().any(|(fast, slow)| slow * 100 > fast * 120) {
            return Err(format!("fast and slow links carry {pairs:?} bytes: {load:?}").into());
        }
        Ok::<_, Box<dyn Error>>(format!("{pairs:?} {load:?}"))
    });
}

/// Commits transactions in which all three nodes write.
fn commits<P: Simulated>(load: &Load, is_slow: bool) -> Outcome<Traffic> {
    let (committed, traffic) = count_commits::<P>(load, is_slow)?;
    let begun = load.count * load.senders;
    if committed != begun {
        return Err(format!("{committed} of {begun} transactions are committed: {load:?}").into());
    }
    Ok(traffic)
}

/// Begins the transactions of `load`, and returns the number of those that commit.
fn count_commits<P: Simulated>(load: &Load, is_slow: bool) -> Outcome<(u64, Traffic)> {
    let mut world = load.world(Commits::<P>(PhantomData), is_slow).with_law(Verdicts::default());
    let mut unique = 0;
    for _ in 0..load.count {
        for sender in (1..=load.senders).map(NodeId) {
            unique += 1;
            let mut transfer = Transfer { unique, ..Transfer::default() };
            transfer.parts[..3].fill(Part::Writes);
            let mut work = Vec::from(transfer.work());
            work.resize(work.len().max(load.payload_bytes), 0);
            let work = Bytes::from(work);
            world.with(sender, |node| {
                let now = node.now();
                let core = node.core.core.as_mut().expect("no node crashes");
                core.begin(now, (1..=3).map(|id| (NodeId(id), work.clone())).collect())
            })??;
        }
        world.run_for(load.interval)?;
    }
    world.run_for(Duration::from_secs(30))?;
    verdicts::are_complete(&world)?;
    let committed = world.law::<Verdicts>().ok_or("there is no law")?.commit_count() as u64;
    Ok((committed, world.law::<Traffic>().ok_or("there is no law")?.clone()))
}

/// Runs sagas whose requests carry their input, with the default timeout.
fn trips(load: &Load, is_slow: bool) -> Outcome<Traffic> {
    let trips = Trips { is_function: false, attempt_timeout: Config::new([]).attempt_timeout };
    let mut world = load.world(trips, is_slow).with_law(AllOrNothing::default());
    let input = Bytes::from(vec![0; load.payload_bytes]);
    for number in 0..load.count.min(50) {
        world.with(NodeId(1), |node| {
            let now = node.now();
            let executor = node.core.executor.as_mut().expect("n1 has the executor");
            // These sagas have no refused step, or the pivot. So speed does not change their
            // course.
            let id = SagaId((8 * number + 3 + number % 2).into());
            executor.start(now, id, "trip", input.clone())
        })??;
        world.run_for(load.interval)?;
    }
    world.run_for(Duration::from_secs(120))?;
    sagas::have_ended(&world)?;
    Ok(world.law::<Traffic>().ok_or("there is no law")?.clone())
}

/// The bytes that a transaction adds to a link besides its work, with a margin.
const OVERHEAD_BYTES: u64 = 110;
