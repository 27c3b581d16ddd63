//! The command line. Its doc comments are the help.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use quorate::internal::NodeConfig;
use quorate::{ClientConfig, Config, ConfigError, NodeId};

/// Operates a cluster of quorate hosts
#[derive(Debug, Parser)]
#[command(name = "quorate", version, after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Print one line of JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Found a new cluster, once in its life
    ///
    /// Start all first hosts on empty directories, and then run this at any of them. A repeat
    /// changes nothing. Never run it at each start: hosts without their volumes would found an
    /// empty cluster.
    Init {
        /// Found an empty cluster although the place for backups has some
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Show who leads, who lags, and why a node waits
    Status(Cluster),
    /// Show whether each node is live and ready
    Health(Cluster),
    /// List the ranges of a sharded cluster, with their sizes, leaders, lags and halts
    Ranges(Cluster),
    /// Check whether the cluster stays available if a node stops now
    ///
    /// Ends with 0 if it does. Run this before each step of a rolling restart.
    CanStop {
        /// Its number, such as 3 or n3
        #[arg(value_parser = node_id)]
        node: NodeId,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Add a running host, and wait until it has the data
    ///
    /// This also changes an address, promotes a read replica, and cancels the removal of a host
    /// that still drains. The cluster finishes the change even if this command ends.
    Add {
        /// Its number, such as 4 or n4
        #[arg(value_parser = node_id)]
        node: NodeId,
        /// Its address for peers, such as db-4.internal:7100
        address: String,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Add a read replica, change its address, or turn a voter into one
    AddReader {
        /// Its number, such as 4 or n4
        #[arg(value_parser = node_id)]
        node: NodeId,
        /// Its address for peers, such as db-4.internal:7100
        address: String,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Remove a host, unless data would be lost with it
    ///
    /// The cluster finishes the change even if this command ends.
    Remove {
        /// Its number, such as 3 or n3
        #[arg(value_parser = node_id)]
        node: NodeId,
        /// Give up the data that only this host has, and remove it even if the running voters that
        /// remain are no majority
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Forget a part that no program opens any more, so that it blocks no removal or backup
    Retire {
        /// Its name, which cannot be used again
        name: String,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Move the leadership
    Transfer {
        /// The new leader; by default, any other voter
        #[arg(value_parser = node_id)]
        node: Option<NodeId>,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Save a backup with every write that was acknowledged so far
    Backup {
        /// The file, - for the standard output, or `s3://BUCKET/DIRECTORY` for a new object there
        file: PathBuf,
        /// Also leave out the parts that fail at running hosts. A host that is down is always left
        /// out, and the backup lists all omissions
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Check that a backup is complete and intact
    Verify {
        /// The file, - for the standard input, or a directory or `s3://BUCKET/DIRECTORY` for its
        /// newest backup
        file: PathBuf,
    },
    /// Found a new cluster from a backup
    ///
    /// Start all first hosts on empty directories, and run this once in place of `init`. The hosts
    /// then restore the backup at their next start, and report themselves as not live until then.
    ///
    /// With the settings of a host in --config, this instead restores into the directory of that
    /// host, which must be stopped. Do that for each host, and then start them.
    #[command(mut_arg("config", |config| {
        config.help("The settings of a stopped host or, with --online, of a client")
    }))]
    Restore {
        /// The file, - for the standard input, or a directory or `s3://BUCKET/DIRECTORY` for its
        /// newest backup. By default, the hosts read the last one of their schedule
        file: Option<PathBuf>,
        /// Call the running hosts. This is the default without --config
        #[arg(long, conflicts_with_all = ["force", "parts"])]
        online: bool,
        /// Restore into a stopped host although other hosts answer
        #[arg(long, requires = "config")]
        force: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Continue from a surviving node after a majority has lost its data
    ///
    /// Stop all nodes first. Writes that only the lost disks had are gone, and the former members
    /// cannot return with their data.
    ///
    /// Run this at each host that is to continue, with the survivor in --from. With only --part, a
    /// single host accepts that these parts have lost data.
    ///
    /// For a sharded cluster, this first prints which keys may lose writes. If several of its nodes
    /// have data, keep them running, and pass --online with the settings of a client.
    Recover {
        /// For a sharded cluster: recover from all running nodes. --config is that of a client
        #[arg(long, conflicts_with_all = ["from", "force"])]
        online: bool,
        /// For a sharded cluster: accept the losses that this command has printed with this code
        #[arg(long, value_name = "CODE")]
        confirm: Option<String>,
        /// The surviving host whose data is kept; by default, this one
        #[arg(long, value_name = "NODE", value_parser = node_id)]
        from: Option<NodeId>,
        /// Recover only the list of hosts, if too few hosts are left to change it. No part changes
        #[arg(long, conflicts_with_all = ["online", "from", "parts"])]
        hosts: bool,
        /// Recover although other nodes answer, and stop their cluster even if it works
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        node: StoppedNode,
    },
    /// Skip an entry for which `apply` panics
    ///
    /// Run this for each stopped node, with its own settings, and start them. The entry is skipped
    /// once a majority of the voters agrees.
    ///
    /// For a sharded cluster, pass --range, and run this once while the nodes are running.
    #[command(mut_arg("config", |config| {
        config
            .required_unless_present("range")
            .help("The settings of the stopped node or, with --range, of a client")
    }))]
    Skip {
        /// The entry that the error or the status of the nodes names
        index: u64,
        /// The range that has halted
        #[arg(long)]
        range: Option<u64>,
        /// Skip although a replica of the range may have acknowledged the command
        #[arg(long, requires = "range")]
        force: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Create a certificate authority, and issue certificates for nodes and clients
    ///
    /// Existing files stay, unless --renew is given. Run this again for a further node, or to see
    /// when the certificates expire.
    Certs(Order),
}

// The running cluster that a command calls. A doc comment would appear in the help.
#[derive(Args, Debug)]
pub(crate) struct Cluster {
    /// The settings of a client; by default, client.toml if it exists
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The addresses of hosts, with commas. They replace those in the file
    #[arg(long, short, value_delimiter = ',', env = "QUORATE_CLIENT_ADDRESSES")]
    addresses: Vec<String>,
    /// How long a request is tried, such as 30s; by default, 10s
    #[arg(long, value_parser = timeout)]
    timeout: Option<Duration>,
    /// Only these parts, separated by commas
    #[arg(long = "part", short, value_name = "NAME", value_delimiter = ',')]
    pub(crate) parts: Vec<String>,
}

// The node on whose directory a command works.
#[derive(Args, Debug)]
pub(crate) struct StoppedNode {
    /// The settings of the node, which must be stopped
    #[arg(long, short, value_name = "FILE")]
    config: PathBuf,
    /// Only these parts, separated by commas
    #[arg(long = "part", short, value_name = "NAME", value_delimiter = ',')]
    pub(crate) parts: Vec<String>,
}

// The certificates that `certs` issues.
#[derive(Args, Debug)]
pub(crate) struct Order {
    /// The domain of all names, such as poll.example. It is never resolved
    #[arg(long, value_parser = domain)]
    pub(crate) domain: String,
    /// The numbers of the nodes, separated by commas. Without them, all nodes share node.pem, which
    /// has no rights of a client
    #[arg(long, value_delimiter = ',', value_parser = node_id)]
    pub(crate) nodes: Vec<NodeId>,
    /// The directory for the files
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) out: PathBuf,
    /// The lifetime of the certificates. A new authority lasts ten years
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub(crate) days: u32,
    /// Replace the certificates of these nodes and of the clients. Keys and the authority stay
    #[arg(long)]
    pub(crate) renew: bool,
}

