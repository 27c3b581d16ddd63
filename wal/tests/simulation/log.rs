//! A log on a disk with all kinds of faults, and a model of its content.
//!
//! The model has the content after each change since the last acknowledgement. A crash may leave
//! any of these, and no other.
//!
//! Records have keys. With the feature `compact`, the log is compacted by key: a compaction may
//! only remove records that have a newer one with the same key, and deleted ones. None of them may
//! reappear.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Instant, SplitMix64};
use quorate_sim::Disk;
use quorate_wal::{Batch, Config, Durability, Index, Preallocate, Wal};

use self::actors::{Actors, Snapshotter};
#[cfg(feature = "compact")]
use self::compaction::{Age, is_left_of};
use self::view::{View, differ};
use crate::hooked::Hooked;

#[path = "actors.rs"]
mod actors;
#[cfg(feature = "compact")]
#[path = "compaction.rs"]
mod compaction;
#[path = "faults.rs"]
mod faults;
#[path = "orders.rs"]
mod orders;
#[path = "retention.rs"]
mod retention;
#[path = "view.rs"]
mod view;

/// A disk that can call a function at an operation.
type Busy = Hooked<Disk>;

/// Does one run. Returns its events. If a property is violated, returns an error with the events
/// before.
pub(crate) fn run(seed: u64, has_skips: bool) -> Result<String, String> {
    let mut world = World::new(seed, has_skips);
    match world.play() {
        Ok(()) => Ok(world.trace),
        Err(law) => Err(format!("{law}\n{}", world.trace)),
    }
}

/// The current state of the disk.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum DiskIs {
    #[cfg(feature = "compact")]
    Sound,
    Full,
    /// A sync may fail.
    Failing,
    /// The power may be off.
    Off,
}

struct World {
    random: SplitMix64,
    has_skips: bool,
    disk: Disk,
    busy: Busy,
    config: Config,
    now: Instant,
    wall_ms: u64,
    wal: Option<Wal<Busy>>,
    /// The content after each change, beginning with the last acknowledged one.
    views: Vec<View>,
    /// The content before and after each change of the last synced group, if it is known. A flipped
    /// bit may remove changes of this group, but no earlier ones.
    group: Option<Vec<View>>,
    actors: Actors,
    snapshotter: Snapshotter,
    /// Whether there were steps of a compaction since the last check of the orders.
    has_compacted: bool,
    /// Whether the last opening cut off a torn tail.
    was_cut: bool,
    /// The power failed during a step of a compaction, which may be done or not.
    #[cfg(feature = "compact")]
    half_compacted: Option<Age>,
    trace: String,
}

impl World {
    fn new(seed: u64, has_skips: bool) -> Self {
        let mut random = SplitMix64::new(seed);
        let mut config = Config::default();
        let step = 4_096;
        config.seed = Some(seed);
        config.segment_bytes = 1_024 << random.below(4);
        config.verify_sealed = random.below(2) == 0;
        config.preallocate = match random.below(5) {
            0 => Preallocate::None,
            1 => Preallocate::Reserve,
            2 => Preallocate::Recycle { files: 2 },
            _ => Preallocate::ZeroAhead { step },
        };
        config.durability = match random.below(4) {
            0 => Durability::Never,
            1 => Durability::Interval(Duration::from_millis(10)),
            _ => Durability::Always,
        };
        // Records are read from a file or from memory.
        config.tail_cache_bytes = [0, 200, 1 << 20][usize::try_from(random.below(3)).unwrap_or(0)];
        config.footer_cache_bytes = [0, 1 << 20][usize::try_from(random.below(2)).unwrap_or(0)];
        let trace = format!(
            "segments of {} bytes, {:?}, {:?}\n",
            config.segment_bytes, config.preallocate, config.durability
        );
        let disk = Disk::new();
        Self {
            random,
            has_skips,
            busy: Busy::new(disk.clone()),
            disk,
            config,
            now: Instant::default(),
            wall_ms: 1,
            wal: None,
            views: vec![View::empty()],
            group: None,
            actors: Actors::default(),
            snapshotter: Snapshotter::default(),
            has_compacted: false,
            was_cut: false,
            #[cfg(feature = "compact")]
            half_compacted: None,
            trace,
        }
    }

