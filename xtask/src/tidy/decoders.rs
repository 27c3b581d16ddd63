//! Every decoder of bytes from outside has a fuzz target.

use crate::tree::{Package, Tree};

/// Returns decoders without a fuzz target, and targets that are not built.
pub(super) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for package in tree.packages().filter(Package::is_published) {
        for (path, text) in tree.below(&format!("{}/src", package.dir)) {
            let Some(index) = text.lines().position(is_decoder) else { continue };
            let at = index + 1;
            match TARGETS.iter().find(|(file, _)| *file == path) {
                None => findings.push(format!("{path}:{at}: name its fuzz target in {HERE}")),
                Some((_, target)) if !tree.has(&format!("xtask/fuzz/fuzz_targets/{target}.rs")) => {
                    findings
                        .push(format!("{path}:{at}: add `xtask/fuzz/fuzz_targets/{target}.rs`"));
                }
                Some(_) => {}
            }
        }
    }
    let manifest = tree.text("xtask/fuzz/Cargo.toml").unwrap_or_default();
    for (path, _) in tree.below("xtask/fuzz/fuzz_targets") {
        let name = path.trim_start_matches("xtask/fuzz/");
        if !manifest.contains(&format!("path = \"{name}\"")) {
            findings.push(format!(
                "{path}:1: name it in `xtask/fuzz/Cargo.toml`, or it is never built"
            ));
        }
    }
    findings
}

/// Returns whether the line begins a decoder.
fn is_decoder(line: &str) -> bool {
    let is_wire = line.starts_with("impl") && line.contains("Wire for ");
    let is_wire = is_wire || line.starts_with("versioned!(");
    let is_public = line.trim_start().starts_with("pub");
    is_wire
        || is_public
            && ["fn decode(", "fn next_frame(", "fn read(source", "fn from_json("]
                .iter()
                .any(|it| line.contains(it))
}

const HERE: &str = "xtask/src/tidy/decoders.rs";

