//! Parses a line of a script: a verb, followed by nodes, other words and `key=value` pairs.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::str::FromStr;
use std::time::Duration;

use quorate_consensus::raft::{Config, HardState, Record, SnapshotMeta};
use quorate_consensus::{Entry, Index, LogId, Membership, NodeId, Payload, Term};

use super::node::{Disk, Node};

/// The words of a line. Commands remove the words that they use; [`finish`](Self::finish) returns
/// an error if any are left.
#[derive(Debug)]
pub(crate) struct Words {
    verb: String,
    rest: RefCell<VecDeque<String>>,
    keys: RefCell<VecDeque<(String, String)>>,
}

type Parsed<T> = Result<T, Box<dyn Error>>;

impl Words {
    pub(super) fn parse(line: &str) -> Parsed<Self> {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        let verb = words.next().unwrap_or_default().to_owned();
        let mut rest = VecDeque::new();
        let mut keys = VecDeque::new();
        for word in words {
            match word.split_once('=') {
                Some((key, value)) if verb != "propose" => {
                    keys.push_back((key.to_owned(), value.to_owned()));
                }
                _ => rest.push_back(word.to_owned()),
            }
        }
        Ok(Self { verb, rest: RefCell::new(rest), keys: RefCell::new(keys) })
    }

    pub(super) fn verb(&self) -> &str {
        &self.verb
    }

    pub(super) fn next(&self) -> Option<String> {
        self.rest.borrow_mut().pop_front()
    }

    pub(super) fn node(&self) -> Parsed<NodeId> {
        node_id(&self.next().ok_or("expected a node, such as n1")?)
    }

    pub(super) fn all_nodes(&self) -> Parsed<Vec<NodeId>> {
        std::iter::from_fn(|| self.next()).map(|word| node_id(&word)).collect()
    }

    /// Removes and returns all remaining words.
    pub(super) fn rest(&self) -> String {
        Vec::from(std::mem::take(&mut *self.rest.borrow_mut())).join(" ")
    }

    pub(super) fn flag(&self, flag: &str) -> bool {
        let mut rest = self.rest.borrow_mut();
        let at = rest.iter().position(|word| word == flag);
        at.and_then(|at| rest.remove(at)).is_some()
    }

    pub(super) fn key(&self, key: &str) -> Option<String> {
        let mut keys = self.keys.borrow_mut();
        let at = keys.iter().position(|(known, _)| known == key)?;
        keys.remove(at).map(|(_, value)| value)
    }

    pub(super) fn finish(&self) -> Parsed<()> {
        if let Some(word) = self.next() {
            return Err(format!("{} has no argument {word}", self.verb).into());
        }
        match self.keys.borrow_mut().pop_front() {
            Some((key, _)) => Err(format!("{} has no option {key}=", self.verb).into()),
            None => Ok(()),
        }
    }

    /// Creates a node with the configuration that the keys describe. The keys are not removed, so
    /// that they apply to the next node too.
    pub(super) fn make_node(&self, id: NodeId, founders: Membership) -> Parsed<Node> {
        let keys = self.keys.borrow().clone();
        let mut config = Config::new(id);
        let mut disk = Disk::default();
        let mut past = Past::default();
        for (key, value) in &keys {
            match key.as_str() {
                "disk" => disk.is_manual = value == "manual",
                "reading" => disk.is_slow = value == "manual",
                "index" => past.index = index(value)?,
                "log" => past.terms = value.split(',').map(number).collect::<Parsed<_>>()?,
                "term" => past.state.term = Term(number(value)?),
                "vote" => past.state.vote = Some(node_id(value)?),
                key => set(&mut config, key, value)?,
            }
        }
        disk.durable = past.records(&founders);
        Ok(Node::new(config, founders, disk))
    }

    /// Removes all keys, after they have been used for all nodes.
    pub(super) fn take_keys(&self) {
        self.keys.borrow_mut().clear();
    }
}

/// The log that a node has when it starts.
#[derive(Default)]
struct Past {
    /// The last index of the snapshot.
    index: Index,
    /// The terms of the entries after the snapshot.
    terms: Vec<u64>,
    state: HardState,
}

