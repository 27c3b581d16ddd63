//! Comparisons with other libraries. Their programs are a separate workspace in `benches/peers`, so
//! that nothing else builds them.

use std::path::Path;

use crate::shell;

/// Runs the comparison of one family, or of all.
///
/// # Errors
///
/// If the comparison does not exist or fails.
pub fn run(root: &Path, family: Option<&str>, quick: bool, json: bool) -> Result<(), String> {
    if !root.join(MANIFEST).is_file() {
        return Err(format!("there is no {MANIFEST}"));
    }
    let status = shell::cargo(root)
        .args(arguments(family, quick, json))
        .status()
        .map_err(|error| format!("cargo cannot be started: {error}"))?;
    if status.success() { Ok(()) } else { Err("the comparison failed".into()) }
}

fn arguments(family: Option<&str>, quick: bool, json: bool) -> Vec<&str> {
    let mut arguments = vec!["run", "--release", "--manifest-path", MANIFEST];
    // These families need none of the libraries that the others are compared with.
    if matches!(family, Some("coordination" | "node" | "node-secured")) {
        arguments.push("--no-default-features");
    }
    arguments.push("--");
    arguments.extend(family);
    arguments.extend(quick.then_some("--quick"));
    arguments.extend(json.then_some("--json"));
    arguments
}

const MANIFEST: &str = "benches/peers/Cargo.toml";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_passed_on() {
        let given = |family, quick, json| arguments(family, quick, json)[4..].join(" ");
        assert_eq!(given(None, false, false), "--");
        assert_eq!(given(Some("node"), false, false), "--no-default-features -- node");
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