    fn play(&mut self) -> Result<(), String> {
        self.open()?;
        for _ in 0..STEPS {
            self.wall_ms += self.random.below(4);
            match self.random.below(if cfg!(feature = "compact") { 46 } else { 39 }) {
                0..8 => self.change()?,
                8..12 => self.sync()?,
                12 => self.write()?,
                13 => self.pass_time()?,
                14 => self.roll()?,
                15..17 => self.overlap()?,
                17 => self.truncate_prefix()?,
                18 => self.snapshot()?,
                19 => self.install()?,
                20 => self.retain()?,
                21..23 => self.follow(),
                23 => self.hold(),
                24..27 => self.look()?,
                27 => self.fill_up()?,
                28 => self.fail_a_sync()?,
                29 => self.cut_power()?,
                30 => self.flip_a_bit()?,
                31..33 => self.tear()?,
                33 => self.verify()?,
                34 => self.close()?,
                35..37 => self.kill()?,
                37..39 => self.crash()?,
                #[cfg(feature = "compact")]
                39 => self.compact_what_is_cut_off()?,
                #[cfg(feature = "compact")]
                _ => _ = self.compact(DiskIs::Sound)?,
                #[cfg(not(feature = "compact"))]
                _ => unreachable!("that is all"),
            }
            self.expect(&View::of(self.wal())?, "the log differs from the model")?;
            self.check_orders()?;
        }
        Ok(())
    }

    /// Checks the order of the disk's operations since the last check. Called before each crash.
    fn check_orders(&mut self) -> Result<(), String> {
        let operations = self.disk.operations();
        self.disk.clear_operations();
        orders::check(&operations, std::mem::take(&mut self.has_compacted))
    }

    fn note(&mut self, line: impl AsRef<str>) {
        _ = writeln!(self.trace, "{}", line.as_ref());
    }

    fn wal(&self) -> &Wal<Busy> {
        self.wal.as_ref().expect("it is open between two steps")
    }

    fn last(&self) -> &View {
        self.views.last().expect("there is always one")
    }

    fn expect(&self, found: &View, law: &str) -> Result<(), String> {
        if found == self.last() { Ok(()) } else { Err(differ(law, found, self.last())) }
    }

    /// Opens the log after a fault, possibly with a power cut during the repair.
    fn open(&mut self) -> Result<(), String> {
        self.end();
        if self.random.below(4) == 0 {
            let changes = self.random.below(8);
            self.disk.cut_power_after(changes);
            self.note(format!("opens, with a power cut after {changes} changes"));
            drop(Wal::open_on(self.busy.clone(), self.config.clone()));
            self.disk.fail_no_more();
            self.check_orders()?;
            self.disk.crash(self.random.next_u64());
        }
        let opened = Wal::open_on(self.busy.clone(), self.config.clone());
        let (wal, recovered) =
            opened.map_err(|error| format!("a crash closed the log: {error:?}"))?;
        let found = View::of(&wal)?;
        self.note(format!("opens: {recovered:?}"));
        if !recovered.damaged.is_empty() {
            return Err(format!("a crash damaged {:?}", recovered.damaged));
        }
        let Some(at) = self.view_of(&found) else {
            let law = "an acknowledged record is lost or changed";
            return Err(differ(law, &found, &self.views[0]));
        };
        found.check_reads(&wal)?;
        self.was_cut = recovered.cut.is_some();
        // Records that the log returns count as acknowledged.
        self.settle(at, found);
        self.snapshotter.open(self.busy.clone(), &wal)?;
        self.wal = Some(wal);
        Ok(())
    }

