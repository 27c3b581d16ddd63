//! The Raft page: a write is a proposal, and each node shows its log.

use quorate_consensus::raft::{Config, Delivery, Event, Raft, Record, Recovered, Role};
use quorate_consensus::{Entry, Membership, Payload};
use quorate_core::{Instant, NodeId};

use crate::action::Action;
use crate::cluster::Core;
use crate::view::{Item, Node, Tone};

impl Core for Raft {
    fn start(id: NodeId, members: &[NodeId], records: &[Record], seed: u64, now: Instant) -> Self {
        let config = Config::new(id);
        if records.is_empty() {
            let members = Membership::of(members.iter().copied());
            return Self::new(config, members, seed, now).expect("the defaults are valid");
        }
        Self::restore(config, records.to_vec(), Recovered::default(), seed, now)
            .expect("the disk keeps all durable records")
    }

    fn handle_request(&mut self, now: Instant, action: &Action) -> Option<String> {
        let Action::Write { text, .. } = action else { return None };
        Some(match self.propose(now, text.clone().into()) {
            Ok(id) => format!("appends {text} at index {}", id.index),
            Err(error) => format!("refuses {text}: {error}"),
        })
    }

    fn describe_delivery(delivery: Delivery) -> Option<String> {
        let Delivery::Committed(entries) = delivery else { return None };
        let values: Vec<_> = entries.iter().filter_map(value).collect();
        if values.is_empty() {
            return None;
        }
        Some(format!("applies {}", values.join(", ")))
    }

    fn describe_event(event: Event) -> Option<String> {
        let Event::RoleChanged { role, term } = event else { return None };
        Some(format!("becomes {} in term {term}", role_name(role)))
    }

    fn view(&self, _: &[NodeId], records: &[Record]) -> Node {
        let status = self.status();
        // After `durable_index`, the disk may still hold entries that the node has replaced.
        let last_committed = status.commit_index.min(status.durable_index);
        let item = |entry: &Entry| Item {
            text: format!("{}@{} {}", entry.index, entry.term, value(entry).unwrap_or("no-op")),
            tone: if entry.index <= last_committed { Tone::Good } else { Tone::Pending },
        };

        Node {
            label: role_name(status.role).to_owned(),
            detail: format!("term {}, commit index {}", status.term, status.commit_index),
            tone: match status.role {
                Role::Leader => Tone::Good,
                Role::Follower => Tone::Plain,
                _ => Tone::Pending,
            },
            items: durable_log(records).into_iter().map(item).collect(),
            is_down: false,
        }
    }
}

fn durable_log(records: &[Record]) -> Vec<&Entry> {
    let mut log: Vec<&Entry> = Vec::new();
    for record in records {
        if let Record::Entries(entries) = record {
            // A record replaces all entries from its first index on.
            log.retain(|entry| entry.index < entries[0].index);
            log.extend(entries);
        }
    }
    log
}

fn value(entry: &Entry) -> Option<&str> {
    let Payload::Data(data) = &entry.payload else { return None };
    str::from_utf8(data).ok()
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Candidate => "candidate",
        Role::PreCandidate => "pre-candidate",
        _ => "follower",
    }
}
