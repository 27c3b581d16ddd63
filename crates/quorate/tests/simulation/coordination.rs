//! Three processes take locks, hold leases and watch all keys, with drifting clocks, lost messages,
//! cuts, crashes, full disks and suspensions.
//!
//! `SEED=17 cargo test -p quorate --all-features simulation::coordination:: -- --nocapture` repeats
//! one run and prints its events.

mod work_queue;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select;
use quorate::coordination::{
    Change, Command, ConsistentCore, Keys, Lease, Lock, Notice, Revision, Txn, WatchId,
};
use quorate_core::{SplitMix64, Timer as _};
use quorate_harness::campaign;
use quorate_sim::check::watch::{self, Event, Received};
use quorate_sim::{Knobs, Ratio, VirtualTime, check_seeds};

use crate::coordination::cluster::{Cluster, SECOND};

#[test]
fn locks_have_one_holder_and_watches_miss_nothing() {
    let name = "locks_have_one_holder_and_watches_miss_nothing";
    check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(10), run);
}

/// What the jobs of all processes have seen.
#[derive(Default)]
struct Ledger {
    time: VirtualTime,
    lines: Vec<String>,
    violations: Vec<String>,
    is_suspended: [bool; 3],
    /// The lock and the lease that each process has got, and has not given up.
    locks: [Option<Rc<Lock>>; 3],
    leases: [Option<Rc<Lease>>; 3],
    /// What the watch of each process has received, across its restarts.
    watches: [watch::Watch; 3],
    next: [u64; 3],
    /// The watches of all sets. Each start of a process adds two, which begin at revision 2.
    of_sets: Vec<watch::Watch>,
    has_ended: bool,
}

/// The part of a process that is not its member.
#[derive(Clone)]
struct Job {
    process: usize,
    ledger: Rc<RefCell<Ledger>>,
    random: SplitMix64,
}

impl Ledger {
    fn note(&mut self, process: usize, text: &str) {
        self.lines.push(format!("{} n{} {text}", self.time.now(), process + 1));
    }

    /// Returns the locks that processes trust, except suspended ones.
    fn trusted_locks(&self) -> impl Iterator<Item = &Rc<Lock>> {
        let awake =
            self.locks.iter().zip(self.is_suspended).filter(|(_, is_suspended)| !is_suspended);
        awake.filter_map(|(lock, _)| lock.as_ref()).filter(|it| it.lost().now_or_never().is_none())
    }

    /// No lease ends while its process trusts it.
    fn check_deletion(&mut self, change: &Change) {
        let Some(entry) = change.before.as_ref().filter(|_| change.now.is_none()) else { return };
        let is_trusted = |process: usize| {
            let lease = self.leases[process].as_ref().filter(|it| Some(it.id()) == entry.lease);
            !self.is_suspended[process]
                && lease.is_some_and(|it| it.lost().now_or_never().is_none())
        };
        if (0..3).any(is_trusted)
            || self.trusted_locks().any(|it| it.token().0 == entry.create_revision.0)
        {
            self.violations.push(format!("`{change}` ends a lease that is trusted"));
        }
    }
}

impl Job {
    /// Waits for up to `seconds`.
    fn pause(&mut self, seconds: u64) -> impl Future<Output = ()> + use<> {
        let timer = self.ledger.borrow().time.timer();
        let end = timer.now() + Duration::from_millis(1 + self.random.below(1000 * seconds));
        async move { timer.sleep_until(end).await }
    }

    fn goes_on(&self) -> bool {
        !self.ledger.borrow().has_ended
    }

    /// Takes the lock, and writes its token, whether or not the lock is lost by then.
    async fn take_locks(mut self, core: ConsistentCore) {
        while self.goes_on() {
            self.pause(2).await;
            let core = core.with_ttl([2, 10][usize::from(self.random.below(3) != 0)] * SECOND);
            let patience = self.pause(20);
            let lock = futures::select_biased! {
                lock = core.lock("L").fuse() => lock.ok(),
                () = patience.fuse() => None,
            };
            let Some(lock) = lock.map(Rc::new) else { continue };
            self.note_lock(&lock);
            for _ in 0..self.random.below(4) {
                self.pause(3).await;
                _ = core.txn(Txn::under(&lock).put("guarded", lock.token().to_string())).await;
            }
            self.ledger.borrow_mut().locks[self.process] = None;
            if self.random.below(2) == 0 {
                _ = Rc::into_inner(lock).unwrap().unlock().await;
            }
        }
    }

    fn note_lock(&self, lock: &Rc<Lock>) {
        let mut ledger = self.ledger.borrow_mut();
        ledger.note(self.process, &format!("holds token {}", lock.token()));
        ledger.locks[self.process] = Some(Rc::clone(lock));
        if 1 < ledger.trusted_locks().count() {
            ledger
                .violations
                .push(format!("token {} is one of two that are trusted", lock.token()));
        }
    }

