//! Two proposers compete and crash, while the voters change and one host loses its directory.

use std::cell::RefCell;
use std::collections::BTreeMap;

use quorate_core::NodeId;

use super::{Model, Table, explore};
use crate::server::record::agreement::{Ballot, Proposal};
use crate::server::record::{Agreement, Answers, Record, Stage};

struct Ballots {
    /// The change that the operator at the hosts 0 and 1 asks for.
    edits: [fn(&mut Record); 2],
    agreements: Table<Agreement>,
    records: Table<Record>,
    /// The results of `merge`, which most events call.
    merged: RefCell<BTreeMap<[usize; 2], usize>>,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Cluster {
    hosts: [Host; 3],
    /// The number of ballots that each proposer may still begin.
    ballots_left: [u64; 2],
    /// The host that may still lose its directory.
    to_wipe: Option<usize>,
    /// The record that any host has decided for each version, or 0.
    decided: [usize; 5],
}

#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
struct Host {
    stored: usize,
    ballot: Option<Ballot>,
    /// The answers of the present phase, or those since the loss of the directory.
    answers: [Option<usize>; 3],
}

#[derive(Clone, Copy, Debug)]
enum Event {
    /// Also stands for a restart, which forgets the former ballot.
    Prepare(usize),
    /// The second host merges the state of the first, and answers it.
    Exchange(usize, usize),
    Propose(usize),
    Decide(usize),
    Wipe(usize),
    /// The first host, which abstains, surveys the second.
    Survey(usize, usize),
}

impl Ballots {
    /// Returns a model in which host 2 begins at `stage`.
    fn new(edits: [fn(&mut Record); 2], stage: Stage) -> Self {
        let mut agreement = Agreement::default();
        agreement
            .record
            .insert_founders(&[0, 1, 2].map(|id| (NodeId(id), String::new())).into(), true);
        agreement.record.hosts.entry(NodeId(2)).or_default().stage = stage;
        agreement.record.version.number = 1;

        Self {
            edits,
            agreements: Table::new(agreement),
            records: Table::new(Record::default()),
            merged: RefCell::default(),
        }
    }

    /// Explores all that can follow the `past`. Returns the highest version that was ever decided.
    fn run(&self, past: &[Event], ballots_left: [u64; 2], to_wipe: Option<usize>) -> usize {
        let hosts = [Host::default(); 3];
        let mut first = Cluster { hosts, ballots_left, to_wipe, decided: [0; 5] };
        for event in past {
            self.apply(&mut first, *event).unwrap();
        }

        let states = explore(self, first);
        let versions =
            states.iter().filter_map(|it| it.decided.iter().rposition(|record| *record != 0));
        versions.max().map_or(1, |at| at + 1)
    }

    fn merge(&self, own: usize, other: usize) -> usize {
        let merge = || self.agreements.edit(own, |it| it.merge(&self.agreements.get(other)));
        *self.merged.borrow_mut().entry([own, other]).or_insert_with(merge)
    }

    fn answers_of(&self, host: &Host) -> Answers {
        let answers = (0..).map(NodeId).zip(host.answers);
        answers
            .filter_map(|(node, it)| Some((node, Agreement::clone(&self.agreements.get(it?)))))
            .collect()
    }

    fn exchange(&self, cluster: &mut Cluster, id: usize, other: usize) {
        let answer = self.merge(cluster.hosts[other].stored, cluster.hosts[id].stored);
        cluster.hosts[other].stored = answer;

        let host = &mut cluster.hosts[id];
        if host.ballot.is_some() {
            host.answers[other] = Some(answer);
        } else {
            host.stored = self.merge(host.stored, answer);
        }
    }

    fn decide(&self, cluster: &mut Cluster, id: usize) -> Result<(), &'static str> {
        let host = &mut cluster.hosts[id];
        let ballot = host.ballot.expect("only a proposer decides");
        let decide = |it: &mut Agreement| it.decide(node(id), ballot, &self.answers_of(host));
        *host = Host { stored: self.agreements.edit(host.stored, decide), ..Host::default() };

        let record = self.agreements.get(host.stored).record.clone();
        let first = &mut cluster.decided[usize::try_from(record.version.number).unwrap() - 1];
        let record = self.records.number(record);
        if ![0, record].contains(first) {
            return Err("two records have the same version");
        }
        *first = record;
        Ok(())
    }
}

impl Model for Ballots {
    type State = Cluster;
    type Event = Event;

