//! Three processes in virtual time, which a test can suspend, cut off and crash.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures::future::{FutureExt as _, LocalBoxFuture};
use quorate::coordination::{ConsistentCore, QueueStore, Store, WorkQueue};
use quorate::simulated::NodeConfig;
use quorate::{Node, NodeId, StateMachine, simulated};
use quorate_core::{SplitMix64, Timer as _};
use quorate_raft_store::RaftStore;
use quorate_sim::{Bandwidth, Disk, Knobs, Network, VirtualTime, VirtualTimer};
use quorate_wal::RecordStore;

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// The processes 0 to 2, whose nodes are n1 to n3.
pub(crate) struct Cluster<M = ConsistentCore> {
    pub(crate) time: VirtualTime,
    pub(crate) network: Network,
    pub(crate) random: SplitMix64,
    /// By how many parts in a billion a clock may be too fast or too slow.
    max_drift: u64,
    segment_bytes: u32,
    processes: [Process<M>; 3],
}

struct Process<M> {
    disk: Disk,
    core: Option<M>,
    /// The node, the task of the member, and the jobs of the test.
    futures: Vec<LocalBoxFuture<'static, ()>>,
    is_suspended: bool,
}

impl<M> Process<M> {
    fn new() -> Self {
        Self { disk: Disk::default(), core: None, futures: Vec::new(), is_suspended: false }
    }
}

/// The handle of a process.
pub(crate) trait Member: Clone + 'static {
    type State: StateMachine;

    fn over(node: Node<Self::State>, timer: VirtualTimer) -> (Self, LocalBoxFuture<'static, ()>);
}

impl Member for ConsistentCore {
    type State = Store;

    fn over(node: Node<Store>, timer: VirtualTimer) -> (Self, LocalBoxFuture<'static, ()>) {
        let (member, task) = Self::of_node(node, timer);
        (member, task.boxed_local())
    }
}

impl Member for WorkQueue<u64> {
    type State = QueueStore;

    fn over(node: Node<QueueStore>, timer: VirtualTimer) -> (Self, LocalBoxFuture<'static, ()>) {
        let (member, task) = Self::of_node(node, timer);
        (member, task.boxed_local())
    }
}

/// The result of a job, once it has ended.
pub(crate) type Slot<T> = Rc<RefCell<Option<T>>>;

impl Cluster {
    /// Starts a cluster without faults, and waits until all members know the leader.
    pub(crate) fn new() -> Self {
        let mut cluster = Self::with(1, &Knobs::calm(), 0);
        cluster.wait(5 * SECOND);
        cluster
    }

    /// Like `new`, for long writes over links of `bytes_per_second`.
    pub(crate) fn throttled(bytes_per_second: u64) -> Self {
        let mut cluster = Self::with(1, &Knobs::calm(), 0);
        // The simulated disk is slow with many files.
        cluster.segment_bytes = 16 << 20;
        for from in 0..3 {
            cluster.start(from);
            for to in (0..3).filter(|to| *to != from) {
                cluster.network.throttle(node(from), node(to), Bandwidth::new(bytes_per_second));
            }
        }
        cluster.wait(5 * SECOND);
        cluster
    }

    pub(crate) fn with(seed: u64, knobs: &Knobs, max_drift: u64) -> Self {
        Self::of_members(seed, knobs, max_drift)
    }
}

impl<M: Member> Cluster<M> {
    pub(crate) fn of_members(seed: u64, knobs: &Knobs, max_drift: u64) -> Self {
        let time = VirtualTime::new();
        let network = Network::new(&time, 3, seed, knobs);
        let random = SplitMix64::new(seed);
        let processes = [(); 3].map(|()| Process::new());
        let mut cluster =
            Self { time, network, random, max_drift, segment_bytes: 1 << 16, processes };
        (0..3).for_each(|process| cluster.start(process));
        cluster
    }

