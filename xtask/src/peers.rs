//! Comparisons with other libraries. Their programs are a separate workspace in `benches/peers`, so
//! that nothing else builds them.

mod headline;
mod page;
mod row;
mod summary;

use std::path::Path;
use std::{env, fs};

use self::summary::Summary;
use crate::{clients, shell};

/// Runs the named families and parts, or all families. A full run also renders the results.
///
/// # Errors
///
/// If the comparison does not exist or fails.
pub fn run(root: &Path, names: &[&str], quick: bool, json: bool) -> Result<(), String> {
    if !root.join(MANIFEST).is_file() {
        return Err(format!("there is no {MANIFEST}"));
    }
    let mut cargo = shell::cargo(root);

    if names.is_empty() || names.iter().any(|it| NEED_KAFKA_CLIENTS.contains(it)) {
        let variables = ["KCAT_BIN", "RDKAFKA_LIBRARY", "CONFLUENT_PACKAGES"];
        clients::install(root, "kafka", &variables, &mut cargo)?;
    }
    let needs_dbos = names.is_empty() || names.iter().any(|it| NEED_DBOS.contains(it));
    if needs_dbos && env::var_os("DBOS_MODULES").is_none() {
        clients::install(root, "dbos", &["DBOS_MODULES"], &mut cargo)?;
    }
    let needs_etcd = names.is_empty() || names.iter().any(|it| NEED_ETCD.contains(it));
    if needs_etcd && env::var_os("ETCD_BIN").is_none() {
        clients::install(root, "etcd", &["ETCD_BIN"], &mut cargo)
            .map_err(|why| format!("{why}: set ETCD_BIN to the path of etcd 3.5.16"))?;
    }

    let status = cargo
        .args(arguments(names, quick, json))
        // dtmrs has no other setting for its pool, and is fastest on PostgreSQL with this size.
        .env("DTMRS_DB_POOL", "16")
        .status()
        .map_err(|error| format!("cargo cannot be started: {error}"))?;
    // A run that fails may have recorded some families.
    if !quick {
        render(root)?;
    }
    if status.success() { Ok(()) } else { Err("the comparison failed".into()) }
}

/// Runs the parts that have the rows of the README.
///
/// # Errors
///
/// If a comparison fails, or if a full run has recorded a row below its floor in all rounds.
pub fn run_headline(root: &Path, quick: bool, json: bool) -> Result<(), String> {
    run(root, &headline::parts(), quick, json)?;
    if quick { Ok(()) } else { headline::check_floors(&read(root, RECORDED)?) }
}

/// Writes `RESULTS.md`, the charts and the table of the README from the recorded measurements.
///
/// # Errors
///
/// If a file cannot be read or written.
pub fn render(root: &Path) -> Result<(), String> {
    for (path, text) in rendered(root)? {
        fs::write(root.join(path), text).map_err(|error| format!("{path}: {error}"))?;
    }
    Ok(())
}

/// Returns the path of each file that shows the measurements, with the text that it must have.
fn rendered(root: &Path) -> Result<[(&'static str, String); 4], String> {
    let recorded = read(root, RECORDED)?;
    Ok([
        (PAGE, page::render(&recorded)),
        (CHART, Summary::of(&recorded).chart()),
        (README, headline::readme(&read(root, README)?, &recorded)?),
        (HEADLINE_CHART, headline::summary(&recorded).chart()),
    ])
}

fn read(root: &Path, path: &str) -> Result<String, String> {
    fs::read_to_string(root.join(path)).map_err(|error| format!("{path}: {error}"))
}

fn arguments<'a>(names: &[&'a str], quick: bool, json: bool) -> Vec<&'a str> {
    let mut arguments = vec!["run", "--release", "--manifest-path", MANIFEST];
    let whole = if let [name] = names { name.split('-').next() } else { None };
    // These families need none of the libraries that the others are compared with.
    if let Some(
        "cassandra" | "coordination" | "etcd" | "kafka" | "node" | "replication" | "shop"
        | "zookeeper",
    ) = whole
    {
        arguments.push("--no-default-features");
    }
    if let Some(
        feature @ ("partitioning" | "postgres" | "resilience" | "shards" | "sql" | "stores"
        | "transactions"),
    ) = whole
    {
        arguments.extend(["--no-default-features", "--features", feature]);
    }
    arguments.push("--");
    arguments.extend(names);
    arguments.extend(quick.then_some("--quick"));
    arguments.extend(json.then_some("--json"));
    arguments
}

const MANIFEST: &str = "benches/peers/Cargo.toml";
const RECORDED: &str = "benches/peers/recorded.txt";
const PAGE: &str = "benches/peers/RESULTS.md";
const CHART: &str = "benches/peers/summary.svg";
const README: &str = "README.md";
const HEADLINE_CHART: &str = "benches/peers/headline.svg";

const NEED_KAFKA_CLIENTS: &[&str] =
    &["kafka", "kafka-compaction", "kafka-kcat", "kafka-transactions"];
const NEED_DBOS: &[&str] = &["postgres", "postgres-functions"];
const NEED_ETCD: &[&str] = &[
    "coordination",
    "etcd",
    "etcd-puts",
    "node",
    "node-distant",
    "node-tail",
    "node-writes",
    "shards",
    "shards-redb",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_and_the_charts_show_the_recorded_measurements() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for (path, text) in rendered(&root).unwrap() {
            assert!(read(&root, path) == Ok(text), "{path}: run `cargo xtask peers --render`");
        }
    }

    #[test]
    fn flags_are_passed_on() {
        let given = |name: Option<&str>, quick, json| {
            arguments(name.as_slice(), quick, json)[4..].join(" ")
        };
        assert_eq!(given(None, false, false), "--");
        for family in [
            "cassandra",
            "etcd",
            "kafka",
            "kafka-kcat",
            "node",
            "node-secured",
            "replication",
            "shop",
            "zookeeper",
        ] {
            let expected = format!("--no-default-features -- {family}");
            assert_eq!(given(Some(family), false, false), expected);
        }
        let postgres = given(Some("postgres"), false, false);
        assert_eq!(postgres, "--no-default-features --features postgres -- postgres");
        assert_eq!(given(Some("sql"), false, false), "--no-default-features --features sql -- sql");
        for family in ["shards", "shards-redb"] {
            let expected = format!("--no-default-features --features shards -- {family}");
            assert_eq!(given(Some(family), false, false), expected);
        }
        assert_eq!(given(Some("wal"), true, false), "-- wal --quick");
        assert_eq!(given(None, true, true), "-- --quick --json");
        assert_eq!(arguments(&["etcd", "wal"], false, false)[4..], ["--", "etcd", "wal"]);
    }

    #[test]
    fn a_missing_comparison_is_an_error() {
        let nowhere = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        let why = run(&nowhere, &[], false, false).expect_err("there are no peers");
        assert!(why.contains("benches/peers"), "{why}");
    }
}
