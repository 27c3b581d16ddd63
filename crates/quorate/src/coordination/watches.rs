//! Many watches with one reader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use futures::{FutureExt as _, select_biased};
use parking_lot::Mutex;
use quorate_clocks::Revision;
use tokio::sync::Notify;

use crate::ReadError;
use crate::coordination::link::{Link, Member};
use crate::coordination::process::Process;
use crate::coordination::waiters::{FollowUp, Registration, Waiters};
use crate::coordination::{Changes, Keys, Refused, Store};

/// A set of watches at a member, such as those of one connection to a server.
///
/// One read of the store serves all watches whose keys have changed. It takes about 1 MiB of
/// changes, or one whole revision, so a slow reader needs no more memory than that.
///
/// The set can also report its *progress*: a revision up to which every watch has returned all its
/// changes. A cache needs this to know how fresh it is while its keys do not change.
///
/// # Examples
///
/// ```
/// use quorate::coordination::{Keys, Notice, Revision, WatchId};
///
/// # use quorate::coordination::ConsistentCore;
/// # use quorate::{Config, NodeId};
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
/// let core = ConsistentCore::start(config).await?;
/// let mut watches = core.watches();
/// watches.insert(WatchId(7), Keys::prefix("pods/"), Revision(1));
/// core.put("pods/web", "running").await?;
/// let newest = core.put("nodes/a", "ready").await?;
///
/// watches.request_progress();
/// assert!(matches!(watches.next().await?, Notice::Changed { id: WatchId(7), .. }));
/// assert_eq!(watches.next().await?, Notice::Progress(newest));
/// # core.stop().await;
/// # Ok(())
/// # }
/// ```
#[must_use = "watches do nothing before `next` is called"]
pub struct Watches {
    process: Weak<Process>,
    /// Reads leave their results here, so that a dropped `next` loses nothing.
    state: Arc<Mutex<State>>,
    wakeups: Arc<Wakeups>,
    /// The open read. It outlives a dropped `next`, so that a busy caller does not cancel each one.
    reading: Option<Reading>,
}

type Reading = BoxFuture<'static, Result<(), ReadError>>;

/// Names a watch within its [`Watches`]. The caller chooses it.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct WatchId(pub u64);

/// A result of [`Watches::next`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a reader must handle each kind")]
pub enum Notice {
    /// A watch has at least one change.
    Changed {
        /// The watch.
        id: WatchId,
        /// Its next changes.
        changes: Changes,
    },
    /// A watch has left the set.
    Ended {
        /// The watch.
        id: WatchId,
        /// [`Refused::Compacted`] if it has fallen behind the history, or [`Refused::EmptyKey`].
        reason: Refused,
    },
    /// Every watch has returned its changes up to this revision, and no later one.
    Progress(Revision),
}

#[derive(Default)]
struct State {
    positions: BTreeMap<WatchId, Position>,
    /// The watches that may have changes. All others have a registration.
    due: BTreeSet<WatchId>,
    /// The next read begins at this id, so that a long backlog does not starve other watches.
    next_turn: WatchId,
    notices: VecDeque<Notice>,
    wants_progress: bool,
}

struct Position {
    keys: Keys,
    /// The first revision that has not been read.
    next: Revision,
    registration: Option<Registration>,
}

/// The watches whose keys have changed since the last read.
struct Wakeups {
    /// Weak, because the index holds this value until the state drops its registrations.
    state: Weak<Mutex<State>>,
    /// Each watch, with the first revision that may concern it.
    list: Mutex<Vec<(WatchId, Revision)>>,
    added: Notify,
}

impl Watches {
    pub(crate) fn new(process: Weak<Process>) -> Self {
        let state = Arc::default();
        let wakeups =
            Wakeups { state: Arc::downgrade(&state), list: Mutex::default(), added: Notify::new() };
        Self { process, state, wakeups: Arc::new(wakeups), reading: None }
    }

    /// Watches `keys` from the revision `first` on, which may be in the future. The watch replaces
    /// one with the same `id`.
    pub fn insert(&mut self, id: WatchId, keys: impl Into<Keys>, first: Revision) {
        self.remove(id);
        let position = Position { keys: keys.into(), next: first, registration: None };
        let mut state = self.state.lock();
        state.positions.insert(id, position);
        state.due.insert(id);
        state.withdraw_progress();
    }

    /// Ends the watch `id`, if it exists. No further notice names it.
    pub fn remove(&mut self, id: WatchId) {
        let mut state = self.state.lock();
        state.positions.remove(&id);
        state.due.remove(&id);
        state.notices.retain(|notice| match notice {
            Notice::Changed { id: other, .. } | Notice::Ended { id: other, .. } => *other != id,
            Notice::Progress(_) => true,
        });
    }

    /// Asks for a [`Notice::Progress`] with at least the present revision of this member. It comes
    /// once all watches have caught up, and answers all requests up to then.
    pub fn request_progress(&mut self) {
        let mut state = self.state.lock();
        state.withdraw_progress();
        state.wants_progress = true;
    }

