//! The clients of the demo, and what they have seen.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::Duration;

use quorate_check::history::{History, Process, Value};
use quorate_check::models::{RegisterOp, RegisterReturn};
use quorate_core::Timer as _;
use quorate_systems::{Failure, say};
use quorate_transport::TokioTimer;
use tokio::time::sleep;

use super::session::{Servers, Session};
use crate::client::{SYNC, ask, children, create, delete, get, set};

pub(super) struct Load {
    pub(super) servers: Servers,
    pub(super) record: RefCell<Record>,
    timer: TokioTimer,
}

#[derive(Default)]
pub(super) struct Record {
    pub(super) history: History<RegisterOp, RegisterReturn>,
    /// The turns that began during another one, or without a greater number than the one before.
    pub(super) shared_turns: u64,
    pub(super) has_ended: bool,
    /// The number of turns of each worker.
    turns: [u64; WORKERS],
    holders: u64,
    last_number: String,
    last_value: i64,
}

impl Load {
    pub(super) fn new(addresses: [SocketAddr; 3]) -> Self {
        let servers = Servers { addresses, moves: Cell::new(0), sessions_lost: Cell::new(0) };
        Self { servers, record: RefCell::default(), timer: TokioTimer::new() }
    }

    /// Takes the lock and uses the register in turns, until the demo has ended.
    pub(super) async fn work(&self, worker: usize) -> Result<(), Failure> {
        let session = &mut Session::open(&self.servers, worker).await;
        for path in ["/lock", "/register"] {
            session.insist(create(path, "", 0).into()).await;
        }
        let mut process = None;
        while !self.record.borrow().has_ended {
            let name = lock(session, worker).await?;
            self.begin_turn(worker, &name);
            process = self.use_register(session, process, true).await?;
            self.record.borrow_mut().holders -= 1;
            session.insist(delete(&format!("/lock/{name}")).into()).await;
            process = self.use_register(session, process, worker.is_multiple_of(2)).await?;
        }
        Ok(())
    }

    /// Waits until each worker has had further turns, and prints the totals.
    pub(super) async fn show_progress(&self, step: &str) {
        let before = self.record.borrow().turns;
        let lags = |(now, before): (&u64, u64)| *now < before + TURNS_IN_STEP;
        while self.record.borrow().turns.iter().zip(before).any(lags) {
            sleep(Duration::from_millis(10)).await;
        }
        let turns: u64 = self.record.borrow().turns.iter().sum();
        say(format_args!("{step:<42} {turns:>4} turns, {:>2} moves", self.servers.moves.get()));
    }

    pub(super) async fn leader(&self) -> u64 {
        loop {
            for (id, address) in (1..).zip(self.servers.addresses) {
                if ask(address, "srvr").await.is_ok_and(|it| it.contains("Mode: leader")) {
                    return id;
                }
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    fn begin_turn(&self, worker: usize, name: &str) {
        let mut record = self.record.borrow_mut();
        let number = number_of(name);
        record.shared_turns += u64::from(record.holders > 0 || *number <= *record.last_number);
        record.holders += 1;
        record.last_number = number.to_owned();
        record.turns[worker] += 1;
    }

    /// Writes, or reads after a sync. Returns the process, unless the outcome is unknown.
    async fn use_register(
        &self,
        session: &mut Session<'_>,
        process: Option<Process>,
        writes: bool,
    ) -> Result<Option<Process>, Failure> {
        let value = {
            let mut record = self.record.borrow_mut();
            record.last_value += 1;
            record.last_value
        };
        let operation = if writes { RegisterOp::Write(value.into()) } else { RegisterOp::Read };
        let process = process.unwrap_or_else(|| self.record.borrow_mut().history.start());
        let call = self.record.borrow_mut().history.invoke(process, self.timer.now(), operation);
        let returned = if writes {
            let response = session.call(set("/register", &value.to_string()).into()).await;
            response.filter(|it| it.error == 0).map(|_| RegisterReturn::Done)
        } else {
            session.insist(SYNC).await;
            let text = session.insist(get("/register", false)).await.text()?;
            Some(RegisterReturn::Found(text.parse::<i64>().map_or(Value::Null, Value::from)))
        };
        let history = &mut self.record.borrow_mut().history;
        match returned {
            Some(returned) => return Ok(Some(history.ok(call, self.timer.now(), returned))),
            None => history.info(call, self.timer.now()),
        }
        Ok(None)
    }
}

/// Takes the lock by the recipe of ZooKeeper, and returns the name of its node.
async fn lock(session: &mut Session<'_>, worker: usize) -> Result<String, Failure> {
    // After a create with an unknown outcome, the worker finds its node by this prefix.
    let prefix = format!("{worker}-");
    loop {
        let mut names = session.insist(children("/lock", false)).await.names()?;
        names.sort_by(|a, b| number_of(a).cmp(number_of(b)));
        match names.iter().position(|name| name.starts_with(&prefix)) {
            Some(0) => return Ok(names.swap_remove(0)),
            Some(place) => {
                let ahead = format!("/lock/{}", names[place - 1]);
                if session.call(get(&ahead, true)).await.is_some_and(|it| it.error == 0) {
                    session.wait_for_event().await;
                }
            }
            None => {
                let path = format!("/lock/{prefix}");
                session.call(create(&path, "", EPHEMERAL_SEQUENTIAL).into()).await;
            }
        }
    }
}

/// Returns the ten digits of a sequential name.
fn number_of(name: &str) -> &str {
    name.rsplit('-').next().unwrap_or_default()
}

pub(super) const WORKERS: usize = 6;
const TURNS_IN_STEP: u64 = 10;
const EPHEMERAL_SEQUENTIAL: i32 = 3;
