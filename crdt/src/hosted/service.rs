//! The application of the replicator: it answers writers, and keeps the peers current.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use quorate_clocks::{SystemSource, TimeSource as _};
use quorate_core::{Instant, NodeId, Timer as _, WriteId};
use quorate_host::quorate_transport::Tokio;
use quorate_host::{Application, Boot, Environment, RequestError, Running};

use super::Named;
use super::members::{self, Members};
use crate::{Config, Event, Record, Replicator, Timestamp};

pub(super) type Core = Replicator<Named>;
pub(super) type Node = Running<Core, Service>;

pub(super) struct Service {
    pub(super) config: quorate_host::Config,
    environment: Environment,
    /// The members with their addresses, including this node unless it was removed.
    pub(super) members: BTreeMap<NodeId, String>,
    /// Oldest first.
    writers: VecDeque<Writer>,
    is_disk_full: bool,
    diverged_peers: BTreeSet<NodeId>,
}

/// A caller that waits until `write` is durable.
struct Writer {
    write: WriteId,
    answer: Box<dyn FnOnce(Result<(), RequestError>) + Send>,
}

/// Runs `change`, and waits until it is durable. Its panic reaches the caller.
pub(super) async fn write<R: Send + 'static>(
    node: &Node,
    change: impl FnOnce(&mut Core, Instant, Timestamp) -> Result<R, RequestError> + Send + 'static,
) -> Result<R, RequestError> {
    let written = node.request(|core, service, now, caller| {
        if let Err(error) = service.check_writable() {
            return caller.answer(Err(error));
        }
        let time = wall_time();
        match catch_unwind(AssertUnwindSafe(|| change(core, now, time))) {
            // A write without a change waits too: its result may depend on an earlier one.
            Ok(Ok(result)) => {
                let answer = |durable: Result<(), _>| caller.answer(durable.map(|()| Ok(result)));
                let writer = Writer { write: core.last_write(), answer: Box::new(answer) };
                service.writers.push_back(writer);
                service.answer_durable(core);
            }
            Ok(Err(error)) => caller.answer(Err(error)),
            Err(panic) => caller.answer(Ok(Err(panic))),
        }
    });
    Ok(written.await?.unwrap_or_else(|panic| resume_unwind(panic)))
}

/// Keeps the warning about times in the future current. A clock may be set without any write.
pub(super) async fn keep_checking_times(node: Node) {
    loop {
        Tokio.sleep_until(Tokio.now() + TIME_CHECK_INTERVAL).await;
        _ = node.post(|core, service, _| service.check_times(core));
    }
}

fn wall_time() -> Timestamp {
    Timestamp::floor(SystemSource::default().wall())
}

impl Service {
    /// Restores the values and the members.
    pub(super) fn start(
        settings: Config,
        boot: Boot<Record<Named>>,
    ) -> Result<(Core, Self), RequestError> {
        let Boot { mut config, records, seed, now, environment, .. } = boot;
        if let Some(own) = config.peers.get_mut(&config.node)
            && let Some(host) = own.trim().strip_suffix(":0")
        {
            *own = format!("{host}:{}", environment.status().address.port());
        }
        let mut core = Core::new(settings, records, seed, now);
        core.write_named(now, Timestamp::MIN, members::NAME, |members| {
            members::list_configured(members, &config.peers);
        })?;
        let mut service = Self {
            config,
            environment,
            members: BTreeMap::new(),
            writers: VecDeque::new(),
            is_disk_full: false,
            diverged_peers: BTreeSet::new(),
        };
        service.update_members(&mut core, now);
        service.check_times(&mut core);
        Ok((core, service))
    }

    fn is_removed(&self) -> bool {
        !self.members.contains_key(&self.config.node) || self.environment.rejected_by().is_some()
    }

    fn check_writable(&self) -> Result<(), RequestError> {
        if self.is_disk_full {
            return Err(RequestError::DiskFull);
        }
        // No member would take the write.
        if self.is_removed() {
            return Err(RequestError::refused(REMOVED));
        }
        Ok(())
    }

    fn answer_durable(&mut self, core: &Core) {
        let count = self.writers.partition_point(|writer| core.is_durable(writer.write));
        for Writer { answer, .. } in self.writers.drain(..count) {
            answer(Ok(()));
        }
    }

    fn check_times(&self, core: &mut Core) {
        self.environment.set_warning("clock", core.check_times(wall_time()));
    }

    fn report_divergence(&self) {
        let warning = self.diverged_peers.first().map(|peer| {
            format!("the values of {peer} differ after the same changes: see `Event::Diverged`")
        });
        self.environment.set_warning("divergence", warning);
    }

    fn update_members(&mut self, core: &mut Core, now: Instant) {
        let read = |listed: &Members| {
            (members::addresses(listed, &self.config.peers), members::removed(listed))
        };
        let (members, removed) = match core.read_named(members::NAME, read) {
            Ok(found) => found,
            Err(error) => {
                let warning = format!("the members stay as they are, because {error}");
                return self.environment.set_warning("members", Some(warning));
            }
        };
        self.environment.set_peers(&members);
        core.value_mut().has_new_members = false;
        core.value_mut().is_alone = members.len() + removed.len() <= 1;
        self.environment.set_removed(removed);
        core.set_members(now, members.keys().copied());
        self.diverged_peers.retain(|peer| members.contains_key(peer));
        self.report_divergence();
        let is_removed = !members.contains_key(&self.config.node);
        self.environment.set_warning("members", is_removed.then(|| REMOVED.to_owned()));
        self.members = members;
    }
}

impl Application<Core> for Service {
    fn deliver(&mut self, _: u64) {
        unreachable!("the driver calls `deliver_to`");
    }

    fn deliver_to(&mut self, core: &mut Core, now: Instant, change: u64) {
        core.value_mut().handle_durable(change);
        if core.value().has_new_members {
            self.update_members(core, now);
        }
        self.answer_durable(core);
    }

    fn event(&mut self, event: Event) {
        match event {
            Event::Diverged { peer } => self.diverged_peers.insert(peer),
            Event::Converged { peer } => self.diverged_peers.remove(&peer),
            Event::IdentityLost => {
                let warning = "another process runs as this node: stop it, and restart this one";
                return self.environment.set_warning("identity", Some(warning.to_owned()));
            }
            _ => return,
        };
        self.report_divergence();
    }

    fn storage_full(&mut self, is_full: bool) {
        self.is_disk_full = is_full;
        if is_full {
            for Writer { answer, .. } in self.writers.drain(..) {
                let reason = "the disk is full, so the change is lost if the node stops meanwhile";
                answer(Err(RequestError::unknown(reason)));
            }
        }
    }
}

const REMOVED: &str = "this node was removed: call `add_member` at a member, or use a new id";

/// A check costs a lookup in an index that is usually empty.
const TIME_CHECK_INTERVAL: Duration = Duration::from_secs(1);
