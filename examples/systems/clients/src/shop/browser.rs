//! Chromium shows the live page. `drivers/page.js` has the cases, and judges them.

use super::Setup;
use super::console::Console;
use crate::process::{self, Process};
use crate::report::Report;
use crate::{files, install, scripts};

pub(super) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let Setup { context, directory, .. } = setup;
    install::require(CHROMIUM, "--version", "chromium")?;
    let node_modules = context.installer.npm("shop-node", &["playwright-core@1.66.1"])?;
    // The directory of the group is removed after a success.
    let screenshots = context.installer.directory.join("shop-screenshots");
    files::create_empty(&screenshots)?;

    let console = Console::start(setup, &[])?;
    let mut command = process::isolated("node", directory);
    command.env("NODE_PATH", node_modules);
    command.arg(context.root.join("examples/systems/clients/src/shop/drivers").join(SCRIPT));
    command.arg(&console.page).arg(&screenshots).arg(CHROMIUM);
    let output = Process::start("node", &mut command)?.finish(SCRIPT_SECONDS);
    let result = output.and_then(|output| scripts::report_cases(SCRIPT, output, report));
    println!("        the screenshots are in {}", screenshots.display());
    result
}

const CHROMIUM: &str = "/usr/bin/chromium";
const SCRIPT: &str = "page.js";
const SCRIPT_SECONDS: u64 = 600;
