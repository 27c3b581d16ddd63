//! A durable state machine with the coordinator and the offset of the input.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::{Instant, NodeId};
use quorate_transactions::Decision;
use quorate_transactions::streams::{CallError, Coordinator, Serial};

use super::message::{Message, Record, Reply, Request};
use super::{INPUTS, Io, LOGS, NAME};

#[derive(Default)]
pub(super) struct Catalog {
    state: State,
    /// All stored states, for stale reads.
    history: Vec<State>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    coordinator: Coordinator,
    offset: u64,
    attached: BTreeMap<Serial, u64>,
}

impl Catalog {
    pub(super) fn restore(&mut self, state: State) {
        self.history.push(state.clone());
        self.state = state;
    }

    pub(super) fn receive(&mut self, io: &mut Io, now: Instant, from: NodeId, message: Message) {
        match message {
            Message::Request { id, request } => {
                let reply = self.serve(io, now, request);
                self.store(io);
                io.outputs.send_when_durable(from, Message::Reply { id, reply });
            }
            Message::Admit(write) => {
                // A refused write gets no reply, so its worker aborts.
                if let Ok(ticket) = self.state.coordinator.admit(NAME, write.producer, from.0) {
                    io.outputs.send_when_durable(from, Message::Admitted { write, ticket });
                }
            }
            Message::Poll { open } => self.read_stale(io, from, &open),
            Message::Confirm(serials) => {
                self.state.coordinator.confirm(millis(now), from.0, &serials);
                self.store(io);
            }
            other => unreachable!("the coordinator has received {other}"),
        }
    }

    pub(super) fn tick(&mut self, io: &mut Io, now: Instant) {
        if self.state.coordinator.has_overdue(millis(now)) {
            self.state.coordinator.expire(millis(now));
            self.store(io);
            io.outputs.event("timeout");
        }
    }

    pub(super) fn check_finished(&self) -> Result<(), String> {
        let State { coordinator, offset, .. } = &self.state;
        let has_open = coordinator.has_overdue(u64::MAX);
        if *offset != INPUTS || has_open || coordinator.unconfirmed().count() > 0 {
            return Err(format!("the coordinator has not finished: {:?}", self.state));
        }
        Ok(())
    }

    fn serve(&mut self, io: &mut Io, now: Instant, request: Request) -> Result<Reply, CallError> {
        let State { coordinator, offset, attached } = &mut self.state;
        match request {
            Request::Init { former } => {
                let unused_id = self.history.len() as u64;
                let producer = coordinator.init(NAME, former, TIMEOUT, unused_id)?;
                Ok(Reply::Initialized { producer, offset: *offset })
            }
            Request::Enlist(call) => {
                coordinator.enlist(millis(now), &call, &LOGS).map(Reply::Enlisted)
            }
            Request::Attach { call, offset: next } => {
                attached.insert(coordinator.attach(&call)?, next);
                Ok(Reply::Done)
            }
            Request::End { call, decision, serial } => {
                let open = coordinator.admit(NAME, call.producer, LOGS[0]);
                if open.is_ok_and(|ticket| ticket.serial != serial) {
                    io.outputs.event("end during the next transaction");
                }

                if let Some(ended) = coordinator.end(&call, decision)?
                    && decision == Decision::Commit
                    && let Some(next) = attached.remove(&ended)
                {
                    *offset = next;
                }
                Ok(Reply::Done)
            }
        }
    }

    fn store(&mut self, io: &mut Io) {
        let State { coordinator, attached, .. } = &mut self.state;
        attached.retain(|serial, _| coordinator.is_open(*serial));

        if self.history.last() != Some(&self.state) {
            self.history.push(self.state.clone());
            io.outputs.persist(Record::State(self.state.clone()));
        }
    }

    /// Answers from a random recent state, so successive reads may also go back in time.
    fn read_stale(&self, io: &mut Io, log: NodeId, open: &[Serial]) {
        let lag = usize::try_from(io.random.below(4)).unwrap();
        let stale = &self.history.iter().nth_back(lag).unwrap_or(&self.state).coordinator;

        let mut decided = Vec::new();
        for &serial in open {
            let decision = stale.decision(log.0, serial);
            if decision != self.state.coordinator.decision(log.0, serial) {
                io.outputs.event("stale decision");
            }
            decided.extend(decision.map(|decision| (serial, decision)));
        }

        let own = stale.unconfirmed().filter(|(id, _)| *id == log.0);
        let unconfirmed = own.flat_map(|(_, serials)| serials).copied().collect();
        io.outputs.send_when_durable(log, Message::Decisions { decided, unconfirmed });
    }
}

/// The origin may change at a restart, like a wall clock that jumps.
const fn millis(now: Instant) -> u64 {
    now.as_nanos() / 1_000_000
}

const TIMEOUT: Duration = Duration::from_millis(800);
