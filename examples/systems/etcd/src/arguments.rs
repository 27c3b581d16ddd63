//! The command line. A flag that etcd has too has etcd's name.

mod foreign;
mod placement;
mod url;

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{BoolishValueParser, NonEmptyStringValueParser};
use clap::{ArgAction, Parser, value_parser};
use quorate::TlsConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use self::foreign::CommandLine;
use self::placement::Placement;
use crate::member::ETCD_VERSION;

pub(crate) use self::placement::id_for;
pub(crate) use self::url::Url;

/// A server for the clients of etcd. Without arguments: three members with temporary data.
#[derive(Debug, Parser)]
#[command(name = "mini-etcd", version = version(), after_help = ABOUT_ETCD)]
#[group(skip)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) common: quorate_systems::Arguments,
    /// The name in `etcdctl member list`. Default: n and the id.
    #[arg(long, conflicts_with = "nodes", value_parser = parse_name)]
    pub(crate) name: Option<String>,
    /// The URLs at which clients reach this member. Default: from its first port for clients.
    #[arg(long = "advertise-client-urls", value_name = "URL,..", conflicts_with = "nodes")]
    #[arg(value_parser = parse_urls)]
    pub(crate) client_urls: Option<String>,
    /// Starts a new cluster from a file of `etcdctl snapshot save` or `quorate backup`. Pass it to
    /// every member, once.
    #[arg(long, value_name = "FILE", conflicts_with = "join")]
    pub(crate) restore: Option<PathBuf>,
    /// After a lost majority: makes this stopped member the origin of a new cluster, and exits.
    #[arg(long, conflicts_with_all = ["join", "restore"])]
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
    /// Insists on --trusted-ca-file.
    #[arg(long, value_name = "BOOL", value_parser = BoolishValueParser::new())]
    #[arg(num_args = 0..=1, default_missing_value = "true")]
    client_cert_auth: Option<bool>,
    /// The certificate for mutual TLS between the members, in PEM.
    #[arg(long, value_name = "FILE", requires_all = ["peer_key_file", "peer_trusted_ca_file"])]
    #[arg(conflicts_with = "tls_dir")]
    peer_cert_file: Option<PathBuf>,
    /// The private key of that certificate, in PEM.
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_key_file: Option<PathBuf>,
    /// The authority of the members. A certificate must be valid for the host in the peer URL.
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Accepts only peers whose certificate has one of these common names.
    #[arg(long, value_name = "NAME,..", requires = "peer_cert_file", value_delimiter = ',')]
    #[arg(action = ArgAction::Set, value_parser = NonEmptyStringValueParser::new())]
    peer_cert_allowed_cn: Vec<String>,
    /// Accepts only peers whose certificate is valid for one of these hosts.
    #[arg(long, value_name = "HOST,..", requires = "peer_cert_file", value_delimiter = ',')]
    #[arg(action = ArgAction::Set, value_parser = parse_host)]
    #[arg(conflicts_with = "peer_cert_allowed_cn")]
    peer_cert_allowed_hostname: Vec<String>,
    /// Insists on --peer-trusted-ca-file.
    #[arg(long, value_name = "BOOL", value_parser = BoolishValueParser::new())]
    #[arg(num_args = 0..=1, default_missing_value = "true")]
    peer_client_cert_auth: Option<bool>,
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
    #[arg(alias = "experimental-watch-progress-notify-interval")]
    pub(crate) watch_progress_notify_interval: Duration,
    #[command(flatten)]
    pub(crate) placement: Placement,
    /// The hash of the token with which this member bootstraps.
    #[arg(skip)]
    pub(crate) cluster: Option<u64>,
    /// The lines for the log, which starts after the arguments are read.
    #[arg(skip)]
    pub(crate) remarks: Vec<String>,
}