    async fn hold_leases(mut self, core: ConsistentCore) {
        while self.goes_on() {
            self.pause(1).await;
            let Ok(lease) = core.lease().await.map(Rc::new) else { continue };
            self.ledger.borrow_mut().leases[self.process] = Some(Rc::clone(&lease));
            let keys = ["a", "b"].map(|name| format!("{name}/{}", self.process));
            let put = |txn: Txn, key| txn.put_leased(key, "up", lease.id());
            _ = core.txn(keys.iter().fold(Txn::new(), put)).await;
            select(pin!(lease.lost()), pin!(self.pause(30))).await;
            self.ledger.borrow_mut().leases[self.process] = None;
        }
    }

    /// Follows all changes from where the last run of the process has ended, and often drops
    /// `next`.
    async fn follow(mut self, core: ConsistentCore) {
        let first = self.ledger.borrow().next[self.process];
        self.ledger.borrow_mut().watches[self.process].received.push(Received::Resume(first));
        let mut watch = core.watch_from(Keys::all(), Revision(first));
        loop {
            let patience = self.pause(1);
            let answer = futures::select_biased! {
                () = patience.fuse() => continue,
                answer = watch.next().fuse() => answer,
            };
            let Ok(answer) = answer else { return };
            let mut ledger = self.ledger.borrow_mut();
            answer.changes.iter().for_each(|change| ledger.check_deletion(change));
            let received = &mut ledger.watches[self.process].received;
            received.extend(answer.changes.iter().map(|change| Received::Event(event(change))));
            received.push(Received::Bookmark(answer.revision.0));
            ledger.next[self.process] = answer.revision.0 + 1;
        }
    }

    /// Follows two prefixes with one set, which often reports its progress.
    async fn follow_set(mut self, core: ConsistentCore) {
        let mut watches = core.watches();
        let offset = self.ledger.borrow().of_sets.len();
        for (id, prefix) in (0..).zip(["L/", "a/"]) {
            let mut seen = watch::Watch::default();
            seen.key = prefix.to_owned();
            seen.from = 2;
            seen.is_prefix = true;
            seen.wants_previous = true;
            self.ledger.borrow_mut().of_sets.push(seen);
            watches.insert(WatchId(id), Keys::prefix(prefix), Revision(2));
        }
        loop {
            if self.random.below(3) == 0 {
                watches.request_progress();
            }
            let notice = futures::select_biased! {
                () = self.pause(1).fuse() => continue,
                notice = watches.next().fuse() => notice.unwrap(),
            };
            let seen = &mut self.ledger.borrow_mut().of_sets[offset..][..2];
            match notice {
                Notice::Changed { id, changes } => {
                    let events = changes.changes.iter().map(event).map(Received::Event);
                    seen[usize::try_from(id.0).unwrap()].received.extend(events);
                }
                Notice::Progress(revision) => {
                    for watch in seen {
                        watch.received.push(Received::Bookmark(revision.0));
                    }
                }
                Notice::Ended { reason, .. } => panic!("{reason}"),
            }
        }
    }
}

fn event(change: &Change) -> Event {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let [value, previous] = [&change.now, &change.before].map(|it| Some(text(&it.as_ref()?.value)));
    let is_create = change.now.as_ref().map(|now| now.version == 1);
    let change = watch::Change { revision: change.revision.0, key: text(&change.key), value };
    Event { change, is_create, previous }
}

fn start(cluster: &mut Cluster, process: usize, ledger: &Rc<RefCell<Ledger>>) {
    forget(process, ledger);
    cluster.start(process);
    let mut job = || {
        let random = SplitMix64::new(cluster.random.next_u64());
        Job { process, ledger: Rc::clone(ledger), random }
    };
    let [locker, holder, follower] = [job(), job(), job()];
    let reader = follower.clone();
    cluster.spawn(process, async |core| reader.follow_set(core).await);
    cluster.spawn(process, async |core| locker.take_locks(core).await);
    cluster.spawn(process, async |core| holder.hold_leases(core).await);
    cluster.spawn(process, async |core| follower.follow(core).await);
}

fn forget(process: usize, ledger: &RefCell<Ledger>) {
    let mut ledger = ledger.borrow_mut();
    (ledger.locks[process], ledger.leases[process], ledger.is_suspended[process]) =
        (None, None, false);
}

