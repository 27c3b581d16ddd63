//! Operators add and remove two hosts, while these take work that only they would have.
//!
//! The agreement makes the record one variable here. Hosts still act on their own stored copies,
//! which may be old, and a step may be delayed for any time between its check and its write. A
//! crash is such a delay, because hosts keep nothing else in memory.

use quorate_core::NodeId;

use super::{Model, Table, explore};
use crate::server::record::{Addition, Record, Removal, Role, Stage, Wish};

/// The records have no version, so that equal situations are one state.
struct Stages(Table<Record>);

#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
struct Cluster {
    requests_left: u8,
    record: usize,
    hosts: [Host; 2],
}

#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
struct Host {
    /// Whether its copy of the record is older than the latest.
    lags: bool,
    /// Whether its copy says that it drains.
    drains: bool,
    has_work: bool,
    /// Whether the one part has dropped it.
    is_out: bool,
    /// The record after its next step, which has been checked, and not written yet.
    step: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Add,
    Remove(Removal),
    /// A watcher gives up.
    Stay,
    Recover,
    Learn,
    TakeWork,
    EndWork,
    /// The part meets the wish of the record.
    Converge,
    Check,
    Write,
}

impl Stages {
    /// Returns the record after the next step of a host, as `Shared::take_step` finds it.
    fn check(&self, cluster: &Cluster, id: usize) -> Option<usize> {
        let node = MOVING[id];
        let host = cluster.hosts[id];
        let next = self.0.edit(cluster.record, |record| {
            let entry = &record.hosts[&node];
            match (entry.stage, entry.removal) {
                (Stage::Leaving, _) if host.is_out => record.finish_removal(node),
                (Stage::Joining | Stage::Member, Some(_)) => {
                    let may_lose = host.lags || host.has_work;
                    let losses = may_lose.then(|| (PART.to_owned(), "work".to_owned()));
                    _ = record.leave(node, losses.into_iter().collect());
                }
                (Stage::Joining, None) if !host.is_out => record.finish_joining(node),
                _ => {}
            }
        });
        (next != cluster.record).then_some(next)
    }

    fn check_laws(&self, cluster: &Cluster, former: usize) -> Result<(), &'static str> {
        let record = self.0.get(cluster.record);
        let former = self.0.get(former);
        for (node, host) in MOVING.iter().zip(cluster.hosts) {
            let entry = &record.hosts[node];
            let before = &former.hosts[node];
            match (before.stage, entry.stage) {
                (Stage::Joining | Stage::Member, Stage::Leaving) => {
                    if host.has_work && entry.losses.is_empty() {
                        return Err("work is lost, and the record does not say so");
                    }
                    if !entry.losses.is_empty() && entry.removal != Some(Removal::Forced) {
                        return Err("work is given up without force");
                    }
                }
                (Stage::Leaving, Stage::Joining | Stage::Member) => {
                    return Err("a leaving host has returned on its old files");
                }
                (Stage::Leaving, Stage::Removed) if entry.incarnation <= before.incarnation => {
                    return Err("a removal has kept the incarnation");
                }
                _ => {}
            }
        }

        let is_leaving_safely = |node| {
            record.stage_of(node) == Some(Stage::Leaving)
                && record.hosts[&node].removal == Some(Removal::Safe)
        };
        if MOVING.into_iter().all(is_leaving_safely) {
            return Err("two hosts leave at once without force");
        }
        Ok(())
    }

    /// Runs the cluster without operators and without new work.
    fn settle(&self, cluster: &mut Cluster) {
        let round = [Event::Learn, Event::EndWork, Event::Converge, Event::Check, Event::Write];
        for id in [0, 1].repeat(4) {
            for event in round {
                self.apply(cluster, (id, event)).unwrap();
            }
        }
    }
}

impl Model for Stages {
    type State = Cluster;
    type Event = (usize, Event);