/// Files with decoders, and the fuzz target that reaches them.
const TARGETS: &[(&str, &str)] = &[
    ("clocks/src/context.rs", "clocks_forms"),
    ("clocks/src/dotted.rs", "clocks_forms"),
    ("clocks/src/generation.rs", "clocks_forms"),
    ("clocks/src/interval_tree.rs", "clocks_forms"),
    ("clocks/src/lamport.rs", "clocks_forms"),
    ("clocks/src/siblings.rs", "clocks_forms"),
    ("clocks/src/timestamp.rs", "clocks_forms"),
    ("clocks/src/vector.rs", "clocks_forms"),
    ("clocks/src/versions/revisions.rs", "clocks_forms"),
    ("consensus/src/entry.rs", "shards_forms"),
    ("consensus/src/groups/replica_id.rs", "shards_forms"),
    ("consensus/src/membership.rs", "raft_record"),
    ("consensus/src/paxos/message.rs", "paxos_register"),
    ("consensus/src/raft/message/wire.rs", "raft_message"),
    ("consensus/src/raft/record.rs", "raft_record"),
    ("crates/quorate/src/coordination/work_queue/store.rs", "coordination_queue"),
    ("crates/core/src/wire.rs", "core_forms"),
    ("crates/core/src/wire/collections.rs", "core_forms"),
    ("crates/core/src/wire/scalars.rs", "core_forms"),
    ("crates/core/src/witness.rs", "core_forms"),
    ("crdt/src/bounded_counter.rs", "crdt_forms"),
    ("crdt/src/causal_log.rs", "crdt_forms"),
    ("crdt/src/count.rs", "crdt_forms"),
    ("crdt/src/delta.rs", "crdt_forms"),
    ("crdt/src/g_counter.rs", "crdt_forms"),
    ("crdt/src/named/stored.rs", "crdt_named"),
    ("crdt/src/named/trial.rs", "crdt_named"),
    ("crdt/src/or_map.rs", "crdt_forms"),
    ("crdt/src/replicator/codec.rs", "crdt_forms"),
    ("crdt/src/replicator/record.rs", "crdt_forms"),
    ("crdt/src/rw_set.rs", "crdt_forms"),
    ("crdt/src/stamped.rs", "crdt_forms"),
    ("crates/quorate/src/running/trials/frame.rs", "crdt_named"),
    ("membership/src/cluster/datagram.rs", "membership_datagrams"),
    ("membership/src/gossip/packet.rs", "membership_messages"),
    ("membership/src/message.rs", "membership_messages"),
    ("membership/src/swim/packet.rs", "membership_messages"),
    ("crates/quorate/src/server/admin/message.rs", "host_forms"),
    ("crates/quorate/src/server/admin/request.rs", "host_forms"),
    ("crates/quorate/src/server/backup/format.rs", "host_forms"),
    ("crates/object-store/src/election/lease.rs", "object_store_forms"),
    ("crates/object-store/src/log/objects.rs", "object_store_forms"),
    ("crates/object-store/src/log/records.rs", "object_store_forms"),
    ("partitioning/src/host/record.rs", "partitioning_moves"),
    ("partitioning/src/mover/message.rs", "partitioning_moves"),
    ("crates/quorate/src/engine/protocol/batch.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/calls.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/calls/refusal.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/calls/reply.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/directory_numbers.rs", "node_forms"),
    ("crates/quorate/src/engine/state/disk/layout.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/entry.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/header.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/identity.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/keys.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/relay/copies/message.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/relay/message.rs", "node_forms"),
    ("crates/quorate/src/engine/state/replicated.rs", "node_forms"),
    ("crates/quorate/src/engine/state/tables.rs", "node_forms"),
    ("crates/quorate/src/engine/protocol/requests.rs", "node_forms"),
    ("crates/raft-store/src/positions.rs", "raft_store"),
    ("crates/raft-store/src/group_store/stored.rs", "shards_log"),
    ("crates/quorate/src/replication/packet.rs", "replication_primary"),
    ("crates/quorate/src/replication/roster.rs", "replication_primary"),
    ("crates/quorate/src/replication/store/addresses.rs", "replication_leaderless"),
    ("crates/replication/src/primary/horizon.rs", "replication_primary"),
    ("crates/replication/src/leaderless/body/wire.rs", "replication_leaderless"),
    ("crates/replication/src/leaderless/found.rs", "replication_leaderless"),
    ("crates/replication/src/leaderless/identity.rs", "replication_leaderless"),
    ("crates/replication/src/leaderless/item.rs", "replication_leaderless"),
    ("crates/replication/src/leaderless/layout/wire.rs", "replication_leaderless"),
    ("crates/replication/src/leaderless/message.rs", "replication_leaderless"),
    ("crates/replication/src/leaderless/range.rs", "replication_leaderless"),
    ("crates/replication/src/leaderless/record.rs", "replication_leaderless"),
    ("crates/replication/src/leaderless/register.rs", "replication_leaderless"),
    ("crates/replication/src/primary/log_store/header.rs", "replication_primary"),
    ("crates/replication/src/primary/message/wire.rs", "replication_primary"),
    ("crates/replication/src/primary/position.rs", "replication_primary"),
    ("crates/replication/src/primary/roles.rs", "replication_primary"),
    ("consensus/src/groups/message.rs", "shards_forms"),
    ("crates/quorate/src/internal/table.rs", "shards_forms"),
    ("crates/shards/src/admin.rs", "shards_forms"),
    ("crates/shards/src/backup/pages.rs", "shards_forms"),
    ("crates/shards/src/backup/records.rs", "shards_forms"),
    ("crates/shards/src/form.rs", "shards_forms"),
    ("crates/shards/src/form/entries.rs", "shards_forms"),
    ("crates/shards/src/form/health.rs", "shards_forms"),
    ("crates/shards/src/form/merges.rs", "shards_forms"),
    ("crates/shards/src/form/messages.rs", "shards_forms"),
    ("crates/shards/src/form/recovery.rs", "shards_forms"),
    ("crates/shards/src/form/requests.rs", "shards_forms"),
    ("crates/shards/src/form/stored.rs", "shards_forms"),
    ("crates/shards/src/layout.rs", "shards_forms"),
    ("crates/shards/src/message.rs", "shards_forms"),
    ("crates/shards/src/transactions/protocol/forms.rs", "shards_forms"),
    ("partitioning/src/mover/record.rs", "partitioning_moves"),
    ("partitioning/src/range_map.rs", "shards_forms"),
    ("partitioning/src/ring/wire.rs", "partitioning_forms"),
    // This module reads text files, which may come from other tools.
    ("crates/check/src/history/transactions.rs", "sim_transactions"),
    ("crates/sim/src/maelstrom/message.rs", "sim_maelstrom"),
    ("crates/sim/src/plan/json.rs", "sim_plan"),
    ("crates/sim/src/recording/read.rs", "sim_recording"),
    ("transactions/src/journal.rs", "transactions_commits"),
    ("transactions/src/ledger/record.rs", "transactions_ledger"),
    ("transactions/src/percolator/cells.rs", "transactions_percolator"),
    ("transactions/src/percolator/message.rs", "transactions_percolator"),
    ("transactions/src/percolator/row.rs", "transactions_percolator"),
    ("transactions/src/percolator/shard/record.rs", "transactions_percolator"),
    ("transactions/src/percolator/wire.rs", "transactions_percolator"),
    ("transactions/src/mvcc/footprint.rs", "transactions_redo"),
    ("transactions/src/receiver/record.rs", "transactions_forms"),
    ("transactions/src/saga/detached/stored.rs", "transactions_detached"),
    ("transactions/src/saga/flow/status.rs", "transactions_detached"),
    ("transactions/src/saga/record.rs", "transactions_sagas"),
    ("transactions/src/saga/flow/turn.rs", "transactions_functions"),
    ("transactions/src/workflow/failed.rs", "transactions_functions"),
    ("transactions/src/workflow/internal.rs", "transactions_functions"),
    ("transactions/src/sessions.rs", "transactions_forms"),
    ("transactions/src/three_phase.rs", "transactions_commits"),
    ("transactions/src/transaction.rs", "transactions_forms"),
    ("transactions/src/two_phase/wire.rs", "transactions_commits"),
    ("transactions/src/xa/protocol/record.rs", "transactions_xa"),
    ("transactions/src/xa/xid.rs", "transactions_xa"),
    ("crates/transport/src/frame/decoder.rs", "transport_frame"),
    ("crates/transport/src/frame/hello.rs", "transport_hello"),
    ("crates/transport/src/streams/packet.rs", "transport_streams"),
    ("crates/transport/src/tcp/claims/message.rs", "transport_hello"),
    ("crates/transport/src/trace.rs", "transport_trace"),
    ("wal/src/data_dir/history_file.rs", "wal_history"),
    ("wal/src/disk/journal/record.rs", "wal_journal"),
    ("wal/src/format/frame.rs", "wal_frame"),
    ("wal/src/format/header.rs", "wal_header"),
    ("wal/src/format/seal.rs", "wal_footer"),
    ("wal/src/format/snapshot.rs", "wal_snapshot"),
];

