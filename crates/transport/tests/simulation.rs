//! The driver and the frames in virtual time, with faults of the network and of disks. `calls`,
//! `nodes` and `slow_links` do the same for `rpc` and `Tcp`.

mod calls;
mod faults;
mod nodes;
mod slow_links;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::{Either, join, select};
use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use parking_lot::Mutex;
use quorate_core::{NodeId, Timer as _};
use quorate_sim::{
    ByteStream, Family, Faults, Knobs, Network, Plan, Ratio, Setting, VirtualTime, mix,
};
use quorate_transport::{
    Application, Decoder, DriveError, Driver, Frame, FrameError, Handle, drive,
};

use crate::courier::{Courier, Event};
use crate::shelf::{Disk, Shelf};

/// The reports of a node's application, each with the real time.
#[derive(Clone)]
struct Reporter {
    time: VirtualTime,
    reports: Arc<Mutex<Vec<String>>>,
    delivered: Arc<Mutex<Vec<u64>>>,
}

impl Reporter {
    fn new(time: &VirtualTime) -> Self {
        Self { time: time.clone(), reports: Arc::default(), delivered: Arc::default() }
    }

    fn note(&self, text: &str) {
        self.reports.lock().push(format!("{} {text}", self.time.now()));
    }
}

impl Application<Courier> for Reporter {
    fn deliver(&mut self, number: u64) {
        self.delivered.lock().push(number);
        self.note(&format!("delivered {number}"));
    }

    fn event(&mut self, event: Event) {
        self.note(&format!("{event:?}"));
    }

    fn storage_full(&mut self, is_full: bool) {
        self.note(if is_full { "full" } else { "has room" });
    }

    fn undecodable(&mut self, from: NodeId) {
        panic!("{from} sent an invalid message");
    }
}

/// Two nodes with the faults of a seed.
struct Pair {
    seed: u64,
    time: VirtualTime,
    network: Network,
    shelves: [Shelf; 2],
    reporters: [Reporter; 2],
}

const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

/// The number of messages that one node is given.
const COUNT: u64 = 20;

impl Pair {
    fn new(seed: u64) -> Self {
        let families = [Family::Delay, Family::Loss, Family::Repeat, Family::Reorder];
        let families = families.into_iter().chain([Family::Stream, Family::Reset]);
        let mut setting = Setting::new(2..=2);
        setting.faults = families.fold(Faults::none(), Faults::with);
        let time = VirtualTime::new();
        let knobs = Plan::draw(seed, &setting).knobs;
        Self {
            seed,
            network: Network::new(&time, 2, seed, &knobs),
            shelves: [Disk::Works; 2].map(Shelf::new),
            reporters: [Reporter::new(&time), Reporter::new(&time)],
            time,
        }
    }

    /// Returns the driver of a node, and the handle for commands to it.
    fn start(
        &self,
        node: usize,
    ) -> (impl Future<Output = Result<(), DriveError>>, Handle<Courier, Reporter>) {
        let courier = Courier::new(NODES[1 - node]);
        let (driver, handle) = Driver::new(courier, self.reporters[node].clone(), 100);
        let drift =
            i64::try_from(mix(self.seed, 1, node as u64) % 1_000_000).expect("the number is small");
        let timer = self.time.timer_with_drift(Duration::from_secs(node as u64), drift);
        let endpoint = self.network.join(NODES[node]);
        let shelf = self.shelves[node].clone();
        (drive(driver, endpoint, shelf, timer), handle)
    }

    /// Runs the script to its end, and returns all reports as text.
    fn run(&self) -> String {
        let ((one, handle), (two, _other)) = (self.start(0), self.start(1));
        let drivers = Box::pin(join(one, two));
        let script = Box::pin(self.script(&handle));
        match self.time.run(select(script, drivers)) {
            Either::Left(((), _)) => {
                self.reporters.each_ref().map(|it| it.reports.lock().join("\n")).join("\n\n")
            }
            Either::Right((ended, _)) => panic!("seed {}: the drivers ended: {ended:?}", self.seed),
        }
    }

    async fn script(&self, handle: &Handle<Courier, Reporter>) {
        for number in 1..=COUNT {
            let call = handle.with(|core, _, _| core.submit("hello".into()));
            assert_eq!(call.expect("there is room").await, Ok(number));
            self.sleep(mix(self.seed, 2, number) % 50).await;
            self.inject_fault(mix(self.seed, 3, number));
            self.check_order();
        }
        self.network.calm();
        self.shelves.iter().for_each(|shelf| shelf.set(Disk::Works));
        for _ in 0..6_000 {
            if self.reporters.iter().all(|it| it.delivered.lock().len() as u64 == COUNT) {
                return self.check_order();
            }
            self.sleep(10).await;
        }
        panic!("seed {}: not all is delivered after a minute", self.seed);
    }

    async fn sleep(&self, millis: u64) {
        let timer = self.time.timer();
        timer.sleep_until(timer.now() + Duration::from_millis(millis)).await;
    }

