//! The clients, which read and write all the time.

use std::mem;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use parking_lot::Mutex;
use quorate::{ClientError, Right};
use quorate_check::Instant;
use quorate_core::{Certainty as _, SplitMix64};
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::history::{Ending, Operation, Record, Window};
use crate::register::{Command, KEYS, Key, Reading, padding};
use crate::site::Site;
use crate::tally::Tally;
use crate::{Outcome, Target, random};

/// The state that all workers share.
pub(crate) struct Load {
    /// Lives for the whole run, as the client of a service does. Half of the workers share it. The
    /// others have visitors: clients that end after some requests.
    pub(crate) resident: Client,
    /// Each operation holds a read lock, so the write lock pauses the load between operations.
    pub(crate) gate: RwLock<()>,
    pub(crate) plan: Mutex<Plan>,
    pub(crate) window: Mutex<Window>,
    pub(crate) counts: Mutex<Counts>,
    pub(crate) tally: Tally,
    site: Site,
    began: std::time::Instant,
}

/// The settings of the load that change during a run.
pub(crate) struct Plan {
    /// The addresses for new visitors.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The addresses of the tally.
    pub(crate) tallies: Vec<SocketAddr>,
    /// The first of the [`LONG_KEYS`] keys with long values. When it rises, further ranges split.
    pub(crate) first_long_key: Key,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) reads: u64,
    pub(crate) writes: u64,
    pub(crate) failed_writes: u64,
    pub(crate) unknown_writes: u64,
    pub(crate) visitors: u64,
    pub(crate) increments: u64,
}

struct Worker {
    load: Arc<Load>,
    random: SplitMix64,
    /// The last version that this worker has seen of each key.
    versions: Vec<u64>,
}

impl Load {
    pub(crate) fn new(site: Site, resident: &[SocketAddr], plan: Plan) -> Outcome<Self> {
        Ok(Self {
            resident: Client::new(site.target, site.client_config(Right::Writer, resident))?,
            gate: RwLock::new(()),
            plan: Mutex::new(plan),
            window: Mutex::new(Window::first()),
            counts: Mutex::default(),
            tally: Tally::default(),
            site,
            began: std::time::Instant::now(),
        })
    }

    /// Starts the workers. One ends only after an error that no fault explains.
    pub(crate) fn start(self: &Arc<Self>, random: &mut SplitMix64) -> JoinSet<Outcome<()>> {
        let mut workers = JoinSet::new();
        for number in 0..WORKERS {
            let worker = Worker {
                load: Arc::clone(self),
                random: SplitMix64::new(random.next_u64()),
                versions: vec![0; KEYS.into()],
            };
            if number % 2 == 0 {
                workers.spawn(worker.reside());
            } else {
                workers.spawn(worker.visit());
            }
        }
        if self.site.target == Target::Host {
            workers.spawn(Arc::clone(self).count(SplitMix64::new(random.next_u64())));
        }
        workers
    }

    /// Fills the logs with one long write of each of some keys. Their comparisons fail, so they
    /// change no register, and the history does not need them.
    pub(crate) async fn write_ballast(&self) -> Result<(), ClientError> {
        let write = |key| {
            let padding = padding(0, LONG_BYTES_MAX);
            let command = Command::Write { window: 0, expected: Some(u64::MAX), value: 0, padding };
            self.resident.write(key, command)
        };
        try_join_all((0..LONG_KEYS).map(write)).await.map(drop)
    }

    /// Records a read of each key, which has lasted for the time `span`.
    pub(crate) fn record_all(
        &self,
        operation: Operation,
        span: Range<Instant>,
        readings: &[Reading],
    ) {
        let mut window = self.window.lock();
        for (key, &reading) in (0..).zip(readings) {
            let ending = Ending::Answered(reading);
            window.record(Record { key, operation, called: span.start, ended: span.end, ending });
        }
    }

    /// Begins the next window with the state `sealed`, and returns the present one.
    pub(crate) fn end_window(&self, sealed: &[Reading]) -> Window {
        let mut window = self.window.lock();
        let next = window.next(sealed);
        mem::replace(&mut window, next)
    }

    pub(crate) fn now(&self) -> Instant {
        Instant::default() + self.began.elapsed()
    }

    /// Increments the tally at one member after another.
    async fn count(self: Arc<Self>, mut random: SplitMix64) -> Outcome<()> {
        loop {
            sleep(random::duration(&mut random, PAUSE_MAX)).await;
            let _open = self.gate.read().await;
            let address = random::choose(&mut random, &self.plan.lock().tallies);
            let is_acknowledged = self.tally.increment(address).await;
            self.counts.lock().increments += u64::from(is_acknowledged);
        }
    }

