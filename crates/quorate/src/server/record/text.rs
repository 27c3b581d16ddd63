//! The lines of the record in the catalog.
//!
//! ```text
//! record 0 7                      the number of recoveries, and that of the version
//! replicas 3                      the declared number of hosts
//! host 4 1 added shop-4:7100 ..   id, number of changes, stage, address or `-`, and any of the
//!                                 flags `reader`, `all-parts`, `draining`, `forced`,
//!                                 `incarnation=2`
//! lost 4 carts TEXT               data that the removal of a host has given up
//! place poll 4 voter 0            part, host, wish, number of removals from this part
//! retired poll
//! promised 3 8812                 the round and the nonce of a ballot
//! proposal 3 8812                 the ballot of the proposal, whose lines begin with `next`
//! next record 0 8
//! abstains
//! ```

use std::fmt::{self, Write as _};

use quorate_core::NodeId;

use super::agreement::Ballot;
use super::{Agreement, HostEntry, PartEntry, Record, Removal, Role, Stage, Version, Wish};
use crate::server::preamble::is_part_name;

impl Agreement {
    /// Returns `None` if the line is invalid, or is not one of the record.
    pub(crate) fn read_line(&mut self, words: &[&str]) -> Option<()> {
        match words {
            ["promised", round, nonce] => self.promised = read_ballot(round, nonce)?,
            ["proposal", round, nonce] => {
                self.proposal.get_or_insert_default().ballot = read_ballot(round, nonce)?;
            }
            ["next", rest @ ..] => self.proposal.as_mut()?.record.read_line(rest)?,
            ["abstains"] => self.abstains = true,
            _ => self.record.read_line(words)?,
        }
        Some(())
    }
}

impl Record {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut record = Self::default();
        for line in text.lines() {
            record.read_line(&Vec::from_iter(line.split_whitespace()))?;
        }
        Some(record)
    }

    fn read_line(&mut self, words: &[&str]) -> Option<()> {
        let node_of = |number: &str| number.parse().ok().map(NodeId);
        match *words {
            ["record", recoveries, number] => {
                let recoveries = recoveries.parse().ok()?;
                self.version = Version { recoveries, number: number.parse().ok()? };
            }
            ["replicas", count] => self.replicas = Some(count.parse().ok()?),
            ["host", node, changes, stage, address, ref flags @ ..] => {
                let mut entry = HostEntry {
                    changes: changes.parse().ok()?,
                    stage: value_of(&STAGES, stage)?,
                    address: if address == "-" { String::new() } else { address.to_owned() },
                    ..HostEntry::default()
                };
                flags.iter().try_for_each(|flag| entry.read_flag(flag))?;
                self.hosts.insert(node_of(node)?, entry);
            }
            ["lost", node, name, ref text @ ..] if is_part_name(name) => {
                let text = text.join(" ").replace(char::is_control, "?");
                self.hosts.get_mut(&node_of(node)?)?.losses.insert(name.to_owned(), text);
            }
            ["place", name, node, wish, removals] if is_part_name(name) => {
                let wish = value_of(&WISHES, wish)?;
                *self.place_mut(name, node_of(node)?) =
                    PartEntry { wish, removals: removals.parse().ok()? };
            }
            ["retired", name] if is_part_name(name) => _ = self.retired.insert(name.to_owned()),
            _ => return None,
        }
        Some(())
    }
}

impl HostEntry {
    fn read_flag(&mut self, flag: &str) -> Option<()> {
        match flag {
            "reader" => self.role = Role::Reader,
            "all-parts" => self.joins_all = true,
            "draining" => self.removal = Some(Removal::Safe),
            "forced" => self.removal = Some(Removal::Forced),
            _ => self.incarnation = flag.strip_prefix("incarnation=")?.parse().ok()?,
        }
        Some(())
    }

    fn flags(&self) -> String {
        let flags = [
            (self.role == Role::Reader, " reader"),
            (self.joins_all, " all-parts"),
            (self.removal == Some(Removal::Safe), " draining"),
            (self.removal == Some(Removal::Forced), " forced"),
        ];
        let mut text = String::from_iter(flags.iter().filter(|(is_set, _)| *is_set).map(|it| it.1));
        if self.incarnation > 0 {
            _ = write!(text, " incarnation={}", self.incarnation);
        }
        text
    }
}

impl fmt::Display for Agreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.record)?;
        if self.promised != Ballot::default() {
            writeln!(f, "promised {} {}", self.promised.round, self.promised.nonce)?;
        }
        if let Some(proposal) = &self.proposal {
            writeln!(f, "proposal {} {}", proposal.ballot.round, proposal.ballot.nonce)?;
            for line in proposal.record.to_string().lines() {
                writeln!(f, "next {line}")?;
            }
        }
        if self.abstains {
            writeln!(f, "abstains")?;
        }
        Ok(())
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.version != Version::default() {
            writeln!(f, "record {} {}", self.version.recoveries, self.version.number)?;
        }
        if let Some(count) = self.replicas {
            writeln!(f, "replicas {count}")?;
        }
        for (NodeId(node), entry) in &self.hosts {
            let stage = word_of(&STAGES, entry.stage);
            let address = if entry.address.is_empty() { "-" } else { &entry.address };
            writeln!(f, "host {node} {} {stage} {address}{}", entry.changes, entry.flags())?;
            for (name, loss) in &entry.losses {
                writeln!(f, "lost {node} {name} {loss}")?;
            }
        }
        for ((name, NodeId(node)), PartEntry { wish, removals }) in &self.places {
            writeln!(f, "place {name} {node} {} {removals}", word_of(&WISHES, *wish))?;
        }
        for name in &self.retired {
            writeln!(f, "retired {name}")?;
        }
        Ok(())
    }
}

fn read_ballot(round: &str, nonce: &str) -> Option<Ballot> {
    Some(Ballot { round: round.parse().ok()?, nonce: nonce.parse().ok()? })
}

fn value_of<T: Copy>(table: &[(&str, T)], word: &str) -> Option<T> {
    table.iter().find(|(known, _)| *known == word).map(|(_, value)| *value)
}

fn word_of<T: Copy + PartialEq>(table: &[(&'static str, T)], value: T) -> &'static str {
    table.iter().find(|(_, known)| *known == value).expect("the table has each value").0
}

const STAGES: [(&str, Stage); 4] = [
    ("joining", Stage::Joining),
    ("added", Stage::Member),
    ("leaving", Stage::Leaving),
    ("removed", Stage::Removed),
];

const WISHES: [(&str, Option<Wish>); 6] = [
    ("-", None),
    ("voter", Some(Wish::In(Role::Voter))),
    ("reader", Some(Wish::In(Role::Reader))),
    ("leaving", Some(Wish::Leaving(Removal::Safe))),
    ("forced", Some(Wish::Leaving(Removal::Forced))),
    ("gone", Some(Wish::Gone)),
];