impl Past {
    fn records(mut self, founders: &Membership) -> Vec<Record> {
        if self.index == Index::ZERO && self.terms.is_empty() && self.state == HardState::default()
        {
            return Vec::new();
        }
        let last = if self.index == Index::ZERO { LogId::default() } else { self.last() };
        let latest = self.terms.iter().copied().chain([last.term.0]).map(Term).max();
        self.state.term = self.state.term.max(latest.unwrap_or_default());
        let meta = SnapshotMeta { last, membership: founders.clone().into(), writer: NodeId(0) };
        let data = bytes::Bytes::new();
        let mut records = vec![
            Record::HardState(self.state),
            Record::SnapshotChunk { meta, offset: 0, data, last: true },
        ];
        let entry = |(index, term): (u64, &u64)| Entry {
            index: Index(index),
            term: Term(*term),
            payload: Payload::Blank,
        };
        let entries: Vec<Entry> = (self.index.0 + 1..).zip(&self.terms).map(entry).collect();
        records.extend((!entries.is_empty()).then_some(Record::Entries(entries)));
        records
    }

    const fn last(&self) -> LogId {
        LogId { term: Term(1), index: self.index }
    }
}

/// Sets a field of `config` by its name.
fn set(config: &mut Config, key: &str, value: &str) -> Parsed<()> {
    match key {
        "election_timeout" => {
            let (start, end) = value.split_once("..").ok_or("expected a range, such as 1s..2s")?;
            config.election_timeout = duration(start)?..duration(end)?;
        }
        "heartbeat_interval" => config.heartbeat_interval = duration(value)?,
        "read_timeout" => config.read_timeout = duration(value)?,
        "priority" => config.priority = number(value)?,
        "pre_vote" => config.pre_vote = number(value)?,
        "paxos_elections" => config.paxos_elections = number(value)?,
        "check_quorum" => config.check_quorum = number(value)?,
        "announce_commits" => config.announce_commits = number(value)?,
        "lease_reads" => config.lease_reads = number(value)?,
        "max_clock_drift_ppm" => config.max_clock_drift_ppm = number(value)?,
        "max_proposal_bytes" => config.max_proposal_bytes = number(value)?,
        "max_append_bytes" => config.max_append_bytes = number(value)?,
        "max_inflight_appends" => config.max_inflight_appends = number(value)?,
        "max_inflight_bytes" => config.max_inflight_bytes = number(value)?,
        "max_uncommitted_bytes" => config.max_uncommitted_bytes = number(value)?,
        "max_unpersisted_bytes" => config.max_unpersisted_bytes = number(value)?,
        "cached_bytes" => config.cached_bytes = number(value)?,
        "max_pending_reads" => config.max_pending_reads = number(value)?,
        "max_outputs" => config.max_outputs = number(value)?,
        "snapshot_after_bytes" => config.snapshot_after_bytes = number(value)?,
        "trailing_entries" => config.trailing_entries = number(value)?,
        "snapshot_chunk_bytes" => config.snapshot_chunk_bytes = number(value)?,
        "promote_max_lag" => config.promote_max_lag = number(value)?,
        "zones" => config.zones = zones(value)?,
        "min_zones" => config.min_zones = number(value)?,
        _ => return Err(format!("the configuration has no {key}").into()),
    }
    Ok(())
}

fn number<T: FromStr<Err: Error + 'static>>(text: &str) -> Parsed<T> {
    text.parse().map_err(|error| format!("{text}: {error}").into())
}

pub(super) fn index(text: impl AsRef<str>) -> Parsed<Index> {
    number(text.as_ref()).map(Index)
}

pub(super) fn node_id(text: impl AsRef<str>) -> Parsed<NodeId> {
    let text = text.as_ref();
    let id = text.strip_prefix('n').ok_or_else(|| format!("{text} is not a node, such as n1"))?;
    number(id).map(NodeId)
}

pub(super) fn node_ids(text: impl AsRef<str>) -> Parsed<Vec<NodeId>> {
    text.as_ref().split(',').map(node_id).collect()
}

/// Parses `n1,n2|n3`: the nodes of each zone.
pub(super) fn zones(text: &str) -> Parsed<BTreeMap<NodeId, u32>> {
    let mut zones = BTreeMap::new();
    for (zone, nodes) in (1..).zip(text.split('|')) {
        zones.extend(node_ids(nodes)?.into_iter().map(|node| (node, zone)));
    }
    Ok(zones)
}

/// Parses `150ms`, `2s` or `10us`.
pub(super) fn duration(text: impl AsRef<str>) -> Parsed<Duration> {
    let text = text.as_ref();
    let unit = text.trim_start_matches(|it: char| it.is_ascii_digit());
    let count = number(&text[..text.len() - unit.len()])?;
    match unit {
        "us" => Ok(Duration::from_micros(count)),
        "ms" => Ok(Duration::from_millis(count)),
        "s" => Ok(Duration::from_secs(count)),
        _ => Err(format!("{text} is not a duration, such as 150ms").into()),
    }
}
