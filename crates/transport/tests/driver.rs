//! The driver on tokio, on smol and on plain threads.

use std::pin::{Pin, pin};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{io, thread};

use bytes::Bytes;
use futures::executor::block_on;
use futures::future::{Either, select};
use quorate_core::{Instant, NodeId, Transport as _, WriteId};
use quorate_transport::{
    Application, CommandError, DriveError, Driver, Handle, Memory, Network, ThreadTimer, Timer,
    drive,
};

use crate::courier::{Courier, Event};
use crate::shelf::{Disk, Shelf};

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The runtime of the drivers.
trait Runtime {
    type Timer: Timer + Clone + 'static;
    fn timer(&self) -> Self::Timer;
    fn spawn(&self, task: Task);
}

struct Threads(ThreadTimer);

impl Runtime for Threads {
    type Timer = ThreadTimer;

    fn timer(&self) -> ThreadTimer {
        self.0.clone()
    }

    #[expect(clippy::disallowed_methods, reason = "this is the runtime of threads")]
    fn spawn(&self, task: Task) {
        thread::spawn(|| block_on(task));
    }
}

/// Threads whose clock stands still, so that no deadline passes on a slow machine.
#[derive(Clone)]
struct Timeless;

impl Runtime for Timeless {
    type Timer = Self;

    fn timer(&self) -> Self {
        Self
    }

    #[expect(clippy::disallowed_methods, reason = "this is a runtime of threads")]
    fn spawn(&self, task: Task) {
        thread::spawn(|| block_on(task));
    }
}

impl Timer for Timeless {
    fn now(&self) -> Instant {
        Instant::default()
    }

    async fn sleep_until(&self, at: Instant) {
        if at > self.now() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(feature = "tokio")]
impl Runtime for tokio::runtime::Runtime {
    type Timer = quorate_transport::TokioTimer;

    fn timer(&self) -> Self::Timer {
        quorate_transport::TokioTimer::new()
    }

    fn spawn(&self, task: Task) {
        Self::spawn(self, task);
    }
}

#[cfg(feature = "smol")]
struct Smol;

#[cfg(feature = "smol")]
impl Runtime for Smol {
    type Timer = quorate_transport::SmolTimer;

    fn timer(&self) -> Self::Timer {
        quorate_transport::SmolTimer::new()
    }

    fn spawn(&self, task: Task) {
        smol::spawn(task).detach();
    }
}

/// Two nodes, and the reports of their applications.
struct Pair {
    handles: [Handle<Courier, Reporter>; 2],
    shelves: [Shelf; 2],
    reports: [Receiver<Report>; 2],
    ended: Receiver<Result<(), DriveError>>,
    network: Network,
}

#[derive(Debug, PartialEq)]
enum Report {
    Delivered(u64),
    ReadBack(u64, Bytes),
    Beat,
    Full(bool),
    Undecodable,
}

struct Reporter(Sender<Report>);

impl Application<Courier> for Reporter {
    fn deliver(&mut self, number: u64) {
        _ = self.0.send(Report::Delivered(number));
    }

    fn event(&mut self, event: Event) {
        _ = self.0.send(match event {
            Event::Beat => Report::Beat,
            Event::ReadBack(number, data) => Report::ReadBack(number, data),
        });
    }

    fn storage_full(&mut self, is_full: bool) {
        _ = self.0.send(Report::Full(is_full));
    }

    fn undecodable(&mut self, _from: NodeId) {
        _ = self.0.send(Report::Undecodable);
    }
}

impl Pair {
    fn start(runtime: &impl Runtime, disks: [Disk; 2]) -> Self {
        let network = Network::new();
        let (report, ended) = channel();
        let shelves = disks.map(Shelf::new);
        let start = |node: usize| {
            let (reporter, reports) = channel();
            let peer = NodeId(1 - node as u64);
            let (driver, handle) = Driver::new(Courier::new(peer), Reporter(reporter), 1000);
            let memory = network.join(NodeId(node as u64));
            let shelf = shelves[node].clone();
            let timer = runtime.timer();
            let report = report.clone();
            runtime.spawn(Box::pin(async move {
                _ = report.send(drive(driver, memory, shelf, timer).await);
            }));
            (handle, reports)
        };
        let ((first, first_reports), (second, second_reports)) = (start(0), start(1));
        let handles = [first, second];
        let reports = [first_reports, second_reports];
        Self { handles, shelves, reports, ended, network }
    }

    fn submit(&self, data: &'static str) -> u64 {
        let (sender, number) = channel();
        let call = self.handles[0].with(move |core, _, _| sender.send(core.submit(data.into())));
        drop(call.expect("there is room"));
        number.recv_timeout(PATIENCE).expect("the driver runs commands")
    }