fn run(seed: u64) -> Result<String, String> {
    let mut knobs = Knobs::calm();
    [knobs.loss, knobs.repeat, knobs.reorder] =
        [0, 1, 2].map(|bit| Ratio::percent(5 * u32::from(seed >> bit & 1 == 1)));
    // Two clocks differ by up to 9 %.
    let mut cluster = Cluster::with(seed, &knobs, 43_000_000);
    let ledger = Rc::new(RefCell::new(Ledger {
        time: cluster.time.clone(),
        next: [2; 3],
        ..Ledger::default()
    }));
    (0..3).for_each(|process| start(&mut cluster, process, &ledger));
    for _ in 0..12 {
        let time = Duration::from_millis(cluster.random.below(12_000));
        cluster.wait(time);
        cause_a_fault(&mut cluster, &ledger);
    }
    cluster.network.calm();
    cluster.network.heal();
    cluster.free_disks();
    ledger.borrow_mut().has_ended = true;
    for process in 0..3 {
        cluster.set_suspended(process, false);
        if !cluster.is_running(process) {
            start(&mut cluster, process, &ledger);
        }
    }
    cluster.wait(SECOND / 1000);
    ledger.borrow_mut().is_suspended = [false; 3];
    cluster.wait(60 * SECOND);
    let verdict = judge(&mut cluster, &ledger);
    let trace = ledger.borrow().lines.join("\n");
    verdict.map(|()| trace.clone()).map_err(|why| format!("{trace}\n{why}"))
}

fn cause_a_fault(cluster: &mut Cluster, ledger: &Rc<RefCell<Ledger>>) {
    let process = usize::try_from(cluster.random.below(3)).unwrap();
    let faults = [
        "crashes",
        "restarts",
        "restarts",
        "is cut off",
        "is suspended",
        "fills two disks",
        "recovers",
        "recovers",
    ];
    let fault = faults[usize::try_from(cluster.random.below(8)).unwrap()];
    ledger.borrow_mut().note(process, fault);
    match fault {
        "crashes" => {
            forget(process, ledger);
            cluster.crash(process);
        }
        "restarts" => start(cluster, process, ledger),
        "is cut off" => cluster.set_cut(process, true),
        "fills two disks" if cluster.is_running(process) => {
            cluster.fill_disks(&[process, (process + 1) % 3]);
            // This command changes nothing, and exceeds the reserved room of the logs.
            let note = Command::SetNote { name: "x".repeat(70_000), value: None };
            cluster.spawn(process, async |core| core.node().write(note).await);
        }
        "is suspended" => {
            cluster.set_suspended(process, true);
            ledger.borrow_mut().is_suspended[process] = true;
        }
        _ => {
            cluster.network.heal();
            cluster.free_disks();
            (0..3).for_each(|process| cluster.set_suspended(process, false));
            // A process notices the time in its first turn.
            cluster.wait(SECOND / 1000);
            ledger.borrow_mut().is_suspended = [false; 3];
        }
    }
}

fn judge(cluster: &mut Cluster, ledger: &RefCell<Ledger>) -> Result<(), String> {
    ledger.borrow().violations.first().cloned().map_or(Ok(()), Err)?;
    let left =
        cluster.call(0, async |core| core.list(Keys::all()).await).map_err(|it| it.to_string())?;
    if let Some(entry) = left.iter().find(|entry| entry.lease.is_some()) {
        return Err(format!("the lease of {:?} never ends", entry.key));
    }
    for process in 0..3 {
        let core = cluster.call(process, async |core| core);
        let locked = cluster.within(SECOND, async { core.lock("L").await?.unlock().await });
        locked.and_then(Result::ok).ok_or_else(|| format!("n{} cannot lock", process + 1))?;
    }
    cluster.wait(SECOND);
    let all = |store: &quorate::coordination::Store| store.changes(&Keys::all(), Revision(1));
    let changes = cluster.call(0, async |core| core.node().read(all).await.unwrap().unwrap());
    let changes = Vec::from_iter(changes.iter().map(|change| event(change).change));
    let guarded =
        changes.iter().filter(|it| it.key == "guarded").map(|it| (it.revision, it.value.clone()));
    let tokens: BTreeMap<_, u64> =
        guarded.map(|(at, token)| (at, token.unwrap().parse().unwrap())).collect();
    if !tokens.values().is_sorted() {
        return Err(format!("the tokens of the writes, by revision, are {tokens:?}"));
    }
    let mut watches = ledger.borrow().watches.to_vec();
    for watch in &mut watches {
        (watch.from, watch.is_prefix, watch.wants_previous) = (2, true, true);
        // Each watch must have all changes by now.
        watch.received.extend(changes.last().map(|last| Received::Bookmark(last.revision)));
    }
    watches.extend_from_slice(&ledger.borrow().of_sets);
    let report = watch::check(&changes, &watches);
    if report.is_valid() { Ok(()) } else { Err(format!("watches: {report}")) }
}
