//! A replica of the database: a log with a primary, and the ledger that its entries make.
//!
//! The primary takes the writes, and acknowledges each once all replicas in sync have it. Every
//! replica answers reads from its own ledger, and says how new that is.

mod client;
mod messages;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::host::Config;
use quorate::replication::Replica;
use quorate_replication::Copies;
use quorate_replication::primary::{self, Index};
use quorate_systems::Failure;
use quorate_transport::Tokio;
use quorate_transport::rpc::{self, Server};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument as _;

pub(crate) use self::client::{Database, Unavailable};
pub(crate) use self::messages::{Answer, AsOf, Query, Read, STALE_AFTER, Written, decode, encode};
use self::messages::{Reply, Request};
use crate::clock::{WallTime, millis};
use crate::ledger::{Command, Entry, Ledger, Outcome, Refusal};
use crate::monitor::{Ending, Figure, Meter, Observed, Report, Role, Status};
use crate::plan::Port;
use crate::process::Settings;
use crate::telemetry::{self, Kind};

struct Member {
    replica: Replica,
    state: Mutex<State>,
    /// Wakes the requests that wait for the ledger.
    progress: watch::Sender<Progress>,
    meter: Meter,
}

struct State {
    ledger: Ledger,
    as_of: AsOf,
    /// The outcomes of the last entries, up to `as_of`.
    outcomes: VecDeque<Result<Outcome, Refusal>>,
}

#[derive(Clone, Copy, Default)]
struct Progress {
    applied: Index,
    last_price_change: Index,
}

pub(crate) async fn run(settings: &Settings, meter: Meter) -> Result<(), Failure> {
    let mut config = Config::new(settings.name.member_id(), &settings.directory, settings.peers());
    config.cluster = "shop".to_owned();
    let replica = Replica::start_with(config, |options| {
        // The defaults suit machines in production. These let a reader watch a failover.
        options.replica.heartbeat_interval = HEARTBEAT_INTERVAL;
        options.replica.primary_timeout = Duration::from_secs(1);
        options.replica.max_lag = Duration::from_secs(1);
        options.replica.append_timeout = Duration::from_secs(3);
    });
    let state = State { ledger: Ledger::new(), as_of: AsOf::default(), outcomes: VecDeque::new() };
    let member = Arc::new(Member {
        replica: replica.await?,
        state: Mutex::new(state),
        progress: watch::Sender::default(),
        meter,
    });
    settings.monitor(Arc::clone(&member))?;
    let served = Arc::clone(&member);
    let service = move |request| Arc::clone(&served).serve(request);
    let _server = Server::start(Tokio, settings.ports[&Port::Service], service)?;
    tokio::select! {
        // The error of a stopped replica says more than that of a read from it.
        biased;
        result = member.replica.stopped() => Ok(result?),
        result = member.follow_log() => result,
        () = member.write_heartbeats() => Ok(()),
    }
}

impl Member {
    /// Applies the committed entries, from the first one on.
    async fn follow_log(&self) -> Result<(), Failure> {
        let mut next = Index(1);
        loop {
            let entries = self.replica.read(next).await?;
            let mut state = self.state.lock();
            for stored in entries.iter() {
                let entry = Entry::decode(&stored.data)?;
                state.as_of = AsOf { index: stored.index, written_at: entry.written_at };
                let outcome = state.ledger.apply(stored.index, entry);
                if state.outcomes.len() == OUTCOMES_MAX {
                    state.outcomes.pop_front();
                }
                state.outcomes.push_back(outcome);
            }
            let applied = state.as_of.index;
            let last_price_change = state.ledger.last_price_change();
            self.progress.send_replace(Progress { applied, last_price_change });
            next = applied.next();
        }
    }

