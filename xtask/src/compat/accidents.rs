//! One table of operators' accidents, which runs against every entry point as real processes.
//!
//! Each case ends in one of two ways: nothing is lost, or a node names the cause and a remedy. The
//! case then follows that remedy. An entry point joins the table by a line in [`DEFENSES`].

mod damage;
mod mix_ups;
mod old_copies;
mod only_copy;
mod parts;
mod replica;
mod room;
mod trial;

use std::collections::BTreeMap;

use self::trial::Trial;
use super::build::Builder;
use super::cases::{Case, Report};
use super::entry_point;
use super::program::{Hosting, Program};

/// How an entry point treats a directory that has gone back.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Defense {
    /// The peers rebuild the node.
    Rebuild,
    /// The node keeps its files, and copies what they lack.
    Refill,
    /// The node has the only copy, so an operator must accept the loss.
    Refuse,
    /// The old copy merges with its peers.
    Merge,
}

struct Accident {
    name: &'static str,
    applies_to: fn(&str, Defense) -> bool,
    run: fn(&mut Trial<'_, '_>) -> Result<String, String>,
}

const DEFENSES: [(&str, Defense); 10] = [
    ("node", Defense::Rebuild),
    ("node-on-redb", Defense::Rebuild),
    ("consistent-core", Defense::Rebuild),
    ("work-queue", Defense::Rebuild),
    ("shards", Defense::Rebuild),
    ("register", Defense::Rebuild),
    ("replica", Defense::Rebuild),
    ("store", Defense::Refill),
    ("participant", Defense::Refuse),
    ("replicated", Defense::Merge),
];

const ACCIDENTS: &[Accident] = &[
    Accident { name: "kills", applies_to: all, run: damage::kills },
    Accident { name: "emptied", applies_to: all, run: damage::emptied },
    Accident { name: "emptied-two", applies_to: has_no_roles, run: damage::emptied_two },
    Accident { name: "wrong-path", applies_to: all, run: damage::wrong_path },
    Accident { name: "foreign", applies_to: all, run: damage::foreign },
    Accident { name: "wrong-paths", applies_to: all, run: mix_ups::wrong_paths },
    Accident { name: "other-cluster", applies_to: all, run: mix_ups::other_cluster },
    Accident { name: "restore", applies_to: has_backups, run: mix_ups::restore },
    Accident { name: "deleted-directory", applies_to: all, run: damage::deleted_directory },
    Accident { name: "deleted-logs", applies_to: all, run: damage::deleted_logs },
    Accident { name: "cut-log", applies_to: all, run: damage::cut_log },
    Accident { name: "only-copy", applies_to: has_only_copy, run: only_copy::corrupt_record },
    Accident { name: "corrupt-record", applies_to: mends_nothing, run: damage::corrupt_record },
    Accident { name: "wrong-clock", applies_to: dates_directories, run: damage::wrong_clock },
    Accident { name: "small-disks", applies_to: all, run: room::small_disks },
    Accident { name: "no-handles", applies_to: all, run: room::no_handles },
    Accident { name: "frees-room", applies_to: has_long_log, run: room::frees_room },
    Accident { name: "full-disk", applies_to: all, run: room::full_disk },
    Accident { name: "old-copy", applies_to: all, run: old_copies::beside_running_peers },
    Accident { name: "old-majority", applies_to: has_quorums, run: old_copies::in_a_majority },
    Accident { name: "old-unwitnessed", applies_to: has_quorums, run: old_copies::unwitnessed },
    Accident { name: "old-absent", applies_to: has_one_history, run: old_copies::absent },
    Accident { name: "old-everywhere", applies_to: has_quorums, run: old_copies::everywhere },
    Accident { name: "clone", applies_to: makes_claims, run: old_copies::clone },
    Accident { name: "idle-clone", applies_to: all, run: old_copies::idle_clone },
    Accident { name: "forked-log", applies_to: replica::only, run: replica::forked_log },
    Accident { name: "forked-roles", applies_to: replica::only, run: replica::forked_roles },
    Accident { name: "last-segment", applies_to: replica::only, run: replica::last_segment },
    Accident { name: "corrupt-entry", applies_to: replica::only, run: replica::corrupt_entry },
    Accident { name: "last-directory", applies_to: replica::only, run: replica::last_directory },
    Accident { name: "deleted-roles", applies_to: replica::only, run: replica::deleted_roles },
];

