//! A service as a team would deploy it: settings, TLS, metrics, logs and SIGTERM.
//!
//! `README.md` beside this file starts three nodes on one machine.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{Write as _, stderr, stdout};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use quorate::{
    Client, ClientConfig, Config, Host, Node, Query, StartError, StateMachine, StopError, host,
};
use serde::{Deserialize, Serialize};

/// The state that every node holds: how many votes each name has.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Poll(BTreeMap<String, u64>);

impl StateMachine for Poll {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, name: String) -> u64 {
        let votes = self.0.entry(name).or_default();
        *votes += 1;
        *votes
    }
}

#[derive(Deserialize, Serialize)]
struct Votes(String);

impl Query<Poll> for Votes {
    const NAME: &str = "votes";
    type Answer = u64;

    fn run(self, poll: &Poll) -> u64 {
        poll.0.get(&self.0).copied().unwrap_or(0)
    }
}

/// Counts votes on several machines
#[derive(Parser)]
enum Command {
    /// Run a node until SIGTERM or Ctrl-C
    Node {
        settings: PathBuf,
        /// Further polls, each as a part of the host. A client names one in `part`
        polls: Vec<String>,
    },
    /// Vote for a name, and print its votes
    Vote { settings: PathBuf, name: String },
    /// Print the votes of a name
    Count { settings: PathBuf, name: String },
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(stderr).init();
    let Err(error) = run(Command::parse()).await else { return ExitCode::SUCCESS };
    let causes = std::iter::successors(Some(&*error), |error| (*error).source());
    _ = writeln!(stderr(), "{}", causes.map(ToString::to_string).collect::<Vec<_>>().join(": "));
    if needs_operator(&*error) { ExitCode::from(NEEDS_OPERATOR) } else { ExitCode::FAILURE }
}

/// Returns whether each further start would end in the same way.
fn needs_operator(error: &(dyn Error + 'static)) -> bool {
    use StartError::{HalfRestored, OtherCluster, OtherNode};
    use StopError::{Diverged, Forked, Replaced, Superseded, Unreadable, Yielded};

    let cannot_start = matches!(
        error.downcast_ref(),
        Some(
            HalfRestored { .. }
                | StartError::Config(_)
                | StartError::Host(host::StartError::OtherOwner { .. })
                | OtherCluster { .. }
                | OtherNode { .. }
        )
    );
    let cannot_continue = matches!(
        error.downcast_ref(),
        Some(
            Diverged { .. }
                | Forked { .. }
                | Replaced
                | Superseded
                | Unreadable { .. }
                | Yielded { .. }
        )
    );
    cannot_start || cannot_continue
}

async fn run(command: Command) -> Result<(), Box<dyn Error>> {
    let votes = match command {
        Command::Node { settings, polls } => {
            return run_node(Config::from_file(settings)?, &polls).await;
        }
        Command::Vote { settings, name } => {
            Client::<Poll>::new(ClientConfig::from_file(settings)?)?.write(name).await?
        }
        Command::Count { settings, name } => {
            Client::<Poll>::new(ClientConfig::from_file(settings)?)?.read(Votes(name)).await?
        }
    };
    Ok(writeln!(stdout(), "{votes}")?)
}

async fn run_node(config: Config, polls: &[String]) -> Result<(), Box<dyn Error>> {
    let host = Host::start(config).await.map_err(StartError::Host)?;
    let node = open(&host, "main").await?;
    for name in polls {
        open(&host, name).await?;
    }

    let outcome = tokio::select! {
        stopped = node.stopped() => stopped,
        Ok(()) = terminated() => Ok(()),
        Ok(()) = tokio::signal::ctrl_c() => Ok(()),
    };
    // A leader hands over first, so that clients notice no election.
    host.stop().await;
    match outcome {
        // A supervisor should not restart a node that the operator has removed.
        Ok(()) | Err(StopError::Removed) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn open(host: &Host, name: &str) -> Result<Node<Poll>, StartError> {
    let node = Node::on(host, name).await?;
    node.serve::<Votes>();
    Ok(node)
}

/// Waits for SIGTERM, which systemd and Kubernetes send.
async fn terminated() -> std::io::Result<()> {
    #[cfg(unix)]
    tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?.recv().await;
    #[cfg(not(unix))]
    std::future::pending::<()>().await;
    Ok(())
}

/// The exit code after which `poll.service` does not restart the node.
const NEEDS_OPERATOR: u8 = 78;
