//! Runs one member of a cluster of any entry point, behind one line protocol.
//!
//! `cargo xtask compat` builds this source with the crates of each release, and with today's. The
//! stored directories in `xtask/compat/stored` contain its types, so never change their fields.

mod adapter;
mod arguments;
mod consistent_core;
#[cfg(feature = "unreleased")]
mod host;
#[cfg(not(feature = "only-0-1-0"))]
mod newer;
mod node;
mod raft;
mod server;
mod table;

use std::io::Read as _;
use std::process::ExitCode;

use clap::Parser as _;
use tokio::task::LocalSet;

use self::adapter::Result;
use self::arguments::Arguments;
use self::server::serve;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Err(error) = LocalSet::new().run_until(run(&Arguments::parse())).await else {
        return ExitCode::SUCCESS;
    };

    // One line with all causes, as a service would log it.
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    eprintln!("{}", causes.fold(error.to_string(), |line, cause| format!("{line}: {cause}")));
    ExitCode::FAILURE
}

async fn run(arguments: &Arguments) -> Result {
    // The member must not outlive its parent process. The releases have no harness for this.
    std::thread::Builder::new().spawn(|| {
        _ = std::io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(0);
    })?;

    if arguments.on_host {
        #[cfg(feature = "unreleased")]
        host::start(arguments).await?;
    } else {
        repair(arguments)?;
    }

    match arguments.entry_point.as_str() {
        "node" => serve::<node::InMemory>(arguments).await,
        "consistent-core" => serve::<consistent_core::Keys>(arguments).await,
        #[cfg(not(feature = "only-0-1-0"))]
        _ => newer::run(arguments).await,
        #[cfg(feature = "only-0-1-0")]
        other => Err(format!("0.1.0 has no entry point {other}").into()),
    }
}

/// Recovers or restores the directory of a handle without a host, if the arguments ask for that.
fn repair(arguments: &Arguments) -> Result {
    if arguments.recover && arguments.entry_point != "replica" {
        quorate::recover_alone(&arguments.raft_config())?;
    }
    #[cfg(not(feature = "only-0-1-0"))]
    if let Some(backup) = &arguments.restore {
        quorate::restore(&arguments.raft_config(), std::fs::File::open(backup)?)?;
    }
    Ok(())
}
