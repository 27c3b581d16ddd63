//! Follows the changes of keys, in the local copy of the store or at the members.

use std::fmt;
use std::sync::Weak;

use bytes::Bytes;
use futures::future::{OptionFuture, pending};
use futures::stream::{self, BoxStream, Fuse, StreamExt as _};
use futures::{FutureExt as _, select_biased};
use quorate_clocks::Revision;
use serde::{Deserialize, Serialize};

use crate::coordination::client::pages;
use crate::coordination::cut_off::{Alarm, check_contact};
use crate::coordination::link::{Link, Member};
use crate::coordination::process::Process;
use crate::coordination::queries::{Holder, bytes_of};
use crate::coordination::waiters::{Waiter, Waiters};
use crate::coordination::{Failed, KeyValue, Keys, Refused, Store};
use crate::{Client, ReadError};

/// Returns each change of some keys once, in order.
///
/// At a member that is cut off from the others, a watch waits as if nothing changed. Use
/// [`require_leader`](Self::require_leader) to learn of that.
///
/// A watch is a position in the history, and has no queue. At a member, it sends no message. That
/// of a [`Client`](super::Client) reports an outage only at its start, or with `require_leader`.
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), State Watch.
///
/// # Examples
///
/// ```
/// use quorate::coordination::Keys;
///
/// # use quorate::coordination::ConsistentCore;
/// # use quorate::{Config, NodeId};
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
/// let core = ConsistentCore::start(config).await?;
/// core.put("settings/color", "red").await?;
///
/// // The first answer has the present entries, and each further one has changes.
/// let mut watch = core.watch(Keys::prefix("settings/"));
/// assert!(watch.next().await?.to_string().ends_with("put settings/color=red"));
/// core.delete("settings/color").await?;
/// assert!(watch.next().await?.to_string().ends_with("delete settings/color"));
/// # core.stop().await;
/// # Ok(())
/// # }
/// ```
#[must_use = "a watch does nothing before `next` is called"]
pub struct Watch {
    answers: BoxStream<'static, Step>,
    process: Weak<Process>,
    requires_leader: bool,
    /// The check of the member before the first answer, which would otherwise precede any alarm. It
    /// yields errors until the member is in contact, and then ends.
    first_contact: Fuse<BoxStream<'static, ReadError>>,
    /// Fires when a check, made once a second, finds this member cut off. The alarm outlives a
    /// dropped `next`: otherwise a caller whose timeout is below a second could miss every check.
    alarm: Option<Alarm>,
}

/// The changes of up to 1,000 whole revisions, or the entries with which a watch begins.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Changes {
    /// The reader has all changes up to this revision. Pass the next one to
    /// [`watch_from`](super::ConsistentCore::watch_from) to continue, at any member.
    pub revision: Revision,
    /// The changes, oldest first.
    pub changes: Vec<Change>,
}

/// The write or the deletion of a key.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Change {
    /// The revision of the change.
    pub revision: Revision,
    /// The key.
    pub key: Bytes,
    /// The new entry, or `None` if the key was deleted.
    pub now: Option<KeyValue>,
    /// The old entry, or `None` if the key is new to the reader.
    pub before: Option<KeyValue>,
}

/// The progress of a watch in the history.
struct Position {
    process: Weak<Process>,
    keys: Keys,
    /// The first revision that the reader lacks, or `None` if it lacks the present entries.
    next: Option<Revision>,
    /// Whether a client has reached a member. Until then, an outage may be a wrong address.
    has_connected: bool,
}

/// The result of one wait.
enum Step {
    Answer(Result<Changes, Failed>),
    /// A client that had reached the members has found none with a leader.
    Outage(Failed),
}

impl Watch {
    pub(crate) fn new(process: Weak<Process>, keys: Keys, next: Option<Revision>) -> Self {
        let position = Position { process: process.clone(), keys, next, has_connected: false };
        // The stream keeps its progress when the future of `next` is dropped.
        let step = |mut position: Position| async { Some((position.step().await, position)) };
        let answers = stream::unfold(position, step).boxed();
        let check = |process| async { Some((wait_for_check(&process).await?, process)) };
        let first_contact = stream::unfold(process.clone(), check).boxed().fuse();
        Self { answers, process, requires_leader: false, first_contact, alarm: None }
    }