/// Says which kind of settings the command has expected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingsError {
    #[error("cannot read the settings of a client")]
    Client(#[source] ConfigError),
    #[error("cannot read the settings of a host")]
    Host(#[source] ConfigError),
}

impl Cluster {
    pub(crate) const fn has_config(&self) -> bool {
        self.config.is_some()
    }

    /// Takes `--config` for the settings of a node.
    pub(crate) fn into_stopped_node(self) -> Result<StoppedNode, &'static str> {
        Ok(StoppedNode { config: self.config.ok_or("pass --config FILE")?, parts: self.parts })
    }

    /// Returns the settings for one cluster of Raft, which may be a part.
    pub(crate) fn single_config(&self) -> Result<ClientConfig, Box<dyn Error>> {
        let mut config = self.config()?;
        config.part = single_part(&self.parts)?.or(config.part);
        Ok(config)
    }

    pub(crate) fn config(&self) -> Result<ClientConfig, Box<dyn Error>> {
        let default = Some(PathBuf::from(CLIENT_FILE)).filter(|path| Path::exists(path));
        let mut addresses = self.addresses.clone();
        addresses.retain(|address| !address.trim().is_empty());
        let mut config = match self.config.clone().or(default) {
            Some(path) => ClientConfig::from_file(path).map_err(SettingsError::Client)?,
            None if addresses.is_empty() => return Err(NO_CLUSTER.into()),
            None => {
                check_no_overrides()?;
                ClientConfig::new(&addresses)
            }
        };
        if !addresses.is_empty() {
            config.addresses = addresses;
        }
        config.timeout = self.timeout.unwrap_or(config.timeout);
        Ok(config)
    }
}

