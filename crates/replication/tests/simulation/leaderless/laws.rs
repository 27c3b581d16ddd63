//! The promises of a store, judged by the values alone: the ledger reads no version.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_core::{Bytes, Certainty as _, Instant, NodeId, SplitMix64};
use quorate_replication::Copies;
use quorate_replication::leaderless::{
    Condition, Failed, Found, Layout, Message, Page, Scan, Store,
};
use quorate_sim::{Law, Node, Nodes, World};

use super::authority::Authority;
use super::chain::{Chain, REGISTER};
use super::restores::Restores;
use super::scaled::Printed;
use super::system::{KEYS, Operation, Stores, Verb, name};

/// The nodes of one run share the ledger, so that clients can pass contexts between them.
#[derive(Default)]
pub(super) struct SharedLedger(Arc<Mutex<Ledger>>);

#[derive(Clone, Default)]
pub(super) struct Ledger {
    keys: [Key; KEYS],
    /// Counts the beginnings of requests.
    step: u64,
    runs: BTreeMap<NodeId, Run>,
    /// Copies of some messages, by their receivers.
    messages: BTreeMap<NodeId, Vec<Kept>>,
    sent: u64,
    /// The time that has passed for n3, over all its runs.
    elapsed: Duration,
    seen: BTreeSet<&'static str>,
    restores: Restores,
    pub(super) authority: Authority,
    chain: Chain,
}

#[derive(Clone, Default)]
struct Key {
    /// The values that a quorum has confirmed, and that are not known to be replaced.
    confirmed: BTreeSet<u64>,
    /// The values that no write may have replaced.
    untouched: BTreeSet<u64>,
    /// The step after which no quorum read may find each of these values.
    gone: BTreeMap<u64, u64>,
    /// The open `put`s and `delete`s with their nodes. They may replace any value.
    overwrites: BTreeMap<u64, NodeId>,
    replies: Vec<Found>,
    /// The context after each write, which has its new version.
    versions: BTreeMap<Bytes, u64>,
}

/// The own copy of one node since its start.
#[derive(Clone, Default)]
struct Run {
    values: BTreeSet<u64>,
    dropped: BTreeSet<u64>,
    /// The size of the store at the last comparison of `values`.
    bytes: u64,
    layout: u64,
    /// The messages that a founder has ignored while it knew only the other founders.
    unknown_senders: u64,
    now: Instant,
    has_met_all: bool,
    /// Whether a request has begun before that.
    is_early: bool,
}

#[derive(Clone)]
struct Kept {
    from: NodeId,
    message: Message,
    elapsed: Duration,
}

/// A request, and the knowledge of the ledger at its beginning.
pub(super) struct Begun {
    pub(super) operation: Operation,
    step: u64,
    confirmed: BTreeSet<u64>,
    replaced: BTreeSet<u64>,
    /// A scan is judged as a read of each key that its page covers.
    reads: Vec<Self>,
    chosen: Bytes,
}

impl Ledger {
    /// Excuses the messages that `store` has ignored so far, if it knows only the founders.
    pub(super) fn note_unknown_senders(&mut self, node: NodeId, store: &Store) {
        if store.layout().version() == 0 && self.authority.layout.is_some() {
            self.runs.entry(node).or_default().unknown_senders = store.stats().ignored_messages;
        }
    }

    pub(super) fn begin(&mut self, node: NodeId, operation: Operation, former: &Found) -> Begun {
        let mut reads = Vec::new();
        if operation.verb == Verb::Scan {
            for key in 0..KEYS {
                reads.push(self.begin(
                    node,
                    Operation { verb: Verb::Get, key, ..operation },
                    former,
                ));
            }
        }

        self.step += 1;
        let run = self.runs.entry(node).or_default();
        run.is_early |= !run.has_met_all;
        if run.is_early {
            self.restores.early.insert(operation.tag, node);
        }

        let finished_move = self.authority.layout.as_ref().map_or(0, Layout::last_finished_move);
        if self.restores.victims.contains(&node) && run.layout <= finished_move && finished_move > 0
        {
            self.restores.stranded.insert(operation.tag, node);
        }

        let key = &mut self.keys[operation.key];
        let is_alone = key.overwrites.is_empty();
        let replaced = match operation.verb {
            Verb::Get | Verb::Scan | Verb::Prepare | Verb::Accept => BTreeSet::new(),
            Verb::Replace | Verb::Remove => tags(former),
            Verb::Put | Verb::Delete => {
                key.untouched.clear();
                key.overwrites.insert(operation.tag, node);
                key.confirmed.clone()
            }
        };
        key.untouched.retain(|tag| !replaced.contains(tag));
        if is_alone && matches!(operation.verb, Verb::Put | Verb::Replace) {
            key.untouched.insert(operation.tag);
        }
        let confirmed = key.confirmed.clone();
        let chosen = self.chain.longest.clone();
        Begun { operation, step: self.step, confirmed, replaced, reads, chosen }
    }