    /// Waits until `node` reports `wanted`.
    fn wait(&self, node: usize, wanted: &Report) {
        for _ in 0..REPORTS_MAX {
            let report = self.reports[node].recv_timeout(PATIENCE);
            match report.unwrap_or_else(|_| panic!("node {node} never reported {wanted:?}")) {
                report if report == *wanted => return,
                _ => {}
            }
        }
        panic!("node {node} sent many reports, but not {wanted:?}");
    }

    /// Returns the reports of `node`, except for beats.
    fn reports(&self, node: usize) -> Vec<Report> {
        self.reports[node].try_iter().filter(|report| *report != Report::Beat).collect()
    }
}

/// The time limit for each step. Only failing tests reach it.
const PATIENCE: Duration = Duration::from_secs(20);

/// The number of reports, including beats, that a test skips while it waits for one.
const REPORTS_MAX: usize = 20_000;

fn on_threads() -> io::Result<Threads> {
    ThreadTimer::start().map(Threads)
}

/// Submitted data is delivered on both nodes, and can be read back.
fn check_delivery(runtime: &impl Runtime) {
    let pair = Pair::start(runtime, [Disk::Works, Disk::Works]);
    for number in 1..=100 {
        assert_eq!(pair.submit("hello"), number);
    }
    for number in 1..=100 {
        pair.wait(1, &Report::Delivered(number));
    }
    pair.wait(0, &Report::ReadBack(100, "hello".into()));
}

#[test]
fn submitted_data_is_delivered_on_threads() -> io::Result<()> {
    check_delivery(&on_threads()?);
    Ok(())
}

#[cfg(feature = "tokio")]
#[test]
fn submitted_data_is_delivered_on_tokio() -> io::Result<()> {
    check_delivery(&tokio::runtime::Runtime::new()?);
    Ok(())
}

#[cfg(feature = "smol")]
#[test]
fn submitted_data_is_delivered_on_smol() {
    check_delivery(&Smol);
}

/// A driver that always has a command to run lets other futures of its task run.
fn check_turns(runtime: &impl Runtime) {
    let (driver, handle) = Driver::new(Courier::new(NodeId(1)), Reporter(channel().0), 10);
    let memory = Network::new().join(NodeId(0));
    let timer = runtime.timer();
    again(handle);
    let (sender, finished) = channel();
    runtime.spawn(Box::pin(async move {
        let driving = Box::pin(drive(driver, memory, Shelf::new(Disk::Works), timer.clone()));
        let other = Box::pin(async {
            for _ in 0..3 {
                timer.sleep_until(timer.now() + Duration::from_millis(1)).await;
            }
            _ = sender.send(());
        });
        _ = select(driving, other).await;
    }));
    assert!(finished.recv_timeout(PATIENCE).is_ok(), "the driver never yields");
}

/// Sends a command that sends the next one.
fn again(handle: Handle<Courier, Reporter>) {
    let next = handle.clone();
    // This ends with the driver.
    _ = handle.with(move |_, _, _| again(next));
}

#[test]
fn a_busy_driver_yields_to_other_futures_on_threads() -> io::Result<()> {
    check_turns(&on_threads()?);
    Ok(())
}

#[cfg(feature = "tokio")]
#[test]
fn a_busy_driver_yields_to_other_futures_on_tokio() -> io::Result<()> {
    check_turns(&tokio::runtime::Runtime::new()?);
    Ok(())
}

/// While a sync stalls, beats are sent and no data is delivered. All records that arrive meanwhile
/// share the next sync.
fn check_stall(runtime: &impl Runtime) {
    let pair = Pair::start(runtime, [Disk::Stalls, Disk::Works]);
    for _ in 0..100 {
        pair.submit("hello");
    }
    pair.wait(1, &Report::Delivered(100));
    for _ in 0..5 {
        pair.wait(1, &Report::Beat);
    }
    assert_eq!(pair.reports(0), [], "delivered before it was durable");
    pair.shelves[0].set(Disk::Works);
    pair.wait(0, &Report::Delivered(100));
    let syncs = pair.shelves[0].syncs();
    assert!(syncs <= 2, "{syncs} syncs: one for the first record, one for all others");
}

#[test]
fn heartbeats_continue_while_a_disk_stalls_on_threads() -> io::Result<()> {
    check_stall(&on_threads()?);
    Ok(())
}

#[cfg(feature = "tokio")]
#[test]
fn heartbeats_continue_while_a_disk_stalls_on_tokio() -> io::Result<()> {
    check_stall(&tokio::runtime::Runtime::new()?);
    Ok(())
}

#[cfg(feature = "smol")]
#[test]
fn heartbeats_continue_while_a_disk_stalls_on_smol() {
    check_stall(&Smol);
}

#[test]
fn obsolete_records_are_compacted_without_blocking_the_driver() {
    // Otherwise the driver could compact after its time limit, instead of after 4,096 records.
    let pair = Pair::start(&Timeless, [Disk::Works, Disk::Works]);
    let last = 5000;
    for number in 1..=last {
        pair.submit("hello");
        // The queue of commands has a limit.
        if number % 50 == 0 {
            pair.wait(1, &Report::Delivered(number));
            pair.wait(0, &Report::Delivered(number));
        }
    }
    assert_eq!(pair.submit("last"), last + 1);
    pair.wait(1, &Report::Delivered(last + 1));
    let compactions = pair.shelves[0].compactions();
    let [WriteId(before)] = compactions[..] else { panic!("once, not {compactions:?}") };
    assert!((4096..=last).contains(&before), "{before}");
}

#[test]
fn a_full_disk_is_reported_and_synced_again_later() -> io::Result<()> {
    let pair = Pair::start(&on_threads()?, [Disk::IsFull, Disk::Works]);
    pair.submit("hello");
    pair.wait(0, &Report::Full(true));
    pair.wait(1, &Report::Delivered(1));
    assert_eq!(pair.reports(0), [], "delivered before it was durable");
    pair.shelves[0].set(Disk::Works);
    pair.wait(0, &Report::Full(false));
    pair.wait(0, &Report::Delivered(1));
    Ok(())
}

#[test]
fn a_failed_sync_ends_the_driver_without_an_acknowledgement() -> io::Result<()> {
    let pair = Pair::start(&on_threads()?, [Disk::Works, Disk::Fails]);
    pair.submit("hello");
    let ended = pair.ended.recv_timeout(PATIENCE).expect("the driver ends");
    assert!(matches!(ended, Err(DriveError::Storage(_))), "{ended:?}");
    pair.wait(0, &Report::Beat);
    assert_eq!((pair.reports(0), pair.reports(1)), (vec![], vec![]), "delivered, but not durable");
    assert_eq!(pair.shelves[1].durable(), 0);
    // Commands to the ended driver get an error.
    assert_eq!(pair.handles[1].with(|_, _, _| ()).err(), Some(CommandError::Closed));
    Ok(())
}

#[test]
fn a_command_that_never_runs_returns_an_error() {
    let (driver, handle) = Driver::new(Courier::new(NodeId(1)), Reporter(channel().0), 2);
    let calls = [handle.with(|_, _, _| ()), handle.with(|_, _, _| ())];
    assert_eq!(handle.with(|_, _, _| ()).err(), Some(CommandError::Full { limit: 2 }));
    drop(driver);
    for call in calls {
        assert_eq!(block_on(call.expect("there was room")), Err(CommandError::Closed));
    }
}

#[test]
fn an_invalid_message_is_dropped_and_reported() -> io::Result<()> {
    let pair = Pair::start(&on_threads()?, [Disk::Works, Disk::Works]);
    let stranger: Memory = pair.network.join(NodeId(7));
    for nonsense in [&b""[..], b"\x09", b"\x02\0", b"\x03behind"] {
        block_on(stranger.send(NodeId(0), Bytes::from_static(nonsense)));
        pair.wait(0, &Report::Undecodable);
    }
    pair.submit("hello");
    pair.wait(0, &Report::Delivered(1));
    Ok(())
}

#[test]
fn a_frame_that_waits_keeps_only_its_own_memory() -> io::Result<()> {
    let network = Network::new();
    let (driver, handle) = Driver::new(Courier::new(NodeId(8)), (), 10);
    let peer: Memory = network.join(NodeId(8));
    let driver =
        drive(driver, network.join(NodeId(7)), Shelf::new(Disk::Works), ThreadTimer::start()?);
    let check = async {
        // Each frame is dropped before the next one is encoded, so its buffer could be used again.
        for length in [1 << 20, 10, 60_000, 10, 100_000, 10] {
            let call = handle.with(move |core, _, _| core.submit(vec![0; length].into()));
            call.expect("there is room").await.expect("the driver runs");
            let mut received_bytes = 0;
            while received_bytes < length {
                let (_, frame) = peer.recv().await.expect("the network is open");
                let frame = frame.try_into_mut().expect("nothing shares its memory");
                assert!(frame.capacity() <= 2 * frame.len(), "{} bytes", frame.len());
                received_bytes = frame.len();
            }
        }
    };
    assert!(matches!(block_on(select(pin!(check), pin!(driver))), Either::Left(_)));
    Ok(())
}
