//! Comparisons with other libraries. Their programs are a separate workspace in `benches/peers`, so
//! that nothing else builds them.

mod page;
mod row;
mod summary;

use std::fs;
use std::path::Path;

use self::summary::Summary;
use crate::{clients, shell};

/// Runs the comparison of one family, or of all. A full run also renders the results.
///
/// # Errors
///
/// If the comparison does not exist or fails.
pub fn run(root: &Path, family: Option<&str>, quick: bool, json: bool) -> Result<(), String> {
    if !root.join(MANIFEST).is_file() {
        return Err(format!("there is no {MANIFEST}"));
    }
    let mut cargo = shell::cargo(root);
    if family.is_none_or(|it| it == "kafka" || it == "kafka-kcat") {
        clients::install_kcat(root, &mut cargo)?;
    }
    let status = cargo
        .args(arguments(family, quick, json))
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

/// Writes `RESULTS.md` and its chart from the recorded measurements.
///
/// # Errors
///
/// If a file cannot be read or written.
pub fn render(root: &Path) -> Result<(), String> {
    let recorded = fs::read_to_string(root.join(RECORDED));
    let recorded = recorded.map_err(|error| format!("{RECORDED}: {error}"))?;
    let write = |path: &str, text: String| {
        fs::write(root.join(path), text).map_err(|error| format!("{path}: {error}"))
    };
    write(PAGE, page::render(&recorded))?;
    write(CHART, Summary::of(&recorded).chart())
}

fn arguments(family: Option<&str>, quick: bool, json: bool) -> Vec<&str> {
    let mut arguments = vec!["run", "--release", "--manifest-path", MANIFEST];
    let whole = family.and_then(|part| part.split('-').next());
    // These families need none of the libraries that the others are compared with.
    if let Some("coordination" | "etcd" | "kafka" | "node" | "replication" | "shop" | "zookeeper") =
        whole
    {
        arguments.push("--no-default-features");
    }
    if let Some(
        feature @ ("partitioning" | "postgres" | "resilience" | "shards" | "sql" | "transactions"),
    ) = whole
    {
        arguments.extend(["--no-default-features", "--features", feature]);
    }
    arguments.push("--");
    arguments.extend(family);
    arguments.extend(quick.then_some("--quick"));
    arguments.extend(json.then_some("--json"));
    arguments
}

const MANIFEST: &str = "benches/peers/Cargo.toml";
pub(crate) const RECORDED: &str = "benches/peers/recorded.txt";
const PAGE: &str = "benches/peers/RESULTS.md";
const CHART: &str = "benches/peers/summary.svg";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_and_the_chart_show_the_recorded_measurements() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let read = |path| fs::read_to_string(root.join(path)).expect(path);
        let recorded = read(RECORDED);
        let is_current =
            read(PAGE) == page::render(&recorded) && read(CHART) == Summary::of(&recorded).chart();
        assert!(is_current, "run `cargo xtask peers --render`");
    }

    #[test]
    fn flags_are_passed_on() {
        let given = |family, quick, json| arguments(family, quick, json)[4..].join(" ");
        assert_eq!(given(None, false, false), "--");
        for family in [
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
    }

    #[test]
    fn a_missing_comparison_is_an_error() {
        let nowhere = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        let why = run(&nowhere, None, false, false).expect_err("there are no peers");
        assert!(why.contains("benches/peers"), "{why}");
    }
}