    /// Starts a process with the data on its disk. One that runs crashes first.
    pub(crate) fn start(&mut self, process: usize) {
        self.crash(process);
        self.processes[process].disk.clear_capacity();
        let (id, seed) = (node(process), self.random.next_u64());
        let drift = self.random.below(2 * self.max_drift + 1).wrapping_sub(self.max_drift);
        let timer =
            || self.time.timer_with_drift(Duration::from_secs(seed % 999), drift.cast_signed());
        let mut log = quorate_wal::Config::default();
        (log.seed, log.segment_bytes) = (Some(seed), self.segment_bytes);
        let disk = self.processes[process].disk.clone();
        let storage = RaftStore::inline(RecordStore::open_inline(disk, log).expect("it opens").0);
        let config = NodeConfig::new(id, "", (1..=3).map(|id| (NodeId(id), id)));
        let made = simulated::drive(config, seed, storage, self.network.join(id), timer());
        let (node, running) = made.expect("the node starts");
        let (core, task) = M::over(node, timer());
        let running = running.map(|ended| ended.expect("no node fails")).boxed_local();
        self.processes[process].core = Some(core);
        self.processes[process].futures = vec![running, task];
    }

    pub(crate) fn crash(&mut self, process: usize) {
        self.processes[process].disk.crash(self.random.next_u64());
        let disk = std::mem::replace(&mut self.processes[process], Process::new()).disk;
        self.processes[process].disk = disk;
    }

    pub(crate) fn set_suspended(&mut self, process: usize, is_suspended: bool) {
        self.processes[process].is_suspended = is_suspended;
    }

    pub(crate) fn fill_disks(&self, processes: &[usize]) {
        for process in processes {
            let disk = &self.processes[*process].disk;
            disk.set_capacity(disk.used_bytes());
        }
    }

    pub(crate) fn free_disks(&self) {
        for process in &self.processes {
            process.disk.clear_capacity();
        }
    }

    /// Cuts or restores all links of a process.
    pub(crate) fn set_cut(&self, process: usize, is_cut: bool) {
        let change = if is_cut { Network::cut } else { Network::mend };
        for other in (0..3).filter(|other| *other != process) {
            change(&self.network, node(process), node(other));
            change(&self.network, node(other), node(process));
        }
    }

    pub(crate) fn is_running(&self, process: usize) -> bool {
        self.processes[process].core.is_some()
    }

    /// Takes the handle of the cluster, so that the caller has the last one.
    pub(crate) fn take_core(&mut self, process: usize) -> M {
        self.processes[process].core.take().expect("the process runs")
    }

    /// Starts `job` in a process. It is suspended and crashes with that process.
    pub(crate) fn spawn<T: 'static>(
        &mut self,
        process: usize,
        job: impl AsyncFnOnce(M) -> T + 'static,
    ) -> Slot<T> {
        let slot = Slot::default();
        let (result, process) = (Rc::clone(&slot), &mut self.processes[process]);
        let core = process.core.clone().expect("the process runs");
        let run = async move { drop(result.replace(Some(job(core).await))) };
        process.futures.push(run.boxed_local());
        slot
    }

    /// Runs all processes until `job` has ended, which must take less than ten minutes.
    pub(crate) fn call<T>(&mut self, process: usize, job: impl AsyncFnOnce(M) -> T) -> T {
        let core = self.processes[process].core.clone().expect("the process runs");
        self.within(600 * SECOND, job(core)).expect("the job ends")
    }

    pub(crate) fn wait(&mut self, time: Duration) {
        self.within(time, std::future::pending::<()>());
    }

    /// Runs all processes until `future` has ended, or `time` has passed.
    pub(crate) fn within<T>(
        &mut self,
        time: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        let timer = self.time.timer();
        let mut future = pin!(future);
        let mut ended = pin!(timer.sleep_until(timer.now() + time));
        self.time.run(poll_fn(|cx| {
            for process in self.processes.iter_mut().filter(|it| !it.is_suspended) {
                process.futures.retain_mut(|future| future.poll_unpin(cx).is_pending());
            }
            match future.as_mut().poll(cx) {
                std::task::Poll::Pending => ended.as_mut().poll(cx).map(|()| None),
                std::task::Poll::Ready(output) => std::task::Poll::Ready(Some(output)),
            }
        }))
    }
}

pub(crate) const fn node(process: usize) -> NodeId {
    NodeId(process as u64 + 1)
}