    /// Returns the last reply for `key`, and sometimes an old one.
    pub(super) fn former_reply(&self, key: usize, random: &mut SplitMix64) -> Found {
        let replies = &self.keys[key].replies;
        let reply = if random.below(5) == 0 { any(replies, random) } else { replies.last() };
        reply.cloned().unwrap_or_default()
    }

    pub(super) fn old_message(
        &mut self,
        to: NodeId,
        random: &mut SplitMix64,
    ) -> Option<(NodeId, Message)> {
        let kept = any(self.messages.get(&to)?, random)?;
        if self.elapsed - kept.elapsed > Duration::from_secs(2 * 86_400) {
            self.seen.insert("days late");
        }
        Some((kept.from, kept.message.clone()))
    }

    fn note_append(
        &mut self,
        begun: &Begun,
        outcome: &Result<Found, Failed>,
    ) -> Result<(), String> {
        let Operation { verb, tag, .. } = begun.operation;
        match outcome {
            Ok(found) if verb == Verb::Accept && !self.restores.has_broken_quorums => {
                self.seen.insert("chosen");
                self.chain.note_chosen(&begun.chosen, tag, found)?;
            }
            Err(Failed::Contended) => _ = self.seen.insert("contended"),
            Err(failed) if failed.is_definite() => _ = self.chain.refused.insert(tag),
            _ => {}
        }
        Ok(())
    }

    fn note_page(&mut self, begun: &Begun, page: &Page) -> Result<(), String> {
        let scan = begun.operation.scan();
        let has = |scan: &Scan, key: &Bytes| *key >= scan.start && Some(key) < scan.end.as_ref();
        let is_covered =
            |key: &Bytes| has(&scan, key) && !page.next.as_ref().is_some_and(|next| has(next, key));

        let keys: Vec<_> = page.entries.iter().map(|(key, _)| key.clone()).collect();
        let is_ordered = keys.is_sorted_by(|one, next| (one > next) == scan.is_reversed);
        if !is_ordered || keys.len() > scan.limit || !keys.iter().all(is_covered) {
            return Err(format!("{keys:?} is no page of {scan:?}"));
        }

        let mut entries = BTreeMap::from_iter(page.entries.clone());
        for read in begun.reads.iter().filter(|read| is_covered(&name(read.operation.key))) {
            self.note_success(
                read,
                &entries.remove(&name(read.operation.key)).unwrap_or_default(),
            )?;
        }
        Ok(())
    }

    fn note_success(&mut self, begun: &Begun, found: &Found) -> Result<(), String> {
        let Operation { verb, key, copies, tag } = begun.operation;
        let key = &mut self.keys[key];
        let values = tags(found);
        key.replies.push(found.clone());
        if values.len() > 1 {
            self.seen.insert("siblings");
        }
        if matches!(verb, Verb::Put | Verb::Replace) && !values.contains(&tag) {
            return Err(format!("the reply lacks its own value {tag}"));
        }
        if matches!(verb, Verb::Put | Verb::Replace) {
            if let Some(other) = key.versions.insert(found.seen.to_bytes(), tag) {
                return Err(format!("{other} and {tag} have the same version"));
            }
            let count = match copies {
                Copies::Number(count) => count,
                // The smallest range of a layout has two replicas.
                Copies::Quorum | Copies::All if self.authority.layout.is_some() => 2,
                Copies::Quorum => self.runs.len() / 2 + 1,
                Copies::All => self.runs.len(),
                _ => 1,
            };
            self.restores.note_acknowledged(tag, begun.step, count);
        }

        if !matches!(copies, Copies::Quorum | Copies::All) {
            return Ok(());
        }
        let mut gone = begun.replaced.clone();
        if verb == Verb::Get {
            key.check_read(begun.step, &begun.confirmed, &values, &self.restores)?;
            gone = &begun.confirmed - &values;
        }
        for tag in gone {
            key.gone.entry(tag).or_insert(self.step);
        }
        key.confirmed.extend(values);
        key.confirmed.retain(|tag| !key.gone.contains_key(tag));
        Ok(())
    }
}

