//! The work queue under faults: whole members with workers, and its state by itself.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use quorate::coordination::{JobId, QueueAction, QueueCommand, QueueStore, Received, WorkQueue};
use quorate_core::{Instant, SplitMix64, Timer as _};
use quorate_harness::campaign;
use quorate_sim::{Draw, Knobs, Ratio, VirtualTimer, check_seeds};
use quorate_testing::Simulation;
use serde::Deserialize;

use crate::coordination::cluster::SECOND;
use crate::coordination::work_queue::store::{on, receipt, send, tick};
use crate::coordination::work_queue::{Queues, limits};

#[test]
fn no_job_is_lost_or_returns_early() {
    check_seeds(env!("CARGO_PKG_NAME"), "no_job_is_lost_or_returns_early", campaign::seeds(2), run);
}

/// The observations of all processes, by the values of the jobs.
#[derive(Debug, Default)]
struct Ledger {
    last_job: u64,
    sent: BTreeSet<u64>,
    attempts: BTreeMap<u64, BTreeMap<u32, Attempt>>,
    has_ended: bool,
}

#[derive(Debug)]
struct Attempt {
    id: JobId,
    received_at: Instant,
    /// No later attempt may begin before this time.
    hidden_until: Instant,
    is_done: bool,
    is_acknowledged: bool,
}

async fn produce(queue: WorkQueue<u64>, ledger: Rc<RefCell<Ledger>>, timer: VirtualTimer) {
    while !ledger.borrow().has_ended {
        ledger.borrow_mut().last_job += 1;
        let job = ledger.borrow().last_job;
        while queue.send_once(&job.to_string(), job).await.is_err() {}
        ledger.borrow_mut().sent.insert(job);
        timer.sleep_until(timer.now() + 2 * SECOND).await;
    }
}

async fn work(queue: WorkQueue<u64>, ledger: Rc<RefCell<Ledger>>, timer: VirtualTimer, seed: u64) {
    let queue = queue.with_visibility_timeout(TIMEOUT);
    let mut random = SplitMix64::new(seed);
    // The fastest clock gains 4 %.
    let earliest_end = || timer.now() + TIMEOUT * 100 / 104;
    loop {
        let hidden_until = earliest_end();
        let Ok(Some(received)) = queue.receive_within(SECOND / 2).await else { continue };
        let Received { job, id, attempt, receipt, .. } = received;
        let received_at = timer.now();
        let new = Attempt { id, received_at, hidden_until, is_done: false, is_acknowledged: false };
        let twin = ledger.borrow_mut().attempts.entry(job).or_default().insert(attempt, new);
        assert!(twin.is_none(), "attempt {attempt} of job {job} is delivered twice");
        let note = |change: &dyn Fn(&mut Attempt)| {
            change(ledger.borrow_mut().attempts.get_mut(&job).unwrap().get_mut(&attempt).unwrap());
        };
        timer.sleep_until(timer.now() + Duration::from_millis(random.below(500))).await;
        let hidden_until = earliest_end();
        let is_hidden_again = match random.below(6) {
            0 => false,
            1 => queue.extend(receipt, TIMEOUT).await.is_ok(),
            2 => queue.nack(receipt, TIMEOUT).await.is_ok(),
            _ => {
                note(&|it| it.is_done = true);
                let is_acknowledged = queue.ack(receipt).await.is_ok();
                note(&|it| it.is_acknowledged = is_acknowledged);
                false
            }
        };
        if is_hidden_again {
            note(&|it| it.hidden_until = hidden_until);
        }
    }
}

fn start(cluster: &mut Queues, process: usize, ledger: &Rc<RefCell<Ledger>>) {
    cluster.start(process);
    let queue = cluster.call(process, async |queue| queue);
    let producer = produce(queue.clone(), Rc::clone(ledger), cluster.time.timer());
    let worker = work(queue, Rc::clone(ledger), cluster.time.timer(), cluster.random.next_u64());
    cluster.spawn(process, async |_| futures::join!(producer, worker));
}