    /// Waits for the next notice. The future may be dropped at any time without losing one.
    ///
    /// # Errors
    ///
    /// [`ReadError::Stopped`] if the member has stopped.
    pub async fn next(&mut self) -> Result<Notice, ReadError> {
        loop {
            let has_work = {
                let mut state = self.state.lock();
                if let Some(notice) = state.notices.pop_front() {
                    return Ok(notice);
                }
                state.wants_progress
                    || !state.due.is_empty()
                    || !self.wakeups.list.lock().is_empty()
            };
            let mut ended = self.process.upgrade().ok_or(ReadError::Stopped)?.ended.clone();
            if has_work && self.reading.is_none() {
                self.reading = Some(self.begin_read()?);
            }
            let step = async {
                let Some(reading) = &mut self.reading else {
                    self.wakeups.added.notified().await;
                    return Ok(());
                };
                let result = reading.await;
                self.reading = None;
                result
            };
            select_biased! {
                _ = ended => return Err(ReadError::Stopped),
                result = step.fuse() => result?,
            }
        }
    }

    fn begin_read(&self) -> Result<Reading, ReadError> {
        let link = self.process.upgrade().ok_or(ReadError::Stopped)?.link.clone();
        let Link::Member(Member { node, waiters, .. }) = link else {
            unreachable!("only a member makes a set of watches")
        };
        let state = Arc::clone(&self.state);
        let wakeups = Arc::clone(&self.wakeups);
        let read = move |store: &Store| {
            // Progress is only true if the index has seen the newest revision.
            waiters.wake(store);
            state.lock().read(store, &waiters, &wakeups);
            Some(())
        };
        Ok(async move { node.wait_for(read).await }.boxed())
    }
}

impl State {
    /// Makes the next notices, unless the reader has not taken the last ones.
    fn read(&mut self, store: &Store, waiters: &Waiters, wakeups: &Arc<Wakeups>) {
        if !self.notices.is_empty() {
            return;
        }
        for (id, first_change) in wakeups.list.lock().drain(..) {
            // Without a registration, the wakeup belongs to a former watch with this id.
            let Some(position) = self.positions.get_mut(&id) else { continue };
            let Some(_used) = position.registration.take() else { continue };
            // Earlier revisions changed only other keys, and may be compacted by now.
            position.next = position.next.max(first_change);
            self.due.insert(id);
        }
        let mut budget_bytes = READ_BYTES;
        while budget_bytes > 0
            && let Some(&id) = self.due.range(self.next_turn..).next().or_else(|| self.due.first())
        {
            self.next_turn = WatchId(id.0.wrapping_add(1));
            let position = self.positions.get_mut(&id).expect("a due watch has a position");
            // A position in the future reads nothing, and stays where it is.
            let first = position.next.min(Revision(store.revision().0 + 1));
            let changes = match store.changes_within(&position.keys, first, &mut budget_bytes) {
                Ok(changes) => changes,
                Err(reason) => {
                    self.positions.remove(&id);
                    self.due.remove(&id);
                    self.notices.push_back(Notice::Ended { id, reason });
                    continue;
                }
            };
            position.next = position.next.max(Revision(changes.revision.0 + 1));
            if changes.revision == store.revision() {
                let wakeups = Arc::clone(wakeups);
                let signal = Box::new(move |revision| wakeups.add(id, revision));
                position.registration = Some(waiters.register(position.keys.clone(), signal));
                self.due.remove(&id);
            }
            if !changes.changes.is_empty() {
                self.notices.push_back(Notice::Changed { id, changes });
            }
        }
        if self.wants_progress && self.due.is_empty() {
            self.wants_progress = false;
            self.notices.push_back(Notice::Progress(store.revision()));
        }
    }

    /// Takes back a progress notice that the reader has not seen, and asks for a newer one.
    fn withdraw_progress(&mut self) {
        if let Some(Notice::Progress(_)) = self.notices.back() {
            self.notices.pop_back();
            self.wants_progress = true;
        }
    }
}

impl Wakeups {
    /// The first wakeup reads at once, which saves the reader a round trip to the state.
    fn add(self: Arc<Self>, id: WatchId, revision: Revision) -> Option<FollowUp> {
        let mut list = self.list.lock();
        list.push((id, revision));
        if list.len() > 1 {
            return None;
        }
        drop(list);
        Some(Box::new(move |store, waiters| {
            if let Some(state) = self.state.upgrade() {
                state.lock().read(store, waiters, &self);
            }
            self.added.notify_one();
        }))
    }
}

impl fmt::Debug for Watches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watches").finish_non_exhaustive()
    }
}

quorate_core::id_from_str!(WatchId, "");

impl fmt::Display for WatchId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The size of the changes that one read takes. Writes wait for it, about a millisecond.
const READ_BYTES: usize = 1 << 20;