    /// Returns a watch whose [`next`](Self::next) fails instead of waiting while this member is cut
    /// off: its copy may lack the writes of the last 5 s or more.
    ///
    /// The error is [`Failed::Read`]. It comes within 6 s of losing contact, and then once a
    /// second. The watch keeps its position, so the caller can report the outage and call `next`
    /// again. The check sends no message.
    ///
    /// For a client, the error is [`Failed::Client`], and comes after each timeout of its requests.
    #[doc(alias = "WithRequireLeader")]
    pub const fn require_leader(mut self) -> Self {
        self.requires_leader = true;
        self
    }

    /// Waits for the next changes. The future may be dropped at any time without losing one.
    ///
    /// # Errors
    ///
    /// [`Refused::Compacted`] if the reader has fallen behind the history: forget its entries, and
    /// make a new watch, which begins with the present ones. [`ReadError::Stopped`] if the member
    /// has stopped. After [`require_leader`](Self::require_leader), [`ReadError::TooOld`] or
    /// [`ReadError::NoLeader`] while it is cut off.
    #[expect(clippy::missing_panics_doc, reason = "the stream never ends")]
    pub async fn next(&mut self) -> Result<Changes, Failed> {
        if self.requires_leader
            && let Some(error) = self.first_contact.next().await
        {
            return Err(error.into());
        }

        if self.requires_leader && self.alarm.is_none() {
            self.alarm = self.process.upgrade().and_then(|process| match &process.link {
                Link::Member(member) => Some(member.cut_off.next_failure()),
                Link::Remote(_) => None,
            });
        }
        let alarm = OptionFuture::from(self.alarm.clone());
        let cut_off = async {
            match alarm.await {
                Some(Ok(Err(error))) => error,
                // No alarm was asked for, or the member is gone. `answers` reports the latter.
                _ => pending().await,
            }
        };
        let answered = async {
            loop {
                match self.answers.next().await.expect("each step has a next one") {
                    Step::Answer(answer) => return answer,
                    Step::Outage(error) if self.requires_leader => return Err(error),
                    Step::Outage(_) => {}
                }
            }
        };
        let answer = select_biased! {
            answer = answered.fuse() => answer,
            error = cut_off.fuse() => Err(error.into()),
        };
        self.alarm = None;
        answer
    }
}

impl Change {
    /// Returns about the size of the encoded change.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.now.iter().chain(&self.before).map(bytes_of).sum::<usize>()
    }
}

impl Position {
    async fn step(&mut self) -> Step {
        let stopped = || Step::Answer(Err(ReadError::Stopped.into()));
        let Some(process) = self.process.upgrade() else { return stopped() };
        let Link::Remote(client) = process.link.clone() else {
            drop(process);
            return Step::Answer(self.advance().await);
        };
        let mut ended = process.ended.clone();
        // A watch does not keep the client alive.
        drop(process);
        let result = select_biased! {
            _ = ended => return stopped(),
            result = self.advance_remotely(&client).fuse() => result,
        };
        match result {
            Err(error) if error.is_transient() && self.has_connected => Step::Outage(error),
            result => Step::Answer(result),
        }
    }

    /// Like `advance`, for a client.
    async fn advance_remotely(&mut self, client: &Client<Store>) -> Result<Changes, Failed> {
        let Some(mut first) = self.next else {
            let list = pages::list(client, &self.keys).await?;
            self.has_connected = true;
            self.next = Some(Revision(list.revision.0.saturating_add(1)));
            return Ok(as_changes(list.items, list.revision));
        };
        if !self.has_connected {
            // The wait below ends only with a change, which may come after an outage.
            client.read(Holder { name: Bytes::new() }).await?;
            self.has_connected = true;
        }
        loop {
            let changes = pages::changes(client, &self.keys, first).await?;
            first = first.max(Revision(changes.revision.0.saturating_add(1)));
            self.next = Some(first);
            if !changes.changes.is_empty() {
                return Ok(changes);
            }
        }
    }