fn run(seed: u64) -> Result<String, String> {
    let mut knobs = Knobs::calm();
    [knobs.loss, knobs.repeat, knobs.reorder] =
        [0, 1, 2].map(|bit| Ratio::percent(5 * u32::from(seed >> bit & 1 == 1)));
    let mut cluster = Queues::of_members(seed, &knobs, 40_000_000);
    let ledger = Rc::default();
    (0..3).for_each(|process| start(&mut cluster, process, &ledger));
    cluster.wait(10 * SECOND);
    let recover = |cluster: &mut Queues| {
        cluster.network.heal();
        cluster.free_disks();
        (0..3).for_each(|process| cluster.set_suspended(process, false));
    };
    for _ in 0..12 {
        let process = usize::try_from(cluster.random.below(3)).unwrap();
        match cluster.random.below(7) {
            0 => start(&mut cluster, process, &ledger),
            1 => (0..3).for_each(|process| start(&mut cluster, process, &ledger)),
            2 => cluster.set_cut(process, true),
            3 => cluster.set_suspended(process, true),
            4 => cluster.fill_disks(&[process, (process + 1) % 3]),
            _ => recover(&mut cluster),
        }
        let time = Duration::from_millis(cluster.random.below(8000));
        cluster.wait(time);
    }
    cluster.network.calm();
    recover(&mut cluster);
    ledger.borrow_mut().has_ended = true;
    for _ in 0..4 {
        cluster.wait(15 * SECOND);
        let stats = cluster.call(0, async |queue| queue.stats().await.unwrap());
        if stats.ready + stats.delayed + stats.in_flight == 0 {
            break;
        }
    }
    let dead = cluster.call(0, async |queue| {
        assert_eq!(queue.purge().await, Ok(0), "all jobs have ended");
        queue.dead_letters(None).await.unwrap()
    });
    assert!(dead.iter().all(|letter| letter.attempts == 5));
    judge(&ledger.borrow(), &dead.into_iter().map(|letter| letter.job.unwrap()).collect())
}

fn judge(ledger: &Ledger, dead: &BTreeSet<u64>) -> Result<String, String> {
    assert!(!ledger.sent.is_empty());
    for job in ledger.sent.difference(dead) {
        let last = ledger.attempts.get(job).and_then(|attempts| attempts.values().next_back());
        if !last.is_some_and(|attempt| attempt.is_done) {
            return Err(format!("job {job} is lost after {last:?}"));
        }
    }
    for (job, attempts) in &ledger.attempts {
        for (earlier, later) in attempts.values().zip(attempts.values().skip(1)) {
            let is_early = later.received_at < earlier.hidden_until;
            if is_early || earlier.is_acknowledged || earlier.id != later.id {
                return Err(format!("job {job}: {later:?} must not follow {earlier:?}"));
            }
        }
    }
    Ok(format!("{ledger:#?}"))
}

#[test]
fn the_state_of_queues_survives_all_faults() {
    Simulation::<QueueStore>::new("the_state_of_queues_survives_all_faults", draw_command)
        .query("stats", |store| ["a", "b"].map(|name| store.stats(name)))
        .invariant("each job is in one stage", |store| {
            let stats = store.stats("a");
            stats.bytes == 513 * (stats.ready + stats.delayed + stats.in_flight + stats.dead)
        })
        .seeds(campaign::seeds(3))
        .run();
}

fn draw_command(draw: &mut Draw, store: &QueueStore) -> QueueCommand {
    #[derive(Deserialize)]
    struct Snapshot {
        ticks: u64,
        jobs: BTreeMap<u64, Job>,
    }
    #[derive(Deserialize)]
    struct Job {
        stage: Stage,
    }
    #[derive(Deserialize)]
    enum Stage {
        Delayed {},
        Ready,
        InFlight { receipt: u64 },
        Dead {},
    }
    let stored: Snapshot = rmp_serde::from_slice(&rmp_serde::to_vec_named(store).unwrap()).unwrap();
    let valid = stored.jobs.iter().find_map(|(id, job)| match job.stage {
        Stage::InFlight { receipt: number } => Some(receipt(*id, number)),
        _ => None,
    });
    let receipt = valid.unwrap_or_else(|| receipt(1, 2));
    let action = match draw.below(20) {
        0..3 => send(None, 500 * draw.below(2)),
        3 => send(Some(&draw.below(3).to_string()), 0),
        4..8 => QueueAction::Receive { timeout_millis: 1000 },
        8 => QueueAction::Ack { receipt },
        9 => QueueAction::Nack { receipt, delay_millis: 500 * draw.below(2) },
        10 => QueueAction::Reject { receipt, reason: String::new() },
        11 => QueueAction::Extend { receipt, timeout_millis: 2000 },
        12 => QueueAction::RequeueDead { first: JobId(draw.below(50)), end: JobId(u64::MAX) },
        13 => QueueAction::PurgeDead { first: JobId(0), end: JobId(draw.below(200)) },
        14 => QueueAction::Purge,
        15 => QueueAction::SetLimits(limits(2, 1 + draw.below(8))),
        _ => return tick(stored.ticks, 1 << draw.below(20)),
    };
    on(if draw.below(5) == 0 { "b" } else { "a" }, action)
}

const TIMEOUT: Duration = Duration::from_secs(3);