    fn record(&self, record: Record) {
        self.window.lock().record(record);
        let mut counts = self.counts.lock();
        match (record.operation, record.ending) {
            (Operation::Write { .. }, Ending::Answered(_)) => counts.writes += 1,
            (Operation::Write { .. }, Ending::Failed) => counts.failed_writes += 1,
            (Operation::Write { .. }, Ending::Unknown) => counts.unknown_writes += 1,
            (_, Ending::Answered(_)) => counts.reads += 1,
            (_, Ending::Failed | Ending::Unknown) => {}
        }
    }
}

impl Worker {
    async fn reside(mut self) -> Outcome<()> {
        let client = self.load.resident.clone();
        loop {
            self.operate(&client, Duration::MAX).await?;
        }
    }

    async fn visit(mut self) -> Outcome<()> {
        loop {
            let client = self.new_visitor()?;
            let mut remaining = self.random.below(VISIT_OPERATIONS_MAX);
            while remaining > 0 && self.operate(&client, Duration::MAX).await? {
                remaining -= 1;
            }
            // The visitor often leaves in the middle of its last request.
            let patience = random::duration(&mut self.random, LAST_REQUEST_MAX);
            self.operate(&client, patience).await?;
        }
    }

    /// A visitor that knows only some nodes also calls followers, and nodes that have just resumed.
    fn new_visitor(&mut self) -> Outcome<Client> {
        let mut addresses = self.load.plan.lock().addresses.clone();
        random::shuffle(&mut self.random, &mut addresses);
        addresses.truncate(1 + random::index(&mut self.random, addresses.len()));
        let mut config = self.load.site.client_config(Right::Writer, &addresses);
        config.timeout = VISITOR_TIMEOUT;
        self.load.counts.lock().visitors += 1;
        Client::new(self.load.site.target, config)
    }

    /// Pauses, and then runs and records one operation. Returns whether it was answered.
    async fn operate(&mut self, client: &Client, patience: Duration) -> Outcome<bool> {
        let load = Arc::clone(&self.load);
        sleep(random::duration(&mut self.random, PAUSE_MAX)).await;

        let _open = load.gate.read().await;
        let key = self.choose_key();
        let operation = self.choose_operation(key);
        let command = self.command(key, operation);
        let called = load.now();
        let result = match command {
            Some(command) => timeout(patience, client.write(key, command)).await,
            None => timeout(patience, client.read(key)).await,
        };
        let ending = ending_of(result.unwrap_or(Err(ClientError::Unknown)))?;
        load.record(Record { key, operation, called, ended: load.now(), ending });
        let Ending::Answered(reading) = ending else { return Ok(false) };
        self.versions[usize::from(key)] = reading.version;
        Ok(true)
    }

    /// Most operations concern a few keys, so that they meet each other.
    fn choose_key(&mut self) -> Key {
        let first_long_key = self.load.plan.lock().first_long_key;
        let (first, count) = match self.random.below(3) {
            0 => (0, KEYS),
            1 => (first_long_key, LONG_KEYS),
            _ => (first_long_key, CONTENDED_KEYS),
        };
        let offset = self.random.below(count.into());
        (first + Key::try_from(offset).expect("it is below a key")) % KEYS
    }

    fn choose_operation(&mut self, key: Key) -> Operation {
        let value = self.random.next_u64();
        match self.random.below(5) {
            0 | 1 => Operation::Read,
            2 | 3 => Operation::Write { expected: None, value },
            _ => Operation::Write { expected: Some(self.versions[usize::from(key)]), value },
        }
    }

    fn command(&mut self, key: Key, operation: Operation) -> Option<Command> {
        let Operation::Write { expected, value } = operation else { return None };
        let is_long = (key + KEYS - self.load.plan.lock().first_long_key) % KEYS < LONG_KEYS;
        let max_bytes = if is_long { LONG_BYTES_MAX } else { SHORT_BYTES_MAX };
        let padding = padding(value, random::index(&mut self.random, max_bytes));
        Some(Command::Write { window: self.load.window.lock().number, expected, value, padding })
    }
}

fn ending_of(result: Result<Reading, ClientError>) -> Outcome<Ending> {
    match result {
        Ok(reading) => Ok(Ending::Answered(reading)),
        Err(error) if error.is_permanent() => Err(format!("a client has failed: {error}").into()),
        Err(error) if error.is_definite() => Ok(Ending::Failed),
        Err(_) => Ok(Ending::Unknown),
    }
}

const WORKERS: usize = 8;

/// All workers together send about 150 requests and 1.5 MB in a second.
const PAUSE_MAX: Duration = Duration::from_millis(90);

const LONG_KEYS: Key = 32;

const CONTENDED_KEYS: Key = 2;

/// No setting shortens the logs, so long values must fill them many times in a run.
const LONG_BYTES_MAX: usize = 48 << 10;

const SHORT_BYTES_MAX: usize = 256;

const VISIT_OPERATIONS_MAX: u64 = 60;

/// Shorter than most outages, so that errors of all kinds occur.
const VISITOR_TIMEOUT: Duration = Duration::from_secs(2);

/// About the time of a write.
const LAST_REQUEST_MAX: Duration = Duration::from_millis(5);