impl StoppedNode {
    pub(crate) fn config(&self) -> Result<Config, SettingsError> {
        Config::from_file(&self.config).map_err(SettingsError::Host)
    }

    /// Returns the settings of the part with Raft that `--part` names, by default `main`.
    pub(crate) fn part_config(&self) -> Result<NodeConfig, Box<dyn Error>> {
        let name = single_part(&self.parts)?.unwrap_or_else(|| "main".to_owned());
        let part = NodeConfig::of_stopped_part(&self.config()?, &name)?;
        if !part.data.is_dir() {
            return Err(format!("the host has no part `{name}`: check `data` and --part").into());
        }
        Ok(part)
    }

    /// Takes the file for the settings of a client.
    pub(crate) fn into_cluster(self) -> Cluster {
        Cluster {
            config: Some(self.config),
            addresses: Vec::new(),
            timeout: None,
            parts: self.parts,
        }
    }
}

fn single_part(parts: &[String]) -> Result<Option<String>, &'static str> {
    if parts.len() > 1 {
        return Err("this command works on one part");
    }
    Ok(parts.first().cloned())
}

/// Refuses variables that only override a file. If they were ignored, the call could be made in
/// plain text, or reach another cluster.
fn check_no_overrides() -> Result<(), String> {
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        let Some(key) = name.strip_prefix("QUORATE_CLIENT_") else { continue };
        let is_setting = key.starts_with("TLS_") || matches!(key, "IDENTITY" | "TIMEOUT");
        if is_setting && !value.is_empty() {
            return Err(format!(
                "{name} overrides a file: pass --config FILE. The file may be empty if \
                 QUORATE_CLIENT_ADDRESSES is set"
            ));
        }
    }
    Ok(())
}

fn node_id(text: &str) -> Result<NodeId, &'static str> {
    let text = text.trim();
    let number = text.strip_prefix(['n', 'N']).unwrap_or(text);
    number.parse().map(NodeId).map_err(|_| "expected the number of a node, such as 3 or n3")
}

fn timeout(text: &str) -> Result<Duration, &'static str> {
    let time = quorate::quorate_core::settings::parse_duration(text).filter(|time| !time.is_zero());
    time.ok_or("expected a time above 0 with its unit, such as 30s or 500ms")
}

fn domain(text: &str) -> Result<String, &'static str> {
    let domain = text.trim().trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let last = domain.rsplit('.').next().unwrap_or_default();
    let is_number = last.bytes().all(|byte| byte.is_ascii_digit());
    if domain.len() > DOMAIN_BYTES_MAX || is_number || !domain.split('.').all(is_label) {
        return Err("expected a DNS name, such as poll.example");
    }
    Ok(domain)
}

const CLIENT_FILE: &str = "client.toml";

/// A DNS name has at most 253 bytes, and the name of a node adds up to 22.
const DOMAIN_BYTES_MAX: usize = 231;

const NO_CLUSTER: &str = "name the nodes: pass --addresses HOST:PORT,.. or --config FILE";

const EXIT_CODES: &str = "Exit codes: 0, success; 1, a failure, or a problem in the cluster; \
                          2, invalid arguments";