    /// Injects a fault, or repairs one.
    fn inject_fault(&self, number: u64) {
        let node = usize::from(number & 1 == 0);
        let from = NODES[node];
        let to = NODES[1 - node];
        match (number >> 8) % 8 {
            0 => self.network.cut(from, to),
            1 => self.network.heal(),
            2 => self.network.reset(from, to),
            3 => self.network.clog(from, to, Duration::from_millis(number >> 56)),
            4 => self.shelves[node].set(Disk::Stalls),
            5 => self.shelves[node].set(Disk::IsFull),
            6 => self.shelves[node].set(Disk::Works),
            _ => {}
        }
    }

    /// Checks that data is delivered once, after it is durable, and that no sync is useless.
    fn check_order(&self) {
        for (shelf, reporter) in self.shelves.iter().zip(&self.reporters) {
            let delivered = reporter.delivered.lock();
            let different: BTreeSet<u64> = delivered.iter().copied().collect();
            assert_eq!(different.len(), delivered.len(), "seed {}: twice", self.seed);
            let durable = shelf.durable();
            assert!(shelf.syncs() <= durable as u64, "seed {}: a sync of nothing", self.seed);
            assert!(delivered.len() <= durable, "seed {}: {durable} are durable", self.seed);
        }
    }
}

#[test]
fn the_driver_delivers_all_data_once_after_it_is_durable() {
    for seed in 0..100 {
        Pair::new(seed).run();
    }
}

#[test]
fn a_run_in_virtual_time_is_repeatable() {
    let first = Pair::new(7).run();
    let again = Pair::new(7).run();
    let other = Pair::new(8).run();
    assert_eq!(first, again);
    assert_ne!(first, other);
    assert!(first.contains("delivered 20"), "{first}");
}

#[test]
fn a_failed_sync_ends_the_driver_without_a_delivery() {
    for seed in 0..100 {
        let pair = Pair::new(seed);
        pair.shelves[0].set(Disk::Fails);
        let ((one, handle), (two, _other)) = (pair.start(0), pair.start(1));
        let call = handle.with(|core, _, _| core.submit("hello".into()));
        match pair.time.run(select(Box::pin(one), Box::pin(two))) {
            Either::Left((Err(DriveError::Storage(_)), _)) => {}
            _ => panic!(
                "seed {seed}: the driver with the failed disk continues, or the other one ended"
            ),
        }
        assert_eq!(pair.time.run(call.expect("there is room")), Ok(1), "seed {seed}");
        assert_eq!((pair.shelves[0].durable(), pair.reporters[0].delivered.lock().len()), (0, 0));
    }
}

/// Sends frames over a stream. Returns those that arrived, and how the stream ended.
async fn cross(ends: [ByteStream; 2], frames: &[Frame]) -> (Vec<Frame>, Result<(), FrameError>) {
    let [mut one, mut two] = ends;
    let mut bytes = BytesMut::new();
    frames.iter().for_each(|frame| frame.encode(&mut bytes));
    let writes = async move {
        one.write_all(&bytes).await?;
        one.close().await?;
        io::Result::Ok(one)
    };
    let reads = async move {
        let mut found = Vec::new();
        let mut decoder = Decoder::new(1 << 20);
        let mut into = [0; 4096];
        loop {
            let read = two.read(&mut into).await;
            let is_end = matches!(read, Ok(0) | Err(_));
            decoder.buffer().extend_from_slice(&into[..read.unwrap_or(0)]);
            loop {
                match decoder.next_frame() {
                    Ok(Some(frame)) => found.push(frame),
                    Ok(None) if is_end => return (found, decoder.finish()),
                    Ok(None) => break,
                    Err(error) => return (found, Err(error)),
                }
            }
        }
    };
    join(writes, reads).await.1
}

/// Sends frames of different lengths. Returns how many arrived, and how the stream ended.
fn send_frames(seed: u64, knobs: &Knobs) -> (usize, Result<(), FrameError>) {
    let frame = |number: u64| {
        let len = usize::try_from(mix(seed, 4, number) % 5_000).expect("the number is small");
        Frame::Message(Bytes::from(vec![number.to_le_bytes()[0]; len]))
    };
    let frames: Vec<Frame> = (0..40).map(frame).collect();
    let time = VirtualTime::new();
    let ends = Network::new(&time, 2, seed, knobs).connect(NODES[0], NODES[1]);
    let (found, end) = time.run(cross(ends, &frames));
    assert_eq!(found, frames[..found.len()], "seed {seed}: a frame was changed");
    (found.len(), end)
}

#[test]
fn all_frames_arrive_over_a_stream_with_pieces_of_any_size() {
    for seed in 0..100 {
        assert_eq!(send_frames(seed, &Knobs::calm()), (40, Ok(())), "seed {seed}");
    }
}

#[test]
fn damaged_and_broken_streams_yield_no_wrong_frames() {
    let mut damaged = 0;
    let mut broken = 0;
    for seed in 0..300 {
        let mut knobs = Knobs::calm();
        knobs.corrupt = Ratio::percent(2);
        damaged += u64::from(send_frames(seed, &knobs).1.is_err());
        knobs = Knobs::calm();
        knobs.loss = Ratio::percent(2);
        broken += u64::from(send_frames(seed, &knobs).0 < 40);
    }
    assert!(100 < damaged && 100 < broken, "{damaged} damaged, {broken} broken of 300");
}