    /// Waits for the next changes in the local copy, and moves past them.
    async fn advance(&mut self) -> Result<Changes, Failed> {
        loop {
            let process = self.process.upgrade().ok_or(ReadError::Stopped)?;
            let Link::Member(Member { node, waiters, .. }) = process.link.clone() else {
                unreachable!("the link of a process never changes")
            };
            let mut ended = process.ended.clone();
            // A watch does not keep the member alive.
            drop(process);

            let keys = self.keys.clone();
            let next = self.next;
            let read = move |store: &Store| Some(read_changes(store, &waiters, &keys, next));
            let result = select_biased! {
                _ = ended => Err(ReadError::Stopped),
                result = node.wait_for(read).fuse() => result,
            };
            // A waiting watch does not keep the node running.
            drop(node);
            let (changes, waiter) = result??;

            // A position in the future stays where it is. `None` is less than every revision.
            self.next = next.max(Some(Revision(changes.revision.0 + 1)));
            // The first answer is returned even if it has no entries.
            if next.is_none() || !changes.changes.is_empty() {
                return Ok(changes);
            }
            if let Some(waiter) = waiter {
                let first_change = waiter.changed().await?;
                // The revisions before `first_change` changed only other keys. Skip them, because
                // they may have been compacted during the wait.
                self.next = self.next.max(Some(first_change));
            }
        }
    }
}

/// Returns the error of a member that is cut off. It comes with the next periodic check, so that a
/// caller who repeats at once does not spin.
async fn wait_for_check(process: &Weak<Process>) -> Option<ReadError> {
    let mut ended = process.upgrade()?.ended.clone();
    let Link::Member(Member { node, cut_off, .. }) = process.upgrade()?.link.clone() else {
        return None;
    };
    let failure = async move {
        if check_contact(&node).await.is_ok() {
            return None;
        }
        // A waiting watch does not keep the node running.
        drop(node);
        cut_off.next_check().await.ok()?.err()
    };
    select_biased! {
        _ = ended => None,
        failure = failure.fuse() => failure,
    }
}

/// Returns the next changes. If there are none up to the newest revision, also a waiter for them.
fn read_changes(
    store: &Store,
    waiters: &Waiters,
    keys: &Keys,
    next: Option<Revision>,
) -> Result<(Changes, Option<Waiter>), Refused> {
    let newest = store.revision();
    let Some(first) = next else {
        return Ok((as_changes(store.list(keys, newest)?, newest), None));
    };
    // `first` may be ahead of this copy, if the caller got it from another member. Then read an
    // empty range, and wait. `advance` keeps the caller's position, so nothing is returned twice.
    let first = store.past_first_jump(first).min(Revision(newest.0 + 1));
    let revision = newest.min(Revision(first.0.saturating_add(REVISIONS_MAX - 1)));
    let changes = store.changes_until(keys, first, revision)?;
    let is_up_to_date = changes.is_empty() && revision == newest;
    let waiter = if is_up_to_date { Some(waiters.add(keys.clone())) } else { None };
    Ok((Changes { revision, changes }, waiter))
}

/// Returns the first answer of a watch: each of `entries` as a change, oldest first.
fn as_changes(entries: Vec<KeyValue>, revision: Revision) -> Changes {
    let as_change = |entry: KeyValue| Change {
        revision: entry.mod_revision,
        key: entry.key.clone(),
        now: Some(entry),
        before: None,
    };
    let mut changes: Vec<_> = entries.into_iter().map(as_change).collect();
    changes.sort_by_key(|change| change.revision);
    Changes { revision, changes }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}

/// One line for each change, or `nothing up to revision 7`.
impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, others @ ..] = &self.changes[..] else {
            return write!(f, "nothing up to revision {}", self.revision);
        };
        first.fmt(f)?;
        for change in others {
            write!(f, "\n{change}")?;
        }
        Ok(())
    }
}

/// `6 put z=new`, or `5 delete b`.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let revision = self.revision;
        let key = String::from_utf8_lossy(&self.key);
        match &self.now {
            Some(now) => write!(f, "{revision} put {key}={}", String::from_utf8_lossy(&now.value)),
            None => write!(f, "{revision} delete {key}"),
        }
    }
}

/// The number of revisions in one answer.
pub(crate) const REVISIONS_MAX: u64 = 1000;