impl Arguments {
    /// Reads the arguments and the environment of this process. Exits for `--help`, and for
    /// arguments of a wrong form.
    pub(crate) fn read() -> Result<Self, String> {
        let line = CommandLine::read(env::args_os().collect(), env::vars_os())?;
        let mut arguments = Self::parse_from(line.words);
        arguments.remarks = line.remarks;
        arguments.place_member()?;
        arguments.check()?;
        arguments.common.peer_tls = arguments.peer_tls();
        Ok(arguments)
    }

    /// Returns the TLS settings of the node.
    fn peer_tls(&self) -> Option<TlsConfig> {
        let mut tls = TlsConfig::new(
            "mini-etcd.internal",
            self.peer_trusted_ca_file.as_ref()?,
            self.peer_cert_file.as_ref()?,
            self.peer_key_file.as_ref()?,
        );

        let mut names = self.peer_cert_allowed_hostname.clone();
        names.extend(self.peer_cert_allowed_cn.iter().map(|name| format!("CN={name}")));
        if names.is_empty() {
            names.push("*".to_owned());
        }
        tls.identities = names.into_iter().map(|name| (name, "member".to_owned())).collect();
        Some(tls)
    }

    /// Returns whether the first port for clients admits only those with a certificate.
    pub(crate) fn authenticates_clients(&self) -> bool {
        let first_url = self.placement.listen_client_urls.first();
        self.trusted_ca_file.is_some() && first_url.is_none_or(|url| url.has_tls)
    }

    /// Returns whether every port for clients admits only those with a certificate.
    pub(crate) fn authenticates_all_clients(&self) -> bool {
        let urls = &self.placement.listen_client_urls;
        self.trusted_ca_file.is_some() && urls.iter().all(|url| url.has_tls)
    }

    fn check(&self) -> Result<(), &'static str> {
        if self.client_cert_auth == Some(true) && self.trusted_ca_file.is_none() {
            return Err("--client-cert-auth needs --trusted-ca-file");
        }
        if self.peer_client_cert_auth == Some(true) && self.peer_trusted_ca_file.is_none() {
            return Err("--peer-client-cert-auth needs --peer-trusted-ca-file");
        }
        if self.recover && self.common.id.is_none() {
            return Err("--recover needs the other flags of the surviving member");
        }

        // etcd would serve every client in the clear, and only warn.
        let urls = &self.placement.listen_client_urls;
        if self.cert_file.is_some() && !urls.is_empty() && urls.iter().all(|url| !url.has_tls) {
            return Err("--cert-file needs an https URL in --listen-client-urls");
        }
        Ok(())
    }
}

fn version() -> &'static str {
    let own = env!("CARGO_PKG_VERSION");
    format!("{own}, a demonstration that serves the API of etcd {ETCD_VERSION}").leak()
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.len() > TEXT_BYTES_MAX {
        return Err("a name has 1 to 1,000 bytes");
    }
    Ok(text.to_owned())
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    match ServerName::try_from(text.strip_prefix("*.").unwrap_or(text)) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("pass DNS names or IP addresses, such as db-1.internal,10.0.0.2"),
    }
}

fn parse_urls(text: &str) -> Result<String, &'static str> {
    let has_scheme = |url: &str| url.starts_with("http://") || url.starts_with("https://");
    if !text.split(',').all(has_scheme) || text.len() > TEXT_BYTES_MAX {
        return Err("pass URLs of up to 1,000 bytes in all, such as https://db-1.internal:2379");
    }
    Ok(text.to_owned())
}

fn parse_interval(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_millis(100)..=Duration::from_secs(24 * 3600);
    let interval = quorate_core::settings::parse_duration(text).filter(|it| allowed.contains(it));
    interval.ok_or("pass a time from 100ms to 24h, such as 5s")
}

const ABOUT_ETCD: &str = "A flag of etcd can also be a variable, such as ETCD_DATA_DIR. Flags that \
                          only tune etcd are accepted, and have no effect.";

/// The name and the URLs of a member must fit into a note of the store.
const TEXT_BYTES_MAX: usize = 1000;
