//! The groups whose programs judge the recipes of a client library by themselves.

use super::ensemble::{Ensemble, Setup};
use super::{driver, java};
use crate::process;
use crate::report::Report;

pub(super) fn kazoo(ensemble: &mut Ensemble<'_>, report: &mut Report) -> Result<(), String> {
    let mut command = ensemble.setup.scripts.command("with_kazoo.py", ensemble.setup.directory);
    driver::run("kazoo", command.arg(ensemble.hosts()), ensemble, report)
}

pub(super) fn curator(ensemble: &mut Ensemble<'_>, report: &mut Report) -> Result<(), String> {
    java::require_curator()?;
    let Setup { context, directory, .. } = ensemble.setup;
    let sources = context.root.join("examples/systems/clients/src/zookeeper/drivers/curator");
    let mut javac = process::isolated("javac", directory);
    javac.args(java::OPTIONS.map(|option| format!("-J{option}")));
    javac.args(["-d", ".", "-cp", &java::class_path(CURATOR_LIBRARIES), "-sourcepath"]);
    process::run("javac", javac.arg(&sources).arg(sources.join("WithCurator.java")))?;

    let mut command = java::command("WithCurator", CURATOR_LIBRARIES, directory);
    driver::run("curator", command.arg(ensemble.hosts()), ensemble, report)
}

const CURATOR_LIBRARIES: &[&str] = &[
    "curator-recipes",
    "curator-framework",
    "curator-client",
    "guava",
    "zookeeper",
    "slf4j-simple",
];
