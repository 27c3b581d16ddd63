//! The command line. A flag that etcd has too has etcd's name.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, value_parser};

/// A server for the clients of etcd. Without arguments: three members with temporary data.
#[derive(Debug, Parser)]
#[command(name = "mini-etcd", version)]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) common: quorate_systems::Arguments,
    /// The name in `etcdctl member list`. Default: n and the id.
    #[arg(long, requires = "id", value_parser = parse_name)]
    pub(crate) name: Option<String>,
    /// The URL at which clients reach this member. Default: from --listen.
    #[arg(long = "advertise-client-urls", value_name = "URL", requires = "id")]
    #[arg(value_parser = parse_url)]
    pub(crate) client_url: Option<String>,
    /// Starts a new cluster from a file of `etcdctl snapshot save`. Pass it to every member, once.
    #[arg(long, value_name = "FILE", conflicts_with = "join")]
    pub(crate) restore: Option<PathBuf>,
    /// After a lost majority: makes this stopped member the origin of a new cluster, and exits.
    #[arg(long, requires = "id", conflicts_with_all = ["join", "restore"])]
    pub(crate) recover: bool,
    /// The certificate of the port for clients, in PEM.
    #[arg(long, value_name = "FILE", requires = "key_file")]
    pub(crate) cert_file: Option<PathBuf>,
    /// The private key of that certificate, in PEM.
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    pub(crate) key_file: Option<PathBuf>,
    /// Accepts only clients with a certificate of this authority.
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    pub(crate) trusted_ca_file: Option<PathBuf>,
    /// Sets the cluster's limit for present keys and values. A new cluster has 1 GiB.
    #[arg(long, value_name = "BYTES", value_parser = value_parser!(u64).range(1..))]
    pub(crate) quota_backend_bytes: Option<u64>,
    /// Sets the cluster's limit for past revisions. A new cluster has 256 MiB.
    #[arg(long, value_name = "BYTES", value_parser = value_parser!(u64).range(1..))]
    pub(crate) history_bytes: Option<u64>,
    /// The open requests of clients at a member. Further ones get `too many requests`.
    #[arg(long, value_name = "N", default_value_t = 5000)]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    pub(crate) max_client_requests: u16,
    /// The time after which an idle watch learns the present revision, if it has asked for that.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_interval)]
    pub(crate) watch_progress_notify_interval: Duration,
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.len() > TEXT_BYTES_MAX {
        return Err("a name has 1 to 1,000 bytes");
    }
    Ok(text.to_owned())
}

fn parse_url(text: &str) -> Result<String, &'static str> {
    let has_scheme = text.starts_with("http://") || text.starts_with("https://");
    if !has_scheme || text.contains(',') || text.len() > TEXT_BYTES_MAX {
        return Err("pass one URL, such as https://db-1.internal:2379");
    }
    Ok(text.to_owned())
}

fn parse_interval(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_millis(100)..=Duration::from_secs(24 * 3600);
    let interval = quorate_core::settings::parse_duration(text).filter(|it| allowed.contains(it));
    interval.ok_or("pass a time from 100ms to 24h, such as 5s")
}

/// The name and the URL of a member must fit into a note of the store.
const TEXT_BYTES_MAX: usize = 1000;