    /// Returns the position of the view that equals `found`.
    fn view_of(&self, found: &View) -> Option<usize> {
        let at = self.views.iter().position(|it| it == found);
        #[cfg(feature = "compact")]
        if let (None, Some(age)) = (at, self.half_compacted) {
            return self.views.iter().position(|it| is_left_of(it, found, age).is_ok());
        }
        at
    }

    /// Notes that the log has the content after the change `at`, and returns `found`.
    fn settle(&mut self, at: usize, found: View) {
        let view = self.views.swap_remove(at);
        // The readers of the ended process are gone.
        self.views = vec![if view == found { view } else { found }];
        self.group = None;
        #[cfg(feature = "compact")]
        {
            self.half_compacted = None;
        }
    }

    /// Ends the process.
    fn end(&mut self) {
        self.actors = Actors::default();
        self.snapshotter.close();
        self.busy.forget();
        if let Some(wal) = self.wal.take() {
            wal.abandon();
        }
    }

    fn crash(&mut self) -> Result<(), String> {
        self.note("crash");
        self.end();
        self.disk.fail_no_more();
        self.disk.clear_capacity();
        self.check_orders()?;
        self.disk.crash(self.random.next_u64());
        self.open()
    }

    /// Kills the process. Written data stays, but is not durable. The next opening must make it
    /// durable before it returns records.
    fn kill(&mut self) -> Result<(), String> {
        if self.random.below(2) == 0 {
            let flushed = self.wal().flush();
            flushed.map_err(|error| format!("a write on a sound disk: {error:?}"))?;
        }
        self.restart()
    }

    fn restart(&mut self) -> Result<(), String> {
        self.note("restart");
        self.end();
        self.disk.fail_no_more();
        self.open()?;
        if self.random.below(2) == 0 { self.crash() } else { Ok(()) }
    }

    fn close(&mut self) -> Result<(), String> {
        self.note("close");
        self.actors = Actors::default();
        self.snapshotter.close();
        let wal = self.wal.take().expect("it is open between two steps");
        wal.close().map_err(|error| format!("close on a sound disk: {error:?}"))?;
        self.acknowledge();
        self.disk.crash_losing_unsynced();
        self.open()
    }

    /// Appends a batch of a few changes, and does not wait for it.
    fn change(&mut self) -> Result<(), String> {
        let (batch, next) = self.draw_batch();
        let is_empty = batch == Batch::new();
        let written = self.wal().write(batch);
        drop(written.map_err(|error| format!("a batch on a sound log: {error:?}"))?);
        if !is_empty {
            self.views.push(next);
        }
        Ok(())
    }

    /// Makes a random batch. Returns it with the expected content of the log.
    fn draw_batch(&mut self) -> (Batch, View) {
        let mut next = self.last().clone();
        let mut batch = Batch::new();
        if self.random.below(6) == 0 {
            let from = next.first + self.random.below(next.next - next.first + 1);
            batch = batch.truncate_suffix(Index(from));
            next.truncate_suffix(from);
        }
        if self.random.below(10) == 0 {
            next.state = self.random.next_u64().to_string().into();
            batch = batch.set_state(next.state.clone());
        }
        for _ in 0..self.random.below(4) {
            if self.has_skips && self.random.below(3) == 0 {
                next.next += 1 + self.random.below(8);
                batch = batch.skip_to(Index(next.next));
                continue;
            }
            let record = self.record();
            batch = batch.append(record.clone());
            next.append(record);
        }
        self.note(format!("batch, then {}..{}", next.first, next.next));
        (batch, next)
    }

    /// Changes the log, or does some steps of a compaction, while the disk may fail. Returns
    /// whether the log still works.
    fn act(&mut self, disk: DiskIs) -> Result<bool, String> {
        #[cfg(feature = "compact")]
        if self.random.below(3) == 0 {
            return self.compact(disk);
        }
        self.note(format!("{disk:?}"));
        self.change().map(|()| true)
    }

    fn record(&mut self) -> Bytes {
        let record_bytes =
            [0, 8, 8, 8, 40, 300][usize::try_from(self.random.below(6)).unwrap_or(0)];
        self.record_of(record_bytes)
    }

