//! Runs the tests in the module `releases` of each system, which has its client.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use super::build::{Builder, executables};
use super::cases::Report;
use super::files::{pass_tests, succeed};
use super::release::Release;
use crate::shell;

/// Opens the committed directories of all releases with today's systems.
pub(super) fn open_stored(builder: &Builder<'_>, report: &Report<'_>) {
    for system in SYSTEMS {
        report.run(&format!("stored system {system}"), || {
            test(builder, system, "opens_stored_directories", None)
        });
    }
}

/// The old directories of mini-cassandra are imported by a protocol between the nodes, so this
/// check needs a cluster of the release that wrote them.
pub(super) fn migrate(builder: &Builder<'_>, report: &Report<'_>) {
    let release = Release::V0_1_1;
    report.run(&format!("migration of cassandra of {release}"), || {
        let programs = build(builder, release)?;
        test(builder, "cassandra", "migrates_under_faults", Some((release, &programs)))
    });
}

pub(super) fn record(builder: &Builder<'_>, report: &Report<'_>) {
    // Nothing is built unless a system is chosen.
    let release = Release::LAST;
    let programs = OnceCell::new();
    for system in SYSTEMS {
        report.run(&format!("record {system} of {release}"), || {
            let programs = programs.get_or_init(|| build(builder, release)).clone()?;
            test(builder, system, "records_missing_directories", Some((release, &programs)))
        });
    }
}

/// Runs one test of `system`. `released` has a release, and the directory of its programs.
fn test(
    builder: &Builder<'_>,
    system: &str,
    test: &str,
    released: Option<(Release, &Path)>,
) -> Result<String, String> {
    let mut cargo = shell::cargo(&builder.root.join("examples/systems"));
    if let Some((release, programs)) = released {
        cargo.env("RELEASE", release.commit()).env("RELEASED_PROGRAMS", programs);
    }
    // The step of a merge that tests the systems has the same target directory.
    cargo.args(["test", "--quiet", "--workspace", "--test", "main", "--target-dir"]);
    cargo.arg(builder.target).args(["--", "--include-ignored", "--exact"]);
    cargo.arg(format!("releases::{system}_{test}"));
    pass_tests(&mut cargo)?;
    Ok(test.replace('_', " "))
}

/// Returns the directory with the programs of `release`.
fn build(builder: &Builder<'_>, release: Release) -> Result<PathBuf, String> {
    let exported = builder.export(release, "systems")?;
    let workspace = exported.join("systems");
    builder.share_dependencies(&workspace, "examples/systems/Cargo.toml", release.commit())?;

    let mut cargo = builder.cargo(&workspace);
    // With `--examples`, the dependencies have the same features as in the tests.
    cargo.args(["build", "--quiet", "--workspace", "--bins", "--examples"]);
    succeed(&mut cargo).map_err(|why| format!("the systems of {release} do not build: {why}"))?;
    Ok(executables(&workspace))
}

const SYSTEMS: [&str; 6] = ["cassandra", "etcd", "kafka", "shop", "sql", "zookeeper"];