#[cfg(test)]
mod tests {
    use super::super::expect;
    use super::*;

    const PACKAGE: (&str, &str) = ("consensus/Cargo.toml", "[package]\n");
    const WIRE: &str = "//! M.\n\nimpl Wire for Message {\n}\n";
    const RECORD: &str = "consensus/src/raft/record.rs";

    #[test]
    fn a_decoder_without_a_target_is_found() {
        expect(
            check,
            &[PACKAGE, (RECORD, WIRE)],
            &["record.rs:3: add `xtask/fuzz/fuzz_targets/raft_"],
        );
        expect(check, &[PACKAGE, ("consensus/src/new.rs", WIRE)], &["new.rs:3: name its fuzz"]);
        let own = "//! O.\nimpl O {\n    pub fn decode(bytes: &[u8]) {}\n}\n";
        expect(check, &[PACKAGE, ("consensus/src/o.rs", own)], &["o.rs:3: name its fuzz target"]);
        let private = own.replace("pub fn", "fn");
        expect(check, &[PACKAGE, ("consensus/src/o.rs", &private)], &[]);
        expect(check, &[PACKAGE, ("consensus/tests/new.rs", WIRE)], &[]);
    }

    #[test]
    fn a_target_that_is_not_built_is_found() {
        let target = ("xtask/fuzz/fuzz_targets/raft_record.rs", "");
        let named = ("xtask/fuzz/Cargo.toml", "[[bin]]\npath = \"fuzz_targets/raft_record.rs\"\n");
        expect(check, &[PACKAGE, (RECORD, WIRE), target, named], &[]);
        expect(check, &[PACKAGE, (RECORD, WIRE), target], &["name it in `xtask/fuzz/Cargo.toml`"]);
    }
}
