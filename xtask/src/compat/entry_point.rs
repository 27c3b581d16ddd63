//! The entry points, and the ways in which their clusters differ.

use super::release::Release;

/// The example `kv`, or an adapter in `xtask/compat/member`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct EntryPoint {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// The first release that has it.
    pub(super) since: Release,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    /// One Raft group, whose members can change.
    Raft,
    /// Many Raft groups.
    Shards,
    /// A core on `Running`, whose members are fixed.
    Hosted,
    /// Members that keep everything in one PostgreSQL database.
    Database,
    /// Each node has its own data, and no keys.
    Local,
}

impl EntryPoint {
    const fn new(name: &'static str, kind: Kind, since: Release) -> Self {
        Self { name, kind, since }
    }

    /// Returns the entry point with this name.
    pub(super) fn named(name: &str) -> Self {
        ALL.into_iter().find(|it| it.name == name).expect("the tables name only entry points")
    }

    /// Returns whether it accepts `put`. The others accept `resume`.
    pub(super) fn has_keys(self) -> bool {
        self.kind != Kind::Local && self != DATABASE_WORKFLOWS
    }
}

pub(super) const KV: EntryPoint = EntryPoint::new("kv", Kind::Raft, Release::First);
pub(super) const REPLICA: EntryPoint = EntryPoint::new("replica", Kind::Hosted, Release::V0_1_1);
const DATABASE_WORKFLOWS: EntryPoint =
    EntryPoint::new("database-workflows", Kind::Database, Release::V0_1_2);

pub(super) const ALL: [EntryPoint; 20] = [
    KV,
    EntryPoint::new("node", Kind::Raft, Release::V0_1_0),
    EntryPoint::new("consistent-core", Kind::Raft, Release::V0_1_0),
    EntryPoint::new("node-on-redb", Kind::Raft, Release::V0_1_1),
    EntryPoint::new("work-queue", Kind::Raft, Release::V0_1_1),
    EntryPoint::new("shards", Kind::Shards, Release::V0_1_1),
    EntryPoint::new("replicated", Kind::Hosted, Release::V0_1_1),
    EntryPoint::new("register", Kind::Hosted, Release::V0_1_1),
    EntryPoint::new("participant", Kind::Hosted, Release::V0_1_1),
    REPLICA,
    EntryPoint::new("store", Kind::Hosted, Release::V0_1_1),
    EntryPoint::new("database", Kind::Database, Release::V0_1_1),
    EntryPoint::new("nested-options", Kind::Raft, Release::V0_1_2),
    DATABASE_WORKFLOWS,
    EntryPoint::new("workflows", Kind::Local, Release::V0_1_2),
    EntryPoint::new("sagas", Kind::Local, Release::V0_1_2),
    EntryPoint::new("xa", Kind::Local, Release::V0_1_2),
    EntryPoint::new("wal", Kind::Local, Release::V0_1_2),
    EntryPoint::new("raft-store", Kind::Local, Release::V0_1_2),
    EntryPoint::new("bucket", Kind::Local, Release::V0_1_2),
];