impl Key {
    fn check_read(
        &self,
        step: u64,
        confirmed: &BTreeSet<u64>,
        values: &BTreeSet<u64>,
        restores: &Restores,
    ) -> Result<(), String> {
        if restores.has_broken_quorums {
            return Ok(());
        }
        if let Some(lost) = confirmed.difference(values).find(|it| self.untouched.contains(it)) {
            return Err(format!("{values:?} lacks {lost}, which no write has replaced"));
        }
        let mut judged = values.iter().filter(|tag| !restores.may_return(**tag));
        match judged.find(|tag| self.gone.get(tag).is_some_and(|gone| *gone < step)) {
            Some(tag) => Err(format!("{tag} was replaced, deleted or refused, and is found")),
            None => Ok(()),
        }
    }
}

impl SharedLedger {
    fn lock(&self) -> MutexGuard<'_, Ledger> {
        // A suite reports a panic in a node, and then asks the law what it has seen.
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

/// Each run gets a ledger of its own.
impl Clone for SharedLedger {
    fn clone(&self) -> Self {
        Self(Arc::new(Mutex::new(self.lock().clone())))
    }
}

impl Law<Stores> for SharedLedger {
    fn name(&self) -> &'static str {
        "values stay until they are replaced, and never return"
    }

    fn booted(&mut self, node: &Node<Stores>) {
        node.core.ledger.get_or_init(|| Arc::clone(&self.0));
        let mut ledger = self.lock();
        ledger.runs.insert(node.id, Run::default());
        if node.core.store.stats().rollbacks > 0 {
            ledger.restores.unaware.remove(&node.id);
        }
        for key in &mut ledger.keys {
            key.overwrites.retain(|_, at| *at != node.id);
        }
    }

    fn restored(&mut self, node: NodeId) {
        let ledger = &mut *self.lock();
        ledger.restores.note_restore(node, ledger.step);
    }

    fn survives_forks(&self) -> bool {
        true
    }

    fn sent(&mut self, node: &Node<Stores>, to: NodeId, message: &Message) -> Result<(), String> {
        let mut ledger = self.lock();
        // With claims, the world fails a run in which an old copy gets a session with a witness.
        let restores = &mut ledger.restores;
        if !restores.has_broken_quorums && restores.unaware.contains(&node.id) {
            restores.has_broken_quorums = message.to_string().contains("Known");
        }

        ledger.sent += 1;
        if ledger.sent.is_multiple_of(7) {
            let text = message.to_string();
            let words = ["Forget", "Item", "Part", "Scanned"];
            ledger.seen.extend(words.iter().filter(|it| text.contains(**it)));
            let kept = Kept { from: node.id, message: message.clone(), elapsed: ledger.elapsed };
            ledger.messages.entry(to).or_default().push(kept);
        }
        Ok(())
    }

    fn delivered(&mut self, node: &Node<Stores>, Printed(reply): &Printed) -> Result<(), String> {
        let mut ledger = self.lock();
        let (_, begun) = &node.application.open[&reply.request];
        if matches!(begun.operation.verb, Verb::Prepare | Verb::Accept) {
            return ledger.note_append(begun, &reply.outcome);
        }

        let key = &mut ledger.keys[begun.operation.key];
        key.overwrites.remove(&begun.operation.tag);
        match &reply.outcome {
            Ok(Found { page: Some(page), .. }) => return ledger.note_page(begun, page),
            Ok(found) => return ledger.note_success(begun, found),
            Err(failed) if failed.is_definite() => _ = key.gone.insert(begun.operation.tag, 0),
            Err(_) => {}
        }
        Ok(())
    }

