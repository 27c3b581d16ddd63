//! The arguments that every system has.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, ValueEnum, value_parser};
use quorate::{NodeId, TlsConfig, TlsStage};

use crate::Failure;
use crate::logging::LogLevel;

/// The nodes that this process runs, and where.
#[derive(Args, Debug)]
pub struct Arguments {
    /// The number of nodes in this process.
    #[arg(long, value_name = "N", default_value_t = 3, conflicts_with = "id")]
    #[arg(value_parser = value_parser!(u16).range(1..=9))]
    pub(crate) nodes: u16,
    /// The address for clients. Further nodes take the next ports, or free ones for port 0.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// The directory for lasting data. Default: a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Runs only the node with this id, in hexadecimal.
    #[arg(long, value_parser = parse_id, requires_all = ["peers", "listen", "data"])]
    pub id: Option<NodeId>,
    /// The addresses at which all nodes, including this one, call each other.
    #[arg(long, value_name = "ID=HOST:PORT,..", value_delimiter = ',', requires = "id")]
    #[arg(value_parser = parse_peer)]
    pub peers: Vec<(NodeId, String)>,
    /// Never founds a cluster, and waits until a running one has added this node.
    #[arg(long, requires = "id")]
    pub join: bool,
    /// The address for /metrics, /livez and /readyz. Further nodes take the next ports.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) http: Option<String>,
    /// Allows ports without authentication on other addresses than loopback.
    #[arg(long)]
    pub(crate) trust_network: bool,
    /// Turns on mutual TLS for nodes and administrators, with the files of `quorate certs`.
    #[arg(long, value_name = "DIR", requires = "tls_domain")]
    pub tls_dir: Option<PathBuf>,
    /// The --domain that `quorate certs` was given.
    #[arg(long, value_name = "NAME", requires = "tls_dir")]
    tls_domain: Option<String>,
    /// To turn on TLS without a pause, restart all nodes with each stage in turn. Default: require.
    #[arg(long, value_name = "STAGE", requires = "tls_dir")]
    tls_stage: Option<Stage>,
    /// The least important lines of the log. Default: info; for several nodes, only problems.
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<LogLevel>,
    /// Runs three processes under faults, and checks that nothing is lost.
    #[arg(long, exclusive = true)]
    pub demo: bool,
    /// Ends when the standard input is closed, so that a child never outlives its parent.
    #[arg(long, hide = true)]
    pub(crate) child: bool,
    /// Set by a system that has further flags for the certificates of its nodes.
    #[arg(skip)]
    pub peer_tls: Option<TlsConfig>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Stage {
    /// Accepts callers with and without TLS, and dials without.
    Accept,
    /// Accepts both, and dials with TLS.
    Dial,
    /// Accepts only callers with a certificate.
    Require,
}

impl Arguments {
    /// Checks that a port without authentication may be opened at `address`.
    ///
    /// # Errors
    ///
    /// If other machines could reach it, and the network is not trusted.
    pub fn check_exposure(&self, address: SocketAddr) -> Result<(), Failure> {
        if address.ip().is_loopback() || self.trust_network {
            return Ok(());
        }
        let remedy = "use a loopback address, or pass --trust-network";
        Err(format!("anyone who reaches {address} could read and write: {remedy}").into())
    }

    /// Returns the certificates with which `node` meets its peers.
    pub(crate) fn tls_of(&self, node: NodeId) -> Option<TlsConfig> {
        let Some((directory, domain)) = self.tls_dir.as_ref().zip(self.tls_domain.as_ref()) else {
            return self.peer_tls.clone();
        };

        let own_file = |extension| directory.join(format!("{node}.{extension}"));
        let mut tls =
            TlsConfig::new(domain, directory.join("ca.pem"), own_file("pem"), own_file("key"));
        tls.stage = match self.tls_stage {
            Some(Stage::Accept) => TlsStage::Accept,
            Some(Stage::Dial) => TlsStage::Dial,
            Some(Stage::Require) | None => TlsStage::Require,
        };
        Some(tls)
    }

    /// Nodes in one process would fill the first screen with their elections, unless they have
    /// refusals to report.
    pub(crate) fn log_level(&self) -> Option<LogLevel> {
        let is_operated = self.id.is_some() || self.tls_dir.is_some() || self.peer_tls.is_some();
        self.log_level.or_else(|| is_operated.then_some(LogLevel::Info))
    }
}

/// Reads the id of a node.
///
/// # Errors
///
/// If `text` is no hexadecimal number above 0.
pub fn parse_id(text: &str) -> Result<NodeId, &'static str> {
    match u64::from_str_radix(text.trim(), 16) {
        Ok(id) if id > 0 => Ok(NodeId(id)),
        _ => Err("an id is a hexadecimal number above 0, such as 1 or 8e9e05c52164694d"),
    }
}

fn parse_peer(text: &str) -> Result<(NodeId, String), &'static str> {
    let (id, address) = text.split_once('=').ok_or("a peer looks like 1=127.0.0.1:7001")?;
    let address = address.trim().trim_start_matches("http://");
    Ok((parse_id(id)?, address.to_owned()))
}
