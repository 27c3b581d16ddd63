//! A crash at each point of a transaction, with the pending records lost, torn and durable.

use quorate_transactions::Decision::{self, Abort, Commit};

use super::{Cluster, count, played};

const ASKED: &str = "begin; vote n1 yes; vote n2 yes; commit;";
const WORKING: &str = "deliver n0 n1; deliver n0 n2;";
const VOTED: &str = "persist n1; persist n2;";
const WRITING: &str = "deliver n1 n0; deliver n2 n0;";
const DECIDED: &str = "persist n0;";
const TOLD: &str = "deliver n0 n1; deliver n0 n2; persist n1; persist n2;";

/// The name, the verbs before the crash, the node, and the decision if its pending records are lost
/// and if they are durable.
const POINTS: [(&str, &[&str], usize, [Decision; 2]); 17] = [
    ("C0", &[ASKED, "drop n0 n1; drop n0 n2"], 0, [Abort, Abort]),
    ("C1", &[ASKED, "deliver n0 n1; drop n0 n2"], 0, [Abort, Abort]),
    ("C2", &[ASKED, WORKING, VOTED, WRITING, "unwritten"], 0, [Abort, Abort]),
    ("C3", &[ASKED, WORKING, VOTED, WRITING], 0, [Abort, Commit]),
    ("C4", &[ASKED, WORKING, VOTED, WRITING, DECIDED, "drop n0 n1; drop n0 n2"], 0, [Commit; 2]),
    ("C5", &[ASKED, WORKING, VOTED, WRITING, DECIDED, "deliver n0 n1; drop n0 n2"], 0, [Commit; 2]),
    ("C6", &[ASKED, "settle"], 0, [Commit; 2]),
    ("C7", &[ASKED, "settle", "another"], 0, [Commit; 2]),
    ("C8", &[ASKED, WORKING, VOTED, WRITING, "crash n0 durable"], 0, [Commit; 2]),
    ("C9", &[ASKED, WORKING, VOTED, WRITING, "crash n0 durable", "recovering"], 0, [Commit; 2]),
    ("P0", &[ASKED, WORKING], 1, [Abort, Commit]),
    ("P1", &[ASKED, WORKING, VOTED, "drop n1 n0"], 1, [Commit; 2]),
    ("P2", &[ASKED, WORKING, VOTED], 1, [Commit; 2]),
    ("P3", &[ASKED, WORKING, VOTED, WRITING, DECIDED, "deliver n0 n1"], 1, [Commit; 2]),
    ("P4", &[ASKED, WORKING, VOTED, WRITING, DECIDED, TOLD, "drop n1 n0"], 1, [Commit; 2]),
    ("P5", &[ASKED, "vote n1 read-only", WORKING], 1, [Commit; 2]),
    ("P6", &[ASKED, "settle", "checkpoint"], 1, [Commit; 2]),
];

#[test]
fn all_nodes_agree_after_a_crash_at_any_of_17_points() {
    for (name, steps, node, [if_lost, if_durable]) in POINTS {
        for (how, expected) in [("lost", if_lost), ("torn", if_lost), ("durable", if_durable)] {
            let mut cluster = played("");
            steps.iter().for_each(|step| run(&mut cluster, step));
            cluster.play(&format!("crash n{node} {how}; restart n{node}")).heal();
            let applies =
                |node| count(&cluster, &format!("n{node}: deliver Commit transaction=n0.1.1")) > 0;
            let is_commit = expected == Commit;
            assert_eq!(
                [applies(1), applies(2)],
                [is_commit && name != "P5", is_commit],
                "{name} {how}"
            );
            let is_reported = count(&cluster, "deliver Decided Commit transaction=n0.1.1") > 0;
            assert_eq!(is_reported, is_commit, "{name} {how}");
            assert_eq!(
                0,
                count(&cluster, "deliver Abort transaction=n0.1.1") * usize::from(is_commit)
            );
            for core in cluster.sites.iter().flat_map(|site| &site.core) {
                assert_eq!(core.in_doubt().count(), 0, "{name} {how}");
            }
        }
    }
}

fn run(cluster: &mut Cluster, step: &str) {
    match step {
        "unwritten" => cluster.sites[0].pending.clear(),
        "recovering" => cluster.restart(0),
        // The end of the first transaction is pending, in front of the commit of a second one.
        "another" => _ = cluster.play("commit").play(WORKING).play(VOTED).play(WRITING),
        "checkpoint" => {
            let id = cluster.id;
            cluster.core(1).unwrap().checkpoint(id).unwrap();
            cluster.drain(1);
        }
        verbs => _ = cluster.play(verbs),
    }
}