    fn told(&mut self, node: &Node<Stores>, condition: &Condition) -> Result<(), String> {
        if *condition == Condition::Outdated {
            return Err("a good disk counts as outdated".to_owned());
        }
        if node.incarnation() > 1 && node.core.store.status().keys > 2 {
            self.lock().seen.insert("refilled");
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Stores>, node: &Node<Stores>) -> Result<(), String> {
        let store = &node.core.store;
        let stats = store.stats();
        let ledger = &mut *self.lock();
        let status = store.status();
        ledger.note_unknown_senders(node.id, store);
        let run = ledger.runs.entry(node.id).or_default();
        if stats.ignored_messages > run.unknown_senders || stats.reused_versions > 0 {
            return Err(format!("correct peers cause {stats:?}"));
        }
        if stats.rollbacks > 0 {
            if !ledger.restores.victims.contains(&node.id) {
                return Err("a good disk counts as an old copy".to_owned());
            }
            ledger.seen.insert("quarantine");
        }
        if status.set_aside > 0 {
            ledger.seen.insert("set aside");
        }

        let run = ledger.runs.entry(node.id).or_default();
        run.has_met_all |= status.absent.is_empty();
        let now = node.core.time(node.now());
        if node.id == NodeId(3) {
            ledger.elapsed += now.saturating_duration_since(run.now);
        }
        run.now = now;
        // Keys that have moved away may return. The laws of reads judge their values.
        if run.layout != status.layout {
            run.layout = status.layout;
            run.values.clear();
            run.dropped.clear();
        }

        let bytes = status.bytes;
        // A repair sets values aside, and may then copy them from another peer.
        let is_repaired = stats.rollbacks > 0 && status.condition != Condition::Complete;
        if bytes == run.bytes || is_repaired {
            return Ok(());
        }
        run.bytes = bytes;
        let keys = store.iter(None).filter(|(key, _)| *key != REGISTER);
        let values: BTreeSet<_> = keys.flat_map(|(_, found)| tags(&found)).collect();
        run.dropped.extend(run.values.difference(&values));
        run.values = values;
        match run.values.intersection(&run.dropped).find(|tag| !ledger.restores.may_return(**tag)) {
            Some(tag) => Err(format!("{tag} has returned to {}", node.id)),
            None => Ok(()),
        }
    }

    fn seen(&self) -> Vec<&'static str> {
        let ledger = self.lock();
        ledger.seen.union(&ledger.authority.seen).copied().collect()
    }
}

/// All replicas are equal and idle, without tombstones, and their values pass as a quorum read.
pub(super) fn converged(world: &World<Stores>) -> Result<(), String> {
    let ledger = world.law::<SharedLedger>().unwrap().lock();
    let store = |id| world.node(id).map(|it| &it.core.store).ok_or_else(|| format!("{id} is down"));
    let layout = match &ledger.authority.layout {
        Some(layout) => layout,
        None => store(NodeId(1))?.layout(),
    };

    for id in layout.members() {
        let status = store(id)?.status();
        let work = status.tombstones + status.hints + status.requests;
        let is_moving = layout.target().is_some() || status.layout != layout.version();
        if status.condition != Condition::Complete || work > 0 || is_moving {
            return Err(format!("{id} is not idle: {status}"));
        }
    }

    let is_set_aside = |tag: &u64| {
        let Some(Ok(store)) = ledger.restores.stranded.get(tag).copied().map(store) else {
            return false;
        };
        store.set_aside().flat_map(|(_, values)| values).any(|value| tag_of(&value) == *tag)
    };
    for (index, key) in ledger.keys.iter().enumerate() {
        let replicas = layout.current().replicas(&name(index));
        let first = *replicas.first().unwrap();
        let found = store(first)?.peek(&name(index));
        for id in layout.members() {
            let expected = if replicas.contains(&id) { &found } else { &Found::default() };
            if store(id)?.peek(&name(index)) != *expected {
                return Err(format!("k{index} is not {expected} at {id}"));
            }
        }

        let values = tags(&found);
        key.check_read(u64::MAX, &key.confirmed, &values, &ledger.restores)?;
        let mut missing = key.untouched.difference(&values).filter(|tag| !is_set_aside(tag));
        if let Some(tag) = missing.find(|tag| ledger.restores.must_survive(**tag)) {
            return Err(format!("k{index} lacks {tag}, of which a copy has survived"));
        }
    }
    Ok(())
}

fn tags(found: &Found) -> BTreeSet<u64> {
    found.values.iter().map(tag_of).collect()
}

fn tag_of(value: &Bytes) -> u64 {
    let digits = value.iter().take_while(|byte| byte.is_ascii_digit());
    digits.fold(0, |tag, digit| tag * 10 + u64::from(digit - b'0'))
}

fn any<'a, T>(list: &'a [T], random: &mut SplitMix64) -> Option<&'a T> {
    list.get(usize::try_from(random.below(list.len() as u64 + 1)).unwrap())
}
