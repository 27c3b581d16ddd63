//! Single flight: one call for all concurrent callers with the same key.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use thiserror::Error;

use crate::sync::Mutex;

/// Makes one call for all concurrent callers with the same key, and gives each of them a clone of
/// the answer.
///
/// This is not a cache: a caller that arrives after the answer makes a new call. A mutex is locked
/// for a few steps at the beginning and at the end of a call, never while it runs.
///
/// ```text
///   a  run(k) --> leads ----- call() ---> answer ----+---> a
///   b       run(k) --> waits ........................+---> b
///   c            run(k) --> waits ...................+---> c
///
///   if a is dropped: b leads, and makes its own call
///   if a panics:     b and c get LeaderPanicked
/// ```
///
/// Source: Go, `golang.org/x/sync/singleflight`. Unlike in Go, the other callers still get an
/// answer if the caller that made the call gives up.
///
/// # Examples
///
/// ```
/// use quorate_resilience::{Flight, LeaderPanicked};
///
/// async fn page(flight: &Flight<u64, String>, id: u64) -> Result<String, LeaderPanicked> {
///     flight.run(id, async || format!("page {id}, fetched once")).await
/// }
/// ```
#[doc(alias = "single flight")]
#[doc(alias = "request coalescing")]
#[derive(Debug)]
pub struct Flight<K, V> {
    groups: Mutex<BTreeMap<K, Group<V>>>,
}

/// The call that this caller waited for has panicked. It may have had effects.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("the shared call panicked")]
pub struct LeaderPanicked;

/// The place for the answer, which is empty until the call has ended.
type SharedAnswer<V> = Arc<OnceLock<Result<V, LeaderPanicked>>>;

/// The concurrent callers with the same key.
///
/// # Invariants
///
/// A group is in the map until it has an answer or no members.
#[derive(Debug)]
struct Group<V> {
    answer: SharedAnswer<V>,
    has_leader: bool,
    /// The members that wait for the answer, by id. The leader is not among them.
    waiting: BTreeMap<u64, Option<Waker>>,
    /// The id of the newest member.
    last: u64,
}

/// One caller in a group. If the leader is dropped, another member takes over.
struct Member<'a, K: Ord, V> {
    flight: &'a Flight<K, V>,
    key: K,
    answer: SharedAnswer<V>,
    id: u64,
    leads: bool,
    /// Whether code of the caller is running. If the member is dropped meanwhile, it panicked.
    is_calling: bool,
}

impl<K, V> Default for Flight<K, V> {
    fn default() -> Self {
        Self { groups: Mutex::new(BTreeMap::new()) }
    }
}

impl<K: Clone + Ord, V: Clone> Flight<K, V> {
    /// Returns the answer of `call`, or of the call that another caller is making for `key`.
    ///
    /// If the future that makes the call is dropped, one of the waiting callers makes its own call.
    /// A call must not run its own `key` again: it would wait for itself forever.
    ///
    /// # Errors
    ///
    /// [`LeaderPanicked`] if the call of another caller panicked. The caller that made the call
    /// panics itself.
    pub async fn run<F: Future<Output = V>>(
        &self,
        key: K,
        call: impl FnOnce() -> F,
    ) -> Result<V, LeaderPanicked> {
        let mut member = self.join(key);
        if let Some(answer) = poll_fn(|cx| member.poll_answer(cx)).await {
            return answer;
        }
        let mut future = pin!(member.calling(call));
        let answer = poll_fn(|cx| member.calling(|| future.as_mut().poll(cx))).await;
        member.finish(Ok(answer.clone()));
        Ok(answer)
    }

    fn join(&self, key: K) -> Member<'_, K, V> {
        let mut groups = self.groups.lock();
        let group = groups.entry(key.clone()).or_insert_with(|| Group {
            answer: Arc::default(),
            has_leader: false,
            waiting: BTreeMap::new(),
            last: 0,
        });
        group.last += 1;
        group.waiting.insert(group.last, None);
        let answer = Arc::clone(&group.answer);
        let id = group.last;
        Member { flight: self, key, answer, id, leads: false, is_calling: false }
    }
}

impl<K: Ord, V: Clone> Member<'_, K, V> {
    /// Waits for the answer. Returns `None` if this member has become the leader and must make the
    /// call.
    fn poll_answer(&mut self, cx: &Context<'_>) -> Poll<Option<Result<V, LeaderPanicked>>> {
        let mut groups = self.flight.groups.lock();
        if let Some(answer) = self.answer.get() {
            drop(groups);
            return Poll::Ready(Some(answer.clone()));
        }
        let group = groups.get_mut(&self.key).expect("it has a member, and no answer yet");
        // Dropping a waker may drop the task of another member, which needs the lock. So each `old`
        // waker is dropped after the lock is released.
        if group.has_leader {
            let old = group.waiting.insert(self.id, Some(cx.waker().clone()));
            drop(groups);
            drop(old);
            return Poll::Pending;
        }
        group.has_leader = true;
        let old = group.waiting.remove(&self.id);
        drop(groups);
        drop(old);
        self.leads = true;
        Poll::Ready(None)
    }
}

impl<K: Ord, V> Member<'_, K, V> {
    /// Runs code of the caller. If it panics, `is_calling` stays set.
    fn calling<T>(&mut self, code: impl FnOnce() -> T) -> T {
        self.is_calling = true;
        let value = code();
        self.is_calling = false;
        value
    }

    /// Publishes the answer, removes the group, and wakes all members.
    fn finish(&mut self, answer: Result<V, LeaderPanicked>) {
        self.leads = false;
        let mut groups = self.flight.groups.lock();
        let group = groups.remove(&self.key);
        // The leader sets the answer only once, so this cannot fail.
        _ = self.answer.set(answer);
        drop(groups);
        let waiting = group.into_iter().flat_map(|group| group.waiting);
        waiting.filter_map(|(_, waker)| waker).for_each(Waker::wake);
    }

    /// Leaves the group. If it has no leader then, the first waiting member is woken to lead.
    fn leave(&self) {
        let mut groups = self.flight.groups.lock();
        if self.answer.get().is_some() {
            return;
        }
        let Some(group) = groups.get_mut(&self.key) else { return };
        let own_waker = group.waiting.remove(&self.id);
        group.has_leader &= !self.leads;
        let mut waiting = group.waiting.values_mut();
        let next = if group.has_leader { None } else { waiting.find_map(Option::take) };
        let empty_group = if group.waiting.is_empty() && !group.has_leader {
            groups.remove(&self.key)
        } else {
            None
        };
        drop(groups);
        drop((own_waker, empty_group));
        if let Some(next) = next {
            next.wake();
        }
    }
}

impl<K: Ord, V> Drop for Member<'_, K, V> {
    fn drop(&mut self) {
        if self.leads && self.is_calling {
            self.finish(Err(LeaderPanicked));
        } else {
            self.leave();
        }
    }
}