    async fn write_heartbeats(&self) {
        let mut was_primary = false;
        loop {
            let status = self.replica.status();
            let is_primary = status.log.role == primary::Role::Primary;
            if is_primary != was_primary {
                tracing::info!(is_primary, %status, "the role has changed");
                was_primary = is_primary;
            }
            if is_primary {
                // A failure shows as lag.
                self.write(Command::Heartbeat).await;
            }
            sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    async fn serve(self: Arc<Self>, call: rpc::Request) -> Bytes {
        let began = Instant::now();
        let span = |name| telemetry::span(call.context.trace.as_ref(), name, Kind::Server);
        let reply = match decode(&call.body) {
            Some(Request::Write(command)) => {
                let span = span(command.name());
                self.write(command).instrument(span).await
            }
            Some(Request::Read { after, query }) => {
                self.read(after, query).instrument(span("read")).await
            }
            None => Reply::Invalid,
        };
        let ending = match reply {
            Reply::Written(_) | Reply::Read(_) => Ending::Ok,
            Reply::Invalid | Reply::NotPrimary(_) => Ending::Refused,
            Reply::Unavailable(_) => Ending::Failed,
        };
        self.meter.record(ending, began.elapsed());
        encode(&reply)
    }

    async fn write(&self, command: Command) -> Reply {
        let entry = Entry { written_at: WallTime::now(), command };
        let index = match self.replica.append(entry.encode(), Copies::All).await {
            Ok(appended) => appended.index,
            Err(error) => {
                let unavailable = || Reply::Unavailable(error.to_string());
                return error.primary().map_or_else(unavailable, Reply::NotPrimary);
            }
        };
        // The entry is committed, so no other one ever takes its index.
        _ = self.progress.subscribe().wait_for(|progress| progress.applied >= index).await;
        let state = self.state.lock();
        let distance = usize::try_from(state.as_of.index.0 - index.0).unwrap_or(usize::MAX);
        match state.outcomes.iter().nth_back(distance) {
            Some(outcome) => Reply::Written(Written { index, outcome: *outcome }),
            None => Reply::Unavailable("the outcome of the write is forgotten".to_owned()),
        }
    }

    async fn read(&self, after: Index, query: Query) -> Reply {
        if !self.wait_for(|progress| progress.applied >= after).await {
            return Reply::Unavailable(format!("the replica has not reached entry {after}"));
        }
        if query == Query::PriceChanges {
            // Without a change, the answer only tells the cache that it is up to date.
            self.wait_for(|progress| progress.last_price_change > after).await;
        }
        let State { ledger, as_of, .. } = &*self.state.lock();
        let answer = match query {
            Query::Product(id) => Answer::Product(ledger.product(id)),
            Query::PriceChanges => Answer::Products(ledger.changed_after(after)),
            Query::Order(number) => Answer::Order(ledger.order(number).cloned()),
            Query::Overdue { age } => Answer::Orders(ledger.overdue(WallTime::now(), age)),
            Query::Recent => Answer::Orders(ledger.recent()),
            Query::Audit => Answer::Audit(ledger.audit()),
        };
        Reply::Read(Read { as_of: *as_of, answer })
    }

    /// Returns whether the condition came true in time.
    async fn wait_for(&self, condition: impl Fn(&Progress) -> bool) -> bool {
        let mut progress = self.progress.subscribe();
        timeout(WAIT_MAX, progress.wait_for(condition)).await.is_ok()
    }
}

impl Observed for Member {
    async fn report(&self) -> Report {
        let replica = self.replica.status();
        let is_primary = replica.log.role == primary::Role::Primary;
        let in_sync = replica.roles.map_or(0, |roles| roles.in_sync.len() as u64);
        let State { ledger, as_of, .. } = &*self.state.lock();
        let now = WallTime::now();
        let status = Status {
            is_ready: !as_of.is_stale(now),
            role: Some(if is_primary { Role::Primary } else { Role::Replica }),
            lag_ms: as_of.lag(now).map(millis),
            ..Status::default()
        };
        let figures = vec![
            Figure::gauge("applied_index", "The last entry in the ledger", as_of.index.0),
            Figure::gauge("replicas_in_sync", "Replicas that confirm each write", in_sync),
            Figure::counter("orders", "Orders that were placed", ledger.placed_orders()),
            Figure::gauge("open_orders", "Orders whose saga has not ended", ledger.open_orders()),
            Figure::counter("fenced_writes", "Writes with an old token", ledger.fenced_writes()),
        ];
        Report { status, figures, meter: Some(self.meter.clone()) }
    }
}

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// How long a read waits for a lagging replica, before its caller tries another one.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// More than the entries that one read of the log returns, so a writer finds its outcome.
const OUTCOMES_MAX: usize = 1 << 16;
