//! The command line of `kv`.

use std::collections::BTreeSet;
use std::error::Error;
use std::io::Read as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Parser, Subcommand};
use quorate::{Config, ConfigError, Index, NodeId, recover_alone, skip_entry};

use super::arguments::{self, List, items};
use super::client::{Client, ClientError};
use super::state::{self, Operation};
use super::status::Link;
use super::{demo, load, node};
use crate::{print_bytes, print_line};

/// A replicated key-value store that survives `kill -9`.
///
/// Without a command, it runs a demo: it starts three nodes, writes to them, kills the leader
/// meanwhile, and checks that no acknowledged write is lost.
#[derive(Debug, Parser)]
#[command(name = "kv", args_conflicts_with_subcommands = true, after_help = EXIT_CODES)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    demo: demo::Options,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one node until it is killed
    ///
    /// Nodes on one machine found their cluster once all peers run. Others wait for `quorate init`.
    Node(NodeArgs),
    /// Set a key
    Put {
        key: String,
        #[arg(required_unless_present = "stdin")]
        value: Option<String>,
        /// Read the value from the standard input
        #[arg(long, conflicts_with = "value")]
        stdin: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Print the value of a key; exit code 1 if there is no such key
    Get {
        key: String,
        /// Print only the value, without a line end
        #[arg(long)]
        raw: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Remove a key
    Delete {
        key: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Set a key if it has the value OLD; exit code 1 if it has another value
    Cas {
        key: String,
        old: String,
        new: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Print the status of each node as a line of JSON; exit code 1 if a node does not answer
    ///
    /// `identity` is equal on all nodes of a cluster. `waits_for` and `peer_problems` name each
    /// peer that a node awaits or refuses, with the reason. Fields for problems are left out while
    /// there are none.
    Status {
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Add a node to the cluster. It must be running, with an empty folder
    Add {
        #[arg(value_parser = arguments::node)]
        node: NodeId,
        /// Its address for other nodes
        #[arg(value_parser = arguments::endpoint)]
        address: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Remove a node from the cluster
    Remove {
        #[arg(value_parser = arguments::node)]
        node: NodeId,
        /// Remove it even if the running members that remain are no majority
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Note that a stopped node skips a command that makes all nodes panic
    ///
    /// Run this for every node, and start them again. The command is skipped once a majority has
    /// the note.
    Skip {
        /// The entry that the error of the nodes names
        #[arg(long)]
        index: u64,
        #[command(flatten)]
        folder: FolderArgs,
    },
    /// Make the data of one node a cluster of one, after most other disks were lost
    ///
    /// Stop all other nodes first, and never start them again with their old data. Writes that only
    /// the lost disks had are gone. Then start this node, and add others with empty folders.
    Recover(FolderArgs),
    /// Write and read with many clients, and record their history
    Load {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        options: load::Options,
    },
}

#[derive(Args, Debug)]
struct FolderArgs {
    /// The number of this node
    #[arg(long, value_parser = arguments::node)]
    id: NodeId,
    /// The addresses for connections between nodes, with this one: 1=127.0.0.1:7101,2=host:7101,..
    #[arg(long, num_args = 1.., required = true, value_parser = arguments::peers)]
    peers: Vec<List<(NodeId, String)>>,
    /// The folder for the log. It is created if it does not exist
    #[arg(long)]
    data: PathBuf,
    /// Accept addresses beyond loopback. Whoever reaches them can read and change all data
    #[arg(long)]
    trusts_network: bool,
}

#[derive(Args, Debug)]
struct NodeArgs {
    #[command(flatten)]
    folder: FolderArgs,
    /// The address for clients. With port 0, the node chooses a port and prints it
    #[arg(long, value_parser = arguments::listen_address)]
    client: String,
    /// End when the standard input ends, so that the node does not outlive its parent process
    #[arg(long, hide = true)]
    until_input_ends: bool,
}

#[derive(Args, Debug)]
struct ClusterArgs {
    /// The addresses of the nodes for clients
    #[arg(
        long,
        default_value = "127.0.0.1:7201,127.0.0.1:7202,127.0.0.1:7203",
        value_parser = arguments::endpoints
    )]
    endpoints: Vec<List<String>>,
    /// The time after which the client gives up, in seconds
    #[arg(long, default_value_t = 10)]
    patience: u64,
}

/// Runs `kv`.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    // Threads that pass work to each other take more time than one.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(run(cli)));
    result.map_or_else(|error| fail(&*error), |is_good| u8::from(!is_good).into())
}

/// The result of a command. `Ok(false)` is a negative answer, with the exit code 1.
type Outcome = Result<bool, Box<dyn Error>>;

async fn run(cli: Cli) -> Outcome {
    let Some(command) = cli.command else { return run_demo(cli.demo).await };
    match command {
        Command::Node(args) => run_node(args).await,
        Command::Status { cluster } => run_status(&cluster).await,
        Command::Load { cluster, options } => {
            let counts = load::run(cluster.client()?, options).await?;
            print_line(serde_json::to_string(&counts)?);
            Ok(0 < counts.ok)
        }
        Command::Add { node, address, cluster } => {
            cluster.client()?.add(node, address).await?;
            Ok(true)
        }
        Command::Remove { node, force, cluster } => {
            cluster.client()?.remove(node, force).await?;
            Ok(true)
        }
        Command::Skip { index, folder } => {
            skip_entry(&folder.config()?, Index(index))?;
            Ok(true)
        }
        Command::Recover(args) => {
            recover_alone(&args.config()?)?;
            Ok(true)
        }
        Command::Get { key, raw, cluster } => {
            let Some(value) = cluster.client()?.get(key.into()).await? else {
                return Ok(is_done(&state::Outcome::Missing));
            };
            print_bytes(&value);
            print_bytes(if raw { b"" } else { b"\n" });
            Ok(true)
        }
        Command::Put { key, value, cluster, .. } => {
            let value = value.map_or_else(read_value, |value| Ok(value.into()))?;
            cluster.change(Operation::Put { key: key.into(), value }).await
        }
        Command::Delete { key, cluster } => {
            cluster.change(Operation::Delete { key: key.into() }).await
        }
        Command::Cas { key, old, new, cluster } => {
            let [key, old, new] = [key, old, new].map(Bytes::from);
            cluster.change(Operation::Cas { key, old, new }).await
        }
    }
}

async fn run_demo(options: demo::Options) -> Outcome {
    // If the demo is interrupted, dropping its future stops the nodes and removes their data.
    let report = tokio::select! {
        report = demo::run(options) => report?,
        _ = tokio::signal::ctrl_c() => return Err("interrupted".into()),
    };
    let text = if options.json { serde_json::to_string(&report)? } else { report.to_string() };
    print_line(text.trim_end());
    Ok(report.is_good())
}

async fn run_node(args: NodeArgs) -> Outcome {
    let mut config = args.folder.config()?;
    config.client_address = Some(args.client);
    if args.until_input_ends {
        quorate_harness::end_with_parent();
    }
    node::run(config).await?;
    Ok(true)
}

async fn run_status(cluster: &ClusterArgs) -> Outcome {
    let mut have_all_answered = true;
    for node in Link::all(items(&cluster.endpoints))? {
        match node.status().await {
            Ok(status) => print_line(serde_json::to_string(&status)?),
            Err(error) => {
                eprintln!("{} does not answer: {error}", node.address);
                have_all_answered = false;
            }
        }
    }
    Ok(have_all_answered)
}

impl FolderArgs {
    fn config(self) -> Result<Config, &'static str> {
        let Self { id, peers, data, trusts_network } = self;
        let peers = items(&peers);
        let numbers: BTreeSet<_> = peers.iter().map(|peer| peer.0).collect();
        if numbers.len() < peers.len() {
            return Err("--peers names a node twice");
        }

        let mut config = Config::new(id, data, peers);
        config.trusts_network = trusts_network;
        node::tune(&mut config);
        Ok(config)
    }
}

impl ClusterArgs {
    fn client(&self) -> Result<Client, ConfigError> {
        Client::new(items(&self.endpoints), Duration::from_secs(self.patience))
    }

    async fn change(&self, operation: Operation) -> Outcome {
        Ok(is_done(&self.client()?.change(operation).await?))
    }
}

/// Returns whether the answer is positive. Otherwise, prints the reason.
fn is_done(outcome: &state::Outcome) -> bool {
    match outcome {
        state::Outcome::Done => return true,
        state::Outcome::Differs(value) => {
            eprintln!("the key has another value: {}", value.escape_ascii());
        }
        state::Outcome::Missing => eprintln!("there is no such key"),
    }
    false
}

/// Reads a value from the standard input, but not much more than a node accepts.
fn read_value() -> std::io::Result<Bytes> {
    let mut value = Vec::new();
    std::io::stdin().lock().take(2 << 20).read_to_end(&mut value)?;
    Ok(value.into())
}

/// Prints an error with all its causes, and returns the exit code.
fn fail(error: &(dyn Error + 'static)) -> ExitCode {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    eprintln!("kv: {}", causes.map(ToString::to_string).collect::<Vec<_>>().join(": "));
    if error.is::<ClientError>() { ExitCode::from(NO_ANSWER) } else { ExitCode::FAILURE }
}

/// The exit code if the cluster did not answer, or rejected the request.
const NO_ANSWER: u8 = 3;

const EXIT_CODES: &str = "\
Exit codes: 0, success; 1, the answer is negative, or a node or the demo failed; 2, invalid \
arguments; 3, the cluster did not answer, or rejected the request";
