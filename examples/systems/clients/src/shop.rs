//! The groups of cases for `shop`, which imitates no other server and so has no control.

mod browser;
mod canary;
mod console;
mod curl;
mod jaeger;
mod prometheus;
mod usage;

use std::path::Path;

use crate::report::Report;
use crate::{Context, install};

/// Runs the chosen groups. Each starts a new shop.
pub(crate) fn run(context: &Context<'_>, report: &mut Report) -> Result<(), String> {
    let groups = context.chosen("shop", GROUPS, |group| group.name);
    if groups.is_empty() {
        return Ok(());
    }
    install::require("curl", "--version", "curl")?;
    let program = &context.server("shop", "SHOP_BIN")?;
    for group in groups {
        report.group(&format!("shop {}", group.name), |directory, report| {
            (group.cases)(Setup { context, program, directory }, report)
        })?;
    }
    Ok(())
}

/// The inputs of one group.
#[derive(Clone, Copy)]
struct Setup<'a> {
    context: &'a Context<'a>,
    program: &'a Path,
    directory: &'a Path,
}

struct Group {
    name: &'static str,
    cases: fn(Setup<'_>, &mut Report) -> Result<(), String>,
}

const GROUPS: &[Group] = &[
    Group { name: "curl", cases: usage::check },
    Group { name: "canary", cases: canary::check },
    Group { name: "prometheus", cases: prometheus::check },
    Group { name: "jaeger", cases: jaeger::check },
    Group { name: "browser", cases: browser::check },
];