    /// Makes a record with the time, and with a random key or none. It may be a tombstone.
    fn record_of(&mut self, record_bytes: usize) -> Bytes {
        let mut word = self.random.next_u64().to_le_bytes();
        word[0] %= 6;
        word[1] = u8::from(word[1] < 64);
        word[2..4].copy_from_slice(&self.wall_ms.to_le_bytes()[..2]);
        word.iter().copied().cycle().take(record_bytes).collect::<Vec<u8>>().into()
    }

    /// Syncs the log on a disk without faults.
    fn sync(&mut self) -> Result<(), String> {
        self.note("sync");
        let synced = self.wal().sync();
        let end = synced.map_err(|error| format!("a sync on a sound disk: {error:?}"))?;
        if end.0 != self.last().next {
            return Err(format!("sync returned {end}, expected {}", self.last().next));
        }
        self.acknowledge();
        Ok(())
    }

    /// Writes all records to the operating system. If an acknowledgement requires no more, they
    /// count as acknowledged.
    fn write(&mut self) -> Result<(), String> {
        self.note("write");
        let mut next = self.last().clone();
        let record = self.record();
        let written = self.wal().append(record.clone()).and_then(|ack| ack.wait());
        written.map_err(|error| format!("a write on a sound disk: {error:?}"))?;
        next.append(record);
        self.views.push(next);
        if self.config.durability == Durability::Always {
            self.acknowledge();
        }
        Ok(())
    }

    fn roll(&mut self) -> Result<(), String> {
        self.note("roll");
        self.wal().roll().map_err(|error| format!("a roll on a sound disk: {error:?}"))?;
        self.acknowledge();
        Ok(())
    }

    fn verify(&self) -> Result<(), String> {
        let verified = self.wal().verify();
        verified.map(drop).map_err(|error| format!("it is not whole: {error:?}"))
    }

    /// Lets the interval pass, after which all written records are durable.
    fn pass_time(&mut self) -> Result<(), String> {
        self.note("time passes");
        self.now = self.now + Duration::from_millis(10);
        let Some(due) = self.wal().poll_timeout() else { return Ok(()) };
        if self.now < due {
            return Err(format!("due at {due}, it is {}", self.now));
        }
        self.wal().handle_timeout(self.now);
        if self.wal().durable_end().0 != self.last().next {
            return Err(format!("not durable after the interval: {}", self.wal().durable_end()));
        }
        self.acknowledge();
        Ok(())
    }

    /// Notes that all records are durable.
    fn acknowledge(&mut self) {
        if 1 < self.views.len() {
            self.group = Some(self.views.clone());
            self.views.drain(..self.views.len() - 1);
        }
    }

    fn append(&mut self, record_bytes: usize) -> Result<(), String> {
        let mut next = self.last().clone();
        let record = self.record_of(record_bytes);
        let appended = self.wal().append(record.clone());
        drop(appended.map_err(|error| format!("a record on a sound log: {error:?}"))?);
        next.append(record);
        self.views.push(next);
        Ok(())
    }

    fn follow(&mut self) {
        let wal = self.wal().clone();
        self.actors.follow(&wal, &mut self.random);
    }

    fn hold(&mut self) {
        let wal = self.wal().clone();
        self.actors.hold(&wal, &mut self.random);
    }

    fn look(&mut self) -> Result<(), String> {
        let count = self.views.len();
        self.actors.look(&mut self.views)?;
        if self.views.len() < count {
            // Another caller, such as a compaction, has synced. It is unknown which records that
            // included.
            self.group = None;
        }
        Ok(())
    }
}

/// Returns the time in `record`.
#[cfg(feature = "compact")]
fn wall_ms_of(record: &[u8]) -> u64 {
    match record {
        [_, _, low, high, ..] => u64::from(u16::from_le_bytes([*low, *high])),
        _ => 0,
    }
}

const STEPS: u32 = 80;
