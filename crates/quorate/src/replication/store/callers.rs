//! The application side of a hosted store, which runs on the driver's thread. It queues calls while
//! the core is busy, routes replies to their callers, and publishes warnings.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_core::{Bytes, Instant, Reply, RequestId};
use quorate_replication::Copies;
use quorate_replication::leaderless::{
    Ballot, Condition, Context, Failed, Found, Refused, Scan, Store,
};
use quorate_transport::Application;

use super::peers::Peers;
use crate::running::{Caller, Environment};

/// The calls in progress. The queue needs no limit, because the host limits the number of callers.
pub(super) struct Callers {
    open: BTreeMap<RequestId, Caller<Outcome>>,
    queue: VecDeque<Call>,
    request_timeout: Duration,
    environment: Environment,
    pub(super) peers: Peers,
}

pub(super) struct Call {
    /// Empty for a scan.
    pub(super) key: Bytes,
    pub(super) operation: Operation,
    pub(super) copies: Copies,
    pub(super) called_at: Instant,
    pub(super) caller: Caller<Outcome>,
}

#[derive(Clone)]
pub(super) enum Operation {
    Get,
    Put(Bytes),
    Delete,
    Replace { value: Option<Bytes>, seen: Context },
    Scan(Scan),
    Prepare,
    Accept { ballot: Ballot, value: Bytes },
}

type Outcome = Result<Found, Failed>;

impl Operation {
    pub(super) const fn bytes(&self) -> usize {
        match self {
            Self::Put(value)
            | Self::Replace { value: Some(value), .. }
            | Self::Accept { value, .. } => value.len(),
            _ => 0,
        }
    }
}

impl Callers {
    pub(super) const fn new(
        request_timeout: Duration,
        environment: Environment,
        peers: Peers,
    ) -> Self {
        Self { open: BTreeMap::new(), queue: VecDeque::new(), request_timeout, environment, peers }
    }

    pub(super) fn call(&mut self, core: &mut Store, call: Call) {
        self.check_directory(core);

        let is_write = !matches!(call.operation, Operation::Get | Operation::Scan(_));
        if is_write && let Err(refused) = self.check_writable() {
            return call.caller.answer(Ok(Err(refused.into())));
        }

        let now = call.called_at;
        self.queue.push_back(call);
        self.begin_queued(core, now);
    }

    /// Tells the core about a rollback that the host has detected. The core's own check misses
    /// rollbacks of only a few seconds.
    pub(super) fn check_directory(&self, core: &mut Store) {
        if let Some(witness) = self.environment.rollback_witness() {
            core.become_outdated(witness);
        }
    }

    pub(super) fn report_rollback(&self, core: &Store) {
        if core.stats().rollbacks > 0 {
            let warning = "the data directory was rolled back to an old copy, so this replica is \
                           rebuilt from its peers: earlier reads may have missed writes";
            self.environment.set_warning("rollback", Some(warning.to_owned()));
        }

        let keys = core.status().set_aside;
        let warning = (keys > 0).then(|| {
            format!(
                "after a rollback, {keys} keys have values that no peer has: review `set_aside`, \
                 then call `discard_set_aside`"
            )
        });
        self.environment.set_warning("set aside", warning);
    }

    fn check_writable(&self) -> Result<(), Refused> {
        let environment = &self.environment;
        if environment.rollback().is_some() {
            // The core knows whether it is outdated, or is being rebuilt.
            return Ok(());
        }
        if environment.missing_resource().is_some() {
            return Err(Refused::NoLogFile);
        }
        // A write to a deleted log would never become durable, and would block the reads that could
        // rescue its key.
        if environment.impairment().is_some() {
            return Err(Refused::DiskFull);
        }
        environment.check_original().map_err(|_| Refused::MayBeClone)
    }

    fn begin_queued(&mut self, core: &mut Store, now: Instant) {
        while let Some(call) = self.queue.pop_front() {
            let key = call.key.clone();
            let begun = match call.operation.clone() {
                Operation::Get => core.get(now, key, call.copies),
                Operation::Put(value) => core.put(now, key, value, call.copies),
                Operation::Delete => core.delete(now, key, call.copies),
                Operation::Replace { value, seen } => {
                    core.replace(now, key, value, seen, call.copies)
                }
                Operation::Scan(scan) => core.scan(now, scan, call.copies),
                Operation::Prepare => core.prepare(now, key),
                Operation::Accept { ballot, value } => core.accept(now, key, ballot, value),
            };
            match begun {
                Ok(request) => {
                    self.open.insert(request, call.caller);
                }
                // Backpressure. Try again when the next reply has made room.
                Err(Refused::Full) if !self.open.is_empty() => return self.queue.push_front(call),
                Err(refused) => call.caller.answer(Ok(Err(refused.into()))),
            }
        }
    }

    /// Refuses the calls that have been queued for a whole timeout. During an outage, each call
    /// would otherwise wait for all calls before it to time out.
    fn shed_queued(&mut self, now: Instant) {
        let late = self.queue.partition_point(|call| call.called_at + self.request_timeout <= now);
        for call in self.queue.drain(..late) {
            call.caller.answer(Ok(Err(Refused::Full.into())));
        }
    }
}

impl Application<Store> for Callers {
    fn deliver(&mut self, reply: Reply<Outcome>) {
        if let Some(caller) = self.open.remove(&reply.request) {
            caller.answer(Ok(reply.outcome));
        }
    }

    fn deliver_to(&mut self, core: &mut Store, now: Instant, reply: Reply<Outcome>) {
        if let Err(Failed::TooFew { .. } | Failed::Refused(Refused::Refilling)) = reply.outcome {
            self.shed_queued(now);
        }
        self.deliver(reply);
        self.begin_queued(core, now);
    }

    fn event_to(&mut self, core: &mut Store, _: Instant, _: Condition) {
        self.peers.follow(core);
    }
}
