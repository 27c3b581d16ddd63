//! The table of what each release has stored.

use std::path::PathBuf;

use crate::compat::build::{Build, Builder};
use crate::compat::cases::{Case, Report};
use crate::compat::cluster::Cluster;
use crate::compat::entry_point::{self, EntryPoint, KV, Kind};
use crate::compat::program::{Hosting, Program};
use crate::compat::release::Release;

/// The data of one released cluster.
pub(super) struct Recording {
    pub(super) release: Release,
    pub(super) ending: Ending,
    /// The name of its entry point, or of its [`Hosts`].
    subject: &'static str,
    hosts: Option<&'static Hosts>,
}

/// The way in which a released cluster has ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Ending {
    /// The nodes were killed, with a snapshot and a log after it.
    Killed,
    /// The nodes were stopped cleanly. Where the members can change, n2 was removed before.
    Stopped,
    /// The nodes were killed while n4 was a learner, or a member of only the first part.
    HalfAdded,
    /// Only a backup is left.
    Backup,
    /// A backup was restored, and the nodes have not started since.
    Restored,
    /// The nodes had continued on the data of the first release with their entry point, and were
    /// killed. Their logs have the entries that only an upgrade writes.
    Upgraded,
}

/// Three hosts with several parts. With a name that begins with `main`, the first part was their
/// `main_part`.
struct Hosts {
    name: &'static str,
    parts: &'static [&'static str],
    endings: &'static [Ending],
}

impl Recording {
    pub(super) fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for entry_point in entry_point::ALL {
            for release in entry_point.since.and_later() {
                for ending in endings_of(entry_point, release) {
                    all.push(Self { release, ending, subject: entry_point.name, hosts: None });
                }
            }
        }

        for hosts in &HOSTS {
            for release in Release::V0_1_2.and_later() {
                for &ending in hosts.endings {
                    all.push(Self { release, ending, subject: hosts.name, hosts: Some(hosts) });
                }
            }
        }
        all
    }

    /// Runs `check` with a new cluster for each of the `recordings` that `report` wants.
    pub(super) fn run<'a>(
        builder: &Builder<'_>,
        report: &Report<'_>,
        verb: &str,
        recordings: &[Self],
        check: impl Fn(&Self, &mut Cluster<'a>) -> Result<String, String> + Sync,
    ) {
        let name_of = |it: &Self| format!("{verb} {} of {}", it.name(), it.release);
        let mut cases = Vec::new();
        for it in recordings.iter().filter(|it| report.wants(&name_of(it))) {
            cases.push(Case { name: name_of(it), entry_point: it.first_part() });
        }
        report.run_clusters(builder, &cases, |case, cluster| {
            let recording = recordings.iter().find(|it| name_of(it) == case.name);
            check(recording.expect("the case was made from it"), cluster)
        });
    }

    pub(super) fn name(&self) -> String {
        let suffix = match self.ending {
            Ending::Killed => "",
            Ending::Stopped => "-stopped",
            Ending::HalfAdded => "-half-added",
            Ending::Backup => "-backup",
            Ending::Restored => "-restored",
            Ending::Upgraded => "-upgraded",
        };
        format!("{}{suffix}", self.subject)
    }

    pub(super) fn path(&self, builder: &Builder<'_>, extension: &str) -> PathBuf {
        let name = format!("{}/{}.{extension}", self.release, self.name());
        builder.root.join("xtask/compat/stored").join(name)
    }

    pub(super) fn parts(&self) -> Vec<EntryPoint> {
        match self.hosts {
            Some(hosts) => hosts.parts.iter().map(|name| EntryPoint::named(name)).collect(),
            None => vec![EntryPoint::named(self.subject)],
        }
    }

    pub(super) fn first_part(&self) -> EntryPoint {
        self.parts()[0]
    }

    pub(super) fn program<'a>(&self, build: &'a Build) -> Program<'a> {
        let alone = Program::new(self.first_part(), build);
        let Some(&Hosts { parts, .. }) = self.hosts else { return alone };
        Program { hosting: Hosting::Hosted, parts, ..alone }
    }
}

/// Returns the endings of an entry point that runs standalone.
fn endings_of(entry_point: EntryPoint, release: Release) -> Vec<Ending> {
    if release < Release::V0_1_2 || entry_point == KV {
        return vec![Ending::Killed];
    }

    let mut endings = vec![Ending::Killed, Ending::Stopped];
    if matches!(entry_point.kind, Kind::Raft | Kind::Shards) {
        endings.push(Ending::Backup);
    }
    match entry_point.name {
        "node" | "node-on-redb" => endings.extend([Ending::HalfAdded, Ending::Restored]),
        "shards" => endings.push(Ending::Restored),
        _ => {}
    }
    if entry_point.since < release && entry_point.kind != Kind::Database {
        endings.push(Ending::Upgraded);
    }
    endings
}

const HOSTS: [Hosts; 5] = [
    Hosts {
        name: "hosts",
        parts: ALL_PARTS,
        endings: &[Ending::Killed, Ending::Stopped, Ending::Backup, Ending::Restored],
    },
    Hosts {
        name: "main-node",
        parts: ALL_PARTS,
        endings: &[Ending::Killed, Ending::Stopped, Ending::Backup],
    },
    Hosts {
        name: "main-shards",
        parts: &["shards", "node", "workflows"],
        endings: &[Ending::Killed, Ending::Stopped],
    },
    Hosts { name: "hosts", parts: GROWING_PARTS, endings: &[Ending::HalfAdded] },
    Hosts { name: "main-node", parts: GROWING_PARTS, endings: &[Ending::HalfAdded] },
];

const ALL_PARTS: &[&str] = &[
    "node",
    "node-on-redb",
    "consistent-core",
    "work-queue",
    "shards",
    "replicated",
    "register",
    "participant",
    "replica",
    "store",
    "workflows",
    "sagas",
];

/// Parts that also run at a host that is added.
const GROWING_PARTS: &[&str] = &["node", "consistent-core", "shards", "replicated", "workflows"];