    fn events(&self, cluster: &Cluster) -> Vec<Self::Event> {
        use Event::*;

        let mut events = vec![Learn, TakeWork, EndWork, Converge, Check, Write];
        if cluster.requests_left > 0 {
            events.extend([Add, Remove(Removal::Safe), Remove(Removal::Forced), Stay, Recover]);
        }
        events.into_iter().flat_map(|event| [(0, event), (1, event)]).collect()
    }

    fn apply(&self, cluster: &mut Cluster, (id, event): Self::Event) -> Result<(), &'static str> {
        let node = MOVING[id];
        let former = cluster.record;
        let record = self.0.get(former);
        match event {
            Event::Add | Event::Remove(_) | Event::Stay | Event::Recover => {
                cluster.requests_left -= 1;
                cluster.record = self.0.edit(former, |record| request(record, node, event));
            }
            Event::Learn => {
                cluster.hosts[id].lags = false;
                cluster.hosts[id].drains = record.is_draining(node);
            }
            Event::TakeWork => cluster.hosts[id].has_work |= !cluster.hosts[id].drains,
            Event::EndWork => cluster.hosts[id].has_work = false,
            Event::Converge => {
                let wish = record.wish_of(PART, node);
                cluster.hosts[id].is_out = matches!(wish, Some(Wish::Leaving(_) | Wish::Gone));
            }
            Event::Check => cluster.hosts[id].step = self.check(cluster, id),
            Event::Write => cluster.record = cluster.hosts[id].step.unwrap_or(former),
        }
        if cluster.record == former {
            return Ok(());
        }

        // A step that was checked under another version fails its compare-and-set.
        for host in &mut cluster.hosts {
            host.lags = true;
            host.step = None;
        }
        self.check_laws(cluster, former)
    }
}

/// Applies the request of an operator, unless it is refused.
fn request(record: &mut Record, node: NodeId, event: Event) {
    let addition = Addition { node, address: String::new(), role: Role::Voter, parts: [].into() };
    match event {
        Event::Add => _ = record.add(&addition),
        Event::Remove(removal) => _ = record.drain(node, removal),
        Event::Stay => record.stay(node, Removal::Safe),
        _ => record.recover(NodeId(0), true),
    }
    record.version = Default::default();
}

#[test]
fn no_order_of_requests_and_steps_loses_work_or_leaves_a_change_unfinished() {
    let mut record = Record::default();
    record.insert_founders(&[0, 1, 2].map(|id| (NodeId(id), String::new())).into(), true);
    let model = Stages(Table::new(record));

    // The rest of a state does not outlast the first round of `settle`.
    let states = explore(&model, Cluster { requests_left: 4, ..Cluster::default() });
    let records = std::collections::BTreeSet::from_iter(states.iter().map(|state| state.record));

    let mut has_returned = false;
    for record in records {
        let mut cluster = Cluster { record, ..Cluster::default() };
        model.settle(&mut cluster);
        let record = model.0.get(cluster.record);
        assert!(record.changing().is_empty(), "{record}");
        assert_eq!(cluster.hosts.map(|host| !host.is_out), MOVING.map(|node| record.lists(node)));
        has_returned |= record.lists(MOVING[0]) && record.incarnation_of(PART, MOVING[0]) > 0;
    }
    assert!(has_returned);
}

const PART: &str = "part";

/// The hosts that operators add and remove. Host 0 stays.
const MOVING: [NodeId; 2] = [NodeId(1), NodeId(2)];

#[test]
fn a_survivor_stays_in_its_parts_and_returns_to_none() {
    let survivor = NodeId(4);
    let kept = Some(Wish::In(Role::Voter));
    let rows = [
        (Some(Wish::In(Role::Reader)), kept),
        (Some(Wish::Leaving(Removal::Safe)), kept),
        (Some(Wish::Gone), Some(Wish::Gone)),
    ];
    for (before, after) in rows {
        let mut record = Record::default();
        record.place_mut(PART, survivor).wish = before;
        record.recover(survivor, true);
        assert_eq!(record.wish_of(PART, survivor), after);
    }
}