    fn events(&self, cluster: &Cluster) -> Vec<Event> {
        let mut events = Vec::from_iter(cluster.to_wipe.map(Event::Wipe));
        for (id, host) in cluster.hosts.iter().enumerate() {
            let stored = self.agreements.get(host.stored);
            let others = [(id + 1) % 3, (id + 2) % 3];
            if stored.abstains {
                events.extend(others.map(|other| Event::Survey(id, other)));
                continue;
            }
            let Some(ballots_left) = cluster.ballots_left.get(id) else { continue };

            events.extend(others.map(|other| Event::Exchange(id, other)));
            if *ballots_left > 0 && stored.may_propose(node(id)) {
                events.push(Event::Prepare(id));
            }
            match host.ballot {
                Some(ballot) if stored.votes_for(ballot) => events.push(Event::Decide(id)),
                Some(_) => events.push(Event::Propose(id)),
                None => {}
            }
        }
        events
    }

    fn apply(&self, cluster: &mut Cluster, event: Event) -> Result<(), &'static str> {
        match event {
            Event::Prepare(id) => {
                cluster.ballots_left[id] -= 1;
                let nonce = 2 * cluster.ballots_left[id] + node(id).0;
                let mut ballot = None;
                let prepare = |it: &mut Agreement| ballot = Some(it.prepare(nonce));
                let stored = self.agreements.edit(cluster.hosts[id].stored, prepare);
                cluster.hosts[id] = Host { stored, ballot, answers: [None; 3] };
            }
            Event::Exchange(id, other) => self.exchange(cluster, id, other),
            Event::Propose(id) => {
                let host = &mut cluster.hosts[id];
                let ballot = host.ballot.expect("only a proposer proposes");
                let stored = self.agreements.edit(host.stored, |it| {
                    let mut wanted = it.record.clone().into_next();
                    self.edits[id](&mut wanted);
                    it.propose(node(id), ballot, &wanted, &self.answers_of(host));
                });
                let ballot = self.agreements.get(stored).votes_for(ballot).then_some(ballot);
                *host = Host { stored, ballot, answers: [None; 3] };
            }
            Event::Decide(id) => return self.decide(cluster, id),
            Event::Wipe(id) => {
                cluster.to_wipe = None;
                let stored =
                    self.agreements.number(Agreement { abstains: true, ..Agreement::default() });
                cluster.hosts[id] = Host { stored, ..Host::default() };
            }
            Event::Survey(id, other) => {
                cluster.hosts[id].answers[other] = Some(cluster.hosts[other].stored);
                let host = &mut cluster.hosts[id];
                let catch_up = |it: &mut Agreement| it.catch_up(node(id), &self.answers_of(host));
                host.stored = self.agreements.edit(host.stored, catch_up);
                if !self.agreements.get(host.stored).abstains {
                    host.answers = [None; 3];
                }
            }
        }
        Ok(())
    }
}

const fn node(id: usize) -> NodeId {
    NodeId(id as u64)
}

const DECLARE: [fn(&mut Record); 2] = [|it| it.replicas = Some(1), |it| it.replicas = Some(2)];

#[test]
fn two_operators_never_decide_two_records_of_one_version() {
    assert_eq!(Ballots::new(DECLARE, Stage::Member).run(&[], [2, 1], None), 4);
}

#[test]
fn two_operators_never_remove_each_other() {
    let edits: [fn(&mut Record); 2] =
        [|it| it.finish_removal(node(1)), |it| it.finish_removal(node(0))];
    assert_eq!(Ballots::new(edits, Stage::Member).run(&[], [1, 1], None), 2);
}

#[test]
fn a_host_that_has_lost_its_votes_causes_no_second_decision() {
    for to_wipe in [0, 2] {
        assert_eq!(Ballots::new(DECLARE, Stage::Member).run(&[], [1, 1], Some(to_wipe)), 3);
    }
}

#[test]
fn a_decision_that_only_a_new_voter_knows_survives_the_loss_of_its_proposer() {
    use Event::{Decide, Exchange, Prepare, Propose};

    let ballot_with =
        |other| [Prepare(0), Exchange(0, other), Propose(0), Exchange(0, other), Decide(0)];
    let past = [ballot_with(1), ballot_with(2)].concat();
    let model = Ballots::new([|it| it.finish_joining(node(2)), DECLARE[1]], Stage::Joining);
    assert_eq!(model.run(&past, [2, 2], Some(0)), 5);
}

/// The model has too few hosts for two sets of voters whose majorities do not overlap.
#[test]
fn an_empty_host_abstains_while_other_voters_may_have_taken_over() {
    let record_of = |voters: &[usize], number| {
        let mut record = Record::default();
        record.insert_founders(&voters.iter().map(|id| (node(*id), String::new())).collect(), true);
        record.version.number = number;
        record
    };

    // Host 0 may have decided the proposal, and host 3 may since have made host 4 a voter.
    let proposal = Proposal { ballot: Ballot::default(), record: record_of(&[3], 2) };
    let record = record_of(&[0, 1, 2], 1);
    let voter = Agreement { record, proposal: Some(proposal), ..Agreement::default() };
    let mut empty = Agreement { abstains: true, ..Agreement::default() };
    empty.catch_up(node(4), &[1, 2].map(|id| (node(id), voter.clone())).into());
    assert!(empty.abstains);
}
