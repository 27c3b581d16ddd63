//! The coordinator of all groups, which runs at the leader of Raft. Each active group has a task.

mod group;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::quorate_consensus::Term;
use quorate_transport::{Instant, Timer as _, Tokio};
use tokio::sync::{Semaphore, mpsc, oneshot};

pub(crate) use self::group::{Group, Join, Joined, Reply};
use crate::broker::Broker;
use crate::catalog::{GROUPS_MAX, GroupChange};
use crate::clock::wall_millis;
use crate::errors::{Error, Result};

pub(crate) struct Coordinator {
    groups: Mutex<BTreeMap<String, Inbox>>,
    /// Limits the subscriptions that wait for a rebalance, and so are not in the catalog yet.
    pub(crate) joining_bytes: Arc<Semaphore>,
}

struct Inbox {
    /// The group may have changed at another coordinator after this term.
    term: Term,
    commands: mpsc::Sender<Command>,
}

type Command = Box<dyn FnOnce(&mut Group, Instant) + Send>;

impl Coordinator {
    pub(crate) fn new() -> Self {
        Self {
            groups: Mutex::default(),
            joining_bytes: Arc::new(Semaphore::new(JOINING_BYTES_MAX)),
        }
    }

    /// Ends all tasks. Waiting members then look for the coordinator again.
    pub(crate) fn resign(&self) {
        self.groups.lock().clear();
    }
}

/// Runs `command` in the task of a group, and waits until the group uses the reply.
pub(crate) async fn call<T: Send + 'static>(
    broker: &Arc<Broker>,
    name: &str,
    command: impl FnOnce(&mut Group, Instant, Reply<T>) + Send + 'static,
) -> Result<T> {
    check_group_name(name)?;
    let (reply, answer) = oneshot::channel();
    let command: Command = Box::new(move |group, now| command(group, now, reply));
    activate(broker, name)?.send(command).await.map_err(|_| Error::NotCoordinator)?;
    answer.await.unwrap_or(Err(Error::NotCoordinator))
}

/// Starts the task of a group unless it runs, and returns its queue.
pub(crate) fn activate(broker: &Arc<Broker>, name: &str) -> Result<mpsc::Sender<Command>> {
    let term = broker.controller_term().ok_or(Error::NotCoordinator)?;
    let mut groups = broker.coordinator.groups.lock();
    match groups.get(name) {
        Some(inbox) if inbox.term == term && !inbox.commands.is_closed() => {
            return Ok(inbox.commands.clone());
        }
        None if groups.len() >= GROUPS_MAX => return Err(Error::CoordinatorNotAvailable),
        _ => {}
    }
    let (commands, queue) = mpsc::channel(QUEUED_MAX);
    groups.insert(name.to_owned(), Inbox { term, commands: commands.clone() });
    let broker = Arc::clone(broker);
    let name = name.to_owned();
    tokio::spawn(async move {
        run(&broker, &name, queue).await;
        let mut groups = broker.coordinator.groups.lock();
        if groups.get(&name).is_some_and(|inbox| inbox.commands.is_closed()) {
            groups.remove(&name);
        }
    });
    Ok(commands)
}

pub(crate) const fn check_group_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX { Err(Error::InvalidGroupId) } else { Ok(()) }
}

/// Runs a group until it is idle, or may differ from the catalog. The next call loads it again.
async fn run(broker: &Broker, name: &str, mut queue: mpsc::Receiver<Command>) {
    let Ok(stored) = broker.stored_group(name).await else { return };
    let roster = stored.map(|stored| (*stored.roster).clone()).unwrap_or_default();
    let mut replaces = roster.generation;
    let mut group = Group::new(roster, Tokio.now());
    loop {
        let deadline = group.poll_timeout();
        if deadline.is_none() && close_if_unused(broker, &mut queue) {
            return;
        }
        tokio::select! {
            // Heartbeats that have queued up during a write count before any deadline.
            biased;
            command = queue.recv() => match command {
                Some(command) => command(&mut group, Tokio.now()),
                None => return,
            },
            () = Tokio.sleep_until(deadline.unwrap_or_else(|| Tokio.now() + IDLE_CHECK)) => {
                group.handle_timeout(Tokio.now());
            }
        }
        if let Some(roster) = group.take_unsaved() {
            let generation = roster.generation;
            let at = wall_millis();
            let save = GroupChange::Save { group: name.to_owned(), replaces, roster, at };
            if let Err(error) = broker.change_group(save).await {
                return group.send_replies(Err(error));
            }
            replaces = generation;
        }
        group.send_replies(Ok(()));
    }
}

fn close_if_unused(broker: &Broker, queue: &mut mpsc::Receiver<Command>) -> bool {
    // Under this lock, no caller can get a further sender.
    let _groups = broker.coordinator.groups.lock();
    let is_unused = queue.sender_strong_count() <= 1 && queue.is_empty();
    if is_unused {
        queue.close();
    }
    is_unused
}

/// The longest name of a group, an instance or a protocol.
pub(crate) const NAME_BYTES_MAX: usize = 255;

const QUEUED_MAX: usize = 16;
const JOINING_BYTES_MAX: usize = 64 << 20;
const IDLE_CHECK: Duration = Duration::from_secs(1);