/// The entry points for the accidents that strike one part of a host, and not all of it.
const ON_HOSTS: [&str; 4] = ["node", "replica", "participant", "replicated"];

const ACCIDENTS_OF_PARTS: &[Accident] = &[
    Accident { name: "emptied-part", applies_to: all, run: parts::emptied_part },
    Accident { name: "unmounted-parts", applies_to: all, run: parts::unmounted_parts },
    Accident { name: "only-part", applies_to: all, run: parts::only_part },
];

pub(super) fn check(builder: &Builder<'_>, report: &Report<'_>) -> Result<(), String> {
    let alone = ACCIDENTS.iter().map(|accident| (accident, Hosting::Alone));
    let hosted = ACCIDENTS_OF_PARTS.iter().map(|it| (it, Hosting::Hosted));

    // All cases share one queue, so that no accident waits for the slowest case of another.
    let mut queue = Vec::new();
    let mut plans = BTreeMap::new();
    for (accident, hosting) in alone.chain(hosted) {
        for case in cases(report, accident, hosting) {
            plans.insert(case.name.clone(), (accident, hosting));
            queue.push(case);
        }
    }

    let today = builder.today()?;
    report.run_clusters(builder, &queue, |case, cluster| {
        let (accident, hosting) = plans[&case.name];
        let defense = defense_of(case.entry_point.name).ok_or("it has no defense")?;
        let program = Program { hosting, ..Program::new(case.entry_point, &today) };
        (accident.run)(&mut Trial::start(cluster, program, defense)?)
    });
    Ok(())
}

fn cases(report: &Report<'_>, accident: &Accident, hosting: Hosting) -> Vec<Case> {
    let mut cases = Vec::new();
    for entry_point in entry_point::ALL {
        let place = match hosting {
            Hosting::Alone => "",
            _ if ON_HOSTS.contains(&entry_point.name) => " on a host",
            _ => continue,
        };
        let name = format!("accident {} at {}{place}", accident.name, entry_point.name);
        let defense = defense_of(entry_point.name);
        if defense.is_some_and(|it| (accident.applies_to)(entry_point.name, it))
            && report.wants(&name)
        {
            cases.push(Case { name, entry_point });
        }
    }
    cases
}

fn defense_of(entry_point: &str) -> Option<Defense> {
    DEFENSES.iter().find(|(name, _)| *name == entry_point).map(|(_, defense)| *defense)
}

const fn all(_: &str, _: Defense) -> bool {
    true
}

fn has_replicas(_: &str, defense: Defense) -> bool {
    defense != Defense::Refuse
}

fn has_only_copy(_: &str, defense: Defense) -> bool {
    defense == Defense::Refuse
}

/// A replica mends a corrupt record before an operator could act.
fn mends_nothing(entry_point: &str, defense: Defense) -> bool {
    has_replicas(entry_point, defense) && entry_point != "replica"
}

fn has_quorums(_: &str, defense: Defense) -> bool {
    matches!(defense, Defense::Rebuild | Defense::Refill)
}

fn has_one_history(_: &str, defense: Defense) -> bool {
    defense == Defense::Rebuild
}

fn makes_claims(_: &str, defense: Defense) -> bool {
    defense != Defense::Merge
}

/// A `Replica` has cases of its own.
fn has_no_roles(entry_point: &str, _: Defense) -> bool {
    entry_point != "replica"
}

fn has_backups(entry_point: &str, _: Defense) -> bool {
    ["node", "node-on-redb", "consistent-core", "work-queue"].contains(&entry_point)
}

/// The other logs keep little that a start could free.
fn has_long_log(entry_point: &str, defense: Defense) -> bool {
    has_backups(entry_point, defense) || entry_point == "shards"
}

fn dates_directories(entry_point: &str, _: Defense) -> bool {
    ["register", "replica"].contains(&entry_point)
}
