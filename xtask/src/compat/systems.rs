//! Builds the released systems, and passes them to the module `releases` of each system's tests.
//!
//! The tests of each system have its client. The scenarios are in
//! `systems/shared/src/releases.rs`.

use std::cell::OnceCell;
use std::ffi::OsStr;
use std::path::PathBuf;

use super::build::{Builder, executables};
use super::cases::Report;
use super::files::{self, succeed};
use super::manifest;
use super::release::Release;
use crate::shell;

/// Opens the committed directories of all releases with today's systems.
pub(super) fn open_stored(builder: &Builder<'_>, report: &Report<'_>) {
    for system in SYSTEMS {
        report.run(&format!("stored system {system}"), || {
            test(builder, system, &["opens_stored_directories"], &[])
        });
    }
}

pub(super) fn check(builder: &Builder<'_>, report: &Report<'_>) {
    run(builder, report, "system", |system| match system {
        "cassandra" => &["opens_released_directories", "survives_an_upgrade_with_a_pause"],
        _ => &["opens_released_directories", "survives_a_rolling_upgrade"],
    });
}

pub(super) fn record(builder: &Builder<'_>, report: &Report<'_>) {
    run(builder, report, "record", |_| &["records_missing_directories"]);
}

/// Runs the tests of each system of each release.
fn run(builder: &Builder<'_>, report: &Report<'_>, check: &str, tests_of: fn(&str) -> &[&str]) {
    for release in Release::V0_1_1.and_later() {
        // Nothing is built unless a system is chosen.
        let programs = OnceCell::new();
        for system in SYSTEMS {
            report.run(&format!("{check} {system} of {release}"), || {
                let programs = programs.get_or_init(|| build(builder, release)).clone()?;
                let variables = [
                    ("RELEASE", release.commit().as_ref()),
                    ("RELEASED_PROGRAMS", programs.as_os_str()),
                ];
                test(builder, system, tests_of(system), &variables)
            });
        }
    }
}

fn test(
    builder: &Builder<'_>,
    system: &str,
    tests: &[&str],
    variables: &[(&str, &OsStr)],
) -> Result<String, String> {
    let names = tests.iter().map(|test| format!("releases::{system}_{test}"));
    let mut cargo = shell::cargo(&builder.root.join("systems"));
    cargo.envs(variables.iter().copied());
    // The step of a merge that tests the systems has the same target directory.
    cargo.args(["test", "--quiet", "--workspace", "--test", "main", "--target-dir"]);
    cargo.arg(builder.target).args(["--", "--include-ignored", "--exact"]).args(names);
    let output = cargo.output().map_err(|error| error.to_string())?;

    let printed = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        return Err(format!("{printed}{}", String::from_utf8_lossy(&output.stderr)));
    }
    // A name that matches no test is no error for cargo.
    if shell::tests_run(&printed) != tests.len() as u64 {
        return Err(format!("it lacks one of the tests {tests:?}"));
    }
    Ok(tests.join(", ").replace('_', " "))
}

/// Returns the directory with the programs of `release`.
fn build(builder: &Builder<'_>, release: Release) -> Result<PathBuf, String> {
    let workspace = builder.export(release, "systems")?.join("systems");
    let today = files::read(&builder.root.join("systems/Cargo.toml"))?;
    files::edit(&workspace.join("Cargo.toml"), |text| {
        manifest::with_profiles_of(&manifest::with_metadata(text, release.commit()), &today)
    })?;

    let mut cargo = builder.cargo(&workspace);
    // With `--examples`, the dependencies have the same features as in the tests.
    cargo.args(["build", "--quiet", "--workspace", "--bins", "--examples"]);
    succeed(&mut cargo).map_err(|why| format!("the systems of {release} do not build: {why}"))?;
    Ok(executables(&workspace))
}

const SYSTEMS: [&str; 6] = ["cassandra", "etcd", "kafka", "shop", "sql", "zookeeper"];
