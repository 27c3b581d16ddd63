//! Tries all short lives of one node with two peers, against a record of what was really written.
//!
//! The node writes, restarts, accepts a loss, and is copied once. The copy then replaces the
//! directory, or runs beside it as a clone. A peer may crash, and forget its unsaved memory.

use std::collections::BTreeSet;

use super::*;

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct World {
    /// The node, and perhaps its clone.
    processes: Vec<Process>,
    copy: Option<Process>,
    is_copy_used: bool,
    peers: [Peer; 2],
    /// Names each event, and serves as the clock and as the random numbers.
    last_event: u64,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Process {
    history: History,
    position: u64,
    /// The truth: all starts and writes that have led to this directory.
    events: BTreeSet<u64>,
    /// The last accepted loss, or 0.
    accepted_at: u64,
}

#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
struct Peer {
    remembered: Option<Memory>,
    saved: Option<Memory>,
}

/// A claim, and the truth at the time at which it was made.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Memory {
    claim: Claim,
    events: BTreeSet<u64>,
    accepted_at: u64,
}

#[derive(Default)]
struct Seen {
    refusals: u64,
    void_claims: u64,
}

#[test]
fn a_claim_is_confirmed_exactly_if_nothing_is_missing_without_consent() {
    let start = Start { directory: 1, run_id: 0, positions: [0, 0], new_timeline: None };
    let history = History::continued(Vec::new(), start);
    let first = Process { history, position: 0, events: [0].into(), accepted_at: 0 };
    let world = World {
        processes: vec![first],
        copy: None,
        is_copy_used: false,
        peers: Default::default(),
        last_event: 0,
    };

    let mut seen = Seen::default();
    let mut worlds = BTreeSet::from([world]);
    for _ in 0..STEPS {
        worlds = worlds.iter().flat_map(World::successors).collect();
        for world in &worlds {
            world.check(&mut seen);
        }
    }
    assert!(seen.refusals > 0 && seen.void_claims > 0);
}

#[test]
fn a_claim_about_a_run_that_has_left_the_history_is_accepted() {
    let start = Start { directory: 1, run_id: 0, positions: [0, 0], new_timeline: None };
    let last = Claim { directory: 1, run: RUNS_MAX + 4, ..Claim::default() };
    let history = History::continued(vec![last], start);

    assert!(history.confirms(Claim { run: 5, ..last }, [0, 0]));
    assert!(!history.confirms(Claim { run: 6, ..last }, [0, 0]));
}

impl World {
    fn check(&self, seen: &mut Seen) {
        for process in &self.processes {
            for memory in self.peers.iter().filter_map(|peer| peer.remembered.as_ref()) {
                let is_missing = !memory.events.is_subset(&process.events);
                let is_void = memory.accepted_at < process.accepted_at;
                assert_eq!(process.confirms(memory), !is_missing || is_void, "{self:#?}");

                seen.refusals += u64::from(is_missing && !is_void);
                seen.void_claims += u64::from(is_missing && is_void);
            }
        }
    }

    fn successors(&self) -> Vec<Self> {
        let event = self.last_event + 1;
        let mut successors = Vec::new();
        let mut add = |change: &dyn Fn(&mut Self)| {
            let mut next = self.clone();
            change(&mut next);
            successors.push(next);
        };

        for at in 0..self.processes.len() {
            add(&|next| next.begin_event(at).write(event));
            add(&|next| next.begin_event(at).restart(event, None));
            add(&|next| next.begin_event(at).restart(event, Some(event)));
            for peer in 0..self.peers.len() {
                add(&|next| next.peers[peer].meet(&self.processes[at]));
            }
        }
        // The second peer never crashes, which leaves room for longer lives.
        add(&|next| next.peers[0].saved = next.peers[0].remembered.clone());
        add(&|next| next.peers[0].remembered = next.peers[0].saved.clone());

        match &self.copy {
            None => add(&|next| next.copy = Some(self.processes[0].clone())),
            Some(_) if self.is_copy_used => {}
            Some(copy) => {
                // The copy replaces the node, or becomes a second process.
                for kept in [0, 1] {
                    add(&|next| {
                        next.is_copy_used = true;
                        next.processes.truncate(kept);
                        next.processes.push(copy.clone());
                        next.begin_event(kept).restart(event, None);
                    });
                }
            }
        }
        successors
    }

    fn begin_event(&mut self, process: usize) -> &mut Process {
        self.last_event += 1;
        &mut self.processes[process]
    }
}

impl Process {
    fn write(&mut self, event: u64) {
        self.position += 1;
        self.events.insert(event);
    }

    fn restart(&mut self, event: u64, new_timeline: Option<u64>) {
        let start =
            Start { directory: 1, run_id: event, positions: [self.position, 0], new_timeline };
        self.history = History::continued(self.history.runs.clone().into(), start);
        self.events.insert(event);
        self.accepted_at = new_timeline.unwrap_or(self.accepted_at);
    }

    fn confirms(&self, memory: &Memory) -> bool {
        self.history.confirms(memory.claim, [self.position, 0])
    }
}

impl Peer {
    fn meet(&mut self, process: &Process) {
        if self.remembered.as_ref().is_some_and(|memory| !process.confirms(memory)) {
            return;
        }
        let claim = Claim { positions: [process.position, 0], ..process.history.current() };
        let events = process.events.clone();
        self.remembered = Some(Memory { claim, events, accepted_at: process.accepted_at });
    }
}

/// Enough for a copy, a restart, a claim, the restore, and two steps in which the copy catches up.
const STEPS: usize = 6;
