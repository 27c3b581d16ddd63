//! n3 is cut off from n1 and n2. Both sides write at ONE, and agree after the network has healed.

use quorate_harness::wait;

use super::cluster::{Cluster, RECOVERY_SECONDS};
use super::statements::Answer;
use crate::report::{Report, ensure, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.rows(1, "ALL", BEFORE)?;
    cluster.isolate(3)?;
    report.case("QUORUM is unavailable at the minority, and writes nothing", refuse(cluster));
    report.case("the majority takes writes at ONE", write(cluster, 1, MAJORITY, MAJORITY_ROWS));
    report.case("the minority takes writes at ONE", write(cluster, 3, MINORITY, MINORITY_ROWS));
    report.case("the majority serves QUORUM", expect(cluster, 2, "QUORUM", MAJORITY_ROWS));
    report.case("only the majority can change the schema", change_schema(cluster));

    cluster.reconnect(3)?;
    for id in cluster.ids() {
        let merged = wait::until(RECOVERY_SECONDS, || expect(cluster, id, "ONE", MERGED_ROWS));
        report.case(&format!("after healing, n{id} has the writes of both sides at ONE"), merged);
    }
    cluster.processes.kill(&[1, 2])?;
    report.case("n3 has them in its own copy", expect(cluster, 3, "ONE", MERGED_ROWS));
    Ok(())
}

/// Writes time out until n3 has detected the partition. Those may have been applied.
fn refuse(cluster: &Cluster<'_>) -> Result<(), String> {
    let mut key = 0;
    wait::until(RECOVERY_SECONDS, || {
        key += 1;
        let insert = format!("INSERT INTO shop.probes (k) VALUES ({key})");
        let answers = cluster.ask(3, "QUORUM", &[&insert])?;
        let is_unavailable = matches!(&answers[0], Answer::Error(it) if it.starts_with("1000"));
        ensure(is_unavailable, &format!("the answer is {answers:?}"))
    })?;
    let rows = cluster.rows(3, "ONE", &[&format!("SELECT k FROM shop.probes WHERE k = {key}")])?;
    ensure(rows.is_empty(), "the refused write was applied")
}

/// If the refused `DROP` took effect after the healing, the later cases would miss their table.
fn change_schema(cluster: &Cluster<'_>) -> Result<(), String> {
    let answers = cluster.ask(3, "ONE", &["DROP TABLE shop.t"])?;
    ensure(matches!(answers[0], Answer::Error(_)), "the minority has dropped a table")?;
    cluster.rows(1, "ONE", &["CREATE TABLE shop.added (k int PRIMARY KEY)"]).map(drop)
}

fn write(cluster: &Cluster<'_>, id: u64, texts: &[&str], rows: &[&str]) -> Result<(), String> {
    cluster.rows(id, "ONE", texts)?;
    expect(cluster, id, "ONE", rows)
}

fn expect(cluster: &Cluster<'_>, id: u64, level: &str, expected: &[&str]) -> Result<(), String> {
    let mut rows = cluster.rows(id, level, &["SELECT k, a, b FROM shop.t"])?;
    rows.sort();
    ensure_equal(rows.join("; "), expected.join("; "))
}

const BEFORE: &[&str] = &[
    "CREATE TABLE shop.probes (k int PRIMARY KEY)",
    "CREATE TABLE shop.t (k text PRIMARY KEY, a int, b int)",
    "INSERT INTO shop.t (k, a, b) VALUES ('cells', 0, 0) USING TIMESTAMP 1",
    "INSERT INTO shop.t (k, a, b) VALUES ('gone', 0, 0) USING TIMESTAMP 1",
];

const MAJORITY: &[&str] = &[
    "UPDATE shop.t SET a = 1 WHERE k = 'cells'",
    "DELETE FROM shop.t USING TIMESTAMP 3 WHERE k = 'gone'",
    "INSERT INTO shop.t (k, a, b) VALUES ('left', 1, 1)",
    "INSERT INTO shop.t (k, a, b) VALUES ('newer', 1, 1) USING TIMESTAMP 3",
    "INSERT INTO shop.t (k, a, b) VALUES ('tie', 1, 9) USING TIMESTAMP 2",
];

const MINORITY: &[&str] = &[
    "UPDATE shop.t SET b = 3 WHERE k = 'cells'",
    "UPDATE shop.t USING TIMESTAMP 2 SET b = 3 WHERE k = 'gone'",
    "INSERT INTO shop.t (k, a, b) VALUES ('newer', 3, 3) USING TIMESTAMP 2",
    "INSERT INTO shop.t (k, a, b) VALUES ('right', 3, 3)",
    "INSERT INTO shop.t (k, a, b) VALUES ('tie', 3, 3) USING TIMESTAMP 2",
];

const MAJORITY_ROWS: &[&str] = &["cells | 1 | 0", "left | 1 | 1", "newer | 1 | 1", "tie | 1 | 9"];
const MINORITY_ROWS: &[&str] =
    &["cells | 0 | 3", "gone | 0 | 3", "newer | 3 | 3", "right | 3 | 3", "tie | 3 | 3"];
const MERGED_ROWS: &[&str] =
    &["cells | 1 | 3", "left | 1 | 1", "newer | 1 | 1", "right | 3 | 3", "tie | 3 | 9"];
